//! Connects to a server in plaintext or with TLS.

use clap::Args;
use cli::dev_endpoints::DevTlsFiles;
use std::io;
use std::path::PathBuf;
use tls::{CertificateAndKeyPaths, Connector, Settings, Stream};
use tokio::net::TcpStream;

/// Whether TLS is spoken, and with which certificates. Files are PEM.
#[derive(Args, Clone, Debug, Default)]
pub struct ZkTlsArgs {
    /// Speak TLS, as at a secureClientPort. --cacert and --cert imply it
    #[arg(long, global = true, help_heading = "TLS")]
    tls: bool,
    /// Authorities that the servers' certificates come from [default: those that the system trusts]
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    cacert: Option<PathBuf>,
    /// The certificate that servers are shown
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    cert: Option<PathBuf>,
    /// Its key
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    key: Option<PathBuf>,
}

impl ZkTlsArgs {
    /// With the certificates of a cluster that was started here.
    pub fn with(DevTlsFiles { cacert, cert, key }: DevTlsFiles) -> ZkTlsArgs {
        ZkTlsArgs { tls: true, cacert: Some(cacert.into()), cert: Some(cert.into()), key: Some(key.into()) }
    }

    /// Reads the files. `None`: no TLS is wanted.
    pub(super) fn connector(&self) -> Result<Option<Connector>, String> {
        let own = match (self.cert.clone(), self.key.clone()) {
            (Some(certificate), Some(key)) => Some(CertificateAndKeyPaths { certificate, key }),
            (None, None) if !self.tls && self.cacert.is_none() => return Ok(None),
            (None, None) => None,
            _ => return Err("--cert and --key should be given together".to_owned()),
        };
        let settings = Settings { own, authorities: self.cacert.clone(), ..Settings::default() };
        Connector::new(settings, None).map(Some).map_err(|error| error.to_string())
    }

    /// Connects to "host:port". With TLS the server's certificate has to be for that host.
    pub(super) async fn connect(&self, address: &str) -> io::Result<Stream> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        match self.connector().map_err(io::Error::other)? {
            Some(connector) => connector.connect(socket, address.rsplit_once(':').map_or(address, |(host, _)| host)).await,
            None => Ok(Stream::plain(socket)),
        }
    }
}
