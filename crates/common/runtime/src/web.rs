//! The HTTP server for the built-in web pages and a pod's port. Each page has its own local address
//! and loads no external resources.

use crate::page::HEADERS;
use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue, ORIGIN};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tls::{Acceptor, Stream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// Maximum number of concurrent connections to a page.
const PAGE_CONNECTIONS_MAX: usize = 64;
/// Delay before retrying a failed `accept`.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// Content type of JavaScript modules.
pub const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// The body of an HTTP response.
pub type Body = UnsyncBoxBody<Bytes, Infallible>;

/// An HTTP request handler.
pub trait HttpHandler: Send + Sync + 'static {
    /// Handles one request.
    fn handle(&self, request: Request<Incoming>) -> impl Future<Output = Response<Body>> + Send;
}

/// The lifetime of connections, and the behavior at their limit.
#[derive(Clone, Copy, Debug)]
pub enum ConnectionPolicy {
    /// Connections stay open between requests. At the limit, a new connection waits.
    Persistent,
    /// A connection serves one request within `timeout`, which includes the TLS handshake. At the
    /// limit, a new connection closes the oldest.
    SingleRequest { timeout: Duration },
}

/// The settings of an HTTP port.
#[derive(Clone)]
pub struct PortSettings {
    pub tls: Option<Acceptor>,
    pub connections_max: usize,
    pub policy: ConnectionPolicy,
}

/// Accepts connections and serves the page on each.
pub async fn accept(listener: TcpListener, page: Arc<impl HttpHandler>) {
    let settings = PortSettings {
        tls: None,
        connections_max: PAGE_CONNECTIONS_MAX,
        policy: ConnectionPolicy::Persistent,
    };
    accept_with(listener, settings, page).await;
}

/// Accepts connections and passes their requests to `handler`.
pub async fn accept_with(
    listener: TcpListener,
    settings: PortSettings,
    handler: Arc<impl HttpHandler>,
) {
    let permits = Arc::new(Semaphore::new(settings.connections_max));
    let mut evictable: VecDeque<JoinHandle<_>> = VecDeque::new();
    loop {
        let Ok((socket, peer)) = listener.accept().await else {
            // For example, the process is out of file descriptors.
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };

        let connection = serve(socket, peer.ip(), settings.clone(), handler.clone());
        match settings.policy {
            ConnectionPolicy::Persistent => {
                let permit =
                    permits.clone().acquire_owned().await.expect("semaphore is never closed");
                tokio::spawn(async move {
                    connection.await;
                    drop(permit);
                });
            }
            ConnectionPolicy::SingleRequest { timeout } => {
                evictable.retain(|task| !task.is_finished());
                evictable.push_back(tokio::spawn(tokio::time::timeout(timeout, connection)));
                if evictable.len() > settings.connections_max {
                    evictable.pop_front().iter().for_each(JoinHandle::abort);
                }
            }
        }
    }
}

async fn serve(
    socket: TcpStream,
    peer: IpAddr,
    settings: PortSettings,
    handler: Arc<impl HttpHandler>,
) {
    let stream = match settings.tls {
        Some(tls) => {
            let Ok((stream, _)) = tls.accept(socket, peer, |socket| socket).await else { return };
            stream
        }
        None => Stream::plain(socket),
    };

    let service =
        service_fn(|request| async { Ok::<_, Infallible>(handler.handle(request).await) });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .keep_alive(matches!(settings.policy, ConnectionPolicy::Persistent));
    // A client that disconnects causes an error, which can be ignored.
    let _ = http.serve_connection(TokioIo::new(stream), service).await;
}

/// Whether the `Host` header names the local page at `port`. Guards against DNS rebinding.
pub fn has_local_host(port: u16, headers: &HeaderMap) -> bool {
    headers
        .get(HOST)
        .and_then(|host| host.to_str().ok())
        .is_some_and(|host| is_local_authority(port, host))
}

/// Whether a request is same-origin, or has no `Origin` header because the client is not a browser.
pub fn is_same_origin(port: u16, headers: &HeaderMap) -> bool {
    let origin = headers
        .get(ORIGIN)
        .map(|origin| origin.to_str().unwrap_or_default().trim_start_matches("http://"));
    origin.is_none_or(|origin| is_local_authority(port, origin))
}

fn is_local_authority(port: u16, host: &str) -> bool {
    ["127.0.0.1", "localhost"].iter().any(|name| format!("{name}:{port}") == host)
}

/// Builds a plain-text response.
pub fn text_response(status: StatusCode, text: &str) -> Response<Body> {
    full_response(status, "text/plain; charset=utf-8", text)
}

/// Builds a text response with the given content type.
pub fn full_response(status: StatusCode, content_type: &'static str, text: &str) -> Response<Body> {
    http_response(
        status,
        content_type,
        Full::new(Bytes::copy_from_slice(text.as_bytes())).boxed_unsync(),
    )
}

/// Builds a response with the given content type and the security headers.
pub fn http_response(status: StatusCode, content_type: &'static str, body: Body) -> Response<Body> {
    let mut http_response = Response::new(body);
    *http_response.status_mut() = status;
    let headers = http_response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    for (name, value) in HEADERS {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    http_response
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http_client::{GetError, get_once};
    use std::net::SocketAddr;
    use tokio::io::AsyncReadExt;

    const LONG_TIMEOUT: Duration = Duration::from_secs(3600);

    struct EchoPath;

    impl HttpHandler for EchoPath {
        async fn handle(&self, request: Request<Incoming>) -> Response<Body> {
            text_response(StatusCode::OK, request.uri().path())
        }
    }

    async fn start(timeout: Duration) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let settings = PortSettings {
            tls: None,
            connections_max: 1,
            policy: ConnectionPolicy::SingleRequest { timeout },
        };
        tokio::spawn(accept_with(listener, settings, Arc::new(EchoPath)));
        address
    }

    /// Waits for less than hyper's own timeout of 30 s for a request's headers.
    async fn assert_closed(mut socket: TcpStream) {
        tokio::time::timeout(Duration::from_secs(20), socket.read_u8())
            .await
            .expect("connection is closed")
            .unwrap_err();
    }

    #[tokio::test]
    async fn new_connection_closes_the_oldest_at_the_limit() {
        let address = start(LONG_TIMEOUT).await;
        let oldest = TcpStream::connect(address).await.unwrap();
        let (body, ()) = tokio::join!(
            get_once("localhost", vec![address], None, "/abc", 4),
            assert_closed(oldest)
        );
        assert_eq!(body.unwrap(), "/abc");
    }

    #[tokio::test]
    async fn idle_connection_closes_at_its_timeout() {
        let address = start(Duration::from_millis(10)).await;
        assert_closed(TcpStream::connect(address).await.unwrap()).await;
    }

    #[tokio::test]
    async fn client_rejects_an_oversized_response() {
        let address = start(LONG_TIMEOUT).await;
        let result = get_once("localhost", vec![address], None, "/abc", 3).await;
        assert_eq!(result, Err(GetError::Failed("length limit exceeded".to_owned())));
    }
}
