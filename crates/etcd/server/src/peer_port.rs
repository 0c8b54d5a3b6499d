//! The peer port.
//!
//! Responses and errors match etcd's exactly. Go members match on the text, and treat 410 on a stream or 403 on a POST as their
//! own removal and stop. A member that is not known yet therefore always gets 404.

mod body;
mod lease;

use crate::budget::ByteBudget;
use crate::cluster::lessor::LeaseQueryForwarder;
use crate::cluster::membership::{MembershipChangeHandle, MembershipRefusal};
use crate::disk::SnapshotTransfers;
use crate::net::acceptor::{PortAcceptor, Schemes};
use crate::net::address::Listener;
use crate::net::connection_slots::ConnectionSlots;
use crate::peer::chunks::Pieces;
use crate::peer::identity::{incarnation, urls_said};
use crate::peer::stream::StreamBody;
use crate::peer::watchdog::{WatchdogStream, WriteTimedOutFlag};
use crate::peer::{Transport, caller, hash, snapshot, validate};
use crate::shared::status::StatusBoard;
use bytes::Bytes;
use consensus::NodeId;
use etcd_wire::bootstrap::FIRST_TERM;
use etcd_wire::error::KnownError;
use etcd_wire::json::{self, Member, PeerProbeResponse, Versions};
use etcd_wire::peer::http::{
    CLUSTER_ID, DOWNGRADE_ENABLED, HAS_DATA, HASH_KV, IS_EMPTY, LEASES, LEASES_INTERNAL, MEMBERS, PROBING, PROMOTE, PROTOBUF,
    RAFT, RAFT_TO, Refusal, SNAPSHOT, STARTING, StreamType, TAKEN, VERSION, parse_id,
};
use etcd_wire::peer::{ReceivedMessage, message};
use etcd_wire::url::Url;
use etcd_wire::version::{SERVER, UNDECIDED};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use keyspace::KeyspaceError;
use runtime::clock::wall;
use runtime::task::spawn;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpStream;
use tracing::{debug, warn};

/// Idle connection timeout, as in etcd.
const IDLE: Duration = Duration::from_secs(5);

/// Timeout for a linearizable read of the member list. A Go caller waits one second, and must receive the failure within that
/// time even over a high-latency link.
const AGREEING: Duration = Duration::from_millis(400);

type PeerResponse = Response<Either<Full<Pieces>, StreamBody>>;

/// State shared by the peer port's handlers.
pub(crate) struct PeerPortState {
    transport: Arc<Transport>,
    membership: MembershipChangeHandle,
    snapshots: Arc<SnapshotTransfers>,
    board: StatusBoard,
    lessor: LeaseQueryForwarder,
    unread: ByteBudget,
}

impl PeerPortState {
    pub(crate) fn new(
        transport: Arc<Transport>,
        membership: MembershipChangeHandle,
        snapshots: Arc<SnapshotTransfers>,
        board: StatusBoard,
        lessor: LeaseQueryForwarder,
    ) -> PeerPortState {
        PeerPortState { transport, membership, snapshots, board, lessor, unread: body::budget() }
    }
}

/// Holds off peer requests until the member has established its identity.
#[derive(Default)]
pub(crate) struct StartGate {
    port: OnceLock<PeerPortState>,
    /// Whether the data directory was empty at startup.
    is_empty: bool,
    /// The identity with which this member is about to bootstrap.
    unborn: OnceLock<storage::Identity>,
    /// A peer that has already dialed that identity.
    early_caller: OnceLock<Url>,
}

impl StartGate {
    pub(crate) fn new(is_empty: bool) -> StartGate {
        StartGate { is_empty, ..StartGate::default() }
    }

    /// Records the identity to bootstrap with. Until the bootstrap completes, `/members` returns an empty list.
    pub(crate) fn say_unborn(&self, identity: storage::Identity) {
        let _ = self.unborn.set(identity);
    }

    /// Returns a peer whose cluster already includes this not yet bootstrapped member.
    pub(crate) fn early_caller(&self) -> Option<&Url> {
        self.early_caller.get()
    }

    fn record_caller(&self, headers: &HeaderMap) {
        let id = |name| headers.get(name).and_then(|value| value.to_str().ok()).and_then(parse_id);
        if let Some(me) = self.unborn.get()
            && (id(CLUSTER_ID), id(RAFT_TO)) == (Some(NodeId(me.cluster())), Some(me.member()))
            && let Some(url) = urls_said(headers).and_then(|said| said.urls.into_iter().next())
        {
            let _ = self.early_caller.set(url);
        }
    }

    /// Starts serving peers.
    pub(crate) fn open(&self, port: PeerPortState) {
        // There is only one peer port, so repeated calls can be ignored.
        let _ = self.port.set(port);
    }
}

/// Runs the peer port's accept loop.
pub(crate) async fn serve(listener: Listener, speech: Schemes, entrance: PortAcceptor, port: Arc<StartGate>) {
    let places = ConnectionSlots::for_peers();
    loop {
        let place = places.wait().await;
        match listener.accept().await {
            Ok((socket, from)) => {
                let conversation = converse(socket, from, (speech, entrance.clone()), port.clone());
                spawn(async move {
                    let _place = place;
                    conversation.await;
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

async fn converse(socket: TcpStream, from: SocketAddr, (speech, entrance): (Schemes, PortAcceptor), gate: Arc<StartGate>) {
    let mut timed_out = WriteTimedOutFlag::default();
    let watch = |socket| {
        let watched = WatchdogStream::new(socket);
        timed_out = watched.timed_out_flag();
        watched
    };
    let Some((stream, _)) = entrance.enter((socket, from), speech, IDLE, watch).await else { return };
    let service = service_fn(move |request| {
        let (gate, timed_out) = (gate.clone(), timed_out.clone());
        async move {
            let unborn = gate.unborn.get().is_some();
            Ok::<_, Infallible>(match gate.port.get() {
                Some(port) => answer_member(request, from, port, timed_out).await,
                None if unborn && request.uri().path() == MEMBERS => in_json("[]\n".to_owned()),
                // Members that start together query each other immediately. Not responding would delay them by a second.
                None => {
                    gate.record_caller(request.headers());
                    let mut response = text(StatusCode::SERVICE_UNAVAILABLE, STARTING.to_owned());
                    response
                        .headers_mut()
                        .extend(gate.is_empty.then(|| (HeaderName::from_static(IS_EMPTY), HeaderValue::from_static("true"))));
                    response
                }
            })
        }
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        debug!(%error, "peer connection closed");
    }
}

/// Handles a request, unless the caller claims to be a member and fails the identity check.
async fn answer_member(
    request: Request<Incoming>,
    from: SocketAddr,
    port: &PeerPortState,
    timed_out: WriteTimedOutFlag,
) -> PeerResponse {
    let shared = &port.transport.shared;
    shared.look_at_caller(request.headers(), from);
    let mut answer = match caller::admit(&port.transport, request.headers(), from).await {
        Ok(()) => answer(request, port, timed_out).await,
        Err(stranger) => {
            let mut answer = text(stranger.status(), format!("{stranger}\n"));
            shared.identity.put_on_answer(answer.headers_mut(), true);
            answer
        }
    };
    shared.known_members.put_on(answer.headers_mut());
    answer
}

async fn answer(request: Request<Incoming>, port: &PeerPortState, timed_out: WriteTimedOutFlag) -> PeerResponse {
    let identity = &port.transport.shared.identity;
    let (path, method) = (request.uri().path(), request.method());
    match (path, method) {
        (RAFT, &Method::POST) => identified(port, false, post(request, port).await),
        (SNAPSHOT, &Method::POST) => identified(port, false, snapshot_post(request, port).await),
        (PROBING, _) => in_json(json::to_string(&PeerProbeResponse { ok: true, now: json::rfc3339(wall().0) }) + "\n"),
        (LEASES | LEASES_INTERNAL, &Method::POST) => about_lease(request, port).await,
        (MEMBERS, &Method::GET) => identified(port, false, members(port).await),
        (VERSION, &Method::GET) => in_json(version(port).await),
        // Only the leader would know, but a cluster with a Quorate member is never downgraded.
        (DOWNGRADE_ENABLED, &Method::GET) => in_json("false".to_owned()),
        (HASH_KV, &Method::GET) => hash_kv(request, port).await,
        _ if path.starts_with(PROMOTE) => match *method {
            Method::POST => identified(port, false, promote(path.trim_start_matches(PROMOTE), port).await),
            _ => wrong_method("POST"),
        },
        (RAFT | SNAPSHOT | LEASES | LEASES_INTERNAL, _) => wrong_method("POST"),
        (MEMBERS | VERSION | HASH_KV | DOWNGRADE_ENABLED, _) => wrong_method("GET"),
        _ if path.starts_with("/raft/stream/") => match *method {
            Method::GET => {
                let answer = stream(&request, port, timed_out).await;
                let mut answer = answer.map_or_else(refuse, |body| Response::new(Either::Right(body)));
                identity.put_on_answer(answer.headers_mut(), true);
                answer
            }
            _ => wrong_method("GET"),
        },
        _ => text(StatusCode::NOT_FOUND, "404 page not found\n".to_owned()),
    }
}

fn identified(port: &PeerPortState, stream: bool, mut answer: PeerResponse) -> PeerResponse {
    port.transport.shared.identity.put_on_answer(answer.headers_mut(), stream);
    answer
}

/// Handles a Raft message sent by POST.
async fn post(request: Request<Incoming>, port: &PeerPortState) -> PeerResponse {
    if let Err(refusal) = port.transport.shared.identity.check(request.headers()) {
        return refuse(refusal);
    }
    let incarnation = incarnation(request.headers());
    match body::whole(request.into_body(), &port.unread).await {
        None => refuse(Refusal::Unreadable),
        Some(body) => posted(&body, incarnation, port).await.map_or_else(refuse, |()| taken()),
    }
}

async fn posted(body: &[u8], incarnation: u64, port: &PeerPortState) -> Result<(), Refusal> {
    // The connection's peer id matters only for a message type that omits its sender, and streams handle that type.
    let envelope = match message::decode(NodeId(0), body).map_err(|_| Refusal::Undecodable)? {
        ReceivedMessage::LinkHeartbeat | ReceivedMessage::Ignored { .. } => return Ok(()),
        ReceivedMessage::Message(envelope) => envelope,
    };
    // The sender is unknown, or the message is for another member. Go etcd intends 403 here but, by an accident of its error
    // types, returns 500.
    let peer = port.transport.peer(envelope.from).filter(|_| port.transport.shared.takes(&envelope));
    let peer = peer.ok_or(Refusal::NotProcessed)?;
    port.transport.shared.metrics.peer_received(peer.id).inc_by(body.len() as u64);
    if let Err(why) = validate::check(&envelope.message) {
        port.transport.shared.metrics.peer_receive_failed(peer.id);
        debug!(peer = %peer.id, %why, "rejected a log entry that this member cannot apply");
        return Err(Refusal::Undecodable);
    }
    peer.link.deliver_posted(envelope, incarnation).await;
    Ok(())
}

/// Handles a peer's request to open a stream.
async fn stream(request: &Request<Incoming>, port: &PeerPortState, timed_out: WriteTimedOutFlag) -> Result<StreamBody, Refusal> {
    let shared = &port.transport.shared;
    shared.identity.check(request.headers())?;
    let (stream, from) = StreamType::parse(request.uri().path())?;
    let Some(peer) = port.transport.peer(from) else {
        return Err(if port.transport.is_removed(from) { Refusal::Removed } else { Refusal::SenderNotFound });
    };
    let to = request.headers().get(RAFT_TO).and_then(|to| to.to_str().ok());
    if to != Some(shared.identity.me.to_string().as_str()) {
        return Err(Refusal::ToMismatch);
    }
    debug!(peer = %from, ?stream, "a peer opened a stream");
    Ok(StreamBody::new(shared.clone(), peer, stream, incarnation(request.headers()), timed_out))
}

async fn snapshot_post(request: Request<Incoming>, port: &PeerPortState) -> PeerResponse {
    if let Err(refusal) = port.transport.shared.identity.check(request.headers()) {
        return refuse(refusal);
    }
    match snapshot::receive(request, &port.transport, &port.snapshots).await {
        Ok(()) => taken(),
        Err(refused) => {
            warn!(%refused, "rejected a snapshot from a peer");
            text(refused.status(), format!("{refused}\n"))
        }
    }
}

/// Handles a lease query forwarded by a follower.
async fn about_lease(request: Request<Incoming>, port: &PeerPortState) -> PeerResponse {
    let internal = request.uri().path() == LEASES_INTERNAL;
    let Some(body) = body::whole(request.into_body(), &port.unread).await else {
        return text(StatusCode::BAD_REQUEST, "error reading body\n".to_owned());
    };
    let said = if internal { lease::looked(body, &port.lessor).await } else { lease::renewed(body, &port.lessor).await };
    match said {
        Ok(body) => {
            let mut answer = whole(body);
            answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(PROTOBUF));
            answer
        }
        Err((status, words)) => text(status, words.to_owned()),
    }
}

/// Returns the configured member list before the first election, and a linearizable one afterwards. A local read is not enough: a
/// member that has just restarted may not have applied its whole log, and a peer that lost its disk could conclude from the stale
/// list that it has never run.
async fn members(port: &PeerPortState) -> PeerResponse {
    let members = if port.board.status().epoch > FIRST_TERM {
        tokio::time::timeout(AGREEING, port.membership.handle.agreed_members()).await.ok().flatten()
    } else {
        port.membership.handle.members().await
    };
    match members {
        Some(members) => {
            let members: Vec<Member> = members.members.into_iter().map(Member::from).collect();
            in_json(json::to_string(&members) + "\n")
        }
        None => {
            let mut answer = text(StatusCode::SERVICE_UNAVAILABLE, "etcdserver: no leader\n".to_owned());
            if port.transport.shared.has_data || port.board.status().applied.epoch > FIRST_TERM {
                answer.headers_mut().insert(HAS_DATA, HeaderValue::from_static("true"));
            }
            answer
        }
    }
}

/// Handles a learner promotion forwarded by a follower. Go members match on these statuses and texts.
async fn promote(id: &str, port: &PeerPortState) -> PeerResponse {
    let Ok(id) = id.parse() else {
        return text(StatusCode::NOT_FOUND, format!("member {id} not found in cluster\n"));
    };
    let why = match port.membership.promote(id).await {
        Ok(answer) => {
            let members: Vec<Member> = answer.members.into_iter().map(Member::from).collect();
            return in_json(json::to_string(&members) + "\n");
        }
        Err(MembershipRefusal::Known(known)) => known,
        Err(MembershipRefusal::Invalid(KeyspaceError::MemberNotFound)) => KnownError::MemberNotFound,
        Err(MembershipRefusal::Invalid(KeyspaceError::MemberNotLearner)) => KnownError::MemberNotLearner,
        Err(MembershipRefusal::Invalid(_) | MembershipRefusal::NoAnswer(_)) => KnownError::Timeout,
    };
    match why {
        KnownError::MemberNotFound => text(StatusCode::NOT_FOUND, "membership: ID not found\n".to_owned()),
        KnownError::MemberNotLearner => {
            text(StatusCode::PRECONDITION_FAILED, "membership: can only promote a learner member\n".to_owned())
        }
        KnownError::LearnerNotReady => text(StatusCode::PRECONDITION_FAILED, format!("{}\n", why.text())),
        KnownError::Timeout => text(StatusCode::REQUEST_TIMEOUT, format!("{}\n", why.text())),
        _ => text(StatusCode::INTERNAL_SERVER_ERROR, format!("{}\n", why.text())),
    }
}

/// Returns the local KV hash, for the corruption check.
async fn hash_kv(request: Request<Incoming>, port: &PeerPortState) -> PeerResponse {
    let identity = &port.transport.shared.identity;
    // A request without a cluster id is allowed: it may come from an operator with curl.
    let said = request.headers().get(CLUSTER_ID).map(|id| id.to_str().unwrap_or(""));
    if said.is_some_and(|id| !id.is_empty() && id != format!("{:x}", identity.cluster)) {
        return refuse(Refusal::ClusterIdMismatch);
    }
    let Some(body) = body::whole(request.into_body(), &port.unread).await else {
        return text(StatusCode::BAD_REQUEST, "error reading body\n".to_owned());
    };
    let Some(revision) = hash::asked(&body) else {
        return text(StatusCode::BAD_REQUEST, "error unmarshalling request\n".to_owned());
    };
    match port.membership.handle.hash_kv(revision).await {
        Some(Ok(hash)) => identified(port, false, in_json(hash::answer(&hash))),
        Some(Err(error)) => text(StatusCode::BAD_REQUEST, format!("{}\n", hash::words(&error))),
        None => text(StatusCode::SERVICE_UNAVAILABLE, "etcdserver: too many requests\n".to_owned()),
    }
}

async fn version(port: &PeerPortState) -> String {
    let cluster = port.membership.handle.cluster_version().await.unwrap_or_else(|| UNDECIDED.to_owned());
    json::to_string(&Versions { server: SERVER.to_owned(), cluster })
}

fn taken() -> PeerResponse {
    let mut answer = whole(Bytes::new());
    *answer.status_mut() = StatusCode::from_u16(TAKEN).expect("valid status code");
    answer
}

fn in_json(text: String) -> PeerResponse {
    let mut answer = whole(text.into());
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    answer
}

fn wrong_method(allowed: &'static str) -> PeerResponse {
    let mut answer = refuse(Refusal::MethodNotAllowed);
    answer.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    answer
}

fn refuse(refusal: Refusal) -> PeerResponse {
    text(StatusCode::from_u16(refusal.status()).expect("valid status code"), refusal.body().to_owned())
}

/// Builds a plain-text response, as Go's http.Error does.
fn text(status: StatusCode, words: String) -> PeerResponse {
    let mut answer = whole(words.into());
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert("x-content-type-options", HeaderValue::from_static("nosniff"));
    answer
}

fn whole(body: Bytes) -> PeerResponse {
    Response::new(Either::Left(Full::new(Pieces::new(vec![body]))))
}
