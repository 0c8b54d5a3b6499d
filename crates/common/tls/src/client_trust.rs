//! A second trust store, for a port on which one set of CAs admits clients and another vouches for their identities.

use super::error::TlsSetupError;
use super::material::TlsPaths;
use super::policy::Usage;
use super::reload::Reloading;
use super::settings::Settings;
use super::subject::VerifiedPeerCertificate;
use super::verifier::Verifier;
use openssl::error::ErrorStack;
use openssl::x509::X509;
use std::fmt;
use std::sync::Arc;

/// Verifies client certificates after a handshake.
#[derive(Clone)]
pub struct ClientTrust(Arc<Reloading<Verifier>>);

impl ClientTrust {
    /// Loads the trust store and the revocation list of `settings`.
    pub fn new(settings: Settings) -> Result<ClientTrust, TlsSetupError> {
        let verifier =
            Reloading::new(settings, TlsPaths::for_server, |settings, files| Verifier::new(settings, files, Usage::Client))?;
        Ok(ClientTrust(Arc::new(verifier)))
    }

    pub(crate) fn verify(&self, chain: Vec<X509>) -> Option<VerifiedPeerCertificate> {
        let result = self.0.get().verify(chain, None);
        // Clear the errors from failed candidate paths, so they are not mistaken for connection errors.
        drop(ErrorStack::get());
        result.ok().map(VerifiedPeerCertificate)
    }
}

impl fmt::Debug for ClientTrust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClientTrust").field(&self.0.settings().ca_file).finish()
    }
}
