//! Client requests for the replica.

use alloc::vec::Vec;
use consensus::SessionNote;
use replica::{Event, RequestToken};
use znodes::{ClientWriteRequest, Query};

/// Client requests queued for the start of the replica's next iteration.
#[derive(Debug, Default)]
pub struct QueuedReplicaRequests {
    /// Each completes exactly once, through [`crate::Connections::complete_request`].
    pub(crate) writes: Vec<(RequestToken, ClientWriteRequest)>,
    /// `sync` requests, which must observe all earlier commits. Each completes exactly once.
    pub(crate) queries: Vec<(RequestToken, Query)>,
    /// Messages for the leader, which may be this server. Dropped if there is no leader.
    pub(crate) notes: Vec<SessionNote>,
}

impl QueuedReplicaRequests {
    /// Whether nothing is queued.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.queries.is_empty() && self.notes.is_empty()
    }

    /// Appends requests that arrived later.
    pub fn append(&mut self, mut later: QueuedReplicaRequests) {
        self.writes.append(&mut later.writes);
        self.queries.append(&mut later.queries);
        self.notes.append(&mut later.notes);
    }

    /// Converts the requests to replica events, with one batch for the writes and one for the queries.
    pub fn into_events<Machine>(self) -> impl Iterator<Item = Event<Machine, ClientWriteRequest, Query>> {
        let QueuedReplicaRequests { writes, queries, notes } = self;
        let writes = (!writes.is_empty()).then(|| Event::Requests(writes));
        let queries = (!queries.is_empty()).then(|| Event::Queries(queries));
        notes.into_iter().map(Event::SendSessionMessage).chain(writes).chain(queries)
    }
}
