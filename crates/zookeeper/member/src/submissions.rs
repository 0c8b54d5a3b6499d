//! Writes and syncs, from their submission to the replica until its response.

use crate::connection::ConnectionStage;
use crate::cxid::CxidGenerator;
use crate::overtake::OvertakingWrites;
use crate::revalidations::PendingRevalidations;
use crate::table::ConnectionTable;
use crate::trace::Trace;
use crate::window::RequestWindow;
use crate::{ConnectionId, QueuedReplicaRequests};
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use consensus::SessionMessage;
use replica::RequestToken;
use znodes::{ClientWriteRequest, Query, QueryOp};

/// The requests that await the replica. Each holds its share of the window, and a write its id,
/// until it completes.
pub(crate) struct Submissions {
    next_token: u64,
    awaiting: BTreeMap<RequestToken, RequestAwaitingReplica>,
    /// Session and cxid of each in-flight write. The pair identifies a write in the log, so it must
    /// be unique.
    in_flight: BTreeSet<(i64, i32)>,
    cxids: CxidGenerator,
    pub(crate) overtaking: OvertakingWrites,
    pub(crate) revalidations: PendingRevalidations,
    pub(crate) window: RequestWindow,
    pub(crate) queued: QueuedReplicaRequests,
}

/// A write or query that is waiting for the replica's response.
pub(crate) struct RequestAwaitingReplica {
    pub(crate) connection: ConnectionId,
    /// For writes, the session and cxid that identify the request in the log.
    write_id: Option<(i64, i32)>,
    /// How often the write was submitted again.
    resubmissions: u8,
    /// For syncs, a copy to submit to the next leader.
    sync: Option<Box<Query>>,
    /// Bytes reserved in the [window](crate::window).
    bytes: usize,
    pub(crate) trace: Option<Trace>,
}

impl RequestAwaitingReplica {
    pub(crate) fn is_write(&self) -> bool {
        self.write_id.is_some()
    }
}

impl Submissions {
    pub(crate) fn new(
        first_token: RequestToken,
        cxids: CxidGenerator,
        window_bytes: usize,
    ) -> Submissions {
        Submissions {
            next_token: first_token.0,
            awaiting: BTreeMap::new(),
            in_flight: BTreeSet::new(),
            cxids,
            overtaking: OvertakingWrites::default(),
            revalidations: PendingRevalidations::default(),
            window: RequestWindow::new(window_bytes),
            queued: QueuedReplicaRequests::default(),
        }
    }

    /// Queues a session's revalidation, or a confirmation, for the leader.
    pub(crate) fn submit_revalidation(&mut self, note: SessionMessage) {
        self.revalidations.on_request(&note);
        self.queued.notes.push(note);
    }

    pub(crate) fn token(&mut self) -> RequestToken {
        let token = RequestToken(self.next_token);
        self.next_token += 1;
        token
    }

    pub(crate) fn cxid(&mut self, session: i64) -> i32 {
        self.cxids.generate(|cxid| self.in_flight.contains(&(session, cxid)))
    }

    /// Submits a write of `bytes`, including its client's identities.
    pub(crate) fn submit_write(
        &mut self,
        table: &mut ConnectionTable,
        token: RequestToken,
        id: ConnectionId,
        write: ClientWriteRequest,
        bytes: usize,
        trace: Option<Trace>,
    ) {
        let write_id = (write.session, write.cxid);
        let bytes = self.window.reserve(table, id, bytes);
        self.awaiting.insert(
            token,
            RequestAwaitingReplica {
                connection: id,
                write_id: Some(write_id),
                resubmissions: 0,
                sync: None,
                bytes,
                trace,
            },
        );
        self.in_flight.insert(write_id);
        self.queued.writes.push((token, write));
    }

    /// Submits a client's sync of `bytes`, including the identities.
    pub(crate) fn submit_sync(
        &mut self,
        table: &mut ConnectionTable,
        token: RequestToken,
        id: ConnectionId,
        query: Query,
        bytes: usize,
        trace: Option<Trace>,
    ) {
        let sync = Some(Box::new(query.clone()));
        let bytes = self.window.reserve(table, id, bytes);
        self.awaiting.insert(
            token,
            RequestAwaitingReplica {
                connection: id,
                write_id: None,
                resubmissions: 0,
                sync,
                bytes,
                trace,
            },
        );
        self.queued.queries.push((token, query));
    }

    /// Submits a client's sync again, for the next leader.
    pub(crate) fn resubmit_sync(&mut self, token: RequestToken) {
        let sync = self.sync(token).cloned();
        self.queued.queries.extend(sync.map(|sync| (token, sync)));
    }

    /// The connections with a write that was submitted again at least `times` times.
    pub(crate) fn resubmitted_connections(&self, times: u8) -> BTreeSet<ConnectionId> {
        let exhausted = self
            .awaiting
            .values()
            .filter(|request| request.is_write() && request.resubmissions >= times);
        exhausted.map(|request| request.connection).collect()
    }

    /// Submits the writes in doubt again if their connections are still open, in their original
    /// order, and gives up the others. None of them may be able to commit any more, unless all
    /// their connections are closed.
    pub(crate) fn settle_writes(&mut self, table: &ConnectionTable) {
        let is_open = |id| {
            table.get(id).is_some_and(|connection| connection.stage != ConnectionStage::Closing)
        };
        let lost = self
            .awaiting
            .iter_mut()
            .filter(|(_, request)| request.is_write() && is_open(request.connection));
        let tokens = lost.map(|(&token, request)| {
            request.resubmissions += 1;
            token
        });
        self.queued.resubmitted = Some(tokens.collect());
    }

    /// Submits a sync for the server itself.
    pub(crate) fn submit_own_sync(&mut self, token: RequestToken) {
        self.queued
            .queries
            .push((token, Query { session: 0, ids: Vec::new(), op: QueryOp::Sync { path: None } }));
    }

    /// Removes a request, and resumes the connections that waited for it.
    pub(crate) fn complete(
        &mut self,
        table: &mut ConnectionTable,
        token: RequestToken,
    ) -> Option<RequestAwaitingReplica> {
        let request = self.awaiting.remove(&token)?;
        self.window.release(table, request.connection, request.bytes);
        if let Some(write_id) = request.write_id {
            self.on_write_completed(table, write_id);
        }
        Some(request)
    }

    fn on_write_completed(&mut self, table: &mut ConnectionTable, write_id: (i64, i32)) {
        self.in_flight.remove(&write_id);
        self.overtaking.remove(write_id);
        if !self.has_pending_writes(write_id.0)
            && let Some(id) = table.of_session(write_id.0)
            && table
                .get_mut(id)
                .is_some_and(|connection| core::mem::take(&mut connection.awaits_earlier_writes))
        {
            table.mark_dirty(id);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.awaiting.is_empty()
    }

    pub(crate) fn is_in_flight(&self, write_id: (i64, i32)) -> bool {
        self.in_flight.contains(&write_id)
    }

    pub(crate) fn has_pending_writes(&self, session: i64) -> bool {
        self.in_flight.range((session, i32::MIN)..=(session, i32::MAX)).next().is_some()
    }

    pub(crate) fn connection_of(&self, token: RequestToken) -> Option<ConnectionId> {
        self.awaiting.get(&token).map(|request| request.connection)
    }

    /// The query of `token`, if that is a client's sync.
    pub(crate) fn sync(&self, token: RequestToken) -> Option<&Query> {
        self.awaiting.get(&token)?.sync.as_deref()
    }

    pub(crate) fn get_mut(&mut self, token: RequestToken) -> Option<&mut RequestAwaitingReplica> {
        self.awaiting.get_mut(&token)
    }
}
