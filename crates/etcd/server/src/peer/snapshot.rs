//! Snapshot transfer between members, one POST per snapshot.
//!
//! ```text
//! │ length: 8 │ raftpb.Message │ "QUORSNAP" │ content length: 8 │ content │ CRC-32C of the content: 4 │      between Quorate members
//! │ length: 8 │ raftpb.Message │ bbolt database file                                                  │      to and from Go members
//! ```
//!
//! Numbers are big-endian. The receiver detects the format from the first bytes after the message.

use super::http::{self, refusal, whole};
use super::{Peer, Transport};
use crate::disk::SnapshotTransfers;
use crate::disk::snapshot::{IncomingSnapshot, IncomingSnapshotPermit, OutgoingSnapshot, SnapshotChunk, SnapshotFormat};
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
/// Maximum size of the message that precedes a snapshot. It lists the members and, if sent by a Go member, all removed members.
const MESSAGE_BYTES_MAX: u64 = 16 << 20;
/// Maximum preallocation based on an untrusted length.
const BELIEVED: usize = 64 << 10;
/// Timeout for a transfer that makes no progress.
const PATIENCE: Duration = Duration::from_secs(10);
/// The stall timeout while a newer leader is waiting to send its snapshot.
const MOMENT: Duration = Duration::from_secs(1);
/// Interval at which the data file is polled for a newly added member.
const LOOKING: Duration = Duration::from_millis(50);
/// Timeout for the receiver to persist a fully sent snapshot. It is long because a slow disk reports no progress; a dead receiver
/// is detected through the connection.
const SETTLING: Duration = Duration::from_secs(300);
/// Sentinel progress value: the whole body has been sent.
const HANDED_OVER: u64 = u64::MAX;

/// The reason for rejecting an incoming snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotRefusal {
    #[error("wrong raft message type")]
    NoSnapshot,
    #[error("error processing raft message")]
    Rejected,
    #[error("failed to decode raft message ({0})")]
    Malformed(String),
    #[error("the snapshot was corrupted in transit")]
    Damaged,
    #[error("the snapshot transfer was interrupted")]
    Truncated,
    #[error("superseded by a snapshot from a newer leader")]
    Outdated,
    #[error("failed to save KV snapshot ({0})")]
    Disk(String),
}

impl SnapshotRefusal {
    /// Never 403 or 410, which a Go member interprets as its own removal.
    pub(crate) fn status(&self) -> StatusCode {
        match self {
            SnapshotRefusal::NoSnapshot
            | SnapshotRefusal::Malformed(_)
            | SnapshotRefusal::Damaged
            | SnapshotRefusal::Truncated => StatusCode::BAD_REQUEST,
            SnapshotRefusal::Rejected | SnapshotRefusal::Outdated | SnapshotRefusal::Disk(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

/// Sends the latest snapshot to `to`. Returns true if the peer received all of it.
pub(crate) async fn send(transport: Arc<Transport>, to: NodeId, message: Message, source: Arc<SnapshotTransfers>) -> bool {
    let Some(peer) = transport.peer(to) else { return false };
    match try_send(&transport, &peer, message.term, &source).await {
        Ok(snapshot) => {
            info!(%to, index = snapshot.position.index, "sent a snapshot");
            true
        }
        Err(why) => {
            warn!(%to, why, "could not send a snapshot");
            false
        }
    }
}

async fn try_send(transport: &Transport, peer: &Peer, term: u64, source: &SnapshotTransfers) -> Result<Snapshot, String> {
    // Wait until the data file lists the peer. Otherwise the peer would reject the snapshot, after a transfer that may take
    // minutes.
    let begun = Instant::now();
    while !source.knows(peer.id).await {
        if begun.elapsed() >= PATIENCE {
            return Err("the peer is not in the data file's membership yet".to_owned());
        }
        tokio::time::sleep(LOOKING).await;
    }
    // Go members send no incarnation.
    let is_go = peer.link.incarnation() == 0;
    let OutgoingSnapshot { snapshot, format, mut pieces } =
        if is_go { source.open_for_go().await? } else { source.open().await? };
    let (picked, url) = peer.urls.pick().ok_or("the peer has no URL")?;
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
    let (feed, fed) = mpsc::channel::<Result<Bytes, std::io::Error>>(1);
    let counter = progress.clone();
    spawn(async move {
        let mut sum = 0;
        let mut next = Some(Ok(head.freeze()));
        while let Some(piece) = next {
            counter.fetch_add(1, Ordering::Relaxed);
            if feed.send(piece.map_err(std::io::Error::other)).await.is_err() {
                return;
            }
            next = pieces.recv().await;
            if let Some(Ok(piece)) = &next {
                sum = crc32c::crc32c_append(sum, piece);
            }
        }
        if is_go || feed.send(Ok(Bytes::copy_from_slice(&sum.to_be_bytes()))).await.is_ok() {
            counter.store(HANDED_OVER, Ordering::Relaxed);
        }
    });
    let unanswered = |why: String| {
        // Use another URL for the next attempt.
        peer.urls.avoid(picked);
        format!("{url}: {why}")
    };
    let mut request = http::request(Method::POST, &url, SNAPSHOT, ChannelBody(fed).boxed_unsync())
        .map_err(|error| unanswered(error.to_string()))?;
    transport.shared.introduce(request.headers_mut());
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(OCTET_STREAM));

    let asking = async { whole(transport.shared.client.ask(request).await?).await };
    let (head, body) = tokio::select! {
        answer = asking => answer.map_err(|error| unanswered(error.to_string()))?,
        waited = stalled(&progress, PATIENCE, SETTLING) => {
            return Err(unanswered(format!("no progress for {waited:?}")));
        }
    };
    match head.status() {
        StatusCode::NO_CONTENT => Ok(snapshot),
        status => Err(refusal(status, &body)),
    }
}

/// A request body streamed from a channel.
struct ChannelBody(mpsc::Receiver<Result<Bytes, std::io::Error>>);

impl hyper::body::Body for ChannelBody {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, std::io::Error>>> {
        self.0.poll_recv(cx).map(|piece| piece.map(|piece| piece.map(Frame::data)))
    }
}

/// Receives a snapshot from a peer and notifies the protocol.
pub(crate) async fn receive(
    request: Request<Incoming>,
    transport: &Transport,
    receiver: &SnapshotTransfers,
) -> Result<(), SnapshotRefusal> {
    let mut body = BodyReader { body: request.into_body(), unread: BytesMut::new(), outdated: watch::channel(false).1 };
    let message = body.message().await?;
    let malformed = |error: etcd_wire::Malformed| SnapshotRefusal::Malformed(error.to_string());
    let ReceivedMessage::Message(envelope) = message::decode(NodeId(0), &message).map_err(malformed)? else {
        return Err(SnapshotRefusal::NoSnapshot);
    };
    let Body::InstallSnapshot { snapshot } = &envelope.message.body else { return Err(SnapshotRefusal::NoSnapshot) };
    let Some(peer) = transport.peer(envelope.from).filter(|_| transport.shared.takes(&envelope)) else {
        return Err(SnapshotRefusal::Rejected);
    };
    let first = body.take(MAGIC.len()).await?;
    let is_ours = first == MAGIC.as_slice();
    let cluster = if is_ours { None } else { Some(v2_store::membership_in_message(&message).map_err(malformed)?) };
    let incoming =
        receiver.begin(envelope.from, envelope.message.term, snapshot.clone(), cluster).await.map_err(SnapshotRefusal::Disk)?;
    let sealed = if is_ours { body.ours(incoming).await? } else { body.gos(first, incoming).await? };
    let turn = match sealed.await {
        Ok(Ok(turn)) => turn,
        Ok(Err(why)) => return Err(SnapshotRefusal::Disk(why)),
        Err(_) => return Err(SnapshotRefusal::Disk("the member is stopping".to_owned())),
    };
    info!(from = %envelope.from, index = snapshot.position.index, "received a snapshot");
    peer.link.snapshot_arrived(envelope, turn);
    Ok(())
}

/// Receives the result of storing an incoming snapshot.
type StoreResultReceiver = oneshot::Receiver<Result<IncomingSnapshotPermit, String>>;

/// Reads a request body in chunks of the requested size.
struct BodyReader {
    body: Incoming,
    unread: BytesMut,
    /// See [`IncomingSnapshot`].
    outdated: watch::Receiver<bool>,
}

impl BodyReader {
    async fn message(&mut self) -> Result<Bytes, SnapshotRefusal> {
        let length = self.take(8).await?.get_u64();
        if length > MESSAGE_BYTES_MAX {
            return Err(SnapshotRefusal::Malformed(format!("{length} bytes exceeds the limit of {MESSAGE_BYTES_MAX}")));
        }
        self.take(usize::try_from(length).unwrap_or(usize::MAX)).await
    }

    /// Forwards the rest of a snapshot in Quorate's format and verifies its checksum.
    async fn ours(&mut self, incoming: IncomingSnapshot) -> Result<StoreResultReceiver, SnapshotRefusal> {
        let IncomingSnapshot { pieces, sealed, outdated } = incoming;
        self.outdated = outdated;
        let mut left = self.take(8).await?.get_u64();
        let mut sum = 0;
        while left > 0 {
            let piece = self.some(usize::try_from(left).unwrap_or(usize::MAX)).await?.ok_or(SnapshotRefusal::Truncated)?;
            left -= piece.len() as u64;
            sum = crc32c::crc32c_append(sum, &piece);
            // The receiver is dropped only on a disk failure, which `sealed` reports.
            if pieces.send(SnapshotChunk::Content(piece)).await.is_err() {
                return Ok(sealed);
            }
        }
        if self.take(4).await?.get_u32() != sum {
            return Err(SnapshotRefusal::Damaged);
        }
        let _ = pieces.send(SnapshotChunk::End).await;
        Ok(sealed)
    }

    /// Forwards the rest of a Go member's snapshot, which extends to the end of the body.
    async fn gos(&mut self, first: Bytes, incoming: IncomingSnapshot) -> Result<StoreResultReceiver, SnapshotRefusal> {
        let IncomingSnapshot { pieces, sealed, outdated } = incoming;
        self.outdated = outdated;
        let mut next = Some(first);
        while let Some(piece) = next {
            if pieces.send(SnapshotChunk::Content(piece)).await.is_err() {
                return Ok(sealed);
            }
            next = self.some(usize::MAX).await?;
        }
        let _ = pieces.send(SnapshotChunk::End).await;
        Ok(sealed)
    }

    /// Reads between 1 and `max` bytes. Returns `None` at the end of the body.
    async fn some(&mut self, most: usize) -> Result<Option<Bytes>, SnapshotRefusal> {
        while self.unread.is_empty() {
            let frame = tokio::select! {
                frame = tokio::time::timeout(PATIENCE, self.body.frame()) => frame,
                () = silent_while_another_waits(&mut self.outdated) => return Err(SnapshotRefusal::Outdated),
            };
            match frame {
                Ok(Some(Ok(frame))) => self.unread.extend_from_slice(&frame.into_data().unwrap_or_default()),
                Ok(None) => return Ok(None),
                Ok(Some(Err(_))) | Err(_) => return Err(SnapshotRefusal::Truncated),
            }
        }
        let most = most.min(self.unread.len());
        Ok(Some(self.unread.split_to(most).freeze()))
    }

    async fn take(&mut self, count: usize) -> Result<Bytes, SnapshotRefusal> {
        let mut taken = BytesMut::with_capacity(count.min(BELIEVED));
        while taken.len() < count {
            let piece = self.some(count - taken.len()).await?.ok_or(SnapshotRefusal::Truncated)?;
            taken.extend_from_slice(&piece);
        }
        Ok(taken.freeze())
    }
}

/// Completes after [`OUTDATED_STALL_TIMEOUT`] once a newer leader is waiting.
async fn silent_while_another_waits(outdated: &mut watch::Receiver<bool>) {
    if outdated.wait_for(|outdated| *outdated).await.is_err() {
        std::future::pending().await
    }
    tokio::time::sleep(MOMENT).await;
}

/// Completes when `progress` stalls, and returns the timeout that expired: `stall_timeout` during the transfer, `persist_timeout`
/// after it.
async fn stalled(progress: &AtomicU64, patience: Duration, settling: Duration) -> Duration {
    let mut seen = progress.load(Ordering::Relaxed);
    loop {
        let span = if seen == HANDED_OVER { settling } else { patience };
        tokio::time::sleep(span).await;
        let now = progress.load(Ordering::Relaxed);
        if now == seen {
            return span;
        }
        seen = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn silence_is_borne_for_a_moment_only_while_a_newer_leader_waits() {
        let (tell, mut outdated) = watch::channel(false);
        assert!(tokio::time::timeout(MOMENT * 2, silent_while_another_waits(&mut outdated)).await.is_err());
        tell.send(true).unwrap();
        assert!(tokio::time::timeout(MOMENT * 9, silent_while_another_waits(&mut outdated)).await.is_ok());
    }

    #[tokio::test]
    async fn a_receiver_that_has_everything_is_given_more_time() {
        let (patience, settling) = (Duration::from_millis(1), Duration::from_millis(2));
        let waited = async |progress| stalled(&AtomicU64::new(progress), patience, settling).await;
        assert_eq!(waited(7).await, patience);
        assert_eq!(waited(HANDED_OVER).await, settling);
    }
}
