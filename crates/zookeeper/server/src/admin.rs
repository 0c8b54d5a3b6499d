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
//!   GET  /quorate/facts       health measurements of all servers
//!   GET  /quorate/journal     all decisions in the journal
//!   POST /quorate/top         space by path and load by client (`top`)
//! ```
//!
//! Paths and data need the client port's [login](crate::login) and ACLs. The other commands need
//! none, and show every session and client address, or reset the statistics. So the admin server
//! listens on 127.0.0.1 by default, whereas Java's listens on all addresses.

mod backup;
mod body;
mod caller;
mod commands;
mod connections;
mod json;
mod outcome;
mod page;
mod restore;
mod snapshot_nodes;
mod top;

mod view;

pub(crate) use snapshot_nodes::SnapshotNodes;

use crate::clients::Clients;
use crate::four_letter_words::with_metrics;
use crate::net::encryption::is_port_probe;
use crate::{health_facts, metrics};
use backup::{BackupCommand, LastRuns};
use body::{ResponseBody, text_response};
use caller::Caller;
use commands::{Call, HttpMethod, base_path, command_name};
use hyper::body::Incoming;
use hyper::header::{HeaderValue, STRICT_TRANSPORT_SECURITY};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tls::Stream;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tracing::info;
use zookeeper_storage::journal_tail;

/// Maximum number of concurrent connections per port. Monitoring needs only a few.
const CONNECTIONS_MAX: usize = 64;
/// Timeout for reading the request headers.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(10);
/// The `Strict-Transport-Security` header of Java's `JettyAdminServer`.
const HSTS_POLICY: &str = "max-age=86400; includeSubDomains";
/// Delay after a failed `accept`.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The service that an HTTP port offers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HttpServiceKind {
    /// The AdminServer's commands.
    Commands,
    /// `/metrics`.
    Metrics,
}

/// Serves HTTP on `listener` until the server stops.
pub(crate) async fn serve(
    clients: Rc<Clients>,
    listeners: Vec<TcpListener>,
    kind: HttpServiceKind,
) {
    for address in listeners.iter().flat_map(TcpListener::local_addr) {
        info!(%address, ?kind, "listening for admin HTTP requests");
    }
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let last_runs = Rc::new(LastRuns::default());
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let Ok((stream, from)) = resolver::accept_any(&listeners).await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        let clients = clients.clone();
        let last_runs = last_runs.clone();
        runtime::task::spawn_local(async move {
            serve_connection(clients, stream, from, kind, &last_runs).await;
            drop(permit);
        });
    }
}

async fn serve_connection(
    clients: Rc<Clients>,
    stream: TcpStream,
    from: SocketAddr,
    kind: HttpServiceKind,
    last_runs: &Rc<LastRuns>,
) {
    let accepted = match &clients.core().config().admin_tls {
        Some(tls) if kind == HttpServiceKind::Commands => tls.accept(stream, from).await,
        _ => Ok((Stream::plain(stream), None)),
    };
    let (stream, certificate) = match accepted {
        Ok(accepted) => accepted,
        Err(error) if is_port_probe(&error) => return,
        Err(error) => return info!(%from, "rejected admin connection: {error}"),
    };

    let caller = Caller {
        address: cli::socket::canonical(from),
        subject: certificate.map(|certificate| certificate.subject()),
    };
    let clients = &clients;
    let caller = &caller;
    let is_secure = stream.is_secure();
    let response = service_fn(|request| async move {
        let mut response = respond(clients, request, caller, kind, last_runs).await;
        if is_secure {
            response
                .headers_mut()
                .insert(STRICT_TRANSPORT_SECURITY, HeaderValue::from_static(HSTS_POLICY));
        }
        Ok::<_, Infallible>(response)
    });

    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEADER_READ_TIMEOUT);
    // Ignore connection errors: they affect only this client.
    let _ = http.serve_connection(TokioIo::new(stream), response).await;
}

async fn respond(
    clients: &Rc<Clients>,
    request: Request<Incoming>,
    caller: &Caller,
    kind: HttpServiceKind,
    last_runs: &Rc<LastRuns>,
) -> Response<ResponseBody> {
    clients.count_relayed();

    if kind == HttpServiceKind::Commands
        && let Some(command) = BackupCommand::from_request(clients, &request)
    {
        return command.run(clients, request, caller.clone(), last_runs).await;
    }
    if kind == HttpServiceKind::Commands && request.uri().path() == usage::ROUTE {
        return top::response(clients, &request, caller);
    }

    if kind == HttpServiceKind::Metrics && !clients.core().config().status_page_on_metrics_port {
        return route(clients, &request, caller, kind).await;
    }
    match view::response(clients, &request).await {
        Some(response) => response,
        None if kind == HttpServiceKind::Commands && request.uri().path() == "/quorate/journal" => {
            journal(clients).await
        }
        None => route(clients, &request, caller, kind).await,
    }
}

async fn route(
    clients: &Rc<Clients>,
    request: &Request<Incoming>,
    caller: &Caller,
    kind: HttpServiceKind,
) -> Response<ResponseBody> {
    let path = request.uri().path();
    // Drop the watches of recently disconnected clients, so that the response omits them.
    clients.sweep();

    match kind {
        HttpServiceKind::Metrics
            if path == "/metrics" && [Method::GET, Method::HEAD].contains(request.method()) =>
        {
            // This port has no TLS, so it accepts no credentials.
            let login = caller.login(clients, Vec::new());
            let problems = health_facts::problem_metric(clients).await;
            let text = with_metrics(clients, &login, |view| view.prometheus())
                + &metrics::process()
                + &problems;
            text_response(clients, StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text)
        }
        HttpServiceKind::Metrics => not_found(clients),
        HttpServiceKind::Commands if path == "/quorate/status" => {
            text_response(clients, StatusCode::OK, "application/json", page::status(clients).await)
        }
        HttpServiceKind::Commands if path == "/quorate/facts" => {
            let facts = serde_json::json!(health_facts::cluster_facts(clients).await);
            text_response(clients, StatusCode::OK, "application/json", format!("{facts}\n"))
        }
        HttpServiceKind::Commands => command(clients, request, caller),
    }
}

async fn journal(clients: &Rc<Clients>) -> Response<ResponseBody> {
    match runtime::journal_queue::read(&clients.core().config().data_dir, journal_tail).await {
        Ok(lines) => text_response(clients, StatusCode::OK, "text/plain; charset=utf-8", lines),
        Err(error) => text_response(
            clients,
            StatusCode::SERVICE_UNAVAILABLE,
            "text/plain; charset=utf-8",
            format!("{error}\n"),
        ),
    }
}

fn command(
    clients: &Rc<Clients>,
    request: &Request<Incoming>,
    caller: &Caller,
) -> Response<ResponseBody> {
    let Some(name) = command_name(clients, request.uri().path()) else { return not_found(clients) };
    if name.is_empty() {
        return text_response(
            clients,
            StatusCode::OK,
            "text/html;charset=utf-8",
            commands::links(base_path(clients), backup::names()),
        );
    }

    let method = match *request.method() {
        Method::GET | Method::HEAD => HttpMethod::Get,
        Method::POST => HttpMethod::Post,
        _ => {
            return text_response(
                clients,
                StatusCode::METHOD_NOT_ALLOWED,
                "text/plain",
                "method not allowed: use GET or POST\n".to_owned(),
            );
        }
    };

    let login =
        caller.login(clients, caller.identify(clients, request.headers()).unwrap_or_default());
    let call = Call { query: request.uri().query().unwrap_or(""), actor: caller.actor(""), login };
    let (status, text) = commands::run(clients, method, name, &call);
    text_response(clients, status, "application/json", text)
}

fn not_found(clients: &Rc<Clients>) -> Response<ResponseBody> {
    text_response(clients, StatusCode::NOT_FOUND, "text/plain", "not found\n".to_owned())
}
