//! The streams that this member opens to a peer, to read the peer's messages.

use super::blocks::Blocks;
use super::framing::Decoder;
use super::identity::{go_release, incarnation, responder};
use super::known_members::{DUPLICATE_STATUS, PeerIdentityError};
use super::link::{OpenStream, StreamEnd};
use super::rejected::RejectionKind;
use super::stream_reader::{StreamReader, get};
use super::validate::{self, InapplicableEntry};
use super::{Peer, TransportState};
use crate::net::address::connect;
use bytes::Bytes;
use etcd_member::{RejectedAppends, STREAM_IDLE_TIMEOUT};
use etcd_wire::Malformed;
use etcd_wire::peer::http::{RAFT_TO, Rejection, SERVER_VERSION, StreamType};
use etcd_wire::peer::{Envelope, ReceivedMessage};
use etcd_wire::url::{Url, authority};
use etcd_wire::version::Version;
use hyper::{HeaderMap, Response, StatusCode};
use keyspace::GoRelease;
use raft::Body;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tls::Stream;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

/// Minimum interval between dials of one stream, as in etcd.
const REDIAL_INTERVAL: Duration = Duration::from_millis(100);
/// Dial interval after repeated identity check failures, which only an operator can resolve.
const REJECTED_REDIAL_INTERVAL: Duration = Duration::from_secs(1);
const REJECTIONS_BEFORE_BACKOFF: u32 = 10;

type StreamResponse = Response<StreamReader<Stream>>;

/// An error opening a stream.
#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("{0}")]
    Tls(std::io::Error),
    #[error("{0}")]
    Connect(std::io::Error),
    #[error("connection timed out after {0:?}")]
    TimedOut(Duration),
    #[error("{0}")]
    Http(std::io::Error),
    #[error("this member was removed from the cluster")]
    Removed,
    #[error("{status}: {text}")]
    Status { status: StatusCode, text: String },
    #[error(transparent)]
    Rejected(#[from] PeerIdentityError),
    #[error("the peer reports version {0:?}, whose stream protocol is incompatible")]
    Version(String),
}

impl DialError {
    /// Returns whether this is a version or member id mismatch, which is not reported elsewhere.
    fn is_mismatch(&self) -> bool {
        match self {
            DialError::Version(_) => true,
            DialError::Status { status, text } => {
                matches!(
                    Rejection::from_response(status.as_u16(), text),
                    Some(Rejection::ToMismatch | Rejection::IncompatibleVersion)
                )
            }
            _ => false,
        }
    }
}

impl DialError {
    /// Returns whether either side rejected the other's certificate or the peer does not use TLS.
    /// Both need operator action. A server may report the rejection only after the handshake.
    fn is_tls_failure(&self) -> bool {
        matches!(self, DialError::Tls(error) | DialError::Http(error) if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::PermissionDenied))
    }
}

/// Reads one stream from `peer`, redialing until it is removed.
pub(crate) async fn read_loop(shared: Arc<TransportState>, peer: Arc<Peer>, kind: StreamType) {
    let mut last_error = String::new();
    let mut rejections = 0;
    let mut tls_failed_at = 0;
    for attempt in (0..).take_while(|_| !peer.is_removed.load(Ordering::Relaxed)) {
        let Some(url) = peer.urls.nth(attempt) else { return };
        let url = &url;
        let next_dial = Instant::now()
            + if rejections < REJECTIONS_BEFORE_BACKOFF {
                REDIAL_INTERVAL
            } else {
                REJECTED_REDIAL_INTERVAL
            };

        match read_once(&shared, &peer, kind, url).await {
            Ok(()) => {
                last_error.clear();
                rejections = 0;
            }
            Err(error) => {
                rejections =
                    if matches!(error, DialError::Rejected(_)) { rejections + 1 } else { 0 };
                if let DialError::Rejected(PeerIdentityError::Duplicate(reason)) = &error
                    && shared.rejected_peers.record(
                        shared.identity.me,
                        RejectionKind::Duplicate,
                        reason,
                    )
                {
                    warn!("the cluster rejects this process: {reason}");
                }
                if error.is_mismatch() {
                    shared.log_dial_mismatch(peer.id, url, &error.to_string());
                }
                if matches!(&error, DialError::Connect(error) if error.kind() == ErrorKind::ConnectionRefused)
                {
                    peer.link.dial_refused();
                }
                if matches!(error, DialError::Removed) {
                    shared.removed.notify_one();
                }

                // Log only when the error changes, so that a long outage does not flood the log.
                let is_tls_failure = error.is_tls_failure();
                // A peer that rejects a certificate may also just close the connection.
                let is_inconclusive =
                    matches!(error, DialError::Tls(_) | DialError::Http(_)) && !is_tls_failure;
                let error = error.to_string();
                if kind == StreamType::Message && !is_inconclusive {
                    let reason = (is_tls_failure && url.is_secure()).then(|| error.clone());
                    // A peer with several URLs may be unreachable at one, and reject TLS at
                    // another.
                    if reason.is_some() || attempt >= tls_failed_at + peer.urls.all().len() {
                        tls_failed_at = attempt;
                        shared.metrics.recorders.tls.record(peer.id.0, reason);
                    }
                }

                if error != last_error {
                    if is_tls_failure {
                        warn!(peer = %peer.id, %url, error, "cannot establish TLS with peer");
                    }
                    debug!(peer = %peer.id, stream = ?kind, %url, error, "could not open a stream");
                    last_error = error;
                }
            }
        }

        sleep_until(next_dial).await;
    }
}

/// Opens the stream and reads it to its end.
async fn read_once(
    shared: &TransportState,
    peer: &Arc<Peer>,
    kind: StreamType,
    url: &Url,
) -> Result<(), DialError> {
    let socket = timeout(shared.dial_timeout, connect(url))
        .await
        .map_err(|_| DialError::TimedOut(shared.dial_timeout))?
        .map_err(DialError::Connect)?;
    let address = socket.peer_addr().ok();
    let stream = shared.client.wrap_socket(url, socket).await.map_err(DialError::Tls)?;
    let path = kind.path(shared.identity.me);
    let headers = headers(shared, peer, url);
    let response_timeout = shared.client.scaled(STREAM_IDLE_TIMEOUT);
    let response = timeout(response_timeout, get(stream, &path, &headers))
        .await
        .map_err(|_| DialError::TimedOut(response_timeout))?
        .map_err(DialError::Http)?;
    shared.log_response_mismatch(peer.id, url, response.headers());
    let response = check_response(shared, peer, response).await?;
    peer.link.set_address(response.headers(), address);
    shared.metrics.recorders.tls.record(peer.id.0, None);
    read(shared, peer, kind, response).await;
    if kind == StreamType::Message {
        shared.metrics.recorders.link(peer.id.0).record_reconnect();
    }
    Ok(())
}

fn headers(shared: &TransportState, peer: &Peer, url: &Url) -> HeaderMap {
    let mut headers = HeaderMap::new();
    shared.add_request_headers(&mut headers);
    headers
        .insert(RAFT_TO, peer.id.to_string().parse().expect("hex digits are a valid header value"));
    if let Ok(host) = authority(url).parse() {
        headers.insert(hyper::header::HOST, host);
    }
    headers
}

/// Checks that the peer accepted the stream.
async fn check_response(
    shared: &TransportState,
    peer: &Peer,
    response: StreamResponse,
) -> Result<StreamResponse, DialError> {
    // The stream protocol differed before 3.0, so check the version before the status (etcd's
    // streamReader.dial). Skip the check for an error response without a version, such as from a
    // member that is still starting.
    let version = response.headers().get(SERVER_VERSION).and_then(|value| value.to_str().ok());
    if version.is_some() || response.status().is_success() {
        let version = version.unwrap_or("2.0.0");
        if Version::parse(version).is_none_or(|version| version.major < 3) {
            return Err(DialError::Version(version.to_owned()));
        }
        if response.status() == StatusCode::GONE {
            shared.note_removal(peer.id, response.headers());
        }
        shared.verify_link(&peer.link, response.headers()).await?;
        if response.status() == DUPLICATE_STATUS && responder(response.headers()) == Some(peer.id) {
            peer.link.on_rejected_as_duplicate(incarnation(response.headers()));
        }
    }

    match response.status() {
        StatusCode::OK => Ok(response),
        StatusCode::GONE => Err(DialError::Removed),
        status => {
            let text =
                timeout(STREAM_IDLE_TIMEOUT, response.into_body().text()).await.unwrap_or_default();
            Err(if status == DUPLICATE_STATUS {
                PeerIdentityError::Duplicate(text).into()
            } else {
                DialError::Status { status, text }
            })
        }
    }
}

/// Reads frames until the stream ends.
async fn read(
    shared: &TransportState,
    peer: &Arc<Peer>,
    kind: StreamType,
    response: StreamResponse,
) {
    let stream = peer.link.open_stream(response.headers());
    peer.outbox(StreamType::Message).expect_probe();
    // Bitnami's start script waits for this message, as proof that the cluster still accepts this
    // member.
    info!(remote_peer_id = %peer.id, stream = ?kind, "established TCP streaming connection with remote peer");

    let received = shared.metrics.peer_received(peer.id);
    let release = go_release(response.headers());
    let mut body = response.into_body();
    let mut decoder = Decoder::new(kind, shared.identity.me, peer.id);
    let mut rejected = RejectedMessageLog::default();

    // Resetting one timer is cheaper than creating one per frame.
    let mut idle_timer = pin!(sleep(STREAM_IDLE_TIMEOUT));
    // If the peer has restarted at another address, nothing closes this connection.
    let mut link_lost = pin!(peer.link.next_loss());

    let end = loop {
        idle_timer.as_mut().reset(Instant::now() + STREAM_IDLE_TIMEOUT);
        let (count, data) = tokio::select! {
            biased;
            read = body.read(decoder.spare_frame_capacity()) => match read {
                Ok(read) => read,
                Err(error) => {
                    if error.kind() == ErrorKind::Other {
                        warn!(peer = %peer.id, stream = ?kind, %error, "cannot read a stream");
                    }
                    break StreamEnd::Closed;
                }
            },
            () = &mut link_lost => break StreamEnd::Abandoned,
            () = &mut idle_timer => break StreamEnd::Abandoned,
        };

        received.inc_by(count as u64);
        if kind == StreamType::Message {
            peer.outbox(kind).on_received();
            stream.on_received();
        }

        match deliver(shared, &stream, release, &mut decoder, data, &mut body.blocks, &mut rejected)
            .await
        {
            Ok(true) => {}
            Ok(false) => break StreamEnd::Abandoned,
            Err(error) => {
                shared.metrics.peer_receive_failed(peer.id);
                warn!(peer = %peer.id, stream = ?kind, %error, "closing a stream that cannot be decoded");
                break StreamEnd::Abandoned;
            }
        }
    };

    info!(remote_peer_id = %peer.id, stream = ?kind, ?end, "lost TCP streaming connection with remote peer");
    stream.end(end);
}

/// Logs and counts a stream's messages that contain entries this member cannot apply.
#[derive(Default)]
struct RejectedMessageLog {
    last_error: String,
    appends: RejectedAppends,
}

impl RejectedMessageLog {
    /// Logs only when the error changes, because the leader keeps resending the entry. Returns
    /// whether to campaign.
    fn record(
        &mut self,
        shared: &TransportState,
        envelope: &Envelope,
        entry: &InapplicableEntry,
    ) -> bool {
        let InapplicableEntry { index, commit, reason } = entry;
        shared.metrics.peer_receive_failed(envelope.from);
        if self.last_error != reason.0 {
            warn!(peer = %envelope.from, index, %reason, "rejected a log entry that this member cannot apply");
            self.last_error.clone_from(&reason.0);
        }

        let should_campaign = self.appends.on_rejected(envelope.message.term, *index, *commit);
        if should_campaign {
            warn!(peer = %envelope.from, index, "trying to replace the leader, which cannot commit an entry that this member \
                 rejects");
        }
        should_campaign
    }
}

/// Delivers all complete messages. Returns false if the link was lost meanwhile.
async fn deliver(
    shared: &TransportState,
    stream: &OpenStream,
    release: Option<GoRelease>,
    decoder: &mut Decoder,
    mut input: Bytes,
    blocks: &mut Blocks,
    rejected: &mut RejectedMessageLog,
) -> Result<bool, Malformed> {
    while let Some(received) = decoder.decode(&mut input)? {
        match received {
            ReceivedMessage::LinkHeartbeat => {}
            ReceivedMessage::Ignored { kind } => {
                debug!(kind, "ignored a message of a type that members do not send")
            }
            ReceivedMessage::Message(mut envelope) => {
                if !shared.accepts(&envelope) {
                    continue;
                }
                if let Err(entry) = validate::check(&envelope.message) {
                    // Keep the stream open: it may also carry heartbeats.
                    if !rejected.record(shared, &envelope, &entry) {
                        continue;
                    }
                    // Campaign as in a leadership transfer, because the heartbeats make every
                    // member reject a pre-vote.
                    envelope.message.body = Body::TimeoutNow;
                }

                blocks.limit_sharing(&mut envelope.message);
                validate::stamp(&mut envelope.message, release);
                if !stream.deliver(envelope).await {
                    return Ok(false);
                }
            }
        }
    }
    Ok(true)
}
