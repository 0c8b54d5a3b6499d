//! The connectors for HTTP clients: plaintext to http:// and unix://, TLS to https:// and unixs://.

use super::connector::Connector;
use super::stream::Stream;
use super::unix::connect_unix;
use hyper::Uri;
use hyper_util::rt::TokioIo;
use resolver::{Resolver, connect_from};
use rustix::net::sockopt::{set_socket_keepalive, set_tcp_keepidle};
use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower::Service;

/// Idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);

/// Connects to URLs.
#[derive(Clone, Debug)]
pub struct HttpConnector {
    tcp: TcpConnector,
    tls: Connector,
}

impl HttpConnector {
    /// Creates a connector with the given TLS settings and TCP connect timeout.
    pub fn new(tls: Connector, connect_timeout: Duration) -> HttpConnector {
        HttpConnector { tcp: TcpConnector::new(connect_timeout), tls }
    }

    /// Sets the source address of TCP connections.
    pub fn with_source_address(mut self, address: Option<IpAddr>) -> HttpConnector {
        self.tcp.source = address;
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
        let is_unix = matches!(uri.scheme_str(), Some("unix" | "unixs"));
        let socket_path = if is_unix { uri.authority().map(ToString::to_string) } else { None };
        let host = uri.host().unwrap_or_default().to_owned();
        let tcp = self.tcp;
        let tls = self.tls.clone();
        Box::pin(async move {
            let socket = match socket_path {
                Some(socket_path) => connect_unix(&socket_path).await?,
                None => tcp.connect(uri).await?.into_inner(),
            };
            let stream =
                if secure { tls.connect(socket, &host).await? } else { Stream::plain(socket) };
            Ok(TokioIo::new(stream))
        })
    }
}

/// Opens a TCP connection to the host and port of a URL.
#[derive(Clone, Copy, Debug)]
pub struct TcpConnector {
    connect_timeout: Duration,
    source: Option<IpAddr>,
}

impl TcpConnector {
    /// `connect_timeout` applies to each address, and not to the lookup.
    pub fn new(connect_timeout: Duration) -> TcpConnector {
        TcpConnector { connect_timeout, source: None }
    }

    async fn connect(self, uri: Uri) -> io::Result<TokioIo<TcpStream>> {
        let host = uri
            .host()
            .ok_or_else(|| io::Error::new(ErrorKind::InvalidInput, "the URL has no host"))?;
        let port =
            uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 });
        let attempt = |address| async move {
            timeout(self.connect_timeout, connect_from(self.source, address)).await?
        };
        let socket = Resolver::system()
            .connect_any(&[(host.trim_matches(['[', ']']), port)], attempt)
            .await?;

        socket.set_nodelay(true)?;
        set_socket_keepalive(&socket, true)?;
        set_tcp_keepidle(&socket, KEEPALIVE_IDLE)?;
        Ok(TokioIo::new(socket))
    }
}

impl Service<Uri> for TcpConnector {
    type Response = TokioIo<TcpStream>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<TokioIo<TcpStream>>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.connect(uri))
    }
}
