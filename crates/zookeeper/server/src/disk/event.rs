//! Events that the disk threads send to the protocol loop.

use crate::engine::Tree;
use crate::error::FatalError;
use consensus::{Entry, FetchRecipient, Position, Ticket};
use std::time::Duration;
use storage::repair::Damage;
use tokio::sync::mpsc::UnboundedSender;
use zookeeper_storage::{PublishedSnapshot, read_damage};

/// An event from the disk threads to the member.
pub(crate) enum DiskEvent {
    /// Everything up to this ticket is synced.
    Persisted {
        /// The ticket of the last write.
        ticket: Ticket,
        /// Duration of the fsync.
        duration: Duration,
        /// Number of writes in the batch.
        count: usize,
    },
    /// Entries read from the log.
    Fetched { reader: FetchRecipient, entries: Vec<Entry> },
    /// The log waits for disk space.
    Full,
    /// A read for a learner found damage.
    Damaged(Damage),
    /// The snapshot being taken is durable.
    Saved(PublishedSnapshot),
    /// The received snapshot and the entries after it are installed, resulting in `tree`.
    Installed { position: Position, tree: Box<Tree> },
    /// An I/O error or corrupt data. The server stops.
    Failed(FatalError),
}

/// Returns a callback that reports a disk thread's error or panic to the protocol loop.
pub(super) fn failure_reporter(
    events: UnboundedSender<DiskEvent>,
) -> impl Fn(Option<FatalError>) + Send {
    move |error| {
        let error = match error {
            Some(FatalError::Disk(error)) => {
                read_damage(&error).map_or(FatalError::Disk(error), FatalError::Damaged)
            }
            error => error.unwrap_or(FatalError::Panicked),
        };
        let _ = events.send(DiskEvent::Failed(error));
    }
}
