//! The HTTP endpoints for operators: the AdminServer's commands and the Prometheus metrics.
//!
//! ```text
//!   GET  /commands            list of commands
//!   GET  /commands/<name>     result as JSON (Java: org.apache.zookeeper.server.admin.Commands)
//!   GET  /commands/snapshot   download all data (`backup`)
//!   POST /commands/restore    replace all data (`restore`)
//!   GET  /metrics             on a separate port (metricsProvider.httpPort)
//!   GET  /quorate/            HTML status page, on both ports
//!   GET  /quorate/status      server state and recent decisions
//!   GET  /quorate/journal     all decisions in the journal
//! ```
//!
//! Java's AdminServer listens on all addresses by default. Ours listens on 127.0.0.1, because only `snapshot` and `restore`
//! require authentication. The other commands expose every session, watch and client address, or reset the statistics.

mod backup;
mod body;
mod commands;
mod json;
mod outcome;
mod page;
mod restore;
mod view;

use crate::clients::Clients;
use crate::four_letter_words::with_metrics;
use crate::metrics;
use backup::{BackupCommand, LastRuns};
use body::{ResponseBody, text_of};
use commands::{HttpMethod, base, command_name};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tracing::info;
use zookeeper_storage::journal_tail;

/// Maximum number of concurrent connections per port. Monitoring needs only a few.
const CONNECTIONS_MAX: usize = 64;
/// Timeout for reading the request headers.
const HEAD_PATIENCE: Duration = Duration::from_secs(10);
/// Delay after a failed `accept`.
const PAUSE: Duration = Duration::from_millis(100);

/// The service that an HTTP port offers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HttpServiceKind {
    /// The AdminServer's commands.
    Commands,
    /// `/metrics`.
    Metrics,
}

/// Serves HTTP on `listener` until the server stops.
pub(crate) async fn serve(clients: Rc<Clients>, listener: TcpListener, offer: HttpServiceKind) {
    if let Ok(address) = listener.local_addr() {
        info!(%address, ?offer, "listening for admin HTTP requests");
    }
    let (places, last) = (Arc::new(Semaphore::new(CONNECTIONS_MAX)), Rc::new(LastRuns::default()));
    loop {
        let Ok(place) = places.clone().acquire_owned().await else { return };
        let Ok((stream, from)) = listener.accept().await else {
            tokio::time::sleep(PAUSE).await;
            continue;
        };
        let (clients, last) = (clients.clone(), last.clone());
        runtime::task::spawn_local(async move {
            converse(clients, stream, from, offer, &last).await;
            drop(place);
        });
    }
}

async fn converse(clients: Rc<Clients>, stream: TcpStream, from: SocketAddr, offer: HttpServiceKind, last: &Rc<LastRuns>) {
    let answer = service_fn(|request| {
        let clients = &clients;
        async move {
            clients.count_relayed();
            if offer == HttpServiceKind::Commands
                && let Some(command) = BackupCommand::of(clients, &request)
            {
                return Ok(command.run(clients, request, from, last).await);
            }
            Ok::<_, Infallible>(match view::answer(clients, &request).await {
                Some(answer) => answer,
                None if offer == HttpServiceKind::Commands && request.uri().path() == "/quorate/journal" => {
                    journal(clients).await
                }
                None => answer(clients, &request, offer),
            })
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_PATIENCE);
    // Ignore connection errors: they affect only this client.
    let _ = http.serve_connection(TokioIo::new(stream), answer).await;
}

fn answer(clients: &Rc<Clients>, request: &Request<Incoming>, offer: HttpServiceKind) -> Response<ResponseBody> {
    let path = request.uri().path();
    // Drop the watches of recently disconnected clients, so that the response omits them.
    clients.sweep();
    match offer {
        HttpServiceKind::Metrics if path == "/metrics" && [Method::GET, Method::HEAD].contains(request.method()) => {
            let text = with_metrics(clients, |seen| seen.prometheus()) + &metrics::process();
            text_of(clients, StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text)
        }
        HttpServiceKind::Metrics => not_found(clients),
        HttpServiceKind::Commands if path == "/quorate/status" => {
            text_of(clients, StatusCode::OK, "application/json", page::status(clients))
        }
        HttpServiceKind::Commands => command(clients, request),
    }
}

async fn journal(clients: &Rc<Clients>) -> Response<ResponseBody> {
    match runtime::journal_queue::read(&clients.core().config().data_dir, journal_tail).await {
        Ok(lines) => text_of(clients, StatusCode::OK, "text/plain; charset=utf-8", lines),
        Err(why) => text_of(clients, StatusCode::SERVICE_UNAVAILABLE, "text/plain; charset=utf-8", why),
    }
}

fn command(clients: &Rc<Clients>, request: &Request<Incoming>) -> Response<ResponseBody> {
    let Some(name) = command_name(clients, request.uri().path()) else { return not_found(clients) };
    if name.is_empty() {
        return text_of(clients, StatusCode::OK, "text/html;charset=utf-8", commands::links(base(clients), backup::names()));
    }
    let asked = match *request.method() {
        Method::GET | Method::HEAD => HttpMethod::Get,
        Method::POST => HttpMethod::Post,
        _ => return text_of(clients, StatusCode::METHOD_NOT_ALLOWED, "text/plain", "method not allowed: use GET or POST\n".to_owned()),
    };
    let (status, text) = commands::run(clients, asked, name, request.uri().query().unwrap_or(""));
    text_of(clients, status, "application/json", text)
}

fn not_found(clients: &Rc<Clients>) -> Response<ResponseBody> {
    text_of(clients, StatusCode::NOT_FOUND, "text/plain", "not found\n".to_owned())
}
