//! The plain HTTP endpoints of the client port.

use super::health::{HealthCheck, LIVE, READY, alone_because, is_well};
use super::page;
use crate::listen::context::ClientServiceContext;
use crate::metrics::Metrics;
use crate::peer::seen::PeerLinkReport;
use crate::shared::handle::Operation;
use bytes::Bytes;
use core::time::Duration;
use etcd_storage::layout::MEMBER;
use etcd_wire::health::{self, CheckOutcome};
use etcd_wire::json::{self, Health, Versions};
use etcd_wire::version::{SERVER, UNDECIDED};
use http_body_util::Full;
use hyper::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use journal::Journal;
use keyspace::{Answer, Query};
use runtime::page::LinkState;
use serde::Serialize;
use tonic::body::Body;

/// The not-ready reason while the member waits for its peers at startup.
const WAITING: &str = "member is starting and waiting for peers: a majority of the cluster must be running";
const LIVEZ: &str = "livez";
const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";
/// The content type that Prometheus requests, and the metrics library's native format.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The classic Prometheus text format, for all other clients.
const CLASSIC: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Serves monitoring endpoints while the member waits for its peers at startup. It is live but not ready.
pub(super) async fn answer_early(request: &Request<()>) -> Response<Body> {
    let path = request.uri().path();
    if let Some(answer) = beside_get(request.method()) {
        return answer;
    }
    if let Some(answer) = page::answer(path, async || page::waiting(WAITING)).await {
        return answer;
    }
    match (path, checks(path)) {
        ("/metrics", _) => text(StatusCode::OK, CLASSIC, Metrics::before_start()),
        ("/health", _) => said(health::health(&Health::unwell(WAITING))),
        (_, Some((LIVEZ, _))) => said(health::report(&[], false)),
        (_, Some((_, checks))) => {
            let failed = |check: HealthCheck| CheckOutcome { name: check.name(), failure: Some(WAITING.to_owned()) };
            said(health::report(&checks.into_iter().map(failed).collect::<Vec<_>>(), false))
        }
        _ => not_found(),
    }
}

/// Responds to methods other than GET and HEAD. HAProxy's `option httpchk` probes with `OPTIONS /`.
fn beside_get(method: &Method) -> Option<Response<Body>> {
    if *method == Method::GET || *method == Method::HEAD {
        return None;
    }
    let asks = *method == Method::OPTIONS;
    let mut answer =
        if asks { Response::default() } else { text(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n".to_owned()) };
    answer.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD, OPTIONS"));
    Some(answer)
}

/// Handles a request. Without `all_endpoints`, serves only metrics, health checks and the status page.
pub(super) async fn answer(request: &Request<()>, port: &ClientServiceContext, whole: bool) -> Response<Body> {
    let path = request.uri().path();
    if *request.method() == Method::OPTIONS
        && let Some(answer) = beside_get(request.method())
    {
        return answer;
    }
    if matches!(*request.method(), Method::GET | Method::HEAD)
        && let Some(answer) = page::answer(path, async || page::view(port)).await
    {
        return answer;
    }
    let known = matches!(path, "/metrics" | "/health") || checks(path).is_some();
    let more = whole && matches!(path, "/version" | "/quorate/status" | "/quorate/journal");
    if !known && !more {
        return not_found();
    }
    if let Some(answer) = beside_get(request.method()) {
        return answer;
    }
    let query = QueryParameters(request.uri().query().unwrap_or(""));
    match path {
        "/metrics" => {
            let accepted = request.headers().get(ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or("");
            metrics(port, accepted.contains("application/openmetrics-text")).await
        }
        "/version" => version(port).await,
        "/quorate/status" => text(StatusCode::OK, JSON, status(port)),
        "/quorate/journal" => match runtime::journal_queue::read(&port.config.data_dir.join(MEMBER), Journal::tail).await {
            Ok(lines) => text(StatusCode::OK, TEXT, lines),
            Err(why) => text(StatusCode::SERVICE_UNAVAILABLE, TEXT, why),
        },
        "/health" => {
            let health = is_well(port, &query.all("exclude"), query.first("serializable") == Some("true")).await;
            port.metrics.health(health.health == "true");
            said(health::health(&health))
        }
        _ => run_checks(port, path, &query).await,
    }
}

/// Matches the response of etcd's router.
pub(super) fn not_found() -> Response<Body> {
    text(StatusCode::NOT_FOUND, TEXT, "404 page not found\n".to_owned())
}

/// The checks for `/livez`, `/readyz` or one of their subpaths.
fn checks(path: &str) -> Option<(&'static str, Vec<HealthCheck>)> {
    let (kind, all, rest) = if let Some(rest) = path.strip_prefix("/livez") {
        (LIVEZ, LIVE.as_slice(), rest)
    } else if let Some(rest) = path.strip_prefix("/readyz") {
        ("readyz", READY.as_slice(), rest)
    } else {
        return None;
    };
    if rest.is_empty() {
        return Some((kind, all.to_vec()));
    }
    let wanted = rest.strip_prefix('/')?;
    all.iter().find(|check| check.name() == wanted).map(|&check| (kind, vec![check]))
}

async fn run_checks(port: &ClientServiceContext, path: &str, query: &QueryParameters<'_>) -> Response<Body> {
    let Some((kind, checks)) = checks(path) else { return not_found() };
    let excluded = query.all("exclude");
    let mut results = Vec::new();
    for check in checks {
        let name = check.name();
        if excluded.contains(&name) {
            continue;
        }
        let result = match port.board.startup().not_ready() {
            Some(why) if kind != LIVEZ => Err(format!("{why}{}", alone_because(port))),
            _ => check.run(port).await,
        };
        port.metrics.health_check(kind, name, result.is_ok());
        results.push(CheckOutcome { name, failure: result.err() });
    }
    said(health::report(&results, query.has("verbose")))
}

async fn metrics(port: &ClientServiceContext, open: bool) -> Response<Body> {
    let kind = if open { OPENMETRICS } else { CLASSIC };
    if let Ok(Ok(Answer::LeaseCounts(tally))) = port.handle.ask(Operation::ReadHere(Query::LeaseCounts)).await {
        port.metrics.leases.set(*tally);
    }
    if let Ok(Ok(Answer::OperationCounts(tally))) = port.handle.ask(Operation::ReadHere(Query::OperationCounts)).await {
        port.metrics.keys(tally);
    }
    port.metrics.auth_revision(port.logins.revision());
    match port.handle.machine_status().await {
        Some(machine) => text(StatusCode::OK, kind, port.metrics.text(&port.board.status(), &machine, open)),
        None => text(StatusCode::SERVICE_UNAVAILABLE, TEXT, "etcdserver: server stopped\n".to_owned()),
    }
}

async fn version(port: &ClientServiceContext) -> Response<Body> {
    let cluster = port.handle.cluster_version().await.unwrap_or_else(|| UNDECIDED.to_owned());
    text(StatusCode::OK, JSON, json::to_string(&Versions { server: SERVER.to_owned(), cluster }))
}

/// This member's status as JSON, for `quorate dev` and for operators.
#[derive(Serialize)]
struct StatusJson {
    name: String,
    /// In hex, as etcd prints ids.
    id: String,
    pid: u32,
    version: &'static str,
    /// replaying, joining or serving.
    startup: &'static str,
    /// The warning about a member that was added as a voter and does not vote yet.
    overdue_promotion: Option<String>,
    role: String,
    term: u64,
    leader: Option<String>,
    /// Last log index.
    log: u64,
    commit: u64,
    applied: u64,
    revision: i64,
    pending: usize,
    /// Links to peers.
    links: Vec<LinkJson>,
    /// Peers that claim membership but are rejected, with the reasons.
    strangers: Vec<RejectedPeerJson>,
    /// Recent decisions, oldest first.
    decisions: Vec<DecisionJson>,
}

#[derive(Serialize)]
struct LinkJson {
    id: String,
    /// new, up, lost or refused.
    state: LinkState,
    /// Total bytes received from the peer.
    heard: u64,
}

#[derive(Serialize)]
struct RejectedPeerJson {
    id: String,
    text: String,
}

#[derive(Serialize)]
struct DecisionJson {
    time: String,
    wall_ms: u64,
    text: String,
    event: journal::Event,
}

fn status(port: &ClientServiceContext) -> String {
    let status = port.board.status();
    let decisions = port.board.decisions().into_iter().map(|told| DecisionJson {
        time: json::rfc3339(Duration::from_millis(told.wall_ms)),
        wall_ms: told.wall_ms,
        text: told.text,
        event: told.event,
    });
    let status = StatusJson {
        name: port.config.name.clone(),
        id: port.me.to_string(),
        pid: std::process::id(),
        version: env!("CARGO_PKG_VERSION"),
        startup: port.board.startup().name(),
        overdue_promotion: port.board.overdue_promotion(),
        role: status.role.to_string(),
        term: status.epoch,
        leader: status.leader.map(|leader| leader.to_string()),
        // The cached log index may be slightly stale.
        log: port.board.look_at_logs().get(&port.me).copied().unwrap_or_default().max(status.committed.index),
        commit: status.committed.index,
        applied: status.applied.index,
        revision: port.board.revision(),
        pending: status.pending,
        links: port.membership.transport.seen().iter().map(link).collect(),
        strangers: port.strangers.all().into_iter().map(|(id, text)| RejectedPeerJson { id: id.to_string(), text }).collect(),
        decisions: decisions.collect(),
    };
    json::to_string(&status)
}

fn link(peer: &PeerLinkReport) -> LinkJson {
    LinkJson { id: peer.id.to_string(), state: page::link_state(peer.link), heard: peer.heard }
}

fn said(answer: health::HealthHttpResponse) -> Response<Body> {
    text(StatusCode::from_u16(answer.status).expect("valid status code"), TEXT, answer.body)
}

fn text(status: StatusCode, kind: &'static str, words: String) -> Response<Body> {
    let mut answer = Response::new(Body::new(Full::new(Bytes::from(words))));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    if kind == TEXT {
        answer.headers_mut().insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    }
    answer
}

/// URL query parameters. The expected values are plain words, so they are not percent-decoded.
struct QueryParameters<'a>(&'a str);

impl<'a> QueryParameters<'a> {
    fn pairs(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.0.split('&').filter(|part| !part.is_empty()).map(|part| part.split_once('=').unwrap_or((part, "")))
    }

    fn first(&self, name: &str) -> Option<&'a str> {
        self.pairs().find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    fn all(&self, name: &str) -> Vec<&'a str> {
        self.pairs().filter(|(key, value)| *key == name && !value.is_empty()).map(|(_, value)| value).collect()
    }

    fn has(&self, name: &str) -> bool {
        self.first(name).is_some()
    }
}
