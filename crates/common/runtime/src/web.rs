//! HTTP helpers for the built-in web pages. Each page has its own local address and loads no external resources.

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
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

/// Maximum number of concurrent connections.
const CONNECTIONS_MAX: usize = 64;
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

/// Accepts connections and serves the page on each.
pub async fn accept(listener: TcpListener, page: Arc<impl HttpHandler>) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let permit = permits.clone().acquire_owned().await.expect("semaphore is never closed");
        let Ok((socket, _)) = listener.accept().await else {
            // For example, the process is out of file descriptors.
            tokio::time::sleep(ACCEPT_BACKOFF).await;
            continue;
        };
        let page = page.clone();
        tokio::spawn(async move {
            let service = service_fn(|request| async { Ok::<_, Infallible>(page.handle(request).await) });
            let mut http = http1::Builder::new();
            // A client that disconnects causes an error, which can be ignored.
            let _ = http.timer(TokioTimer::new()).serve_connection(TokioIo::new(socket), service).await;
            drop(permit);
        });
    }
}

/// Whether the `Host` header names the local page at `port`. Guards against DNS rebinding.
pub fn has_local_host(port: u16, headers: &HeaderMap) -> bool {
    headers.get(HOST).and_then(|host| host.to_str().ok()).is_some_and(|host| is_local_authority(port, host))
}

/// Whether a request is same-origin, or has no `Origin` header because the client is not a browser.
pub fn is_same_origin(port: u16, headers: &HeaderMap) -> bool {
    let origin = headers.get(ORIGIN).map(|origin| origin.to_str().unwrap_or_default().trim_start_matches("http://"));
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
    http_response(status, content_type, Full::new(Bytes::copy_from_slice(text.as_bytes())).boxed_unsync())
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
