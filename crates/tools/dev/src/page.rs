//! The cluster as a page in a browser, at an address of its own on this machine.
//!
//! ```text
//!   GET /         the page, its style and its modules, from the binary
//!   GET /events   how the cluster is, again at each change (server-sent events)
//!   POST /order   kill, cut, write, … ──▶ the supervisor
//! ```
//!
//! Everybody on this machine may look. Orders need the key in the address that `quorate dev` prints: it stands behind `#`, so that no browser sends
//! it anywhere by itself.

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

/// The longest order: a key and its value.
const ORDER_BYTES_MAX: usize = 64 << 10;
/// Changes that follow each other more quickly are shown together.
const PAUSE: Duration = Duration::from_millis(50);

/// State shared by all connections to the page.
struct PageHttpHandler {
    guard: PageAccess,
    /// How the cluster is, as JSON.
    view: watch::Receiver<Arc<str>>,
    orders: mpsc::UnboundedSender<SupervisorInput>,
}

/// Serves the page at a port that is free. Returns its address, with the key.
pub(super) async fn open(
    view: watch::Receiver<Arc<str>>,
    orders: mpsc::UnboundedSender<SupervisorInput>,
) -> Result<String, String> {
    let unserved = |error: std::io::Error| format!("there is no page for a browser: {error}");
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
            return said(StatusCode::MISDIRECTED_REQUEST, "this page is at 127.0.0.1 and localhost only");
        }
        match (request.method(), request.uri().path()) {
            (&Method::GET, "/events") => self.events(),
            (&Method::GET, path) => match page::file(path.trim_start_matches('/')) {
                Some(part) => whole(StatusCode::OK, part.kind, &part.text),
                None => said(StatusCode::NOT_FOUND, "there is no such page"),
            },
            (&Method::POST, "/order") => match self.order(request).await {
                Ok(()) => whole(StatusCode::NO_CONTENT, "text/plain", ""),
                Err((status, why)) => said(status, &why),
            },
            _ => said(StatusCode::METHOD_NOT_ALLOWED, "GET shows the page, and POST /order takes orders"),
        }
    }
}

impl PageHttpHandler {
    async fn order(&self, request: Request<Incoming>) -> Result<(), (StatusCode, String)> {
        self.guard.check_order(request.headers()).map_err(|why| (StatusCode::FORBIDDEN, why.to_owned()))?;
        let bad = |why: String| (StatusCode::BAD_REQUEST, why);
        let body = Limited::new(request.into_body(), ORDER_BYTES_MAX).collect().await.map_err(|error| bad(error.to_string()))?;
        let order: PageCommand =
            serde_json::from_slice(&body.to_bytes()).map_err(|error| bad(format!("that is no order: {error}")))?;
        self.orders.send(SupervisorInput::Ordered(order)).map_err(|_| (StatusCode::GONE, "the cluster is stopping".to_owned()))
    }

    fn events(&self) -> Response<Body> {
        let (sender, receiver) = mpsc::channel(1);
        let mut view = self.view.clone();
        // The stored view dates from when a browser was last connected. Members are polled all the time, so a new one comes soon.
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
