//! A second trust store, for a port on which one set of CAs admits clients and another vouches for
//! their identities.

use super::disconnect::OpenConnections;
use super::error::TlsSetupError;
use super::material::TlsPaths;
use super::policy::Usage;
use super::reload::Reloading;
use super::session::Session;
use super::settings::Settings;
use super::subject::VerifiedPeerCertificate;
use super::thread::HandshakeThread;
use super::verifier::Verifier;
use openssl::error::ErrorStack;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::{fmt, io};

/// Verifies client certificates after a handshake.
#[derive(Clone)]
pub struct ClientTrust {
    verifier: Arc<Reloading<Verifier>>,
    connections: Arc<OnceLock<OpenConnections>>,
}

impl ClientTrust {
    /// Loads the trust store and the revocation list of `settings`.
    pub fn new(settings: Settings) -> Result<ClientTrust, TlsSetupError> {
        let verifier = Reloading::new(settings, TlsPaths::for_server, |settings, files| {
            Verifier::new(settings, files, Usage::Client)
        })?;
        Ok(ClientTrust { verifier: Arc::new(verifier), connections: Arc::default() })
    }

    /// Returns the client's certificate if it is trusted. The connection then ends with that trust.
    pub(crate) async fn verify(
        &self,
        session: &mut Session,
        peer_ip: IpAddr,
        thread: &HandshakeThread,
    ) -> io::Result<Option<VerifiedPeerCertificate>> {
        let connections = self.connections.get_or_init(|| {
            OpenConnections::monitor(&self.verifier, |verifier| Some(verifier.clone()), thread)
        });

        let verifier = self.verifier.clone();
        let chain = session.peer_chain();
        let verify = async move {
            let result = verifier.get().verify(chain, None);
            // Clear the errors from failed candidate paths, so they are not mistaken for connection
            // errors.
            drop(ErrorStack::get());
            result.ok().map(VerifiedPeerCertificate)
        };

        let client = thread.run(verify).await?;
        if client.is_some() {
            connections.add(session, peer_ip);
        }
        Ok(client)
    }
}

impl fmt::Debug for ClientTrust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClientTrust").field(&self.verifier.settings().ca_file).finish()
    }
}
