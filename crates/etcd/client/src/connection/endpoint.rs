//! Endpoint URLs, TLS settings and transport connections.

use super::policy::{KeepAlive, Policy};
use super::session::{Session, root_cause};
use crate::args::options::{ConnectionArgs, TlsArgs};
use anyhow::{Result, anyhow, bail};
use cli::dev_endpoints::{DevEndpointsFile, Product, select_dev};
use etcd_wire::pb::etcdserverpb::StatusResponse;
use http_body_util::{BodyExt, Limited};
use hyper_util::rt::TokioIo;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;
use tls::{CertificateAndKeyPaths, Connector, Settings, Stream, TcpConnector, connect_unix};
use tonic::codegen::StdError;
use tonic::transport::{self, Channel, Uri};
use tower::ServiceExt;

pub(crate) const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";

/// The client URL of a member.
#[derive(Clone, Debug)]
pub struct Endpoint {
    pub url: String,
    /// Present for `https` and `unixs` URLs.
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

    /// Parses addresses of the form `[scheme://]host:port`. TLS files are read once, and only if
    /// they are needed.
    pub fn parse_all(addresses: &[String], args: &TlsArgs) -> Result<Vec<Endpoint>> {
        let urls = addresses
            .iter()
            .map(|address| parse_url(address, args))
            .collect::<Result<Vec<_>, _>>()?;
        Endpoint::with_tls(urls, args, None)
    }

    /// Like [`Endpoint::parse_all`], but an invalid address fails only when it is dialed, so the
    /// others remain usable.
    pub(crate) fn parse_leniently(args: &ConnectionArgs) -> Result<Vec<Endpoint>> {
        let urls = args
            .endpoints
            .iter()
            .map(|address| parse_url(address, &args.tls).unwrap_or_else(|_| address.clone()));
        Endpoint::with_tls(urls.collect(), &args.tls, args.server_name.as_ref())
    }

    fn with_tls(
        urls: Vec<String>,
        args: &TlsArgs,
        server_name: Option<&String>,
    ) -> Result<Vec<Endpoint>> {
        let is_secure = |url: &String| url.starts_with("https://") || url.starts_with("unixs://");
        let tls = if urls.iter().any(is_secure) {
            Some(connector(args, server_name.cloned(), &["h2"])?)
        } else {
            None
        };
        let endpoint = |url: String| {
            let tls = if is_secure(&url) { tls.clone() } else { None };
            Endpoint { url, tls }
        };
        Ok(urls.into_iter().map(endpoint).collect())
    }

    /// Like [`Endpoint::parse_all`], but falls back to a running `quorate dev`, and then to the
    /// default endpoint.
    pub(super) fn discover(addresses: &[String], args: &TlsArgs) -> Result<Vec<Endpoint>> {
        let addresses: Vec<String> =
            addresses.iter().filter(|address| !address.is_empty()).cloned().collect();
        if !addresses.is_empty() {
            return Endpoint::parse_all(&addresses, args);
        }
        match select_dev(Product::Etcd, DEFAULT_ENDPOINT) {
            Some(DevEndpointsFile { endpoints, tls: Some(files), .. })
                if *args == TlsArgs::default() =>
            {
                Endpoint::parse_all(&endpoints, &files.into())
            }
            Some(DevEndpointsFile { endpoints, .. }) => Endpoint::parse_all(&endpoints, args),
            None => Endpoint::parse_all(&[DEFAULT_ENDPOINT.to_owned()], args),
        }
    }

    /// Opens an unauthenticated gRPC channel.
    pub async fn connect(&self, timeout: Duration) -> Result<Channel> {
        self.dial(timeout, None).await
    }

    /// Requests the member's status without authenticating. The timeout applies to each step.
    pub async fn status(&self, timeout: Duration) -> Result<StatusResponse> {
        Session::anonymous(self.connect(timeout).await?, &Policy::QUORATE).status(timeout).await
    }

    /// Whether requests cross the network unencrypted.
    pub(crate) fn is_plaintext(&self) -> bool {
        self.url.starts_with("http://")
    }

    /// Another member's client URL, with the same TLS settings. Returns `None` for another scheme,
    /// so that credentials meant for TLS are never sent in plaintext.
    pub(crate) fn sibling(&self, url: &str) -> Option<Endpoint> {
        let scheme = if self.tls.is_some() { "https://" } else { "http://" };
        url.starts_with(scheme).then(|| Endpoint { url: url.to_owned(), tls: self.tls.clone() })
    }

    /// Requests one of Quorate's public routes. Go members have none.
    pub(crate) async fn get_json(
        &self,
        path: &str,
        timeout: Duration,
    ) -> Option<serde_json::Value> {
        const BODY_BYTES_MAX: usize = 1 << 20;
        let fetch = async {
            let request =
                tonic::codegen::http::Request::get(path).body(tonic::body::Body::empty()).ok()?;
            let response = self.connect(timeout).await.ok()?.oneshot(request).await.ok()?;
            let body =
                Limited::new(response.into_body(), BODY_BYTES_MAX).collect().await.ok()?.to_bytes();
            serde_json::from_slice(&body).ok()
        };
        tokio::time::timeout(timeout, fetch).await.ok().flatten()
    }

    pub(super) async fn dial(
        &self,
        timeout: Duration,
        keep_alive: Option<KeepAlive>,
    ) -> Result<Channel> {
        let origin = match socket_path(&self.url) {
            // As in clientv3, the file name serves as the host.
            Some(path) => Some(format!("http://{}", path.rsplit('/').next().unwrap_or(path)))
                .filter(|origin| origin.parse::<Uri>().is_ok())
                .unwrap_or_else(|| "http://localhost".to_owned()),
            None => parse_url(&self.url, &TlsArgs::default())?,
        };
        let mut builder = transport::Endpoint::from_shared(origin)
            .map_err(|error| anyhow!(root_cause(&error)))?;
        if let Some(KeepAlive { interval, timeout }) = keep_alive {
            builder = builder.http2_keep_alive_interval(interval).keep_alive_timeout(timeout);
        }
        let endpoint = self.clone();
        let connect = builder.connect_with_connector(tower::service_fn(move |uri| {
            endpoint.clone().open_stream(uri, timeout)
        }));
        match tokio::time::timeout(timeout, connect).await {
            Ok(result) => result.map_err(|error| anyhow!(root_cause(&error))),
            Err(_) => Err(anyhow!("connection timed out after {} ms", timeout.as_millis())),
        }
    }

    async fn open_stream(self, uri: Uri, timeout: Duration) -> Result<TokioIo<Stream>, StdError> {
        let socket = match socket_path(&self.url) {
            Some(path) => connect_unix(path).await?,
            None => TcpConnector::new(timeout).oneshot(uri.clone()).await?.into_inner(),
        };
        Ok(TokioIo::new(match &self.tls {
            Some(tls) => tls.connect(socket, uri.host().unwrap_or_default()).await?,
            None => Stream::plain(socket),
        }))
    }

    /// Improves the reason for a failure with the server's TLS alert, or with a hint about a
    /// missing `https://`.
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
pub fn http_connector(args: &TlsArgs) -> Result<Connector> {
    connector(args, None, &["http/1.1"])
}

fn connector(
    args: &TlsArgs,
    server_name: Option<String>,
    application_protocols: &'static [&'static str],
) -> Result<Connector> {
    let own = match (path(&args.cert), path(&args.key)) {
        (Some(certificate), Some(key)) => Some(CertificateAndKeyPaths { certificate, key }),
        (None, None) => None,
        (Some(_), None) => bail!("--cert requires --key"),
        (None, Some(_)) => bail!("--key requires --cert"),
    };
    let authorities = path(&args.cacert);
    let trust_any_server = args.insecure_skip_tls_verify;
    let settings = Settings {
        identity: own,
        ca_file: authorities,
        insecure_skip_verify: trust_any_server,
        application_protocols,
        server_name,
        ..Settings::default()
    };
    Ok(Connector::new(settings, None)?)
}

fn path(file: &Option<String>) -> Option<PathBuf> {
    file.as_ref().filter(|file| !file.is_empty()).map(PathBuf::from)
}

fn socket_path(address: &str) -> Option<&str> {
    ["unix://", "unixs://", "unix:", "unixs:"]
        .into_iter()
        .find_map(|scheme| address.strip_prefix(scheme))
}

fn parse_url(address: &str, args: &TlsArgs) -> Result<String> {
    let wants_tls = args.imply_tls();
    if let Some(path) = socket_path(address) {
        return Ok(format!(
            "{}://{path}",
            if wants_tls || address.starts_with("unixs:") { "unixs" } else { "unix" }
        ));
    }
    let (scheme, authority) =
        address.split_once("://").unwrap_or((if wants_tls { "https" } else { "http" }, address));
    // clientv3 uses only the host and port of a URL.
    let authority = authority
        .split(['/', '?'])
        .next()
        .and_then(|authority| authority.rsplit('@').next())
        .unwrap_or_default();
    match (scheme.to_lowercase().as_str(), authority.rsplit_once(':')) {
        (scheme @ ("http" | "https"), Some((host, port))) if port.parse::<u16>().is_ok() => {
            Ok(format!("{scheme}://{}:{port}", if host.is_empty() { "localhost" } else { host }))
        }
        _ => Err(anyhow!(
            "invalid endpoint {address:?}: expected host:port, such as {DEFAULT_ENDPOINT}"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_defaults_to_https_with_any_tls_option() {
        let plain = TlsArgs::default();
        let with_ca = TlsArgs { cacert: Some("ca.pem".to_owned()), ..TlsArgs::default() };
        let unverified = TlsArgs { insecure_skip_tls_verify: true, ..TlsArgs::default() };
        for (address, args, url) in [
            ("a:1", &unverified, "https://a:1"),
            ("127.0.0.1:2379", &plain, "http://127.0.0.1:2379"),
            ("[::1]:2379", &plain, "http://[::1]:2379"),
            ("https://a:1", &plain, "https://a:1"),
            (":2379", &plain, "http://localhost:2379"),
            ("unix:a.sock", &plain, "unix://a.sock"),
            ("unix:///run/a", &with_ca, "unixs:///run/a"),
            ("a:1", &with_ca, "https://a:1"),
            ("http://a:1/", &with_ca, "http://a:1"),
        ] {
            assert_eq!(parse_url(address, args).unwrap(), url);
        }
        for invalid in ["localhost", "ftp://a:1", "a:b"] {
            assert!(
                parse_url(invalid, &plain)
                    .is_err_and(|error| error.to_string().contains("expected host:port")),
                "{invalid}"
            );
        }
    }
}
