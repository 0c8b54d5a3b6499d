//! Checks a valid certificate against the allowed names.

use super::certificate::Certificate;
use super::settings::AllowedNames;
use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

impl AllowedNames {
    pub(crate) fn lets_in(&self, bytes: &CertificateDer<'_>, certificate: &Certificate<'_>) -> bool {
        match self {
            AllowedNames::Anyone => true,
            AllowedNames::CommonNames(names) => certificate.common_name().is_some_and(|name| names.contains(&name)),
            AllowedNames::Hosts(hosts) => {
                // The first version has no names of hosts.
                let Ok(judged) = EndEntityCert::try_from(bytes) else { return false };
                let names = hosts.iter().filter_map(|host| ServerName::try_from(host.as_str()).ok());
                names.into_iter().any(|name| judged.verify_is_valid_for_subject_name(&name).is_ok())
            }
        }
    }
}

/// Who is let in, for people.
pub(crate) fn in_words(allowed: &AllowedNames) -> String {
    match allowed {
        AllowedNames::Anyone => "anyone".to_owned(),
        AllowedNames::CommonNames(names) => format!("the common names {}", names.join(", ")),
        AllowedNames::Hosts(hosts) => format!("the hosts {}", hosts.join(", ")),
    }
}
