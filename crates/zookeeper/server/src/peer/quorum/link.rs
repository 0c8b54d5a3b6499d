//! Reads and writes packets on an established link.

use super::outbox::{Outbox, OutboxWriteResult, OutgoingSnapshot};
use super::socket::{PartitionableSocket, READ_BYTES, fill};
use super::{QuorumTransport, incoming_snapshot};
use crate::peer::inbox::{PeerConnectionId, PeerEvent, UnreadLimit};
use bytes::{Bytes, BytesMut};
use consensus::{LinkKind, LinkLoss, NodeId};
use runtime::serial_cell::SerialCell;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tracing::{debug, info, warn};
use zab::{Message, Packet};
use zookeeper_wire::config::{check_announced, ensemble_from_txn};
use zookeeper_wire::quorum::{
    PacketExtras, ReceivedPacket, SenderInfo, decode, decode_from_leader,
};
use zookeeper_wire::txn;

/// Approximate average size of proposal and commit packets, used to preallocate the message batch.
const PACKET_BYTES_AVERAGE: usize = 128;
/// Unsent bytes for the leader above which a follower stops reading from its observers. Its own
/// clients' writes stay below this.
const UPLINK_BYTES_HIGH: usize = 48 << 20;
/// Interval at which a paused reader checks that limit.
const UPLINK_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// One connection to a peer.
pub(crate) struct QuorumConnection {
    pub(crate) id: PeerConnectionId,
    address: Option<SocketAddr>,
    stream: PartitionableSocket,
    outbox: SerialCell<Outbox>,
    /// The writer task is waiting for the socket or a snapshot chunk, and will send anything pushed
    /// meanwhile.
    writing: SerialCell<bool>,
    /// Whether the member is waiting for the outbox to drain.
    drain_awaited: SerialCell<bool>,
    /// Wakes the writer.
    wake: Notify,
    received_bytes: SerialCell<u64>,
}

impl QuorumConnection {
    pub(crate) fn new(id: PeerConnectionId, stream: PartitionableSocket) -> QuorumConnection {
        QuorumConnection {
            id,
            address: stream.peer_addr().ok(),
            stream,
            outbox: SerialCell::default(),
            writing: SerialCell::new(false),
            drain_awaited: SerialCell::new(false),
            wake: Notify::new(),
            received_bytes: SerialCell::new(0),
        }
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.received_bytes.get()
    }

    /// The peer's address.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.address
    }

    pub(crate) fn push(&self, bytes: Bytes) {
        self.outbox.borrow_mut().push(bytes);
    }

    /// Adds a small packet.
    pub(crate) fn push_packet(&self, sender_info: &SenderInfo, packet: &Packet) {
        self.outbox.borrow_mut().append(|out| sender_info.append(packet, out));
    }

    pub(crate) fn local_address(&self) -> Option<SocketAddr> {
        self.stream.local_addr().ok()
    }

    pub(crate) fn push_snapshot(&self, snapshot: OutgoingSnapshot) {
        self.outbox.borrow_mut().push_snapshot(snapshot);
    }

    pub(crate) fn unsent_bytes(&self) -> usize {
        self.outbox.borrow().len()
    }

    /// Whether the outbox is at or below the low watermark. If not, `PeerEvent::Drained` is sent
    /// once it is.
    pub(crate) fn is_drained(&self) -> bool {
        let drained = self.outbox.borrow().is_drained();
        self.drain_awaited.set(self.drain_awaited.get() || !drained);
        drained
    }

    /// Whether the member must be notified now: it was waiting, and the outbox has drained.
    pub(crate) fn take_drained(&self) -> bool {
        let notify = self.drain_awaited.get() && self.outbox.borrow().is_drained();
        self.drain_awaited.set(self.drain_awaited.get() && !notify);
        notify
    }

    /// Writes as much as the socket accepts, and leaves the rest to the writer task. Returns false
    /// if the outbox has overflowed.
    pub(crate) fn flush(&self) -> bool {
        if !self.writing.get() {
            let written = self.outbox.borrow_mut().write(&self.stream);
            match written {
                Ok(OutboxWriteResult::All) => {}
                // The writer task will hit the same error and report it.
                Ok(OutboxWriteResult::Blocked) | Err(_) => self.wake_writer(),
                Ok(OutboxWriteResult::Snapshot(snapshot)) => {
                    self.outbox.borrow_mut().resume(Bytes::new(), snapshot);
                    self.wake_writer();
                }
            }
        }
        !self.outbox.borrow().has_overflowed()
    }

    fn wake_writer(&self) {
        self.writing.set(true);
        self.wake.notify_one();
    }
}

/// Reads and writes until the link closes. `unread` holds bytes that are already buffered. `first`
/// is a learner's first packet, or `None` on a link to the leader, which never sends first.
pub(crate) async fn run(
    quorum: Arc<QuorumTransport>,
    peer: NodeId,
    link: Arc<QuorumConnection>,
    unread: BytesMut,
    first: Option<ReceivedPacket>,
) {
    let reason = tokio::select! {
        reason = read(&quorum, peer, &link, unread, first) => reason,
        reason = write(&quorum, peer, &link) => reason,
    };
    if reason.kind() == ErrorKind::InvalidData {
        warn!(%peer, %reason, "closing quorum link: invalid data");
    } else {
        info!(%peer, %reason, "quorum link closed");
    }
    quorum.on_closed(peer, link.id, LinkLoss::Lost);
}

async fn write(quorum: &QuorumTransport, peer: NodeId, link: &QuorumConnection) -> io::Error {
    loop {
        link.writing.set(false);
        link.wake.notified().await;
        link.writing.set(true);
        if let Err(error) = write_all(quorum, peer, link).await {
            return error;
        }
    }
}

/// Writes until the outbox is empty.
async fn write_all(
    quorum: &QuorumTransport,
    peer: NodeId,
    link: &QuorumConnection,
) -> io::Result<()> {
    loop {
        let written = link.outbox.borrow_mut().write(&link.stream)?;
        if link.take_drained() {
            quorum.inbox.put(PeerEvent::Drained { peer, connection: link.id });
        }
        match written {
            OutboxWriteResult::All => return Ok(()),
            OutboxWriteResult::Blocked => link.stream.writable().await?,
            OutboxWriteResult::Snapshot(mut snapshot) => match snapshot.chunks.recv().await {
                Some(Ok(chunk)) => link.outbox.borrow_mut().resume(chunk, snapshot),
                ended => {
                    let to = peer;
                    let connection = link.id;
                    let delivered = ended.is_none();
                    quorum.inbox.put(PeerEvent::SnapshotSent { to, connection, delivered });
                    if let Some(Err(error)) = ended {
                        // Close the link, or the peer would keep waiting for the rest of the
                        // snapshot.
                        return Err(error);
                    }
                }
            },
        }
    }
}

async fn read(
    quorum: &QuorumTransport,
    peer: NodeId,
    link: &QuorumConnection,
    mut buffer: BytesMut,
    first: Option<ReceivedPacket>,
) -> io::Error {
    let limit = UnreadLimit::new();
    let is_from_learner = first.is_some();
    let decode = if is_from_learner { decode } else { decode_from_leader };
    let (mut messages, mut batch_extras): (Vec<_>, Vec<_>) =
        first.into_iter().map(|first| (Message::Packet(first.packet), (0, first.extras))).unzip();

    loop {
        while is_from_learner && is_uplink_congested(quorum) {
            tokio::time::sleep(UPLINK_POLL_INTERVAL).await;
        }

        // Deliver all packets from one read as a batch.
        let buffered = buffer.len();
        let mut snapshot = None;
        let mut invalid = None;
        messages.reserve(buffered.min(READ_BYTES) / PACKET_BYTES_AVERAGE);
        while snapshot.is_none() && invalid.is_none() {
            match decode(&mut buffer, quorum.length_max) {
                Ok(Some(ReceivedPacket { packet: Packet::Snapshot { position }, .. })) => {
                    snapshot = Some(position)
                }
                Ok(Some(ReceivedPacket { packet, extras })) => {
                    match validate(&packet, quorum.reconfig_enabled) {
                        Ok(()) => {
                            let claim = if let PacketExtras::Claim(claim) = &extras {
                                &claim[..]
                            } else {
                                &[]
                            };
                            if matches!(packet, Packet::LeaderInfo { .. })
                                && let Err(error) = quorum.verify(peer, link.address(), claim)
                            {
                                return error;
                            }
                            if let PacketExtras::Configuration(text) = &extras
                                && quorum.reconfig_enabled
                                && !is_from_learner
                                && let Err(error) = check_announced(peer, text)
                            {
                                quorum.inbox.put(PeerEvent::UnreadableMembership(error));
                                return io::Error::new(
                                    ErrorKind::InvalidData,
                                    "invalid membership in NEWLEADER",
                                );
                            }
                            if !matches!(extras, PacketExtras::Nothing) {
                                batch_extras.push((messages.len(), extras));
                            }
                            messages.push(Message::Packet(packet));
                        }
                        Err(malformed) => {
                            invalid = Some(io::Error::new(ErrorKind::InvalidData, malformed))
                        }
                    }
                }
                Ok(None) => break,
                Err(malformed) => invalid = Some(io::Error::new(ErrorKind::InvalidData, malformed)),
            }
        }

        if !messages.is_empty() {
            let permit = limit.reserve(buffered - buffer.len()).await;
            let messages = std::mem::take(&mut messages);
            let extras = std::mem::take(&mut batch_extras);
            let (link, connection) = (LinkKind::Quorum, link.id);
            quorum.inbox.put(PeerEvent::Received {
                peer,
                link,
                connection,
                messages,
                extras,
                permit,
            });
        }

        // The valid packets come first, so that the protocol sees where a DIFF fails, and falls
        // back to a snapshot.
        if let Some(error) = invalid {
            return error;
        }

        if let Some(position) = snapshot {
            debug!(%peer, "receiving snapshot");
            if let Err(error) = incoming_snapshot::receive(
                quorum,
                (peer, link.id),
                position,
                &link.stream,
                &mut buffer,
            )
            .await
            {
                return error;
            }
            let message = Message::Packet(Packet::Snapshot { position });
            quorum.inbox.put(PeerEvent::SnapshotReceived { peer, connection: link.id, message });
        } else {
            let buffered = buffer.len();
            if let Err(error) = fill(&link.stream, &mut buffer).await {
                return error;
            }
            link.received_bytes.set(link.received_bytes.get() + (buffer.len() - buffered) as u64);
        }
    }
}

/// Whether the leader reads more slowly than this follower forwards its observers' writes.
fn is_uplink_congested(quorum: &QuorumTransport) -> bool {
    quorum
        .links
        .borrow()
        .values()
        .any(|handle| handle.outgoing && handle.link.unsent_bytes() > UPLINK_BYTES_HIGH)
}

#[derive(Debug, thiserror::Error)]
enum InvalidTransaction {
    #[error("{0}")]
    Malformed(zookeeper_wire::Malformed),
    #[error("invalid membership in transaction: {0}")]
    Membership(zookeeper_wire::config::MembershipError),
}

/// Checks that a transaction from the leader can be decoded before it is logged. Once committed, an
/// undecodable one would stop this server permanently.
fn validate(packet: &Packet, reconfig_enabled: bool) -> Result<(), InvalidTransaction> {
    match packet {
        Packet::Proposal { entry } | Packet::Inform { entry } => {
            txn::decode(&entry.data).map_err(InvalidTransaction::Malformed)?;
            // A server that cannot parse a membership cannot compute its quorums.
            if reconfig_enabled {
                ensemble_from_txn(&entry.data).map_err(InvalidTransaction::Membership)?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}
