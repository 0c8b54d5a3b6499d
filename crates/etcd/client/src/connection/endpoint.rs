//! A member's endpoint as the client sees it: a URL and TLS settings.

use crate::args::TlsArgs;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;
use tls::{CertificateAndKeyPaths, Connector, HttpConnector, Settings};
use tonic::transport::{Channel, Endpoint, Error};

/// The endpoint of one member.
#[derive(Clone, Debug)]
pub struct MemberUrlAndTls {
    pub url: String,
    /// If it speaks it.
    pub tls: Option<Connector>,
}

impl fmt::Display for MemberUrlAndTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl MemberUrlAndTls {
    /// One that is spoken to in the clear.
    pub fn plain(url: &str) -> MemberUrlAndTls {
        MemberUrlAndTls { url: url.to_owned(), tls: None }
    }

    /// The members at these URLs. TLS files are read once, and only if a URL uses https.
    pub fn all(urls: Vec<String>, options: &TlsArgs) -> Result<Vec<MemberUrlAndTls>, String> {
        let secure = |url: &String| url.starts_with("https://");
        let tls = urls.iter().any(secure).then(|| connector(options)).transpose()?;
        Ok(urls.into_iter().map(|url| MemberUrlAndTls { tls: tls.clone().filter(|_| secure(&url)), url }).collect())
    }

    /// Why a connection was lost: what the member said before it hung up, else what is known here.
    pub(super) fn why(&self, known: String) -> String {
        match &self.tls {
            Some(tls) => tls.last_words().unwrap_or(known),
            None if known.contains("broken pipe") => {
                format!("it hung up; if it speaks TLS, its URL begins with https:// ({known})")
            }
            None => known,
        }
    }

    pub(super) async fn connect(&self, endpoint: &Endpoint, patience: Duration) -> Result<Channel, Error> {
        match &self.tls {
            None => endpoint.connect().await,
            Some(tls) => endpoint.connect_with_connector(HttpConnector::new(tls.clone(), patience)).await,
        }
    }
}

fn connector(options: &TlsArgs) -> Result<Connector, String> {
    connector_for(options, &["h2"])
}

/// How members are asked over plain HTTP.
pub fn http_connector(options: &TlsArgs) -> Result<Connector, String> {
    connector_for(options, &["http/1.1"])
}

fn connector_for(options: &TlsArgs, application_protocols: &'static [&'static str]) -> Result<Connector, String> {
    let path = |file: &Option<String>| file.as_ref().filter(|file| !file.is_empty()).map(PathBuf::from);
    let own = match (path(&options.cert), path(&options.key)) {
        (Some(certificate), Some(key)) => Some(CertificateAndKeyPaths { certificate, key }),
        (None, None) => None,
        (Some(_), None) => return Err("--cert needs --key, too".to_owned()),
        (None, Some(_)) => return Err("--key needs --cert, too".to_owned()),
    };
    let settings = Settings {
        own,
        authorities: path(&options.cacert),
        trust_any_server: options.insecure_skip_tls_verify,
        application_protocols,
        ..Settings::default()
    };
    Connector::new(settings, None).map_err(|error| error.to_string())
}

impl TlsArgs {
    /// Whether an endpoint without a scheme speaks TLS, as etcdctl takes it.
    pub(super) fn is_wanted(&self) -> bool {
        let given = |file: &Option<String>| file.as_ref().is_some_and(|file| !file.is_empty());
        !self.insecure_transport || given(&self.cacert) || given(&self.cert) || given(&self.key)
    }
}
