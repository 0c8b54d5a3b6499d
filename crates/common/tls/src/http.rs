//! The connector for HTTP clients: plaintext to http:// and unix://, TLS to https:// and unixs://.

use super::connector::Connector;
use super::stream::Stream;
use super::unix::connect_unix;
use hyper::Uri;
use hyper_util::client::legacy::connect::HttpConnector as Tcp;
use hyper_util::rt::TokioIo;
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tower::Service;

/// Connects to URLs.
#[derive(Clone, Debug)]
pub struct HttpConnector {
    tcp: Tcp,
    tls: Connector,
}

impl HttpConnector {
    /// Creates a connector with the given TLS settings and TCP connect timeout.
    pub fn new(tls: Connector, connect_timeout: Duration) -> HttpConnector {
        let mut tcp = Tcp::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(connect_timeout));
        tcp.set_keepalive(Some(Duration::from_secs(30)));
        HttpConnector { tcp, tls }
    }

    /// Sets the source address of TCP connections.
    pub fn with_source_address(mut self, address: Option<std::net::IpAddr>) -> HttpConnector {
        self.tcp.set_local_address(address);
        self
    }
}

type ConnectError = Box<dyn Error + Send + Sync>;

impl Service<Uri> for HttpConnector {
    type Response = TokioIo<Stream>;
    type Error = ConnectError;
    type Future = Pin<Box<dyn Future<Output = Result<TokioIo<Stream>, ConnectError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), ConnectError>> {
        self.tcp.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let secure = matches!(uri.scheme_str(), Some("https" | "unixs"));
        let socket_path = uri
            .authority()
            .filter(|_| matches!(uri.scheme_str(), Some("unix" | "unixs")))
            .map(|socket_path| socket_path.to_string());
        let host = uri.host().unwrap_or_default().to_owned();
        let (mut tcp, tls) = (self.tcp.clone(), self.tls.clone());
        Box::pin(async move {
            let socket = match socket_path {
                Some(socket_path) => connect_unix(&socket_path).await?,
                None => tcp.call(uri).await?.into_inner(),
            };
            let stream = if secure { tls.connect(socket, &host).await? } else { Stream::plain(socket) };
            Ok(TokioIo::new(stream))
        })
    }
}
