//! The plain HTTP endpoints of the client port.

use super::health::{HealthCheck, LIVE, READY, check_health, peer_rejection_hints};
use super::page;
use crate::cluster::diagnosis::alarm_name;
use crate::listen::context::ClientServiceContext;
use crate::metrics::Metrics;
use crate::peer::link_report::PeerLinkReport;
use crate::shared::handle::Operation;
use ::health::{Alarm, MemberFacts};
use bytes::Bytes;
use consensus::NodeId;
use core::time::Duration;
use etcd_storage::layout::MEMBER;
use etcd_wire::health::{self, CheckOutcome};
use etcd_wire::json::{self, Health, Versions};
use http_body_util::Full;
use hyper::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use journal::Journal;
use keyspace::{KeyspaceResponse, Query};
use runtime::page::LinkState;
use serde::Serialize;
use std::sync::Arc;
use storage::Disk;
use tonic::body::Body;

/// The not-ready reason while the member waits for its peers at startup.
const WAITING: &str =
    "member is starting and waiting for peers: a majority of the cluster must be running";
/// Approximate size of a full journal, which has two files.
const JOURNAL_BYTES: usize = 1 << 20;
const LIVEZ: &str = "livez";
pub(super) const TEXT: &str = "text/plain; charset=utf-8";
pub(super) const JSON: &str = "application/json";
/// The content type that Prometheus requests, and the metrics library's native format.
const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
/// The classic Prometheus text format, for all other clients.
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Serves monitoring endpoints while the member waits for its peers at startup. It is live but not
/// ready.
pub(super) async fn handle_during_startup(request: &Request<()>) -> Response<Body> {
    let path = request.uri().path();
    if let Some(response) = handle_non_get(request.method()) {
        return response;
    }
    if let Some(response) = page::response(path, async || page::startup_view(WAITING)).await {
        return response;
    }
    match (path, checks(path)) {
        ("/metrics", _) => text(StatusCode::OK, PROMETHEUS_TEXT, Metrics::before_start()),
        ("/health", _) => health_response(health::health(&Health::unhealthy(WAITING))),
        (_, Some((LIVEZ, _))) => health_response(health::report(&[], false)),
        (_, Some((_, checks))) => {
            let failed = |check: HealthCheck| CheckOutcome {
                name: check.name(),
                failure: Some(WAITING.to_owned()),
            };
            health_response(health::report(
                &checks.into_iter().map(failed).collect::<Vec<_>>(),
                false,
            ))
        }
        _ => not_found(),
    }
}

/// Responds to methods other than GET and HEAD. HAProxy's `option httpchk` probes with `OPTIONS /`.
fn handle_non_get(method: &Method) -> Option<Response<Body>> {
    if *method == Method::GET || *method == Method::HEAD {
        return None;
    }
    let is_options = *method == Method::OPTIONS;
    let mut response = if is_options {
        Response::default()
    } else {
        text(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Method Not Allowed\n".to_owned())
    };
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD, OPTIONS"));
    Some(response)
}

/// Handles a request. Without `all_endpoints`, serves only metrics, health checks and the status
/// page.
pub(super) async fn response(
    request: &Request<()>,
    ctx: &ClientServiceContext,
    all_endpoints: bool,
) -> Response<Body> {
    let path = request.uri().path();
    if *request.method() == Method::OPTIONS
        && let Some(response) = handle_non_get(request.method())
    {
        return response;
    }
    if matches!(*request.method(), Method::GET | Method::HEAD)
        && let Some(response) = page::response(path, async || page::view(ctx).await).await
    {
        return response;
    }

    let is_monitoring = matches!(path, "/metrics" | "/health") || checks(path).is_some();
    let is_extra = all_endpoints
        && matches!(path, "/version" | "/quorate/status" | "/quorate/facts" | "/quorate/journal");
    if !is_monitoring && !is_extra {
        return not_found();
    }
    if let Some(response) = handle_non_get(request.method()) {
        return response;
    }

    let query = QueryParameters(request.uri().query().unwrap_or(""));
    match path {
        "/metrics" => {
            let accepted =
                request.headers().get(ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or("");
            metrics(ctx, accepted.contains("application/openmetrics-text")).await
        }
        "/version" => version(ctx).await,
        "/quorate/status" => {
            text(StatusCode::OK, JSON, status(ctx, ctx.diagnosis.local_facts().await))
        }
        "/quorate/facts" => {
            text(StatusCode::OK, JSON, json::to_string(&*ctx.diagnosis.cluster_facts().await))
        }
        "/quorate/journal" => journal(ctx).await,
        "/health" => {
            let health = check_health(
                ctx,
                &query.all("exclude"),
                query.first("serializable") == Some("true"),
            )
            .await;
            ctx.metrics.health(health.health == "true");
            health_response(health::health(&health))
        }
        _ => run_checks(ctx, path, &query).await,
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
    let name = rest.strip_prefix('/')?;
    all.iter().find(|check| check.name() == name).map(|&check| (kind, vec![check]))
}

async fn run_checks(
    ctx: &ClientServiceContext,
    path: &str,
    query: &QueryParameters<'_>,
) -> Response<Body> {
    let Some((kind, checks)) = checks(path) else { return not_found() };
    // As in etcd, a check that the path names cannot be excluded.
    let excluded = if path.ends_with(kind) { query.all("exclude") } else { Vec::new() };
    let mut results = Vec::new();
    for check in checks {
        let name = check.name();
        if excluded.contains(&name) {
            continue;
        }
        let failure = match ctx.status.startup().not_ready_reason() {
            Some(reason) if kind != LIVEZ => Some(format!("{reason}{}", peer_rejection_hints(ctx))),
            _ => check.run(ctx).await.err().map(|failure| failure.to_string()),
        };
        ctx.metrics.health_check(kind, name, failure.is_none());
        results.push(CheckOutcome { name, failure });
    }
    health_response(health::report(&results, query.has("verbose")))
}

async fn metrics(ctx: &ClientServiceContext, is_openmetrics: bool) -> Response<Body> {
    let content_type = if is_openmetrics { OPENMETRICS } else { PROMETHEUS_TEXT };
    let problems = ctx.diagnosis.problem_metric().await;
    if let Ok(Ok(KeyspaceResponse::LeaseCounts(counts))) =
        ctx.handle.request(Operation::LocalRead(Query::LeaseCounts)).await
    {
        ctx.metrics.leases.set(*counts);
    }
    if let Ok(Ok(KeyspaceResponse::OperationCounts(counts))) =
        ctx.handle.request(Operation::LocalRead(Query::OperationCounts)).await
    {
        ctx.metrics.set_operation_counts(counts);
    }
    ctx.metrics.auth_revision(ctx.authenticator.revision());
    match ctx.handle.machine_status().await {
        Some(machine) => {
            ctx.metrics.set_alarms(
                machine
                    .alarms
                    .iter()
                    .map(|alarm| (NodeId(alarm.member), alarm_name(alarm.alarm)))
                    .collect(),
            );
            text(
                StatusCode::OK,
                content_type,
                problems
                    + &ctx.metrics.text(
                        &ctx.status.status(),
                        &machine,
                        &ctx.status.integrity().status(),
                        is_openmetrics,
                    ),
            )
        }
        None => {
            text(StatusCode::SERVICE_UNAVAILABLE, TEXT, "etcdserver: server stopped\n".to_owned())
        }
    }
}

/// Reads the journal once its size fits the connection's share of the response memory.
async fn journal(ctx: &ClientServiceContext) -> Response<Body> {
    let reading = ctx.budgets.responses.reserve(JOURNAL_BYTES).await;
    // The read keeps the reservation even if the client leaves, so that reads cannot pile up.
    let reading = Arc::new(reading);
    let held = reading.clone();
    let tail = move |disk: &Disk, count| {
        let _held = held;
        Journal::tail(disk, count)
    };
    match runtime::journal_queue::read(&ctx.config.data_dir.join(MEMBER), tail).await {
        Ok(lines) => text(StatusCode::OK, TEXT, ctx.budgets.text(lines)),
        Err(error) => text(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{error}\n")),
    }
}

async fn version(ctx: &ClientServiceContext) -> Response<Body> {
    let cluster = ctx.handle.cluster_version().await;
    text(StatusCode::OK, JSON, json::to_string(&Versions::new(cluster.as_deref())))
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
    /// The reason that the member does not serve clients yet.
    not_ready: Option<&'static str>,
    alarms: Vec<Alarm>,
    /// The warning about a member that was added as a voter and does not vote yet.
    overdue_promotion: Option<String>,
    storage: runtime::integrity::StorageStatus,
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
    facts: MemberFacts,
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

fn status(ctx: &ClientServiceContext, facts: MemberFacts) -> String {
    let status = ctx.status.status();
    let decisions = ctx.status.decisions().into_iter().map(|decision| DecisionJson {
        time: json::rfc3339(Duration::from_millis(decision.wall_ms)),
        wall_ms: decision.wall_ms,
        text: decision.text,
        event: decision.event,
    });

    let status = StatusJson {
        name: ctx.config.name.clone(),
        id: ctx.member_id.to_string(),
        pid: std::process::id(),
        version: env!("CARGO_PKG_VERSION"),
        startup: ctx.status.startup().name(),
        not_ready: ctx.status.startup().not_ready_reason(),
        alarms: facts.alarms.clone(),
        facts,
        overdue_promotion: ctx.status.overdue_promotion(),
        storage: ctx.status.integrity().status(),
        role: status.role.to_string(),
        term: status.epoch,
        leader: status.leader.map(|leader| leader.to_string()),
        // The cached log index may be slightly stale.
        log: ctx
            .status
            .poll_last_indexes()
            .get(&ctx.member_id)
            .copied()
            .unwrap_or_default()
            .max(status.committed.index),
        commit: status.committed.index,
        applied: status.applied.index,
        revision: ctx.status.revision(),
        pending: status.pending,
        links: ctx.membership.transport.link_reports().iter().map(link).collect(),
        strangers: ctx
            .rejected_peers
            .all()
            .into_iter()
            .map(|(id, text)| RejectedPeerJson { id: id.to_string(), text })
            .collect(),
        decisions: decisions.collect(),
    };
    json::to_string(&status)
}

fn link(peer: &PeerLinkReport) -> LinkJson {
    LinkJson {
        id: peer.id.to_string(),
        state: page::link_state(peer.link),
        heard: peer.received_bytes,
    }
}

fn health_response(response: health::HealthHttpResponse) -> Response<Body> {
    text(StatusCode::from_u16(response.status).expect("valid status code"), TEXT, response.body)
}

pub(super) fn text(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(body.into())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    if content_type == TEXT {
        response
            .headers_mut()
            .insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    }
    response
}

/// URL query parameters. The expected values are plain words, so they are not percent-decoded.
struct QueryParameters<'a>(&'a str);

impl<'a> QueryParameters<'a> {
    fn pairs(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        self.0
            .split('&')
            .filter(|part| !part.is_empty())
            .map(|part| part.split_once('=').unwrap_or((part, "")))
    }

    fn first(&self, name: &str) -> Option<&'a str> {
        self.pairs().find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    fn all(&self, name: &str) -> Vec<&'a str> {
        self.pairs()
            .filter(|(key, value)| *key == name && !value.is_empty())
            .map(|(_, value)| value)
            .collect()
    }

    fn has(&self, name: &str) -> bool {
        self.first(name).is_some()
    }
}
