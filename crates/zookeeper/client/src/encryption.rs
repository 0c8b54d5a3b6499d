//! Connects to a server in plaintext or with TLS.

use clap::Args;
use cli::dev_endpoints::DevTlsFiles;
use std::io;
use std::path::PathBuf;
use tls::{CertificateAndKeyPaths, Connector, Settings, Stream};
use tokio::net::TcpStream;

/// TLS options. All files are PEM.
#[derive(Args, Clone, Debug, Default)]
pub struct ZkTlsArgs {
    /// Use TLS, as required by a secureClientPort. Implied by --cacert and --cert
    #[arg(long, global = true, help_heading = "TLS")]
    tls: bool,
    /// CA bundle for verifying server certificates [default: the system trust store]
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    cacert: Option<PathBuf>,
    /// Client certificate
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    key: Option<PathBuf>,
}

impl ZkTlsArgs {
    /// Uses the certificates of a local dev cluster.
    pub fn from_dev_files(DevTlsFiles { cacert, cert, key }: DevTlsFiles) -> ZkTlsArgs {
        ZkTlsArgs { tls: true, cacert: Some(cacert.into()), cert: Some(cert.into()), key: Some(key.into()) }
    }

    /// Loads the TLS files. Returns `None` if TLS is disabled.
    pub(super) fn connector(&self) -> Result<Option<Connector>, String> {
        let identity = match (self.cert.clone(), self.key.clone()) {
            (Some(certificate), Some(key)) => Some(CertificateAndKeyPaths { certificate, key }),
            (None, None) if !self.tls && self.cacert.is_none() => return Ok(None),
            (None, None) => None,
            _ => return Err("--cert and --key must be specified together".to_owned()),
        };
        let settings = Settings { identity, ca_file: self.cacert.clone(), ..Settings::default() };
        Connector::new(settings, None).map(Some).map_err(|error| error.to_string())
    }

    /// Connects to "host:port". With TLS, the server's certificate must be valid for that host.
    pub(super) async fn connect(&self, address: &str) -> io::Result<Stream> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        match self.connector().map_err(io::Error::other)? {
            Some(connector) => connector.connect(socket, address.rsplit_once(':').map_or(address, |(host, _)| host)).await,
            None => Ok(Stream::plain(socket)),
        }
    }
}
