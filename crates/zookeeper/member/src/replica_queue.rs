//! Client requests for the replica.

use alloc::vec::Vec;
use consensus::{Entry, SessionMessage};
use replica::{Event, ProtocolReport, RequestToken};
use znodes::{ClientWriteRequest, Query};

/// Client requests queued for the start of the replica's next iteration.
#[derive(Debug, Default)]
pub struct QueuedReplicaRequests {
    /// See [`Event::Resubmit`].
    pub(crate) resubmitted: Option<Vec<RequestToken>>,
    /// Each completes exactly once, through [`crate::Connections::on_response`].
    pub(crate) writes: Vec<(RequestToken, ClientWriteRequest)>,
    /// `sync` requests, which must observe all earlier commits. Each completes exactly once.
    pub(crate) queries: Vec<(RequestToken, Query)>,
    /// Messages for the leader, which may be this server. Dropped if there is no leader.
    pub(crate) notes: Vec<SessionMessage>,
    /// Committed entries that have [waited for a read](crate::overtake), or
    /// [for watchers](crate::pacing).
    pub(crate) entries: Vec<Entry>,
}

impl QueuedReplicaRequests {
    /// Whether nothing is queued.
    pub fn is_empty(&self) -> bool {
        let QueuedReplicaRequests { resubmitted, writes, queries, notes, entries } = self;
        resubmitted.is_none()
            && writes.is_empty()
            && queries.is_empty()
            && notes.is_empty()
            && entries.is_empty()
    }

    /// Whether the next iteration continues a batch of entries. The driver should serve its other
    /// clients first.
    pub fn has_entries(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Appends requests that arrived later.
    pub fn append(&mut self, mut later: QueuedReplicaRequests) {
        self.resubmitted = later.resubmitted.or(self.resubmitted.take());
        self.entries.append(&mut later.entries);
        self.writes.append(&mut later.writes);
        self.queries.append(&mut later.queries);
        self.notes.append(&mut later.notes);
    }

    /// Converts the requests to replica events, with one batch for the writes and one for the
    /// queries.
    pub fn into_events<Machine>(
        self,
    ) -> impl Iterator<Item = Event<Machine, ClientWriteRequest, Query>> {
        let QueuedReplicaRequests { resubmitted, writes, queries, notes, entries } = self;
        let entries = (!entries.is_empty()).then(|| Event::Report(ProtocolReport::Apply(entries)));
        let writes = (!writes.is_empty()).then(|| Event::Requests(writes));
        let queries = (!queries.is_empty()).then(|| Event::Queries(queries));
        // A revalidation makes this server the session's owner again. If it came first, a write
        // that the client left on an earlier connection would succeed after the client's writes
        // through other servers (ZOOKEEPER-417).
        let notes = notes.into_iter().map(Event::SendSessionMessage);
        resubmitted
            .map(Event::Resubmit)
            .into_iter()
            .chain(writes)
            .chain(notes)
            .chain(queries)
            .chain(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revalidation_does_not_overtake_a_write() {
        let write = ClientWriteRequest {
            session: 7,
            cxid: 1,
            ids: Vec::new(),
            op: znodes::WriteOp::CreateSession { timeout: 4_000 },
        };
        let notes = Vec::from([SessionMessage::Revalidate { session: 7, timeout: 4_000 }]);
        let requests = QueuedReplicaRequests {
            writes: Vec::from([(RequestToken(1), write)]),
            notes,
            ..Default::default()
        };
        let events: Vec<_> = requests.into_events::<()>().collect();
        assert!(matches!(events[..], [Event::Requests(_), Event::SendSessionMessage(_)]));
    }
}
