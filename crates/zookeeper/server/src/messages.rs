//! Messages between the protocol loop, the replica loop and the admin server.

use crate::config::ClientPort;
use crate::disk::ReceivedSnapshot;
use crate::engine::{Replica, Tree};
use crate::error::{FatalError, RestoreObstacle};
use consensus::Position;
use replica::{ProtocolCommand, ProtocolReport};
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;
use zookeeper_storage::PublishedSnapshot;
use zookeeper_wire::config::HostPort;

/// A message from the protocol loop to the replica loop.
pub(crate) enum MessageFromProtocol {
    Report(ProtocolReport),
    /// The snapshot being taken is durable.
    Saved(PublishedSnapshot),
    /// The leader's snapshot is installed, resulting in `tree`.
    Installed {
        position: Position,
        tree: Box<Tree>,
    },
    /// The membership has changed, and with it these client ports. A port without an address
    /// closes.
    MembershipChanged {
        moves: Vec<(ClientPort, Option<HostPort>)>,
    },
    /// A leadership transfer has begun, and waits for [`MessageFromReplica::ClientsDrained`].
    DrainClients,
    /// An operator has accepted a loss of data, so the data counts as restored.
    LossAccepted,
    /// A restore is about to replace all data. The replica must stop serving.
    Restoring,
    /// The uploaded snapshot is installed in a new replica. The admin request waits for `reply`.
    Restored {
        replica: Box<Replica>,
        reply: oneshot::Sender<Result<(), RestoreObstacle>>,
    },
    /// The protocol loop has exited with this error.
    Stopped(FatalError),
}

/// A message from the replica loop to the protocol loop.
pub(crate) enum MessageFromReplica {
    Command(ProtocolCommand),
    /// No client has a pending write, and no more are admitted.
    ClientsDrained,
    /// Committed entries wait for watchers.
    PaceWrites,
    /// Transfer leadership to this server, on an operator's request.
    AcquireLeadership,
    /// Replace all of this leader's data with an uploaded snapshot. `membership_version` is the
    /// version in the current tree.
    Restore {
        restore: Box<PreparedRestore>,
        membership_version: i64,
    },
    /// Subsequent commands come from the replica delivered by [`MessageFromProtocol::Restored`].
    Replaced,
}

/// A request from an operator.
pub(crate) enum AdminRequest {
    /// Take a snapshot, and reply once it is durable.
    Snapshot(oneshot::Sender<PublishedSnapshot>),
    /// The same for a repair. A leader may need it to synchronize a quorum, before it serves.
    RepairSnapshot(oneshot::Sender<PublishedSnapshot>),
    /// Transfer leadership to this server.
    AcquireLeadership,
    /// Replace all of this leader's data.
    Replace(PreparedRestore),
}

/// An uploaded snapshot that is ready to be installed.
pub(crate) struct PreparedRestore {
    pub(crate) snapshot: ReceivedSnapshot,
    /// The epoch in which this leader assigned the snapshot's zxid.
    pub(crate) leader_epoch: u64,
    /// All future transactions must have a higher epoch.
    pub(crate) epoch_floor: u64,
    /// Receives `Ok` once the snapshot is installed here, or the reason why nothing was changed.
    pub(crate) reply: oneshot::Sender<Result<(), RestoreObstacle>>,
}

impl PreparedRestore {
    /// Discards the snapshot and reports `reason` to the operator.
    pub(crate) fn reject(self, reason: RestoreObstacle) {
        spawn_blocking(move || {
            let _ = self.snapshot.sealed.discard();
            let _ = self.reply.send(Err(reason));
        });
    }
}
