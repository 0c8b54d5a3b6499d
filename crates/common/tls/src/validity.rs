//! The period in which a local certificate chain is valid, and the expiry of its CA.

use super::certificate::{Certificate, date, is_issuer_candidate};
use super::error::TlsSetupError;
use super::lockout::issuer_id;
use super::material::LoadedTlsFiles;
use std::path::PathBuf;
use x509_parser::prelude::ASN1Time;

const WARNING_SECONDS: i64 = 14 * 24 * 3600;

/// The period in which an entire chain is valid.
#[derive(Clone, Debug)]
pub(crate) struct ChainValidity {
    path: PathBuf,
    not_before: ASN1Time,
    pub(crate) not_after: ASN1Time,
    /// A Unix timestamp in seconds. `None` without a CA file.
    pub(crate) ca_expiry: Option<i64>,
    pub(crate) issuer_id: String,
}

impl ChainValidity {
    pub(crate) fn of(files: &LoadedTlsFiles) -> Result<ChainValidity, TlsSetupError> {
        let (Some((file, _)), Some(identity)) = (&files.identity, files.identity()?) else {
            return Err(TlsSetupError::Settings(
                "serving TLS requires a certificate and its private key".to_owned(),
            ));
        };
        let periods =
            identity.chain.iter().map(|certificate| certificate.fields().validity().clone());
        let (not_before, not_after) = periods
            .map(|period| (period.not_before, period.not_after))
            .reduce(|one, other| (one.0.max(other.0), one.1.min(other.1)))
            .expect("an identity has a certificate");
        let trusted =
            files.ca_file.as_ref().map(|file| file.trusted()).transpose()?.unwrap_or_default();
        Ok(ChainValidity {
            path: file.path.clone(),
            not_before,
            not_after,
            ca_expiry: ca_expiry(&identity.chain, &trusted),
            issuer_id: issuer_id(&identity.chain[0]),
        })
    }

    /// Describes a chain that is not currently valid, or that expires within 14 days.
    pub(crate) fn warning(&self) -> Option<String> {
        let ChainValidity { path, not_before, not_after, .. } = self;
        let now = ASN1Time::now();
        let problem = if *not_after < now {
            format!("expired on {}, so peers will reject it; renew it", date(*not_after))
        } else if *not_before > now {
            format!(
                "is not valid before {}, so peers will reject it; check the clock",
                date(*not_before)
            )
        } else if not_after.timestamp() - now.timestamp() < WARNING_SECONDS {
            format!("expires on {}; renew it", date(*not_after))
        } else {
            return None;
        };
        Some(format!("a certificate in {} {problem}", path.display()))
    }
}

/// The first expiry among the trusted CAs above the local certificate. If there are none, the last
/// expiry of any trusted CA. A bundle keeps the old CA during a rotation, so the other CAs are
/// ignored.
fn ca_expiry(chain: &[Certificate], trusted: &[Certificate]) -> Option<i64> {
    let expiry = |certificate: &Certificate| certificate.fields().validity().not_after.timestamp();
    let issuer = |child: &Certificate| {
        trusted
            .iter()
            .filter(|ca| is_issuer_candidate(&ca.x509, &child.x509))
            .max_by_key(|ca| expiry(ca))
    };
    let next = |ca: &&Certificate| issuer(ca).filter(|next| next != ca);
    let issuers = std::iter::successors(chain.iter().find_map(issuer), next).take(trusted.len());
    issuers.map(expiry).min().or_else(|| trusted.iter().map(expiry).max())
}
