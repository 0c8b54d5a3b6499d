//! Events that the disk threads send to the protocol loop.

use crate::engine::Tree;
use crate::error::FatalError;
use consensus::{Entry, FetchRecipient, Position, Ticket};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;
use zookeeper_storage::PublishedSnapshot;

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
    /// The snapshot being taken is durable.
    Saved(PublishedSnapshot),
    /// The received snapshot and the entries after it are installed, resulting in `tree`.
    Installed { position: Position, tree: Box<Tree> },
    /// An I/O error or corrupt data. The server stops.
    Failed(FatalError),
}

/// Returns a callback that reports a disk thread's error or panic to the protocol loop.
pub(super) fn failure_reporter(events: UnboundedSender<DiskEvent>) -> impl Fn(Option<FatalError>) + Send {
    move |error| {
        let _ = events.send(DiskEvent::Failed(error.unwrap_or(FatalError::Panicked)));
    }
}
