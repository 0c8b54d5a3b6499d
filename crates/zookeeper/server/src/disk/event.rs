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
        /// The last of what was written.
        ticket: Ticket,
        /// How long the sync took.
        took: Duration,
        /// How many writes it covered.
        count: usize,
    },
    /// Old entries.
    Fetched { reader: FetchRecipient, entries: Vec<Entry> },
    /// The snapshot being taken is durable.
    Saved(PublishedSnapshot),
    /// The snapshot that arrived is in force, with what followed it, and this is the tree that it holds.
    Installed { position: Position, tree: Box<Tree> },
    /// The disk failed, or holds what cannot be understood: the server stops.
    Failed(FatalError),
}

/// Tells the protocol's loop why a thread of the disk ended before its time.
pub(super) fn failed(events: UnboundedSender<DiskEvent>) -> impl Fn(Option<FatalError>) + Send {
    move |why| {
        let _ = events.send(DiskEvent::Failed(why.unwrap_or(FatalError::Panicked)));
    }
}
