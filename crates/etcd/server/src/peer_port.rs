//! The peer port.
//!
//! Responses and errors match etcd's exactly. Go members match on the text, and treat 410 on a
//! stream or 403 on a POST as their own removal and stop. A member that is not known yet therefore
//! always gets 404.

mod body;
mod lease;

use crate::budget::Budget;
use crate::cluster::diagnosis::Diagnosis;
use crate::cluster::handles::MemberHandles;
use crate::cluster::lessor::LeaseQueryForwarder;
use crate::cluster::membership::{MembershipChangeHandle, MembershipRejection};
use crate::cluster::version::ClusterVersionHandle;
use crate::disk::SnapshotTransfers;
use crate::net::acceptor::{PortAcceptor, Schemes};
use crate::net::address::Listener;
use crate::net::connection_slots::PeerSlots;
use crate::peer::chunks::Chunks;
use crate::peer::facts::FACTS;
use crate::peer::identity::{advertised_urls, go_release, incarnation};
use crate::peer::known_members::PeerIdentityError;
use crate::peer::stream::StreamBody;
use crate::peer::watchdog::{WatchdogStream, WriteTimedOutFlag};
use crate::peer::{Transport, caller, hash, snapshot, snapshot_request, validate};
use crate::shared::status::SharedStatus;
use bytes::Bytes;
use consensus::NodeId;
use etcd_member::StartupState;
use etcd_wire::bootstrap::FIRST_TERM;
use etcd_wire::error::KnownError;
use etcd_wire::json::{self, Member, PeerProbeResponse};
use etcd_wire::peer::http::{
    CLUSTER_ID, DOWNGRADE_ENABLED, HAS_DATA, HASH_KV, IS_EMPTY, LEASES, LEASES_BATCH,
    LEASES_INTERNAL, MEMBERS, MEMBERS_WAIT, NO_CONTENT, PROBING, PROMOTE, PROTOBUF, RAFT, RAFT_TO,
    Rejection, SNAPSHOT, SNAPSHOT_REQUEST, STARTING, StreamType, VERSION, parse_id,
};
use etcd_wire::peer::{ReceivedMessage, message};
use etcd_wire::url::Url;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, ORIGIN, USER_AGENT};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use keyspace::{AlarmKind, KeyspaceError};
use runtime::clock::wall;
use runtime::peer_socket;
use runtime::task::spawn;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tracing::{debug, warn};

/// Idle connection timeout, as in etcd.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout for a linearizable read of the member list, unless the caller asks to wait. Go waits one
/// second, whatever its timers.
const QUICK_MEMBER_LIST_TIMEOUT: Duration = Duration::from_millis(400);

type PeerResponse = Response<Either<Full<Chunks>, StreamBody>>;

/// State shared by the peer port's handlers.
pub(crate) struct PeerPortState {
    transport: Arc<Transport>,
    membership: MembershipChangeHandle,
    version: ClusterVersionHandle,
    snapshots: Arc<SnapshotTransfers>,
    status: SharedStatus,
    lessor: LeaseQueryForwarder,
    diagnosis: Arc<Diagnosis>,
    body_budget: Budget,
}

impl PeerPortState {
    pub(crate) fn new(member: &MemberHandles) -> PeerPortState {
        PeerPortState {
            transport: member.transport.clone(),
            membership: member.membership.clone(),
            version: member.version.clone(),
            snapshots: member.snapshots.clone(),
            status: member.status.clone(),
            lessor: member.lessor.clone(),
            diagnosis: member.diagnosis.clone(),
            body_budget: body::budget(),
        }
    }
}

/// Holds off peer requests until the member has established its identity.
#[derive(Default)]
pub(crate) struct StartGate {
    ctx: OnceLock<PeerPortState>,
    /// Whether the data directory was empty at startup.
    is_empty: bool,
    /// The identity with which this member is about to bootstrap.
    bootstrap_identity: OnceLock<storage::Identity>,
    /// A peer that has already dialed that identity.
    early_caller: OnceLock<Url>,
}

impl StartGate {
    pub(crate) fn new(is_empty: bool) -> StartGate {
        StartGate { is_empty, ..StartGate::default() }
    }

    /// Records the identity to bootstrap with. Until the bootstrap completes, `/members` returns an
    /// empty list.
    pub(crate) fn set_bootstrap_identity(&self, identity: storage::Identity) {
        let _ = self.bootstrap_identity.set(identity);
    }

    /// Returns a peer whose cluster already includes this not yet bootstrapped member.
    pub(crate) fn early_caller(&self) -> Option<&Url> {
        self.early_caller.get()
    }

    fn record_caller(&self, headers: &HeaderMap) {
        let id = |name| headers.get(name).and_then(|value| value.to_str().ok()).and_then(parse_id);
        if let Some(me) = self.bootstrap_identity.get()
            && (id(CLUSTER_ID), id(RAFT_TO)) == (Some(NodeId(me.cluster())), Some(me.member()))
            && let Some(url) =
                advertised_urls(headers).and_then(|advertised| advertised.urls.into_iter().next())
        {
            let _ = self.early_caller.set(url);
        }
    }

    /// Starts serving peers.
    pub(crate) fn open(&self, ctx: PeerPortState) {
        // There is only one peer port, so repeated calls can be ignored.
        let _ = self.ctx.set(ctx);
    }
}

/// Runs the peer port's accept loop.
pub(crate) async fn serve(
    listener: Listener,
    schemes: Schemes,
    acceptor: PortAcceptor,
    gate: Arc<StartGate>,
) {
    let slots = PeerSlots::new();
    loop {
        let slot = slots.acquire().await;
        match listener.accept().await {
            Ok((socket, from)) => {
                peer_socket::configure(&socket);
                let connection =
                    serve_connection(socket, from, (schemes, acceptor.clone()), gate.clone());
                spawn(async move {
                    let _slot = slot;
                    connection.await;
                });
            }
            Err(error) => {
                // Most likely a temporary shortage of file descriptors.
                warn!(%error, "failed to accept a peer connection");
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

async fn serve_connection(
    socket: TcpStream,
    from: SocketAddr,
    (schemes, acceptor): (Schemes, PortAcceptor),
    gate: Arc<StartGate>,
) {
    let local = socket.local_addr().ok().map(cli::socket::canonical);
    let mut timed_out = WriteTimedOutFlag::default();
    let add_watchdog = |socket| {
        let watched = WatchdogStream::new(socket);
        timed_out = watched.timed_out_flag();
        watched
    };
    let Some((stream, _)) =
        acceptor.accept((socket, from), schemes, IDLE_TIMEOUT, add_watchdog).await
    else {
        return;
    };

    let service = service_fn(move |request| {
        let gate = gate.clone();
        let timed_out = timed_out.clone();
        async move {
            let is_bootstrapping = gate.bootstrap_identity.get().is_some();
            Ok::<_, Infallible>(match gate.ctx.get() {
                Some(ctx) => handle_request(request, local, from, ctx, timed_out).await,
                None if is_bootstrapping && request.uri().path() == MEMBERS => {
                    json_response("[]\n".to_owned())
                }
                // Members that start together query each other immediately. Not responding would
                // delay them by a second.
                None => {
                    gate.record_caller(request.headers());
                    let mut response = text(StatusCode::SERVICE_UNAVAILABLE, STARTING.to_owned());
                    response.headers_mut().extend(gate.is_empty.then(|| {
                        (HeaderName::from_static(IS_EMPTY), HeaderValue::from_static("true"))
                    }));
                    response
                }
            })
        }
    });

    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        debug!(%error, "peer connection closed");
    }
}

/// Handles a request, unless the caller claims to be a member and fails the identity check.
async fn handle_request(
    request: Request<Incoming>,
    local: Option<SocketAddr>,
    from: SocketAddr,
    ctx: &PeerPortState,
    timed_out: WriteTimedOutFlag,
) -> PeerResponse {
    if request.headers().contains_key(ORIGIN) {
        return text(StatusCode::FORBIDDEN, "web pages may not use the peer port\n".to_owned());
    }

    let shared = &ctx.transport.shared;
    shared.log_request_mismatch(request.headers(), from);

    let stream = StreamType::parse(request.uri().path());
    let mut response = match caller::admit(&ctx.transport, request.headers(), from).await {
        Ok(()) => reply(request, ctx, timed_out).await,
        // The caller must learn nothing from a stranger.
        Err(error @ PeerIdentityError::Misdirected) => {
            return text(error.status(), format!("{error}\n"));
        }
        Err(error) => {
            let mut response = text(error.status(), format!("{error}\n"));
            shared.identity.add_response_headers(response.headers_mut(), true);
            response
        }
    };

    if let (Ok((_, peer)), Some(local), StatusCode::OK) = (stream, local, response.status()) {
        shared.metrics.recorders.link(peer.0).add_socket(local, from);
    }
    shared.known_members.add_header(response.headers_mut());
    response
}

async fn reply(
    request: Request<Incoming>,
    ctx: &PeerPortState,
    timed_out: WriteTimedOutFlag,
) -> PeerResponse {
    let identity = &ctx.transport.shared.identity;
    let path = request.uri().path();
    let method = request.method();
    match (path, method) {
        (RAFT, &Method::POST) => with_identity(ctx, false, post(request, ctx).await),
        (SNAPSHOT, &Method::POST) => with_identity(ctx, false, snapshot_post(request, ctx).await),
        (SNAPSHOT_REQUEST | MEMBERS | VERSION | HASH_KV | DOWNGRADE_ENABLED, _)
            if matches!(ctx.status.startup(), StartupState::Repairing | StartupState::Diverged) =>
        {
            let mut response = text(
                StatusCode::SERVICE_UNAVAILABLE,
                "its data is corrupt or has diverged\n".to_owned(),
            );
            response.headers_mut().insert(HAS_DATA, HeaderValue::from_static("true"));
            with_identity(ctx, false, response)
        }
        (SNAPSHOT_REQUEST, &Method::POST) => {
            with_identity(ctx, false, send_snapshot(request.headers(), ctx).await)
        }
        (PROBING, _) => {
            ctx.transport.receive_announcements(request.headers());
            let body =
                json::to_string(&PeerProbeResponse { ok: true, now: json::rfc3339(wall().0) })
                    + "\n";
            // The prober must know which process it rejects if the histories differ.
            with_identity(ctx, true, json_response(body))
        }
        // Another cluster's client would be told that its lease does not exist.
        (LEASES | LEASES_BATCH | LEASES_INTERNAL, _)
            if is_other_cluster(request.headers(), ctx) =>
        {
            with_identity(ctx, false, reject(Rejection::ClusterIdMismatch))
        }
        (LEASES | LEASES_BATCH | LEASES_INTERNAL, &Method::POST) => lease_query(request, ctx).await,
        (MEMBERS, &Method::GET) => with_identity(ctx, false, members(&request, ctx).await),
        (VERSION, &Method::GET) => match ctx.version.peer_response().await {
            Ok(versions) => json_response(json::to_string(&versions)),
            Err(_) => {
                text(StatusCode::SERVICE_UNAVAILABLE, "etcdserver: too many requests\n".to_owned())
            }
        },
        (DOWNGRADE_ENABLED, &Method::GET) => {
            with_identity(ctx, false, downgrade_enabled(ctx).await)
        }
        (FACTS | HASH_KV, &Method::GET) if is_other_cluster(request.headers(), ctx) => {
            reject(Rejection::ClusterIdMismatch)
        }
        (FACTS, &Method::GET) => json_response(json::to_string(&ctx.diagnosis.report().await)),
        (HASH_KV, &Method::GET) => hash_kv(request, ctx).await,
        _ if path.starts_with(PROMOTE) => match *method {
            Method::POST => {
                with_identity(ctx, false, promote(path.trim_start_matches(PROMOTE), ctx).await)
            }
            _ => wrong_method("POST"),
        },
        (RAFT | SNAPSHOT | SNAPSHOT_REQUEST | LEASES | LEASES_BATCH | LEASES_INTERNAL, _) => {
            wrong_method("POST")
        }
        (MEMBERS | VERSION | HASH_KV | FACTS | DOWNGRADE_ENABLED, _) => wrong_method("GET"),
        _ if path.starts_with("/raft/stream/") => match *method {
            Method::GET => {
                let reply = stream(&request, ctx, timed_out).await;
                let mut reply =
                    reply.map_or_else(reject, |body| Response::new(Either::Right(body)));
                identity.add_response_headers(reply.headers_mut(), true);
                reply
            }
            _ => wrong_method("GET"),
        },
        _ => text(StatusCode::NOT_FOUND, "404 page not found\n".to_owned()),
    }
}

/// A request without a cluster id is allowed: it may come from an operator with curl.
fn is_other_cluster(headers: &HeaderMap, ctx: &PeerPortState) -> bool {
    let cluster_id = headers.get(CLUSTER_ID).map(|id| id.to_str().unwrap_or(""));
    cluster_id.is_some_and(|id| {
        !id.is_empty() && id != format!("{:x}", ctx.transport.shared.identity.cluster)
    })
}

fn with_identity(ctx: &PeerPortState, stream: bool, mut response: PeerResponse) -> PeerResponse {
    ctx.transport.shared.identity.add_response_headers(response.headers_mut(), stream);
    response
}

/// Handles a Raft message sent by POST.
async fn post(request: Request<Incoming>, ctx: &PeerPortState) -> PeerResponse {
    if let Err(rejection) = ctx.transport.shared.identity.check(request.headers()) {
        return reject(rejection);
    }
    let (head, body) = request.into_parts();
    match body::read_all(body, body::MESSAGE_BYTES_MAX, &ctx.body_budget).await {
        None => reject(Rejection::Unreadable),
        Some(body) => {
            deliver_posted(&body, &head.headers, ctx).await.map_or_else(reject, |()| accepted())
        }
    }
}

async fn deliver_posted(
    body: &[u8],
    headers: &HeaderMap,
    ctx: &PeerPortState,
) -> Result<(), Rejection> {
    // The connection's peer id matters only for a message type that omits its sender, and streams
    // handle that type.
    let mut envelope = match message::decode(NodeId(0), body).map_err(|_| Rejection::Undecodable)? {
        ReceivedMessage::LinkHeartbeat | ReceivedMessage::Ignored { .. } => return Ok(()),
        ReceivedMessage::Message(envelope) => envelope,
    };
    // The sender is unknown, or the message is for another member. Go etcd intends 403 here but, by
    // an accident of its error types, returns 500.
    let peer = ctx.transport.peer(envelope.from).ok_or(Rejection::NotProcessed)?;
    if !ctx.transport.shared.accepts(&envelope) {
        return Err(Rejection::NotProcessed);
    }
    ctx.transport.shared.metrics.peer_received(peer.id).inc_by(body.len() as u64);
    if let Err(entry) = validate::check(&envelope.message) {
        ctx.transport.shared.metrics.peer_receive_failed(peer.id);
        debug!(peer = %peer.id, reason = %entry.reason, "rejected a log entry that this member cannot apply");
        return Err(Rejection::Undecodable);
    }
    validate::stamp(&mut envelope.message, go_release(headers));
    peer.link.deliver_posted(envelope, incarnation(headers)).await;
    Ok(())
}

/// Handles a peer's request to open a stream.
async fn stream(
    request: &Request<Incoming>,
    ctx: &PeerPortState,
    timed_out: WriteTimedOutFlag,
) -> Result<StreamBody, Rejection> {
    let shared = &ctx.transport.shared;
    shared.identity.check(request.headers())?;
    let (stream, from) = StreamType::parse(request.uri().path())?;
    let Some(peer) = ctx.transport.peer(from) else {
        return Err(if ctx.transport.is_removed(from) {
            Rejection::Removed
        } else {
            Rejection::SenderNotFound
        });
    };
    let to = request.headers().get(RAFT_TO).and_then(|to| to.to_str().ok());
    if to != Some(shared.identity.me.to_string().as_str()) {
        return Err(Rejection::ToMismatch);
    }
    debug!(peer = %from, ?stream, "a peer opened a stream");
    ctx.transport.receive_announcements(request.headers());
    Ok(StreamBody::new(shared.clone(), peer, stream, request.headers(), timed_out))
}

async fn snapshot_post(request: Request<Incoming>, ctx: &PeerPortState) -> PeerResponse {
    if let Err(rejection) = ctx.transport.shared.identity.check(request.headers()) {
        return reject(rejection);
    }
    match snapshot::receive(request, &ctx.transport, &ctx.snapshots, &ctx.body_budget).await {
        Ok(()) => accepted(),
        Err(rejection) => {
            warn!(%rejection, "rejected a snapshot from a peer");
            text(rejection.status(), format!("{rejection}\n"))
        }
    }
}

/// Handles the request of a member whose data file is corrupt.
async fn send_snapshot(headers: &HeaderMap, ctx: &PeerPortState) -> PeerResponse {
    let identity = &ctx.transport.shared.identity;
    if let Err(rejection) = identity.check(headers) {
        return reject(rejection);
    }
    let Some(machine) = ctx.membership.handle.machine_status().await else {
        return text(StatusCode::SERVICE_UNAVAILABLE, "etcdserver: too many requests\n".to_owned());
    };
    if machine
        .alarms
        .iter()
        .any(|alarm| alarm.alarm == AlarmKind::Corrupt && alarm.member == identity.me.0)
    {
        return text(StatusCode::SERVICE_UNAVAILABLE, "it has a CORRUPT alarm\n".to_owned());
    }
    match snapshot_request::serve(headers, &ctx.transport, &ctx.snapshots).await {
        Ok(()) => accepted(),
        Err((status, reason)) => text(status, reason + "\n"),
    }
}

/// Handles a lease query forwarded by a follower.
async fn lease_query(request: Request<Incoming>, ctx: &PeerPortState) -> PeerResponse {
    let (head, body) = request.into_parts();
    let Some(body) = body::read_all(body, body::QUERY_BYTES_MAX, &ctx.body_budget).await else {
        return text(StatusCode::BAD_REQUEST, "error reading body\n".to_owned());
    };
    let (reply, content_type) = match head.uri.path() {
        LEASES_BATCH => {
            (lease::renew_batch(&head.headers, body, &ctx.lessor).await, "application/octet-stream")
        }
        LEASES_INTERNAL => (lease::time_to_live(body, &ctx.lessor).await, PROTOBUF),
        _ => (lease::renew(body, &ctx.lessor).await, PROTOBUF),
    };
    match reply {
        Ok(body) => {
            let mut response = full_response(body);
            response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
            response
        }
        Err((status, message)) => text(status, message.to_owned()),
    }
}

/// Returns the configured member list before the first election, and a linearizable one afterwards.
/// A local read is not enough: a member that has just restarted may not have applied its whole log,
/// and a peer that lost its disk could conclude from the stale list that it has never run.
///
/// Other callers than Quorate, which sends no user agent, do not retry. They get the local list
/// instead of an error, as from Go etcd.
async fn members(request: &Request<Incoming>, ctx: &PeerPortState) -> PeerResponse {
    let handle = &ctx.membership.handle;
    let mut leadership = ctx.status.leadership();
    let mut members = if ctx.status.status().epoch <= FIRST_TERM {
        handle.members().await
    } else if request.uri().path_and_query().is_some_and(|target| target == MEMBERS_WAIT) {
        tokio::select! {
            members = handle.linearizable_members() => members,
            _ = leadership.wait_for(|current| current.leader.is_none()) => None,
        }
    } else {
        tokio::time::timeout(QUICK_MEMBER_LIST_TIMEOUT, handle.linearizable_members())
            .await
            .ok()
            .flatten()
    };
    if members.is_none()
        && request.headers().contains_key(USER_AGENT)
        && ctx.status.phase() != StartupState::Replaying
    {
        members = handle.members().await.filter(|list| !list.members.is_empty());
    }

    match members {
        Some(members) => {
            let members: Vec<Member> = members.members.into_iter().map(Member::from).collect();
            json_response(json::to_string(&members) + "\n")
        }
        None => {
            let error = if leadership.borrow().leader.is_none() {
                KnownError::NoLeader
            } else {
                KnownError::Timeout
            };
            let mut response = text(StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", error.text()));
            if ctx.transport.shared.has_data || ctx.status.status().applied.epoch > FIRST_TERM {
                response.headers_mut().insert(HAS_DATA, HeaderValue::from_static("true"));
            }
            response
        }
    }
}

/// Handles a learner promotion forwarded by a follower. Go members match on these statuses and
/// texts.
async fn promote(id: &str, ctx: &PeerPortState) -> PeerResponse {
    let Ok(id) = id.parse() else {
        return text(StatusCode::NOT_FOUND, format!("member {id} not found in cluster\n"));
    };

    let error = match ctx.membership.promote(id, None).await {
        Ok(response) => {
            let members: Vec<Member> = response.members.into_iter().map(Member::from).collect();
            return json_response(json::to_string(&members) + "\n");
        }
        Err(MembershipRejection::Known(known)) => known,
        Err(MembershipRejection::Invalid(KeyspaceError::MemberNotFound)) => {
            KnownError::MemberNotFound
        }
        Err(MembershipRejection::Invalid(KeyspaceError::MemberNotLearner)) => {
            KnownError::MemberNotLearner
        }
        Err(MembershipRejection::Invalid(_) | MembershipRejection::NoResponse(_)) => {
            KnownError::Timeout
        }
    };

    match error {
        KnownError::MemberNotFound => {
            text(StatusCode::NOT_FOUND, "membership: ID not found\n".to_owned())
        }
        KnownError::MemberNotLearner => text(
            StatusCode::PRECONDITION_FAILED,
            "membership: can only promote a learner member\n".to_owned(),
        ),
        KnownError::LearnerNotReady => {
            text(StatusCode::PRECONDITION_FAILED, format!("{}\n", error.text()))
        }
        KnownError::Timeout => text(StatusCode::REQUEST_TIMEOUT, format!("{}\n", error.text())),
        _ => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{}\n", error.text())),
    }
}

/// Returns the local KV hash, for the corruption check.
async fn hash_kv(request: Request<Incoming>, ctx: &PeerPortState) -> PeerResponse {
    let Some(body) =
        body::read_all(request.into_body(), body::QUERY_BYTES_MAX, &ctx.body_budget).await
    else {
        return text(StatusCode::BAD_REQUEST, "error reading body\n".to_owned());
    };
    let Some(revision) = hash::requested_revision(&body) else {
        return text(StatusCode::BAD_REQUEST, "error unmarshalling request\n".to_owned());
    };
    match ctx.membership.handle.hash_kv(revision).await {
        Some(Ok(hash)) => with_identity(ctx, false, json_response(hash::encode_response(&hash))),
        Some(Err(error)) => {
            text(StatusCode::BAD_REQUEST, format!("{}\n", hash::error_text(&error)))
        }
        None => text(StatusCode::SERVICE_UNAVAILABLE, "etcdserver: too many requests\n".to_owned()),
    }
}

async fn downgrade_enabled(ctx: &PeerPortState) -> PeerResponse {
    match ctx.version.is_lowering_pending().await {
        Ok(enabled) => text(StatusCode::OK, enabled.to_string()),
        Err(_) => text(StatusCode::INTERNAL_SERVER_ERROR, "failed linearized read\n".to_owned()),
    }
}

fn accepted() -> PeerResponse {
    let mut response = full_response(Bytes::new());
    *response.status_mut() = StatusCode::from_u16(NO_CONTENT).expect("valid status code");
    response
}

fn json_response(text: String) -> PeerResponse {
    let mut response = full_response(text.into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

fn wrong_method(allowed: &'static str) -> PeerResponse {
    let mut response = reject(Rejection::MethodNotAllowed);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

fn reject(rejection: Rejection) -> PeerResponse {
    text(
        StatusCode::from_u16(rejection.status()).expect("valid status code"),
        rejection.body().to_owned(),
    )
}

/// Builds a plain-text response, as Go's http.Error does.
fn text(status: StatusCode, message: String) -> PeerResponse {
    let mut response = full_response(message.into());
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    response
}

fn full_response(body: Bytes) -> PeerResponse {
    Response::new(Either::Left(Full::new(Chunks::new(vec![body]))))
}
