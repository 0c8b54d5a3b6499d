//! `quorate lab`: interactive visualization of elections in a browser, using the same protocol code
//! as the servers.
//!
//! ```text
//!   GET /            HTML, CSS and JavaScript, embedded in the binary      browser
//!   GET /stories     lists the stories (guided scenarios)                  stories
//!   GET /story/R1    runs a story and returns its recording                play, recording
//!   POST /play       runs a user script and returns its recording          play, recording
//!   POST /keep       exports a recording as a standalone HTML file         save
//! ```
//!
//! The server is stateless: the page sends the entire script, and scripts are deterministic.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

pub mod args;
mod browser;
mod play;
mod recording;
mod save;
mod seed;
mod stories;

pub use recording::Protocol;
pub use seed::seed_page;

use anyhow::{Context, Result};
use cli::signals::Signals;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use runtime::web;
use runtime::web::{Body, JAVASCRIPT, full_response, text_response};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Shared script URLs include the port, so prefer a fixed port that is usually free.
const DEFAULT_PORT: u16 = 2300;
/// Maximum size of a script.
const SCRIPT_BYTES_MAX: usize = 1 << 20;
/// Maximum size of a recording to export.
const RECORDING_BYTES_MAX: usize = 48 << 20;
/// Maximum number of scripts that run concurrently.
const CONCURRENT_SCRIPTS_MAX: usize = 2;

type RequestError = (StatusCode, String);

/// Serves the page until a signal stops it.
pub fn run(options: &args::LabArgs) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(CONCURRENT_SCRIPTS_MAX)
        .build();
    let result = runtime
        .context("cannot start the async runtime")
        .and_then(|runtime| runtime.block_on(serve(options)));
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("quorate lab: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(options: &args::LabArgs) -> Result<()> {
    let mut signals = Signals::listen();
    let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let listener = match options.port {
        Some(port) => bind(port).await.with_context(|| format!("--port {port}"))?,
        None => match bind(DEFAULT_PORT).await {
            Ok(listener) => listener,
            Err(_) => bind(0).await.context("cannot bind a port for the web UI")?,
        },
    };
    let port = listener.local_addr()?.port();
    // Ignore a closed stdout.
    let _ = writeln!(
        std::io::stdout(),
        "http://127.0.0.1:{port}/  Open this URL in a browser. Press Ctrl-C to stop."
    );
    tokio::select! {
        () = web::accept(listener, Arc::new(LabHttpHandler { port })) => {}
        () = signals.wait_for_shutdown() => {}
    }
    Ok(())
}

struct LabHttpHandler {
    port: u16,
}

impl web::HttpHandler for LabHttpHandler {
    async fn handle(&self, request: Request<Incoming>) -> Response<Body> {
        let headers = request.headers();
        if !web::has_local_host(self.port, headers) || !web::is_same_origin(self.port, headers) {
            return text_response(
                StatusCode::MISDIRECTED_REQUEST,
                "only same-origin requests to 127.0.0.1 or localhost are allowed",
            );
        }
        route(request).await.unwrap_or_else(|(status, reason)| text_response(status, &reason))
    }
}

async fn route(request: Request<Incoming>) -> Result<Response<Body>, RequestError> {
    let path = request.uri().path().to_owned();
    match (request.method(), path.as_str()) {
        (&Method::GET, "/stories") => run_blocking(|| json(&stories::list())).await,
        (&Method::GET, path) => {
            if let Some(id) = path.strip_prefix("/story/") {
                let story = stories::find(id).ok_or_else(|| {
                    not_found(&format!("unknown story {id:?}; see /stories for the list"))
                })?;
                return run_blocking(|| json(&play::story(story))).await;
            }
            let name = if path == "/" { "index.html" } else { &path[1..] };
            let (name, text) = browser::FILES
                .iter()
                .find(|(file, _)| *file == name)
                .ok_or_else(|| not_found("page not found"))?;
            let content_type = match name.rsplit('.').next() {
                Some("js") => JAVASCRIPT,
                Some("css") => "text/css; charset=utf-8",
                _ => "text/html; charset=utf-8",
            };
            Ok(full_response(StatusCode::OK, content_type, text))
        }
        (&Method::POST, "/play") => {
            let script: play::PlayScriptRequest = read_json(request, SCRIPT_BYTES_MAX).await?;
            run_blocking(move || json(&play::script(&script))).await
        }
        (&Method::POST, "/keep") => {
            let saved: save::SavedRecording = read_json(request, RECORDING_BYTES_MAX).await?;
            run_blocking(move || {
                let mut file =
                    full_response(StatusCode::OK, "text/html; charset=utf-8", &save::page(&saved));
                file.headers_mut().insert(
                    CONTENT_DISPOSITION,
                    HeaderValue::from_static("attachment; filename=\"quorate-lab.html\""),
                );
                file
            })
            .await
        }
        (&Method::POST, _) => Err(not_found(
            "not found: use POST /play to run a script or POST /keep to export a recording",
        )),
        _ => Err((
            StatusCode::METHOD_NOT_ALLOWED,
            "method not allowed: use GET for the page or POST /play to run a script".into(),
        )),
    }
}

fn not_found(reason: &str) -> RequestError {
    (StatusCode::NOT_FOUND, reason.to_owned())
}

/// Runs `work` on the blocking pool, so that other requests are not delayed.
async fn run_blocking(
    work: impl FnOnce() -> Response<Body> + Send + 'static,
) -> Result<Response<Body>, RequestError> {
    let result = tokio::task::spawn_blocking(work).await;
    result.map_err(|_| {
        (
            StatusCode::INTERNAL_SERVER_ERROR,
            "internal error; see the terminal output of `quorate lab` for details".into(),
        )
    })
}

fn json(value: &impl Serialize) -> Response<Body> {
    full_response(
        StatusCode::OK,
        "application/json",
        &serde_json::to_string(value).expect("serialize to JSON"),
    )
}

async fn read_json<T: DeserializeOwned>(
    request: Request<Incoming>,
    bytes_max: usize,
) -> Result<T, RequestError> {
    let body = Limited::new(request.into_body(), bytes_max).collect().await.map_err(|error| {
        (
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("{error}: the maximum request size is {} KB", bytes_max >> 10),
        )
    })?;
    serde_json::from_slice(&body.to_bytes())
        .map_err(|error| (StatusCode::BAD_REQUEST, format!("invalid request body: {error}")))
}
