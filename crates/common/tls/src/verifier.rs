//! Decides during a handshake whether the peer's certificate is accepted.

use super::certificate::Certificate;
use super::error::{Rejection, TlsSetupError};
use super::ffi;
use super::material::{LoadedFile, LoadedTlsFiles};
use super::policy::{Policy, Usage};
use super::revoked::RevocationList;
use super::settings::{AllowedNames, Settings};
use super::system_trust;
use super::trust::TrustStore;
use openssl::error::ErrorStack;
use openssl::ssl::{Ssl, SslVerifyMode};
use openssl::x509::X509;
use std::sync::{Arc, OnceLock};

/// The result for one connection. It stays empty if the peer presents no certificate.
pub(crate) type VerificationResult = Arc<OnceLock<Result<Certificate, Rejection>>>;

pub(crate) struct Verifier {
    pub(crate) trust: TrustStore,
    revoked: RevocationList,
    allowed: AllowedNames,
    policy: Policy,
    usage: Usage,
    mode: SslVerifyMode,
}

impl Verifier {
    pub(crate) fn new(
        settings: &Settings,
        files: &LoadedTlsFiles,
        usage: Usage,
    ) -> Result<Verifier, TlsSetupError> {
        let trusted = files.ca_file.as_ref().map(LoadedFile::trusted).transpose()?;
        let trusted =
            trusted.unwrap_or_else(|| system_trust::certificates(settings.policy).to_vec());
        let mut mode = SslVerifyMode::PEER;
        mode.set(SslVerifyMode::FAIL_IF_NO_PEER_CERT, !settings.is_client_certificate_optional);
        Ok(Verifier {
            trust: TrustStore::new(trusted, settings.policy)?,
            revoked: files
                .crl_file
                .as_ref()
                .map(RevocationList::parse)
                .transpose()?
                .unwrap_or_default(),
            allowed: settings.allowed.clone(),
            policy: settings.policy,
            usage,
            mode,
        })
    }

    /// Installs this verifier on a connection. If `host` is given, the certificate must be valid
    /// for it.
    pub(crate) fn attach(
        self: Arc<Self>,
        ssl: &mut Ssl,
        host: Option<String>,
    ) -> VerificationResult {
        let verification = VerificationResult::default();
        let shared = verification.clone();
        // The connection's own trust store is empty, so its result is ignored. Renegotiation is
        // off: there is one chain.
        ssl.set_verify_callback(self.mode, move |_, context| {
            let result = shared
                .get_or_init(|| self.verify(ffi::presented_certificates(context), host.as_deref()));
            // Clear the errors from failed candidate paths, so they are not mistaken for connection
            // errors.
            drop(ErrorStack::get());
            ffi::set_error(
                context,
                result.as_ref().map_or_else(|rejection| rejection.code, |_| openssl_sys::X509_V_OK),
            );
            result.is_ok()
        });
        verification
    }

    pub(crate) fn verify(
        &self,
        presented: Vec<X509>,
        host: Option<&str>,
    ) -> Result<Certificate, Rejection> {
        let presented: Option<Vec<Certificate>> =
            presented.into_iter().map(Certificate::new).collect();
        let mut presented =
            presented.ok_or_else(|| Rejection::new("peer certificate is malformed".to_owned()))?;
        self.trust.validate(&presented, self.usage)?;
        if presented.iter().any(|certificate| self.revoked.contains(&certificate.x509)) {
            return Err(Rejection {
                code: openssl_sys::X509_V_ERR_CERT_REVOKED,
                reason: "peer certificate was revoked".to_owned(),
            });
        }
        let leaf = presented.swap_remove(0);
        self.check_allowed(&leaf)?;
        if let Some(host) = host.filter(|host| !self.policy.matches_host(&leaf, host)) {
            let valid_hosts = self.policy.describe_hosts(&leaf);
            return Err(Rejection::new(format!(
                "peer certificate is valid for {valid_hosts}, not {host}"
            )));
        }
        Ok(leaf)
    }

    pub(crate) fn is_revoked(&self, chain: &[X509]) -> bool {
        chain.iter().any(|certificate| self.revoked.contains(certificate))
    }

    pub(crate) fn has_trusted_path(&self, chain: &[X509]) -> bool {
        let chain: Option<Vec<Certificate>> = chain.iter().cloned().map(Certificate::new).collect();
        chain.is_some_and(|chain| self.trust.validate(&chain, self.usage).is_ok())
    }

    fn check_allowed(&self, leaf: &Certificate) -> Result<(), Rejection> {
        let (kind, allowed) = match &self.allowed {
            AllowedNames::CommonNames(names)
                if !leaf.common_name().is_some_and(|name| names.contains(&name)) =>
            {
                ("common names", names)
            }
            AllowedNames::Hosts(hosts)
                if !hosts.iter().any(|host| self.policy.matches_host(leaf, host)) =>
            {
                ("hosts", hosts)
            }
            AllowedNames::Any | AllowedNames::CommonNames(_) | AllowedNames::Hosts(_) => {
                return Ok(());
            }
        };
        let name = leaf.common_name().unwrap_or_default();
        let (hosts, addresses) = leaf.hosts();
        Err(Rejection::new(format!(
            "client certificate authentication failed: the certificate is valid, but its common \
             name {name:?} and hosts {hosts:?} {addresses:?} match none of the allowed {kind}: {}",
            allowed.join(", ")
        )))
    }
}
