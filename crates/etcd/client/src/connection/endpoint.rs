//! Endpoint URLs, TLS settings and transport connections.

use super::session::{Session, root_cause};
use crate::args::options::TlsArgs;
use cli::dev_endpoints::{DevEndpointsFile, Product, select_dev};
use etcd_wire::pb::etcdserverpb::StatusResponse;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;
use tls::{CertificateAndKeyPaths, Connector, HttpConnector, Settings};
use tonic::transport::{self, Channel};

pub(crate) const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// etcd closes connections that ping more often than every 5 s (`embed.DefaultGRPCKeepAliveMinTime`).
const PING_INTERVAL: Duration = Duration::from_secs(6);
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// The client URL of a member.
#[derive(Clone, Debug)]
pub struct Endpoint {
    pub url: String,
    /// Present for `https` URLs.
    pub tls: Option<Connector>,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl Endpoint {
    /// Creates an endpoint without TLS.
    pub fn plain(url: &str) -> Endpoint {
        Endpoint { url: url.to_owned(), tls: None }
    }

    /// Parses addresses of the form `[scheme://]host:port`. TLS files are read once, and only if they are needed.
    pub fn parse_all(addresses: &[String], args: &TlsArgs) -> Result<Vec<Endpoint>, String> {
        let urls = addresses.iter().map(|address| parse_url(address, args)).collect::<Result<Vec<_>, _>>()?;
        let is_secure = |url: &String| url.starts_with("https://");
        let tls = urls.iter().any(is_secure).then(|| connector(args, &["h2"])).transpose()?;
        Ok(urls.into_iter().map(|url| Endpoint { tls: tls.clone().filter(|_| is_secure(&url)), url }).collect())
    }

    /// Like [`Endpoint::parse_all`], but falls back to a running `quorate dev`, and then to the default endpoint.
    pub(super) fn discover(addresses: &[String], args: &TlsArgs) -> Result<Vec<Endpoint>, String> {
        let addresses: Vec<String> = addresses.iter().filter(|address| !address.is_empty()).cloned().collect();
        if !addresses.is_empty() {
            return Endpoint::parse_all(&addresses, args);
        }
        match select_dev(Product::Etcd, DEFAULT_ENDPOINT) {
            Some(DevEndpointsFile { endpoints, tls: Some(files), .. }) if *args == TlsArgs::default() => {
                Endpoint::parse_all(&endpoints, &files.into())
            }
            Some(DevEndpointsFile { endpoints, .. }) => Endpoint::parse_all(&endpoints, args),
            None => Endpoint::parse_all(&[DEFAULT_ENDPOINT.to_owned()], args),
        }
    }

    /// Opens an unauthenticated gRPC channel.
    pub async fn connect(&self, timeout: Duration) -> Result<Channel, String> {
        self.dial(timeout, false).await
    }

    /// Requests the member's status without authenticating. The timeout applies to each step.
    pub async fn status(&self, timeout: Duration) -> Result<StatusResponse, String> {
        Session::anonymous(self.connect(timeout).await?).status(timeout).await
    }

    pub(super) async fn dial(&self, timeout: Duration, keep_alive: bool) -> Result<Channel, String> {
        let mut builder =
            transport::Endpoint::from_shared(self.url.clone()).map_err(|error| error.to_string())?.connect_timeout(timeout);
        if keep_alive {
            builder =
                builder.http2_keep_alive_interval(PING_INTERVAL).keep_alive_timeout(PING_TIMEOUT).keep_alive_while_idle(true);
        }
        let connect = async {
            match &self.tls {
                None => builder.connect().await,
                Some(tls) => builder.connect_with_connector(HttpConnector::new(tls.clone(), timeout)).await,
            }
        };
        match tokio::time::timeout(timeout, connect).await {
            Ok(result) => result.map_err(|error| root_cause(&error)),
            Err(_) => Err(format!("connection timed out after {} ms", timeout.as_millis())),
        }
    }

    /// Improves the reason for a failure with the server's TLS alert, or with a hint about a missing `https://`.
    pub(super) fn explain(&self, reason: String) -> String {
        match &self.tls {
            Some(tls) => tls.last_alert().unwrap_or(reason),
            None if reason.contains("broken pipe") => {
                format!("connection closed; if the member requires TLS, use https:// ({reason})")
            }
            None => reason,
        }
    }
}

/// Creates a TLS connector for a member's HTTP/1.1 routes.
pub fn http_connector(args: &TlsArgs) -> Result<Connector, String> {
    connector(args, &["http/1.1"])
}

fn connector(args: &TlsArgs, application_protocols: &'static [&'static str]) -> Result<Connector, String> {
    let own = match (path(&args.cert), path(&args.key)) {
        (Some(certificate), Some(key)) => Some(CertificateAndKeyPaths { certificate, key }),
        (None, None) => None,
        (Some(_), None) => return Err("--cert requires --key".to_owned()),
        (None, Some(_)) => return Err("--key requires --cert".to_owned()),
    };
    let (authorities, trust_any_server) = (path(&args.cacert), args.insecure_skip_tls_verify);
    let settings = Settings {
        identity: own,
        ca_file: authorities,
        insecure_skip_verify: trust_any_server,
        application_protocols,
        ..Settings::default()
    };
    Connector::new(settings, None).map_err(|error| error.to_string())
}

fn path(file: &Option<String>) -> Option<PathBuf> {
    file.as_ref().filter(|file| !file.is_empty()).map(PathBuf::from)
}

fn parse_url(address: &str, args: &TlsArgs) -> Result<String, String> {
    let wants_tls =
        !args.insecure_transport || [&args.cacert, &args.cert, &args.key].into_iter().any(|file| path(file).is_some());
    let (scheme, authority) = address.split_once("://").unwrap_or((if wants_tls { "https" } else { "http" }, address));
    let authority = authority.trim_end_matches('/');
    match (scheme, authority.rsplit_once(':')) {
        ("http" | "https", Some((host, port))) if !host.is_empty() && port.parse::<u16>().is_ok() => {
            Ok(format!("{scheme}://{authority}"))
        }
        _ => Err(format!("invalid endpoint {address:?}: expected host:port, such as {DEFAULT_ENDPOINT}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_defaults_to_https_if_certificates_are_given() {
        let (plain, with_ca) = (TlsArgs::default(), TlsArgs { cacert: Some("ca.pem".to_owned()), ..TlsArgs::default() });
        for (address, args, url) in [
            ("127.0.0.1:2379", &plain, "http://127.0.0.1:2379"),
            ("[::1]:2379", &plain, "http://[::1]:2379"),
            ("https://a:1", &plain, "https://a:1"),
            ("a:1", &with_ca, "https://a:1"),
            ("http://a:1/", &with_ca, "http://a:1"),
        ] {
            assert_eq!(parse_url(address, args).as_deref(), Ok(url));
        }
        for invalid in ["localhost", "unix:///x", "a:b", ":2379"] {
            assert!(parse_url(invalid, &plain).is_err_and(|error| error.contains("expected host:port")), "{invalid}");
        }
    }
}
