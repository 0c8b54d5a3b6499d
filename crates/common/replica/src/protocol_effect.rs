//! Effects requested by the protocol half of a member.

use crate::{PriorityAnnouncement, PriorityTransfer, ProtocolReport};
use alloc::vec::Vec;
use consensus::{
    Consensus, DetachedSnapshot, Entry, Fetch, HostProbe, LinkKind, NodeId, Persist, Role,
    Snapshot, Suspicion,
};
use core::time::Duration;

/// An action for the driver, which may execute it immediately. See [`consensus::Output`] for the
/// variants of the same name.
#[derive(Debug)]
pub enum ProtocolEffect<M, D> {
    /// Deliver a report to the replica.
    Report(ProtocolReport),
    /// Write and sync, then report `Persisted`.
    Persist(Persist),
    /// Send to a peer.
    Send {
        /// The recipient.
        to: NodeId,
        /// The message to send.
        message: M,
    },
    /// Read from the log, then report `Fetched`.
    Fetch(Fetch),
    /// Open a link.
    Connect {
        /// The remote member.
        peer: NodeId,
        /// The kind of link.
        link: LinkKind,
    },
    /// Close a link.
    Disconnect {
        /// The remote member.
        peer: NodeId,
        /// The kind of link.
        link: LinkKind,
    },
    /// Write, sync and publish a new snapshot, then send `SnapshotSaved` to the replica. Canceled
    /// by `InstallSnapshot`.
    SaveSnapshot {
        /// Snapshot metadata.
        snapshot: Snapshot,
        /// Snapshot data, encoded lazily on the consuming thread.
        chunks: DetachedSnapshot,
    },
    /// Compact the log when convenient. A durable snapshot covers these entries, and followers no
    /// longer need them.
    CompactLog {
        /// The last index that may be discarded.
        upto: u64,
    },
    /// Send the newest durable snapshot, then report `SnapshotSent`.
    SendSnapshot {
        /// The recipient.
        to: NodeId,
        /// The message that accompanies the snapshot.
        message: M,
    },
    /// Install the received snapshot and the following entries, atomically and durably. Then send
    /// `Installed` to the replica, after all earlier reports.
    InstallSnapshot {
        /// Snapshot metadata.
        snapshot: Snapshot,
        /// The entries that follow the snapshot.
        entries: Vec<Entry>,
    },
    /// Delete the received snapshot without installing it.
    DiscardSnapshot,
    /// This member's role, epoch or leader changed.
    ChangeRole {
        /// The epoch.
        epoch: u64,
        /// The role.
        role: Role,
    },
    /// Probe the leader's host, then call
    /// [`ProtocolRunner::on_host_probed`](crate::ProtocolRunner::on_host_probed).
    ProbeHost(HostProbe),
    /// Journal event: the failure detector suspects the leader.
    LeaderSuspected(Suspicion),
    /// Deliver to each peer's
    /// [`ProtocolRunner::on_peer_priority`](crate::ProtocolRunner::on_peer_priority). May be lost.
    AnnouncePriority(PriorityAnnouncement),
    /// Journal event: the leader is transferring leadership to a voter of higher priority.
    PriorityTransfer(PriorityTransfer),
    /// Record a protocol decision in the journal.
    Explain(D),
    /// Journal event: the leader is transferring leadership because its replica has been
    /// unresponsive for this duration.
    ReplicaUnresponsive(Duration),
    /// Journal event: a non-leader's replica has applied none of its committed entries for this
    /// duration.
    ApplyStalled(Duration),
}

/// The effects of protocol `C`.
pub type ProtocolEffects<C> =
    Vec<ProtocolEffect<<C as Consensus>::Message, <C as Consensus>::Decision>>;
