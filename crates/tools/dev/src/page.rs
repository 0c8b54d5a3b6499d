//! The web UI, served on a separate loopback port.
//!
//! ```text
//!   GET /         HTML, CSS and JavaScript, embedded in the binary
//!   GET /events   the cluster state, sent on every change (server-sent events)
//!   POST /order   kill, cut, write, … ──▶ the supervisor
//! ```
//!
//! Any local user can view the page. Commands require the access key from the URL that `quorate dev` prints. The key is in the
//! URL fragment, which browsers never send automatically.

mod feed;
mod guard;

use super::commands::PageCommand;
use super::supervisor::SupervisorInput;
use bytes::Bytes;
pub(super) use feed::ClusterViewPublisher;
use guard::PageAccess;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::{Method, Request, Response, StatusCode};
use runtime::page;
use runtime::web;
use runtime::web::{Body, answer, said, whole};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

/// Maximum size of a command, including the key and value to write.
const ORDER_BYTES_MAX: usize = 64 << 10;
/// Minimum interval between updates. More frequent changes are coalesced.
const PAUSE: Duration = Duration::from_millis(50);

/// State shared by all connections to the page.
struct PageHttpHandler {
    guard: PageAccess,
    /// The cluster state as JSON.
    view: watch::Receiver<Arc<str>>,
    orders: mpsc::UnboundedSender<SupervisorInput>,
}

/// Serves the web UI on an ephemeral port. Returns its URL, including the access key.
pub(super) async fn open(
    view: watch::Receiver<Arc<str>>,
    orders: mpsc::UnboundedSender<SupervisorInput>,
) -> Result<String, String> {
    let unserved = |error: std::io::Error| format!("cannot start the web UI: {error}");
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.map_err(unserved)?;
    let port = listener.local_addr().map_err(unserved)?.port();
    let guard = PageAccess::new(port)?;
    let address = guard.address();
    tokio::spawn(web::accept(listener, Arc::new(PageHttpHandler { guard, view, orders })));
    Ok(address)
}

impl web::HttpHandler for PageHttpHandler {
    async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        if !self.guard.is_addressed(request.headers()) {
            return said(StatusCode::MISDIRECTED_REQUEST, "invalid Host header: use 127.0.0.1 or localhost");
        }
        match (request.method(), request.uri().path()) {
            (&Method::GET, "/events") => self.events(),
            (&Method::GET, path) => match page::file(path.trim_start_matches('/')) {
                Some(part) => whole(StatusCode::OK, part.kind, &part.text),
                None => said(StatusCode::NOT_FOUND, "page not found"),
            },
            (&Method::POST, "/order") => match self.order(request).await {
                Ok(()) => whole(StatusCode::NO_CONTENT, "text/plain", ""),
                Err((status, why)) => said(status, &why),
            },
            _ => said(StatusCode::METHOD_NOT_ALLOWED, "method not allowed: use GET for the page or POST /order for commands"),
        }
    }
}

impl PageHttpHandler {
    async fn order(&self, request: Request<Incoming>) -> Result<(), (StatusCode, String)> {
        self.guard.check_order(request.headers()).map_err(|why| (StatusCode::FORBIDDEN, why.to_owned()))?;
        let bad = |why: String| (StatusCode::BAD_REQUEST, why);
        let body = Limited::new(request.into_body(), ORDER_BYTES_MAX).collect().await.map_err(|error| bad(error.to_string()))?;
        let order: PageCommand =
            serde_json::from_slice(&body.to_bytes()).map_err(|error| bad(format!("invalid command: {error}")))?;
        self.orders.send(SupervisorInput::Ordered(order)).map_err(|_| (StatusCode::GONE, "the cluster is stopping".to_owned()))
    }

    fn events(&self) -> Response<Body> {
        let (sender, receiver) = mpsc::channel(1);
        let mut view = self.view.clone();
        // The stored view is stale, because it is updated only while a browser is connected. The next status poll refreshes it.
        view.mark_unchanged();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    changed = view.changed() => if changed.is_err() { return },
                    () = sender.closed() => return,
                }
                let event = format!("data: {}\n\n", *view.borrow_and_update());
                if sender.send(Ok::<_, Infallible>(Frame::data(Bytes::from(event)))).await.is_err() {
                    return;
                }
                tokio::time::sleep(PAUSE).await;
            }
        });
        answer(StatusCode::OK, "text/event-stream", StreamBody::new(ReceiverStream::new(receiver)).boxed_unsync())
    }
}
