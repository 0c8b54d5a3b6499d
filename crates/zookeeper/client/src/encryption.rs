//! Connects to a server in plaintext or with TLS.

use super::connect_string::host;
use super::variables;
use anyhow::{Result, bail};
use clap::Args;
use cli::dev_endpoints::DevTlsFiles;
use resolver::{Resolver, split_host_port};
use std::io;
use std::path::PathBuf;
use tls::{CertificateAndKeyPaths, Connector, Settings, Stream};

/// TLS options. All files are PEM.
#[derive(Args, Clone, Debug, Default)]
pub struct ZkTlsArgs {
    /// Use TLS, as required by a secureClientPort. Implied by --cacert and --cert
    #[arg(long, global = true, help_heading = "TLS")]
    pub(super) tls: bool,
    /// CA bundle for verifying server certificates [default: QUORATE_ZK_CACERT, else the system
    /// trust store]
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    cacert: Option<PathBuf>,
    /// Client certificate [default: QUORATE_ZK_CERT]
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate [default: QUORATE_ZK_KEY]
    #[arg(long, value_name = "FILE", global = true, help_heading = "TLS")]
    key: Option<PathBuf>,
    /// Use TLS without verifying server certificates
    #[arg(long, global = true, help_heading = "TLS")]
    insecure_skip_tls_verify: bool,
}

impl ZkTlsArgs {
    /// Uses the certificates of a local dev cluster.
    pub fn from_dev_files(DevTlsFiles { cacert, cert, key }: DevTlsFiles) -> ZkTlsArgs {
        ZkTlsArgs {
            tls: true,
            cacert: Some(cacert.into()),
            cert: Some(cert.into()),
            key: Some(key.into()),
            ..ZkTlsArgs::default()
        }
    }

    /// Uses TLS, with an optional CA bundle, certificate and key.
    pub fn from_files(files: [Option<String>; 3]) -> ZkTlsArgs {
        let [cacert, cert, key] = files.map(|file| file.map(PathBuf::from));
        ZkTlsArgs { tls: true, cacert, cert, key, ..ZkTlsArgs::default() }
    }

    /// Takes the files that the command line omits from the `QUORATE_ZK_*` variables.
    pub fn or_variables(&self) -> ZkTlsArgs {
        let file = |given: &Option<PathBuf>, name: &str| {
            given.clone().or_else(|| variables::get(name).map(PathBuf::from))
        };
        ZkTlsArgs {
            cacert: file(&self.cacert, "CACERT"),
            cert: file(&self.cert, "CERT"),
            key: file(&self.key, "KEY"),
            ..*self
        }
    }

    /// Loads the TLS files.
    pub(super) fn transport(&self) -> Result<Transport> {
        let identity = match (self.cert.clone(), self.key.clone()) {
            (Some(certificate), Some(key)) => Some(CertificateAndKeyPaths { certificate, key }),
            (None, None) if !self.tls && !self.has_settings() => return Ok(Transport::Plaintext),
            (None, None) => None,
            _ => bail!("--cert and --key must be specified together"),
        };
        let insecure_skip_verify = self.insecure_skip_tls_verify;
        let settings = Settings {
            identity,
            ca_file: self.cacert.clone(),
            insecure_skip_verify,
            ..Settings::default()
        };
        Ok(Transport::Tls(Connector::new(settings, None)?, HostCheck::DialedHost))
    }

    pub(super) fn has_settings(&self) -> bool {
        self.cacert.is_some()
            || self.cert.is_some()
            || self.key.is_some()
            || self.insecure_skip_tls_verify
    }
}

#[derive(Clone, Debug, Default)]
pub(super) enum Transport {
    #[default]
    Plaintext,
    Tls(Connector, HostCheck),
}

/// The host for which the server's certificate must be valid.
#[derive(Clone, Copy, Debug)]
pub(super) enum HostCheck {
    DialedHost,
    /// The dialed host, its address, or the name of a dialed address (Java: `ZKTrustManager`).
    NameOrAddress,
    Disabled,
}

impl Transport {
    /// Connects to "host:port".
    pub(super) async fn connect(&self, address: &str) -> io::Result<Stream> {
        let (name, port) = split_host_port(address)?;
        let socket = Resolver::system().connect(name, port).await?;
        socket.set_nodelay(true)?;
        let Transport::Tls(connector, check) = self else { return Ok(Stream::plain(socket)) };
        let host = host(address);
        let stream = match check {
            HostCheck::DialedHost => connector.connect(socket, host).await,
            HostCheck::NameOrAddress => connector.connect_to_any(socket, host, Some(&[host])).await,
            HostCheck::Disabled => connector.connect_to_any(socket, host, None).await,
        };
        stream.map_err(|error| match error.kind() {
            kind @ (io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset) => {
                io::Error::new(
                    kind,
                    format!("{error} during the TLS handshake; is this a secureClientPort?"),
                )
            }
            _ => error,
        })
    }
}
