//! Messages between the protocol loop, the replica loop and the admin server.

use crate::disk::ReceivedSnapshot;
use crate::engine::{Replica, Tree};
use crate::error::FatalError;
use consensus::Position;
use replica::{ProtocolCommand, ProtocolReport};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use zookeeper_storage::PublishedSnapshot;

/// A message from the protocol's loop to the replica's.
pub(crate) enum MessageFromProtocol {
    /// See [`ProtocolReport`].
    Report(ProtocolReport),
    /// The snapshot being taken is durable.
    Saved(PublishedSnapshot),
    /// The leader's snapshot is in force, and this is the tree that it holds.
    Installed { position: Position, tree: Box<Tree> },
    /// The list of servers has changed. If this server is to be found elsewhere now: by which transaction.
    ListChanged { moved_by: Option<Position> },
    /// An operator's snapshot is about to replace everything: the replica serves no more.
    Restoring,
    /// The operator's snapshot is in force, and this new replica holds it. The operator waits at `tell`.
    Restored { replica: Box<Replica>, tell: oneshot::Sender<Result<(), String>> },
    /// The protocol's loop has ended for this reason.
    Stopped(FatalError),
}

/// A message from the replica's loop to the protocol's.
pub(crate) enum MessageFromReplica {
    /// See [`ProtocolCommand`].
    Command(ProtocolCommand),
    /// An operator wants this server to lead.
    Lead,
    /// An operator's snapshot is to replace all that this leader has. The tree's list of servers has this version.
    Restore { restore: Box<PreparedRestore>, list_version: i64 },
    /// The commands after this one are those of the replica that came with [`MessageFromProtocol::Restored`].
    Replaced,
}

/// A request from an operator.
pub(crate) enum AdminRequest {
    /// A snapshot, once it is durable.
    Snapshot(oneshot::Sender<PublishedSnapshot>),
    /// That this server leads.
    Lead,
    /// That this takes the place of all that this leader has.
    Replace(PreparedRestore),
}

/// An operator's snapshot that is ready to be installed.
pub(crate) struct PreparedRestore {
    pub(crate) snapshot: ReceivedSnapshot,
    /// The epoch that this server led when it gave the snapshot its zxid.
    pub(crate) led: u64,
    /// The latest epoch of which the tree tells: all transactions from now on are to be of later ones.
    pub(crate) beyond: u64,
    /// Receives `Ok` once the snapshot is installed here, or the reason why nothing was changed.
    pub(crate) tell: oneshot::Sender<Result<(), String>>,
}

impl PreparedRestore {
    /// Changes nothing, and tells the operator why.
    pub(crate) fn refuse(self, why: String) {
        spawn_blocking(move || {
            let _ = self.snapshot.sealed.discard();
            let _ = self.tell.send(Err(why));
        });
    }

    /// The reason if the ensemble is not as it was when the snapshot got its zxid.
    pub(crate) fn outdated() -> String {
        "the leader or the list of servers changed while the snapshot was written: send it again".to_owned()
    }
}
