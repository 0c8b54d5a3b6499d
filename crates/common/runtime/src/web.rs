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
const PAUSE: Duration = Duration::from_millis(50);
/// Content type of JavaScript modules.
pub const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// The body of an HTTP response.
pub type Body = UnsyncBoxBody<Bytes, Infallible>;

/// An HTTP request handler.
pub trait HttpHandler: Send + Sync + 'static {
    /// Handles one request.
    fn answer(&self, request: Request<Incoming>) -> impl Future<Output = Response<Body>> + Send;
}

/// Accepts connections and serves the page on each.
pub async fn accept(listener: TcpListener, page: Arc<impl HttpHandler>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let place = places.clone().acquire_owned().await.expect("semaphore is never closed");
        let Ok((socket, _)) = listener.accept().await else {
            // For example, the process is out of file descriptors.
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let page = page.clone();
        tokio::spawn(async move {
            let service = service_fn(|request| async { Ok::<_, Infallible>(page.answer(request).await) });
            let mut http = http1::Builder::new();
            // A client that disconnects causes an error, which can be ignored.
            let _ = http.timer(TokioTimer::new()).serve_connection(TokioIo::new(socket), service).await;
            drop(place);
        });
    }
}

/// Whether the `Host` header names the local page at `port`. Guards against DNS rebinding.
pub fn is_addressed(port: u16, headers: &HeaderMap) -> bool {
    headers.get(HOST).and_then(|host| host.to_str().ok()).is_some_and(|host| is_here(port, host))
}

/// Whether a request is same-origin, or has no `Origin` header because the client is not a browser.
pub fn is_own_origin(port: u16, headers: &HeaderMap) -> bool {
    let origin = headers.get(ORIGIN).map(|origin| origin.to_str().unwrap_or_default().trim_start_matches("http://"));
    origin.is_none_or(|origin| is_here(port, origin))
}

fn is_here(port: u16, host: &str) -> bool {
    ["127.0.0.1", "localhost"].iter().any(|own| format!("{own}:{port}") == host)
}

/// Builds a plain-text response.
pub fn said(status: StatusCode, text: &str) -> Response<Body> {
    whole(status, "text/plain; charset=utf-8", text)
}

/// Builds a text response with the given content type.
pub fn whole(status: StatusCode, kind: &'static str, text: &str) -> Response<Body> {
    answer(status, kind, Full::new(Bytes::copy_from_slice(text.as_bytes())).boxed_unsync())
}

/// Builds a response with the given content type and the security headers.
pub fn answer(status: StatusCode, kind: &'static str, body: Body) -> Response<Body> {
    let mut answer = Response::new(body);
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    for (name, value) in HEADERS {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    answer
}
