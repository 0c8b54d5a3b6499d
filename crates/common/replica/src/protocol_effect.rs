//! The effects that the protocol's half of a member requests.

use crate::ProtocolReport;
use alloc::vec::Vec;
use consensus::{Consensus, DetachedSnapshot, Entry, Fetch, LinkKind, NodeId, Persist, Role, Snapshot};
use core::time::Duration;

/// An action that the protocol's half requests from its driver. The driver may run it at once. See [`consensus::Output`] for those of the same name.
#[derive(Debug)]
pub enum ProtocolEffect<M, D> {
    /// Pass this to the replica.
    Report(ProtocolReport),
    /// Write and sync, then say `Persisted`.
    Persist(Persist),
    /// Send to a peer.
    Send {
        /// To whom.
        to: NodeId,
        /// What.
        message: M,
    },
    /// Read from the log, then say `Fetched`.
    Fetch(Fetch),
    /// Open a link.
    Connect {
        /// To whom.
        peer: NodeId,
        /// Which.
        link: LinkKind,
    },
    /// Close a link.
    Disconnect {
        /// To whom.
        peer: NodeId,
        /// Which.
        link: LinkKind,
    },
    /// Write, sync and publish a new snapshot, then tell the replica `SnapshotSaved`. `InstallSnapshot` cancels this.
    SaveSnapshot {
        /// What it stands for.
        snapshot: Snapshot,
        /// Its pieces. The thread that takes them does the work of encoding.
        chunks: DetachedSnapshot,
    },
    /// The log up to and including this index is covered by a durable snapshot and not needed for followers: cut it when
    /// convenient.
    CutLog {
        /// The last index that may go.
        upto: u64,
    },
    /// Send the newest durable snapshot, then say `SnapshotSent`.
    SendSnapshot {
        /// To whom.
        to: NodeId,
        /// With which message.
        message: M,
    },
    /// Put the snapshot that arrived into force, durably, with these entries after it, as one. Then tell the replica `Installed`, after all
    /// reports so far.
    InstallSnapshot {
        /// What it stands for.
        snapshot: Snapshot,
        /// What follows it.
        entries: Vec<Entry>,
    },
    /// The snapshot that arrived is not wanted: delete it.
    DiscardSnapshot,
    /// This member's role, epoch or leader changed.
    ChangeRole {
        /// The epoch.
        epoch: u64,
        /// The role.
        role: Role,
    },
    /// Why the protocol did what it did: for the journal.
    Explain(D),
    /// This leader hands over, because its replica has taken no message for this long: for the journal.
    ReplicaHangs(Duration),
    /// This member does not lead, and its replica has applied none of the committed entries for this long: for the journal.
    NothingApplied(Duration),
}

/// The effects of protocol `C`.
pub type ProtocolEffects<C> = Vec<ProtocolEffect<<C as Consensus>::Message, <C as Consensus>::Decision>>;
