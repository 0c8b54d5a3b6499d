//! The streams that this member opens to a peer, to read the peer's messages.

use super::super::address::{authority, connect};
use super::super::codec;
use super::super::rejected_peers::RejectionKind;
use super::framing::Decoder;
use super::http::with_causes;
use super::identity::incarnation;
use super::known_members::{BirthCheckFailure, COPY};
use super::link::{OpenStream, StreamEnd};
use super::{Peer, TransportState};
use bytes::Bytes;
use consensus::NodeId;
use etcd::Malformed;
use etcd::peer::ReceivedMessage;
use etcd::peer::http::{RAFT_TO, Refusal, SERVER_VERSION, StreamType};
use etcd::url::Url;
use etcd::version::Version;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use replica::Undecodable;
use std::error::Error;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::{debug, info, warn};

/// At most so often is one stream dialled, as in etcd.
const REDIAL: Duration = Duration::from_millis(100);
/// And one that a stranger refuses, once it has refused so many: only people can change that.
const REDIAL_STRANGER: Duration = Duration::from_secs(1);
const REFUSALS: u32 = 10;
/// A stream on which nothing arrives for so long is given up: link heartbeats come three times as often.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// The reason why a stream could not be opened.
#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("{0}")]
    Tls(std::io::Error),
    #[error("{0}")]
    Connect(std::io::Error),
    #[error("no connection within {0:?}")]
    TimedOut(Duration),
    #[error("{}", with_causes(.0))]
    Http(hyper::Error),
    #[error("this member was removed from the cluster")]
    Removed,
    #[error("{status}: {text}")]
    Refused { status: StatusCode, text: String },
    #[error(transparent)]
    Rejected(#[from] BirthCheckFailure),
    #[error("the peer answers for version {0:?}, whose streams differ")]
    Version(String),
}

impl DialError {
    /// Whether the two do not work together for what one of them says of itself, and nobody has said so yet.
    fn keeps_apart(&self) -> bool {
        match self {
            DialError::Version(_) => true,
            DialError::Refused { status, text } => {
                matches!(Refusal::read(status.as_u16(), text), Some(Refusal::ToMismatch | Refusal::IncompatibleVersion))
            }
            _ => false,
        }
    }
}

impl DialError {
    /// Whether one of the two does not accept the other's certificate, or the other speaks no TLS: people have to mend that. A server may say so only
    /// after the handshake.
    fn is_distrust(&self) -> bool {
        let mut cause: Option<&(dyn Error + 'static)> = match self {
            DialError::Tls(error) => Some(error),
            DialError::Http(error) => error.source(),
            _ => None,
        };
        while let Some(error) = cause {
            if error.downcast_ref::<std::io::Error>().is_some_and(|error| error.kind() == ErrorKind::InvalidData) {
                return true;
            }
            cause = error.source();
        }
        false
    }
}

/// Keeps one stream to `peer` open, for ever.
pub(crate) async fn keep_reading(shared: Arc<TransportState>, peer: Arc<Peer>, kind: StreamType) {
    let mut last_error = String::new();
    let mut strange = 0;
    for round in 0.. {
        let Some(url) = peer.urls.number(round) else { return };
        let url = &url;
        let next_dial = Instant::now() + if strange < REFUSALS { REDIAL } else { REDIAL_STRANGER };
        match read_once(&shared, &peer, kind, url).await {
            Ok(()) => {
                last_error.clear();
                strange = 0;
            }
            Err(error) => {
                strange = if matches!(error, DialError::Rejected(_)) { strange + 1 } else { 0 };
                if let DialError::Rejected(BirthCheckFailure::Copy(why)) = &error
                    && shared.strangers.note(shared.identity.me, RejectionKind::Copy, why)
                {
                    warn!("the cluster takes nothing from this process: {why}");
                }
                if error.keeps_apart() {
                    shared.refused_by(peer.id, url, &error.to_string());
                }
                if matches!(&error, DialError::Connect(error) if error.kind() == ErrorKind::ConnectionRefused) {
                    peer.link.dial_refused();
                }
                if matches!(error, DialError::Removed) {
                    shared.removed.notify_one();
                }
                // Each new reason once: a peer that is down for a day does not fill the log.
                let distrust = error.is_distrust();
                let error = error.to_string();
                if error != last_error {
                    if distrust {
                        warn!(peer = %peer.id, %url, error, "cannot speak TLS with another member");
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
async fn read_once(shared: &TransportState, peer: &Arc<Peer>, kind: StreamType, url: &Url) -> Result<(), DialError> {
    let socket = timeout(shared.dial_timeout, connect(url))
        .await
        .map_err(|_| DialError::TimedOut(shared.dial_timeout))?
        .map_err(DialError::Connect)?;
    let stream = shared.client.speak(url, socket).await.map_err(DialError::Tls)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(DialError::Http)?;
    let request = request(shared, peer, kind, url);
    let mut reading = pin!(async move {
        let answer = timeout(SILENCE_MAX, sender.send_request(request))
            .await
            .map_err(|_| DialError::TimedOut(SILENCE_MAX))?
            .map_err(DialError::Http)?;
        shared.look_at_answer(peer.id, url, answer.headers());
        let answer = accept(shared, peer, answer).await?;
        read(shared, peer, kind, answer).await;
        Ok(())
    });
    // The connection is driven from here, so that a frame's way from the socket to the protocol wakes one task, not two. When it
    // ends, what it has read is still to be taken.
    tokio::select! {
        biased;
        _ = connection => reading.await,
        done = &mut reading => done,
    }
}

fn request(shared: &TransportState, peer: &Peer, kind: StreamType, url: &Url) -> Request<Empty<Bytes>> {
    let mut request = Request::new(Empty::new());
    *request.uri_mut() = kind.path(shared.identity.me).parse().expect("hex digits make a path");
    let headers = request.headers_mut();
    shared.introduce(headers);
    headers.insert(RAFT_TO, peer.id.to_string().parse().expect("hex digits make a header"));
    if let Ok(host) = authority(url).parse() {
        headers.insert(hyper::header::HOST, host);
    }
    request
}

/// Whether the peer agreed to the stream.
async fn accept(shared: &TransportState, peer: &Peer, answer: Response<Incoming>) -> Result<Response<Incoming>, DialError> {
    // Before 3.0 streams spoke another way; the version decides even before the status (etcd's streamReader.dial).
    // A refusal that names none, as of a member that is still starting, says nothing of versions.
    let version = answer.headers().get(SERVER_VERSION).and_then(|value| value.to_str().ok());
    if version.is_some() || answer.status().is_success() {
        let version = version.unwrap_or("2.0.0");
        if Version::parse(version).is_none_or(|version| version.major < 3) {
            return Err(DialError::Version(version.to_owned()));
        }
        shared.meet(&peer.link, answer.headers()).await?;
    }
    match answer.status() {
        StatusCode::OK => Ok(answer),
        StatusCode::GONE => Err(DialError::Removed),
        status => {
            let text = Limited::new(answer.into_body(), 4096).collect().await.map(|body| body.to_bytes()).unwrap_or_default();
            let text = String::from_utf8_lossy(&text).trim_end().to_owned();
            Err(if status == COPY { BirthCheckFailure::Copy(text).into() } else { DialError::Refused { status, text } })
        }
    }
}

/// Reads frames until the stream ends.
async fn read(shared: &TransportState, peer: &Arc<Peer>, kind: StreamType, answer: Response<Incoming>) {
    let standing = peer.link.stand(incarnation(answer.headers()));
    peer.outbox(StreamType::Message).expect_probe();
    info!(peer = %peer.id, stream = ?kind, "reading from peer");
    let received = shared.metrics.peer_received(peer.id);
    let mut body = answer.into_body();
    let mut decoder = Decoder::new(kind, shared.identity.me, peer.id);
    let mut refused = RefusedMessageLog::default();
    // To put a timer off is cheaper than to make one for each frame.
    let mut silence = pin!(sleep(SILENCE_MAX));
    let end = loop {
        silence.as_mut().reset(Instant::now() + SILENCE_MAX);
        let data = tokio::select! {
            biased;
            frame = body.frame() => match frame {
                None | Some(Err(_)) => break StreamEnd::Closed,
                Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
            },
            () = &mut silence => break StreamEnd::Abandoned,
        };
        received.inc_by(data.len() as u64);
        match deliver(shared, &standing, &mut decoder, &data, &mut refused).await {
            Ok(true) => {}
            Ok(false) => break StreamEnd::Abandoned,
            Err(error) => {
                shared.metrics.peer_receive_failed(peer.id);
                warn!(peer = %peer.id, stream = ?kind, %error, "closing a stream that cannot be understood");
                break StreamEnd::Abandoned;
            }
        }
    };
    info!(peer = %peer.id, stream = ?kind, ?end, "stream ended");
    standing.end(end);
}

/// Logs and counts the messages of one stream whose entries cannot be applied here.
#[derive(Default)]
struct RefusedMessageLog {
    last: String,
}

impl RefusedMessageLog {
    /// Each new reason is logged once: the leader sends the same entry again and again.
    fn note(&mut self, shared: &TransportState, from: NodeId, why: &Undecodable) {
        shared.metrics.peer_receive_failed(from);
        if self.last != why.0 {
            warn!(peer = %from, %why, "did not take an entry into the log that could not be applied here");
            self.last.clone_from(&why.0);
        }
    }
}

/// Hands all whole messages over; false if the link was lost meanwhile.
async fn deliver(
    shared: &TransportState,
    standing: &OpenStream,
    decoder: &mut Decoder,
    mut arrived: &[u8],
    refused: &mut RefusedMessageLog,
) -> Result<bool, Malformed> {
    while let Some(received) = decoder.decode(&mut arrived)? {
        match received {
            ReceivedMessage::LinkHeartbeat => {}
            ReceivedMessage::Ignored { kind } => debug!(kind, "ignored a message of a type that members do not send"),
            ReceivedMessage::Message(envelope) => {
                if !shared.takes(&envelope) {
                    continue;
                }
                if let Err(why) = codec::check(&envelope.message) {
                    // The stream stays: heartbeats may come over it.
                    refused.note(shared, envelope.from, &why);
                } else if !standing.deliver(envelope).await {
                    return Ok(false);
                }
            }
        }
    }
    Ok(true)
}
