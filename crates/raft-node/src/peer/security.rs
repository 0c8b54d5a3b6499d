//! Wraps sockets in TLS, if it is configured.

use crate::{NodeError, Options};
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub(super) trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Socket for S {}

#[derive(Clone)]
pub(crate) enum Security {
    Plaintext,
    #[cfg(feature = "tls")]
    Tls(tls::Acceptor, tls::Connector),
}

#[cfg_attr(not(feature = "tls"), expect(unused_variables))]
impl Security {
    pub(crate) fn new(options: &Options) -> Result<Security, NodeError> {
        #[cfg(feature = "tls")]
        if let Some(crate::Tls { certificate, key, ca }) = options.tls.clone() {
            let identity = Some(tls::CertificateAndKeyPaths { certificate, key });
            let settings = tls::Settings {
                identity,
                ca_file: Some(ca),
                require_client_certificate: true,
                ..Default::default()
            };
            let thread = tls::HandshakeThread::start(&format!("raft-{}-tls", options.id))
                .map_err(NodeError::thread)?;

            let invalid = |error| NodeError::InvalidOptions(format!("tls: {error}"));
            let acceptor = tls::Acceptor::new(settings.clone(), thread.clone()).map_err(invalid)?;
            return Ok(Security::Tls(
                acceptor,
                tls::Connector::new(settings, Some(thread)).map_err(invalid)?,
            ));
        }
        Ok(Security::Plaintext)
    }

    pub(super) async fn connect(
        &self,
        socket: TcpStream,
        host: &str,
    ) -> io::Result<Box<dyn Socket>> {
        match self {
            Security::Plaintext => Ok(Box::new(socket)),
            #[cfg(feature = "tls")]
            Security::Tls(_, connector) => {
                Ok(Box::new(connector.connect(socket, host).await.map_err(handshake_error)?))
            }
        }
    }

    pub(super) async fn accept(&self, socket: TcpStream) -> io::Result<Box<dyn Socket>> {
        match self {
            Security::Plaintext => Ok(Box::new(socket)),
            #[cfg(feature = "tls")]
            Security::Tls(acceptor, _) => {
                let ip = socket.peer_addr()?.ip();
                Ok(Box::new(
                    acceptor.accept(socket, ip, |socket| socket).await.map_err(handshake_error)?.0,
                ))
            }
        }
    }
}

#[cfg(feature = "tls")]
fn handshake_error(error: io::Error) -> io::Error {
    crate::frame::invalid(format!(
        "TLS failed: {error}; check that all members use TLS, with certificates of the same CA"
    ))
}
