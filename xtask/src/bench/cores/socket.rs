//! A load generator's socket, plain or with TLS.

use crate::shell::read;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};
use std::fs;
use std::io::{BufReader, Error, Read, Result, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

/// The file with a server's key and its certificate.
pub(super) const KEY_STORE: &str = "server.pem";

pub(super) trait Socket: Read + Write + Send {}

impl<T: Read + Write + Send> Socket for T {}

/// Writes a self-signed [`KEY_STORE`] into `dir` and returns a client configuration that trusts it.
pub(super) fn create_certificate(dir: &Path) -> Result<Arc<ClientConfig>> {
    let arguments = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -subj /CN=server \
         -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=critical,CA:FALSE";
    let pem = read(Command::new("openssl").args(arguments.split(' ')))
        .map_err(|error| Error::other(format!("{error:#}")))?;
    fs::write(dir.join(KEY_STORE), &pem)?;
    let mut roots = RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_slice(pem.as_bytes()).map_err(Error::other)?)
        .map_err(Error::other)?;
    #[expect(deprecated, reason = "the server uses the same provider")]
    let builder =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(Error::other)?;
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(Arc::new(config))
}

pub(super) fn connect(address: &str, tls: Option<Arc<ClientConfig>>) -> Result<Box<dyn Socket>> {
    let socket = TcpStream::connect(address)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(Duration::from_secs(30)))?;
    let Some(config) = tls else { return Ok(Box::new(socket)) };
    let connection =
        ClientConnection::new(config, socket.peer_addr()?.ip().into()).map_err(Error::other)?;
    Ok(Box::new(StreamOwned::new(
        connection,
        ReadAhead(BufReader::with_capacity(64 << 10, socket)),
    )))
}

/// Buffers reads. rustls reads 4 KiB at a time, and a system call for each would take too much CPU
/// time on shared cores.
struct ReadAhead(BufReader<TcpStream>);

impl Read for ReadAhead {
    fn read(&mut self, bytes: &mut [u8]) -> Result<usize> {
        self.0.read(bytes)
    }
}

impl Write for ReadAhead {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        self.0.get_mut().write(bytes)
    }

    fn flush(&mut self) -> Result<()> {
        self.0.get_mut().flush()
    }
}
