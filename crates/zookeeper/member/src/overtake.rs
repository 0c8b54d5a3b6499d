//! Lets a write go to the leader while earlier reads of its connection still wait for earlier
//! writes or syncs. The writes of a shared session then share commits, as in Java
//! (`CommitProcessor`).
//!
//! A read must not see its session's later writes, and the tree keeps no old versions. So the log
//! is applied only up to an *overtaking* write, until the requests before it are served:
//!
//! ```text
//!   submitted   w1 r1 w2 sync r2 w3          committed   w1 w2 w3
//!   iterations  apply w1, serve r1 │ apply w2, serve sync and r2 │ apply w3
//! ```
//!
//! A sync needs no response from the leader then. The write was proposed after the sync had
//! arrived, so its predecessors in the log include everything that was committed before the sync.
//!
//! The log must not wait for a client, so these reads are served regardless of backpressure and of
//! a hold. A write therefore reserves memory for their replies, and waits for the reads instead if
//! there is none. If the replies outgrow all memory meanwhile, the connection is closed.

use crate::connection::{Connection, WaitingRequest};
use crate::table::ConnectionTable;
use crate::{ConnectionId, Connections, Outcome, ServerView};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use consensus::{Entry, Position};
use replica::RequestToken;
use znodes::{QueryOp, Tree};
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::txn;

/// Minimum reservation for a reply that can grow before it is served.
const GROWING_REPLY_BYTES_MIN: usize = 128 << 10;
/// Approximate size of a reply header with a `Stat`.
const FIXED_REPLY_BYTES: usize = 96;

/// What a connection's queue contains, as far as it decides whether a write may overtake.
#[derive(Default)]
pub(crate) struct QueueSummary {
    /// The expected size of the replies to the reads that were queued since the last write.
    reply_bytes: usize,
    /// The largest write since the queue was empty. A read may return its data.
    write_bytes_max: usize,
}

/// The overtaking writes of all connections, and the committed entries that wait for a read.
#[derive(Default)]
pub(crate) struct OvertakingWrites {
    /// By session and cxid.
    writes: BTreeMap<(i64, i32), OvertakingWrite>,
    reserved_bytes: usize,
    /// Begins with an overtaking write, unless the entries [wait for watchers](crate::pacing).
    deferred: Vec<Entry>,
}

#[derive(Clone, Copy)]
pub(crate) struct OvertakingWrite {
    pub(crate) connection: ConnectionId,
    pub(crate) token: RequestToken,
    /// Memory for the replies to the reads since the previous write.
    pub(crate) reserved_bytes: usize,
}

impl Connections {
    /// Removes the committed entries that must wait for a read, or for watchers. They return with
    /// the queued requests.
    pub fn defer_entries(&mut self, entries: &mut Vec<Entry>) {
        let admitted = self.pacing.admitted(entries);
        self.submissions.overtaking.defer(&self.table, entries, admitted);
    }

    /// Serves the requests that the deferred entries wait for, as far as the step's budget allows.
    pub(crate) fn serve_overtaken(&mut self, view: &ServerView<'_>) {
        let overtaking = &self.submissions.overtaking;
        let Some(write) = overtaking.deferred.first().and_then(|entry| overtaking.find(entry))
        else {
            return;
        };
        let id = write.connection;
        self.table.mark_dirty(id);

        while write.follows_request(&self.table) && !view.work.is_over_budget() {
            self.complete_overtaken_sync(view, id);
            self.close_if_reply_overflows(view.tree, id);
            match self.table.dequeue_ready(id, |_| true) {
                Some(request) => self.reply_to(id, Some(view), view.now, request),
                // The log has skipped an earlier write, or the connection is closed already.
                None => self.close(id),
            }
        }
    }

    /// Completes a sync at the head of the queue. The replica's response is ignored later.
    fn complete_overtaken_sync(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        let head = self.table.get_mut(id).and_then(|connection| connection.queue.front_mut());
        if let Some(WaitingRequest::Submitted { token, outcome, .. }) = head
            && let Some(sync) = self.submissions.sync(*token)
        {
            let response = view.tree.query(sync.session, &sync.ids, &sync.op);
            *outcome = Some(Outcome::Read(Position::from_zxid(view.zxid as u64), response));
        }
    }
}

impl Connection {
    /// The memory that a write must reserve if it is submitted now.
    pub(crate) fn overtaken_bytes(&self) -> usize {
        if self.queued_reads == 0 { 0 } else { self.summary.reply_bytes }
    }

    /// Called before a write of `bytes` is queued.
    pub(crate) fn on_write(&mut self, bytes: usize) {
        let write_bytes_max =
            if self.queue.is_empty() { bytes } else { self.summary.write_bytes_max.max(bytes) };
        self.summary = QueueSummary { reply_bytes: 0, write_bytes_max };
    }

    /// Called before a request for the tree is queued.
    pub(crate) fn on_read(&mut self, tree: &Tree, request: &RequestBody) {
        let bytes = match request {
            RequestBody::Read {
                op: QueryOp::Exists { .. } | QueryOp::GetAllChildrenNumber { .. },
                ..
            } => FIXED_REPLY_BYTES,
            RequestBody::Read { op, .. } => {
                // Each read of a multiRead can return what the writes before it have stored.
                let reads = if let QueryOp::MultiRead(ops) = op { ops.len() } else { 1 };
                let bytes = self.estimate_reply(tree, op) + reads * self.summary.write_bytes_max;
                bytes.max(GROWING_REPLY_BYTES_MIN)
            }
            RequestBody::SetWatches(renewal) => FIXED_REPLY_BYTES + renewal.bytes(),
            _ => FIXED_REPLY_BYTES,
        };
        self.summary.reply_bytes = self.overtaken_bytes().saturating_add(bytes);
    }

    /// Approximate size of a reply from the current tree.
    pub(crate) fn estimate_reply(&self, tree: &Tree, op: &QueryOp) -> usize {
        let content_bytes = match op {
            QueryOp::GetData { path } => {
                tree.stat(path).map_or(0, |stat| stat.data_length as usize)
            }
            QueryOp::GetChildren { path } => tree.children_bytes(path),
            QueryOp::GetAcl { path } => tree.acl_bytes(path),
            QueryOp::GetEphemerals { .. } => {
                tree.ephemerals().get(&self.session).map_or(0, |paths| paths.bytes())
            }
            QueryOp::MultiRead(ops) => {
                let bytes: usize = ops.iter().map(|op| self.estimate_reply(tree, op)).sum();
                bytes.min(tree.settings().multi_read.response_bytes)
            }
            QueryOp::WhoAmI => self.id_bytes(),
            QueryOp::Exists { .. }
            | QueryOp::GetAllChildrenNumber { .. }
            | QueryOp::Sync { .. } => 0,
        };
        FIXED_REPLY_BYTES + content_bytes
    }
}

impl OvertakingWrites {
    /// The memory that a write may reserve, given the bytes that all connections buffer.
    pub(crate) fn capacity(&self, buffered_bytes: usize, optional_bytes: usize) -> usize {
        if buffered_bytes < optional_bytes {
            (optional_bytes / 2).saturating_sub(self.reserved_bytes)
        } else {
            0
        }
    }

    /// Tracks a write if it overtakes a read.
    pub(crate) fn insert(&mut self, write_id: (i64, i32), write: OvertakingWrite) {
        if write.reserved_bytes > 0 {
            self.reserved_bytes += write.reserved_bytes;
            self.writes.insert(write_id, write);
        }
    }

    pub(crate) fn remove(&mut self, write_id: (i64, i32)) {
        self.reserved_bytes -=
            self.writes.remove(&write_id).map_or(0, |write| write.reserved_bytes);
    }

    pub(crate) fn deferred(&self) -> &[Entry] {
        &self.deferred
    }

    /// Takes the entries for the next iteration.
    pub(crate) fn take_deferred(&mut self) -> Vec<Entry> {
        core::mem::take(&mut self.deferred)
    }

    /// Takes the entries that must wait for a later iteration, and leaves at most `admitted`. The
    /// protocol delivers no others meanwhile.
    fn defer(&mut self, table: &ConnectionTable, entries: &mut Vec<Entry>, admitted: usize) {
        if self.writes.is_empty() && admitted == entries.len() {
            return;
        }
        let must_wait =
            |entry: &Entry| self.find(entry).is_some_and(|write| write.follows_request(table));
        let first = entries[..admitted].iter().position(must_wait).unwrap_or(admitted);
        if first < entries.len() {
            self.deferred = entries.split_off(first);
        }
    }

    fn find(&self, entry: &Entry) -> Option<OvertakingWrite> {
        self.writes.get(&txn::origin_of(&entry.data)?).copied()
    }
}

impl OvertakingWrite {
    /// Whether an earlier request of the connection has no reply yet.
    fn follows_request(&self, table: &ConnectionTable) -> bool {
        let head = table.get(self.connection).and_then(|connection| connection.queue.front());
        head.is_some_and(
            |head| !matches!(head, WaitingRequest::Submitted { token, .. } if *token == self.token),
        )
    }
}
