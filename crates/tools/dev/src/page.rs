//! The web UI, served on a separate loopback port.
//!
//! ```text
//!   GET /         HTML, CSS and JavaScript, embedded in the binary
//!   GET /events   the cluster state, sent on every change (server-sent events)
//!   POST /order   kill, cut, write, … ──▶ the supervisor
//! ```
//!
//! Any local user can view the page. Commands require the access key from the URL that
//! `quorate dev` prints. The key is in the URL fragment, which browsers never send automatically.

mod diagnosis;
mod feed;
mod guard;

use super::commands::PageCommand;
use super::supervisor::SupervisorInput;
use anyhow::{Context, Result};
use bytes::Bytes;
pub(super) use feed::ClusterViewPublisher;
use guard::PageAccess;
use http_body_util::{BodyExt, Limited, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::{Method, Request, Response, StatusCode};
use runtime::page;
use runtime::web;
use runtime::web::{Body, full_response, http_response, text_response};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

/// Maximum size of a command, including the key and value to write.
const COMMAND_BYTES_MAX: usize = 64 << 10;
/// Minimum interval between updates. More frequent changes are coalesced.
const UPDATE_INTERVAL: Duration = Duration::from_millis(50);

/// State shared by all connections to the page.
struct PageHttpHandler {
    guard: PageAccess,
    /// The cluster state as JSON.
    view: watch::Receiver<Arc<str>>,
    commands: mpsc::UnboundedSender<SupervisorInput>,
}

/// Serves the web UI on an ephemeral port. Returns its URL, including the access key.
pub(super) async fn open(
    view: watch::Receiver<Arc<str>>,
    commands: mpsc::UnboundedSender<SupervisorInput>,
) -> Result<String> {
    let context = "cannot start the web UI";
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.context(context)?;
    let port = listener.local_addr().context(context)?.port();
    let guard = PageAccess::new(port);
    let address = guard.address();
    tokio::spawn(web::accept(listener, Arc::new(PageHttpHandler { guard, view, commands })));
    Ok(address)
}

impl web::HttpHandler for PageHttpHandler {
    async fn handle(&self, request: Request<Incoming>) -> Response<Body> {
        if !self.guard.is_valid_host(request.headers()) {
            return text_response(
                StatusCode::MISDIRECTED_REQUEST,
                "invalid Host header: use 127.0.0.1 or localhost",
            );
        }
        match (request.method(), request.uri().path()) {
            (&Method::GET, "/events") => self.events(),
            (&Method::GET, path) => match page::file(path.trim_start_matches('/')) {
                Some(asset) => full_response(StatusCode::OK, asset.content_type, &asset.text),
                None => text_response(StatusCode::NOT_FOUND, "page not found"),
            },
            (&Method::POST, "/order") => match self.command(request).await {
                Ok(()) => full_response(StatusCode::NO_CONTENT, "text/plain", ""),
                Err((status, reason)) => text_response(status, &reason),
            },
            _ => text_response(
                StatusCode::METHOD_NOT_ALLOWED,
                "method not allowed: use GET for the page or POST /order for commands",
            ),
        }
    }
}

impl PageHttpHandler {
    async fn command(&self, request: Request<Incoming>) -> Result<(), (StatusCode, String)> {
        self.guard
            .authorize_command(request.headers())
            .map_err(|reason| (StatusCode::FORBIDDEN, reason.to_owned()))?;
        let bad_request = |reason: String| (StatusCode::BAD_REQUEST, reason);
        let body = Limited::new(request.into_body(), COMMAND_BYTES_MAX)
            .collect()
            .await
            .map_err(|error| bad_request(error.to_string()))?;
        let command: PageCommand = serde_json::from_slice(&body.to_bytes())
            .map_err(|error| bad_request(format!("invalid command: {error}")))?;
        self.commands
            .send(SupervisorInput::UserCommand(command))
            .map_err(|_| (StatusCode::GONE, "the cluster is stopping".to_owned()))
    }

    fn events(&self) -> Response<Body> {
        let (sender, receiver) = mpsc::channel(1);
        let mut view = self.view.clone();
        // The stored view is stale, because it is updated only while a browser is connected. The
        // next status poll refreshes it.
        view.mark_unchanged();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    changed = view.changed() => if changed.is_err() { return },
                    () = sender.closed() => return,
                }
                let event = format!("data: {}\n\n", *view.borrow_and_update());
                if sender.send(Ok::<_, Infallible>(Frame::data(Bytes::from(event)))).await.is_err()
                {
                    return;
                }
                tokio::time::sleep(UPDATE_INTERVAL).await;
            }
        });
        http_response(
            StatusCode::OK,
            "text/event-stream",
            StreamBody::new(ReceiverStream::new(receiver)).boxed_unsync(),
        )
    }
}
