//! HTTP code shared by this binary's web pages. Each page has its own local address, and takes nothing from elsewhere.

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

/// So many connections are open at a time.
const CONNECTIONS_MAX: usize = 64;
/// How long to wait before the next connection if one cannot be taken.
const PAUSE: Duration = Duration::from_millis(50);
/// What a module is sent as.
pub const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

/// The body of an HTTP response.
pub type Body = UnsyncBoxBody<Bytes, Infallible>;

/// Answers requests.
pub trait HttpHandler: Send + Sync + 'static {
    /// Answers one.
    fn answer(&self, request: Request<Incoming>) -> impl Future<Output = Response<Body>> + Send;
}

/// Accepts connections and serves the page on each.
pub async fn accept(listener: TcpListener, page: Arc<impl HttpHandler>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let place = places.clone().acquire_owned().await.expect("never closed");
        let Ok((socket, _)) = listener.accept().await else {
            // Too many files are open, say.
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

/// Whether a request means the page at `port`. A stranger's page can make a browser come here under the stranger's name.
pub fn is_addressed(port: u16, headers: &HeaderMap) -> bool {
    headers.get(HOST).and_then(|host| host.to_str().ok()).is_some_and(|host| is_here(port, host))
}

/// Whether a request comes from the page at `port`, or from a program, which has no origin.
pub fn is_own_origin(port: u16, headers: &HeaderMap) -> bool {
    let origin = headers.get(ORIGIN).map(|origin| origin.to_str().unwrap_or_default().trim_start_matches("http://"));
    origin.is_none_or(|origin| is_here(port, origin))
}

fn is_here(port: u16, host: &str) -> bool {
    ["127.0.0.1", "localhost"].iter().any(|own| format!("{own}:{port}") == host)
}

/// An answer in words.
pub fn said(status: StatusCode, text: &str) -> Response<Body> {
    whole(status, "text/plain; charset=utf-8", text)
}

/// An answer that is a text of some kind.
pub fn whole(status: StatusCode, kind: &'static str, text: &str) -> Response<Body> {
    answer(status, kind, Full::new(Bytes::copy_from_slice(text.as_bytes())).boxed_unsync())
}

/// An answer of any kind.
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
