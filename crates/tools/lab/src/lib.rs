//! `quorate lab`: elections to look at, and to change, in a browser. The protocols are those that the servers run.
//!
//! ```text
//!   GET /            the page and its modules, from the binary                              browser
//!   GET /stories     which stories there are                                                stories
//!   GET /story/R1    one of them, played                            ──▶ script ──▶ its      recording
//!   POST /play       a user's own script, played                    ──▶ script ──▶ its      recording
//!   POST /keep       a recording as one file, which plays without a server                  save
//! ```
//!
//! The server remembers nothing: the page sends the whole script, and the same script always gives the same recording.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

pub mod args;
mod browser;
mod play;
mod recording;
mod save;
mod seed;
pub mod simulate;
mod stories;

pub use seed::write as film_seed;

use cli::signals::Signals;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use runtime::web;
use runtime::web::{Body, JAVASCRIPT, said, whole};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Links to a user's script include the port. This one is usually free.
const USUAL_PORT: u16 = 2300;
/// The longest script, in bytes.
const SCRIPT_BYTES_MAX: usize = 1 << 20;
/// The longest film that is kept.
const FILM_BYTES_MAX: usize = 48 << 20;
/// So many scripts are played at a time.
const PLAYERS: usize = 2;

type RequestError = (StatusCode, String);

/// Serves the page until a signal stops it.
pub fn run(options: &args::LabArgs) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(PLAYERS).build();
    let served = runtime.map_err(|error| format!("cannot start: {error}")).and_then(|runtime| runtime.block_on(serve(options)));
    match served {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("quorate lab: {why}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(options: &args::LabArgs) -> Result<(), String> {
    let mut signals = Signals::listen();
    let bind = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let listener = match options.port {
        Some(port) => bind(port).await.map_err(|error| format!("--port {port}: {error}"))?,
        None => match bind(USUAL_PORT).await {
            Ok(listener) => listener,
            Err(_) => bind(0).await.map_err(|error| format!("there is no port for the page: {error}"))?,
        },
    };
    let port = listener.local_addr().map_err(|error| error.to_string())?.port();
    // Without a reader nobody misses it.
    let _ = writeln!(std::io::stdout(), "http://127.0.0.1:{port}/  Open this in a browser. Ctrl-C ends it.");
    tokio::select! {
        () = web::accept(listener, Arc::new(LabHttpHandler { port })) => {}
        () = signals.asked_to_end() => {}
    }
    Ok(())
}

struct LabHttpHandler {
    port: u16,
}

impl web::HttpHandler for LabHttpHandler {
    async fn answer(&self, request: Request<Incoming>) -> Response<Body> {
        let headers = request.headers();
        if !web::is_addressed(self.port, headers) || !web::is_own_origin(self.port, headers) {
            return said(
                StatusCode::MISDIRECTED_REQUEST,
                "this page is at 127.0.0.1 and localhost only, and answers no other page",
            );
        }
        answer(request).await.unwrap_or_else(|(status, why)| said(status, &why))
    }
}

async fn answer(request: Request<Incoming>) -> Result<Response<Body>, RequestError> {
    let path = request.uri().path().to_owned();
    match (request.method(), path.as_str()) {
        (&Method::GET, "/stories") => at_work(|| json(&stories::list())).await,
        (&Method::GET, path) => {
            if let Some(id) = path.strip_prefix("/story/") {
                let story =
                    stories::find(id).ok_or_else(|| nowhere(&format!("there is no story {id:?}; /stories lists them")))?;
                return at_work(|| json(&play::story(story))).await;
            }
            let name = if path == "/" { "index.html" } else { &path[1..] };
            let (name, text) =
                browser::FILES.iter().find(|(file, _)| *file == name).ok_or_else(|| nowhere("there is no such page"))?;
            let kind = match name.rsplit('.').next() {
                Some("js") => JAVASCRIPT,
                Some("css") => "text/css; charset=utf-8",
                _ => "text/html; charset=utf-8",
            };
            Ok(whole(StatusCode::OK, kind, text))
        }
        (&Method::POST, "/play") => {
            let script: play::PlayScriptRequest = read(request, SCRIPT_BYTES_MAX).await?;
            at_work(move || json(&play::script(&script))).await
        }
        (&Method::POST, "/keep") => {
            let kept: save::SavedRecording = read(request, FILM_BYTES_MAX).await?;
            at_work(move || {
                let mut file = whole(StatusCode::OK, "text/html; charset=utf-8", &save::page(&kept));
                file.headers_mut()
                    .insert(CONTENT_DISPOSITION, HeaderValue::from_static("attachment; filename=\"quorate-lab.html\""));
                file
            })
            .await
        }
        (&Method::POST, _) => Err(nowhere("POST /play plays a script, and POST /keep makes a file of a film")),
        _ => Err((StatusCode::METHOD_NOT_ALLOWED, "GET shows the page, and POST /play plays a script".into())),
    }
}

fn nowhere(why: &str) -> RequestError {
    (StatusCode::NOT_FOUND, why.to_owned())
}

/// Others are answered meanwhile.
async fn at_work(work: impl FnOnce() -> Response<Body> + Send + 'static) -> Result<Response<Body>, RequestError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|_| {
        (StatusCode::INTERNAL_SERVER_ERROR, "that ended in a bug; `quorate lab` has said more on its terminal".into())
    })
}

fn json(value: &impl Serialize) -> Response<Body> {
    whole(StatusCode::OK, "application/json", &serde_json::to_string(value).expect("texts and numbers are JSON"))
}

async fn read<T: DeserializeOwned>(request: Request<Incoming>, bytes_max: usize) -> Result<T, RequestError> {
    let body = Limited::new(request.into_body(), bytes_max)
        .collect()
        .await
        .map_err(|error| (StatusCode::PAYLOAD_TOO_LARGE, format!("{error}: at most {} KB are read", bytes_max >> 10)))?;
    serde_json::from_slice(&body.to_bytes()).map_err(|error| (StatusCode::BAD_REQUEST, format!("that cannot be played: {error}")))
}
