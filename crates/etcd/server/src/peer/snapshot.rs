//! Snapshot transfer between members, one POST per snapshot.
//!
//! ```text
//! │ length: 8 │ raftpb.Message │ "QUORSNAP" │ content length: 8 │ content │ CRC-32C of the content: 4 │      between Quorate members
//! │ length: 8 │ raftpb.Message │ bbolt database file                                                  │      to and from Go members
//! ```
//!
//! Numbers are big-endian. The receiver detects the format from the first bytes after the message.

use super::http::{self, HttpError, describe_response, read_response};
use super::{Peer, Transport};
use crate::budget::{Budget, Reservation};
use crate::disk::SnapshotTransfers;
use crate::disk::snapshot::{
    IncomingSnapshot, IncomingSnapshotPermit, OutgoingSnapshot, SnapshotChunk, SnapshotFormat,
};
use crate::disk::snapshot::{SnapshotReadError, SnapshotWriteError};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::{NodeId, Snapshot};
use etcd_wire::peer::http::{OCTET_STREAM, SNAPSHOT};
use etcd_wire::peer::{Envelope, ReceivedMessage, frame, message};
use etcd_wire::v2_store;
use http_body_util::BodyExt;
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, StatusCode};
use raft::{Body, Message};
use runtime::task::spawn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{info, warn};

const MAGIC: &[u8; 8] = b"QUORSNAP";
/// Maximum size of the message that precedes a snapshot, as in etcd 3.6.14. From a Go member, it
/// contains the whole v2 store.
const MESSAGE_BYTES_MAX: u64 = 64 << 20;
/// Timeout for a transfer that makes no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The stall timeout while a newer leader is waiting to send its snapshot.
const OUTDATED_STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval at which the data file is polled for a newly added member.
const MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for the receiver to persist a fully sent snapshot. It is long because a slow disk
/// reports no progress; a dead receiver is detected through the connection.
const PERSIST_TIMEOUT: Duration = Duration::from_secs(300);
/// Sentinel progress value: the whole body has been sent.
const ALL_SENT: u64 = u64::MAX;

/// The reason for rejecting an incoming snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotRejection {
    #[error("wrong raft message type")]
    NoSnapshot,
    #[error("error processing raft message")]
    Rejected,
    #[error("failed to decode raft message ({0})")]
    Malformed(String),
    #[error("the snapshot was corrupted in transit")]
    Corrupt,
    #[error("the snapshot transfer was interrupted")]
    Truncated,
    #[error("superseded by a snapshot from a newer leader")]
    Outdated,
    #[error("failed to save KV snapshot ({0})")]
    Disk(String),
}

impl SnapshotRejection {
    /// Never 403 or 410, which a Go member interprets as its own removal.
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            SnapshotRejection::NoSnapshot
            | SnapshotRejection::Malformed(_)
            | SnapshotRejection::Corrupt
            | SnapshotRejection::Truncated => StatusCode::BAD_REQUEST,
            SnapshotRejection::Rejected
            | SnapshotRejection::Outdated
            | SnapshotRejection::Disk(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

/// The reason why a snapshot was not delivered.
#[derive(Debug, thiserror::Error)]
pub(super) enum SendError {
    #[error("the peer is not in the data file's membership yet")]
    NotListed,
    #[error("the peer has no URL")]
    NoUrl,
    #[error(transparent)]
    Read(#[from] SnapshotReadError),
    #[error("{url}: {error}")]
    Request { url: String, error: HttpError },
    #[error("{url}: no progress for {waited:?}")]
    Stalled { url: String, waited: Duration },
    /// The status and the body of the peer's response.
    #[error("{0}")]
    Rejected(String),
}

/// Sends the latest snapshot to `to`. Returns true if the peer received all of it.
pub(crate) async fn send(
    transport: Arc<Transport>,
    to: NodeId,
    message: Message,
    source: Arc<SnapshotTransfers>,
) -> bool {
    let Some(peer) = transport.peer(to) else { return false };
    match try_send(&transport, &peer, message.term, &source).await {
        Ok(snapshot) => {
            info!(%to, index = snapshot.position.index, "sent a snapshot");
            true
        }
        Err(error) => {
            warn!(%to, error = error.to_string(), "could not send a snapshot");
            false
        }
    }
}

pub(super) async fn try_send(
    transport: &Transport,
    peer: &Peer,
    term: u64,
    source: &SnapshotTransfers,
) -> Result<Snapshot, SendError> {
    // Wait until the data file lists the peer. Otherwise the peer would reject the snapshot, after
    // a transfer that may take minutes.
    let started = Instant::now();
    while !source.includes_member(peer.id).await {
        if started.elapsed() >= STALL_TIMEOUT {
            return Err(SendError::NotListed);
        }
        tokio::time::sleep(MEMBERSHIP_POLL_INTERVAL).await;
    }

    // Go members send no incarnation.
    let is_go = peer.link.incarnation() == 0;
    let OutgoingSnapshot { snapshot, format, mut chunks } =
        if is_go { source.open_for_go().await? } else { source.open().await? };
    let (picked, url) = peer.urls.pick().ok_or(SendError::NoUrl)?;

    let message = Message { term, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    let envelope = Envelope { from: transport.shared.identity.me, to: peer.id, message };
    let mut head = BytesMut::new();
    match format {
        SnapshotFormat::Quorate { bytes } => {
            frame::encode(&envelope, &mut head);
            head.put_slice(MAGIC);
            head.put_u64(bytes);
        }
        SnapshotFormat::Go(cluster) => v2_store::encode_message(&envelope, &cluster, &mut head),
    }

    let progress = Arc::new(AtomicU64::new(0));
    let (body_tx, body_rx) = mpsc::channel::<Result<Bytes, std::io::Error>>(1);
    let counter = progress.clone();
    spawn(async move {
        let mut crc = 0;
        let mut next = Some(Ok(head.freeze()));
        while let Some(chunk) = next {
            counter.fetch_add(1, Ordering::Relaxed);
            // Pass only the text, because the HTTP client appends an error's sources to its
            // message.
            let chunk =
                chunk.map_err(|error: SnapshotReadError| std::io::Error::other(error.to_string()));
            if body_tx.send(chunk).await.is_err() {
                return;
            }
            next = chunks.recv().await;
            if let Some(Ok(chunk)) = &next {
                crc = crc32c::crc32c_append(crc, chunk);
            }
        }
        if is_go || body_tx.send(Ok(Bytes::copy_from_slice(&crc.to_be_bytes()))).await.is_ok() {
            counter.store(ALL_SENT, Ordering::Relaxed);
        }
    });

    let fail_url = |error: HttpError| {
        // Use another URL for the next attempt.
        peer.urls.mark_failed(picked);
        SendError::Request { url: url.to_string(), error }
    };
    let mut request =
        http::request(Method::POST, &url, SNAPSHOT, ChannelBody(body_rx).boxed_unsync())
            .map_err(fail_url)?;
    transport.shared.add_request_headers(request.headers_mut());
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(OCTET_STREAM));

    let exchange = async { read_response(transport.shared.client.send(request).await?).await };
    let (head, body) = tokio::select! {
        response = exchange => response.map_err(fail_url)?,
        waited = stalled(&progress, transport.shared.client.scaled(STALL_TIMEOUT), PERSIST_TIMEOUT) => {
            peer.urls.mark_failed(picked);
            return Err(SendError::Stalled { url: url.to_string(), waited });
        }
    };
    match head.status() {
        StatusCode::NO_CONTENT => Ok(snapshot),
        status => Err(SendError::Rejected(describe_response(status, &body))),
    }
}

/// A request body streamed from a channel.
struct ChannelBody(mpsc::Receiver<Result<Bytes, std::io::Error>>);

impl hyper::body::Body for ChannelBody {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, std::io::Error>>> {
        self.0.poll_recv(cx).map(|chunk| chunk.map(|chunk| chunk.map(Frame::data)))
    }
}

/// Receives a snapshot from a peer and notifies the protocol.
pub(crate) async fn receive(
    request: Request<Incoming>,
    transport: &Transport,
    receiver: &SnapshotTransfers,
    budget: &Budget,
) -> Result<(), SnapshotRejection> {
    let stall_timeout = transport.shared.client.scaled(STALL_TIMEOUT);
    let mut body = BodyReader {
        body: request.into_body(),
        stall_timeout,
        unread: BytesMut::new(),
        outdated: watch::channel(false).1,
    };
    let (message, _reservation) = body.message(budget).await?;
    let malformed = |error: etcd_wire::Malformed| SnapshotRejection::Malformed(error.to_string());
    let ReceivedMessage::Message(envelope) =
        message::decode(NodeId(0), &message).map_err(malformed)?
    else {
        return Err(SnapshotRejection::NoSnapshot);
    };
    let Body::InstallSnapshot { snapshot } = &envelope.message.body else {
        return Err(SnapshotRejection::NoSnapshot);
    };

    let peer = transport.peer(envelope.from).ok_or(SnapshotRejection::Rejected)?;
    if !transport.shared.accepts(&envelope) {
        return Err(SnapshotRejection::Rejected);
    }
    if transport.shared.own_condition().is_suspended {
        return Err(SnapshotRejection::Disk("the disk is full".to_owned()));
    }

    let first = body.read_exact(MAGIC.len()).await?;
    // Quorate's format starts with the magic. Otherwise these bytes already belong to a Go member's
    // database file.
    let is_quorate = first == MAGIC.as_slice();
    let cluster = if is_quorate {
        None
    } else {
        Some(v2_store::membership_in_message(&message).map_err(malformed)?)
    };
    if cluster.as_ref().is_some_and(|cluster| cluster.has_client_keys) {
        warn!(from = %envelope.from, "a snapshot has keys of the v2 API, which this member does not store; they are lost \
             with the last Go member");
    }

    let not_stored = |error: SnapshotWriteError| SnapshotRejection::Disk(error.to_string());
    let incoming = receiver
        .begin(envelope.message.term, snapshot.clone(), cluster)
        .await
        .map_err(not_stored)?;
    let sealed = if is_quorate {
        body.forward_quorate(incoming).await?
    } else {
        body.forward_go(first, incoming).await?
    };
    let permit = match sealed.await {
        Ok(Ok(permit)) => permit,
        Ok(Err(error)) => return Err(not_stored(error)),
        Err(_) => return Err(SnapshotRejection::Disk("the member is stopping".to_owned())),
    };

    info!(from = %envelope.from, index = snapshot.position.index, "received a snapshot");
    if let Some(permit) = receiver.offer_for_repair(permit) {
        peer.link.snapshot_arrived(envelope, permit);
    }
    Ok(())
}

/// Receives the result of storing an incoming snapshot.
type StoreResultReceiver = oneshot::Receiver<Result<IncomingSnapshotPermit, SnapshotWriteError>>;

/// Reads a request body in chunks of the requested size.
struct BodyReader {
    body: Incoming,
    unread: BytesMut,
    /// See [`IncomingSnapshot`].
    outdated: watch::Receiver<bool>,
    stall_timeout: Duration,
}

impl BodyReader {
    /// Reads the Raft message that precedes the data. Any number of callers may send one at once.
    async fn message(
        &mut self,
        budget: &Budget,
    ) -> Result<(Bytes, Reservation), SnapshotRejection> {
        let length = self.read_exact(8).await?.get_u64();
        if length > MESSAGE_BYTES_MAX {
            return Err(SnapshotRejection::Malformed(format!(
                "{length} bytes exceeds the limit of {MESSAGE_BYTES_MAX}"
            )));
        }
        let length = length as usize;

        let mut reservation = budget.charge(0);
        let mut message = BytesMut::new();
        while message.len() < length {
            let chunk = self.read_up_to(length - message.len()).await?;
            let chunk = chunk.ok_or(SnapshotRejection::Truncated)?;
            if !reservation.try_resize(message.len() + chunk.len(), 0) {
                return Err(SnapshotRejection::Rejected);
            }
            message.extend_from_slice(&chunk);
        }
        Ok((message.freeze(), reservation))
    }

    /// Forwards the rest of a snapshot in Quorate's format and verifies its checksum.
    async fn forward_quorate(
        &mut self,
        incoming: IncomingSnapshot,
    ) -> Result<StoreResultReceiver, SnapshotRejection> {
        let IncomingSnapshot { chunks, sealed, outdated } = incoming;
        self.outdated = outdated;
        let mut remaining = self.read_exact(8).await?.get_u64();
        let mut crc = 0;
        while remaining > 0 {
            let chunk = self
                .read_up_to(usize::try_from(remaining).unwrap_or(usize::MAX))
                .await?
                .ok_or(SnapshotRejection::Truncated)?;
            remaining -= chunk.len() as u64;
            crc = crc32c::crc32c_append(crc, &chunk);
            // The receiver is dropped only on a disk failure, which `sealed` reports.
            if chunks.send(SnapshotChunk::Content(chunk)).await.is_err() {
                return Ok(sealed);
            }
        }
        if self.read_exact(4).await?.get_u32() != crc {
            return Err(SnapshotRejection::Corrupt);
        }
        let _ = chunks.send(SnapshotChunk::End).await;
        Ok(sealed)
    }

    /// Forwards the rest of a Go member's snapshot, which extends to the end of the body.
    async fn forward_go(
        &mut self,
        first: Bytes,
        incoming: IncomingSnapshot,
    ) -> Result<StoreResultReceiver, SnapshotRejection> {
        let IncomingSnapshot { chunks, sealed, outdated } = incoming;
        self.outdated = outdated;
        let mut next = Some(first);
        while let Some(chunk) = next {
            if chunks.send(SnapshotChunk::Content(chunk)).await.is_err() {
                return Ok(sealed);
            }
            next = self.read_up_to(usize::MAX).await?;
        }
        let _ = chunks.send(SnapshotChunk::End).await;
        Ok(sealed)
    }

    /// Reads between 1 and `max` bytes. Returns `None` at the end of the body.
    async fn read_up_to(&mut self, max: usize) -> Result<Option<Bytes>, SnapshotRejection> {
        while self.unread.is_empty() {
            let frame = tokio::select! {
                frame = tokio::time::timeout(self.stall_timeout, self.body.frame()) => frame,
                () = outdated_timeout(&mut self.outdated) => return Err(SnapshotRejection::Outdated),
            };
            match frame {
                Ok(Some(Ok(frame))) => {
                    self.unread.extend_from_slice(&frame.into_data().unwrap_or_default())
                }
                Ok(None) => return Ok(None),
                Ok(Some(Err(_))) | Err(_) => return Err(SnapshotRejection::Truncated),
            }
        }
        let max = max.min(self.unread.len());
        Ok(Some(self.unread.split_to(max).freeze()))
    }

    async fn read_exact(&mut self, count: usize) -> Result<Bytes, SnapshotRejection> {
        let mut buffer = BytesMut::with_capacity(count);
        while buffer.len() < count {
            let chunk =
                self.read_up_to(count - buffer.len()).await?.ok_or(SnapshotRejection::Truncated)?;
            buffer.extend_from_slice(&chunk);
        }
        Ok(buffer.freeze())
    }
}

/// Completes after [`OUTDATED_STALL_TIMEOUT`] once a newer leader is waiting.
async fn outdated_timeout(outdated: &mut watch::Receiver<bool>) {
    if outdated.wait_for(|outdated| *outdated).await.is_err() {
        std::future::pending().await
    }
    tokio::time::sleep(OUTDATED_STALL_TIMEOUT).await;
}

/// Completes when `progress` stalls, and returns the timeout that expired: `stall_timeout` during
/// the transfer, `persist_timeout` after it.
async fn stalled(
    progress: &AtomicU64,
    stall_timeout: Duration,
    persist_timeout: Duration,
) -> Duration {
    let mut previous = progress.load(Ordering::Relaxed);
    loop {
        let limit = if previous == ALL_SENT { persist_timeout } else { stall_timeout };
        tokio::time::sleep(limit).await;
        let current = progress.load(Ordering::Relaxed);
        if current == previous {
            return limit;
        }
        previous = current;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn short_timeout_applies_only_while_newer_leader_waits() {
        let (outdated_tx, mut outdated) = watch::channel(false);
        assert!(
            tokio::time::timeout(OUTDATED_STALL_TIMEOUT * 2, outdated_timeout(&mut outdated))
                .await
                .is_err()
        );
        outdated_tx.send(true).unwrap();
        assert!(
            tokio::time::timeout(OUTDATED_STALL_TIMEOUT * 9, outdated_timeout(&mut outdated))
                .await
                .is_ok()
        );
    }

    #[tokio::test]
    async fn persist_timeout_applies_once_all_is_sent() {
        let stall_timeout = Duration::from_millis(1);
        let persist_timeout = Duration::from_millis(2);
        let waited = async |progress| {
            stalled(&AtomicU64::new(progress), stall_timeout, persist_timeout).await
        };
        assert_eq!(waited(7).await, stall_timeout);
        assert_eq!(waited(ALL_SENT).await, persist_timeout);
    }
}
