//! Client requests for the replica.

use alloc::vec::Vec;
use consensus::SessionNote;
use replica::{Event, RequestToken};
use znodes::{ClientWriteRequest, Query};

/// Client requests queued for the replica. Its next turn begins with them.
#[derive(Debug, Default)]
pub struct QueuedReplicaRequests {
    /// Each is answered once, with [`crate::Connections::answered`].
    pub(crate) writes: Vec<(RequestToken, ClientWriteRequest)>,
    /// To be answered from a state that holds everything committed before: `sync`. Each is answered once, too.
    pub(crate) queries: Vec<(RequestToken, Query)>,
    /// For the leader, be it this very server. Lost if nobody leads.
    pub(crate) notes: Vec<SessionNote>,
}

impl QueuedReplicaRequests {
    /// Whether nothing is wanted.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty() && self.queries.is_empty() && self.notes.is_empty()
    }

    /// What is wanted later.
    pub fn append(&mut self, mut later: QueuedReplicaRequests) {
        self.writes.append(&mut later.writes);
        self.queries.append(&mut later.queries);
        self.notes.append(&mut later.notes);
    }

    /// The same as events: writes that were asked for together are proposed together, questions are confirmed together.
    pub fn into_events<Machine>(self) -> impl Iterator<Item = Event<Machine, ClientWriteRequest, Query>> {
        let QueuedReplicaRequests { writes, queries, notes } = self;
        let writes = (!writes.is_empty()).then(|| Event::Requests(writes));
        let queries = (!queries.is_empty()).then(|| Event::Queries(queries));
        notes.into_iter().map(Event::TellOfSessions).chain(writes).chain(queries)
    }
}
