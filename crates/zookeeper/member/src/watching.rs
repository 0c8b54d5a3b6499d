//! Registers watches and delivers watch events.

use crate::ConnectionId;
use crate::connection::{ConnectionStage, WaitingRequest};
use crate::read::Reader;
use crate::reply::{ReplyTarget, Responder};
use crate::table::ConnectionTable;
use crate::view::STEP_BUDGET_BYTES;
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::sync::Arc;
use bytes::{Bytes, BytesMut};
use consensus::Position;
use znodes::{Acl, Event, FiredWatch, Permissions, SetWatches, WatchEventKind, Watches};
use zookeeper_wire::client::{RequestBody, RequestWithHeader, encode_event};

/// Events that a client missed while disconnected have no zxid.
const MISSED_EVENT_ZXID: i64 = -1;
/// Maximum number of watches added or removed per step, before yielding to other work on this
/// thread.
const WATCH_BATCH_SIZE: usize = 1000;
/// Cost of one watch against the step budget.
pub(crate) const WATCH_COST_BYTES: usize = STEP_BUDGET_BYTES / WATCH_BATCH_SIZE;
/// Maximum number of watches removed synchronously when a connection closes.
const REMOVE_ON_CLOSE_MAX: usize = 16;

/// The watches of all clients, and the removal of those whose connections are closed.
#[derive(Default)]
pub(crate) struct WatchTable {
    pub(crate) live: Watches<ConnectionId>,
    /// Closed connections whose watches have yet to be removed.
    sweep_queue: VecDeque<ConnectionId>,
    /// Orphaned watches, to be freed in the background.
    discarded: Option<Watches<ConnectionId>>,
}

impl WatchTable {
    /// Notifies the watchers of a node that a transaction has changed.
    pub(crate) fn fire(
        &mut self,
        mut out: Responder<'_>,
        tree: &znodes::Settings,
        position: Position,
        event: &Event,
    ) {
        if self.live.is_empty() {
            return;
        }
        let fired =
            self.live.fire(event, |watcher, _, acl| may_read(out.table, tree, watcher, acl));
        out.count_fired(&fired);
        out.notify_watchers(position.zxid() as i64, &fired);
    }

    /// Starts removing a closed connection's watches. The remainder is swept later, and delivers no
    /// events in the meantime.
    pub(crate) fn unwatch(&mut self, id: ConnectionId) {
        if self.live.remove_watcher(id, REMOVE_ON_CLOSE_MAX) == REMOVE_ON_CLOSE_MAX {
            self.sweep_queue.push_back(id);
        }
    }

    /// Removes all watches. A large table is freed in the background.
    pub(crate) fn unwatch_all(&mut self) {
        self.sweep_queue.clear();
        let watches = core::mem::take(&mut self.live);
        if watches.len() > WATCH_BATCH_SIZE {
            self.discarded = Some(watches);
        }
    }

    pub(crate) fn has_orphaned_watches(&self) -> bool {
        !self.sweep_queue.is_empty()
    }

    pub(crate) fn take_discarded(&mut self) -> Option<Watches<ConnectionId>> {
        self.discarded.take()
    }

    pub(crate) fn sweep(&mut self) -> bool {
        self.sweep_up_to(WATCH_BATCH_SIZE)
    }

    /// Sweeps one orphaned watch for each watch added, so that the total never exceeds the peak
    /// number of live watches.
    pub(crate) fn sweep_for_added(&mut self, previous_count: usize) {
        self.sweep_up_to(self.live.len().saturating_sub(previous_count));
    }

    fn sweep_up_to(&mut self, limit: usize) -> bool {
        let mut remaining = limit;
        while remaining > 0
            && let Some(&id) = self.sweep_queue.front()
        {
            remaining -= self.live.remove_watcher(id, remaining);
            if remaining > 0 {
                self.sweep_queue.pop_front();
            }
        }
        !self.sweep_queue.is_empty()
    }
}

impl Reader<'_> {
    /// Handles setWatches and setWatches2: restores a reconnected client's watches, and immediately
    /// sends the events that it missed. Large requests are processed in batches, yielding to other
    /// clients. Returns whether the request is complete.
    pub(crate) fn restore_watches(&mut self, mut renewal: SetWatches) -> bool {
        let view = self.view;
        let ReplyTarget { id, xid, op, received_at } = self.to;
        let ids = self.out.table.get(id).map_or(&[][..], |connection| &connection.ids);
        let missed = self.watches.live.restore(view.tree, id, ids, &mut renewal, WATCH_BATCH_SIZE);
        self.out.notify_watchers(MISSED_EVENT_ZXID, &missed);
        if !renewal.is_empty() {
            view.work.add(STEP_BUDGET_BYTES + 1);
            let bytes = renewal.bytes();
            let request =
                Box::new(RequestWithHeader { xid, op, request: RequestBody::SetWatches(renewal) });
            if let Some(connection) =
                self.out.table.get_mut(id).filter(|connection| connection.queue.is_empty())
            {
                connection.on_read(view.tree, &request.request);
            }
            self.out.table.enqueue_front(id, WaitingRequest::Local { request, bytes, received_at });
            return false;
        }
        self.reply_with_code(0);
        true
    }
}

impl Responder<'_> {
    fn count_fired(&mut self, fired: &[FiredWatch<ConnectionId>]) {
        let mut counts = [0; 4];
        for FiredWatch { event, .. } in fired {
            counts[event.number() as usize - 1] += 1;
        }
        let [created, deleted, changed, children] = counts;
        let counters = &mut self.counters.mntr;
        let summaries = [
            (&mut counters.node_created_watch_count, created),
            (&mut counters.node_deleted_watch_count, deleted),
            (&mut counters.node_changed_watch_count, changed),
            (&mut counters.node_children_watch_count, children),
        ];
        for (summary, count) in summaries.into_iter().filter(|(_, count)| *count > 0) {
            summary.add(count);
        }
    }

    /// Appends events to the watchers' output, ahead of the reply to any later request.
    fn notify_watchers(&mut self, zxid: i64, fired: &[FiredWatch<ConnectionId>]) {
        // All watchers of one change get the same bytes.
        let mut last: Option<(WatchEventKind, Arc<str>, Bytes)> = None;
        for FiredWatch { watcher, event, path } in fired {
            let frame = match &last {
                Some((kind, last_path, frame)) if kind == event && Arc::ptr_eq(last_path, path) => {
                    frame.clone()
                }
                _ => {
                    let mut frame = BytesMut::new();
                    encode_event(zxid, *event, path, &mut frame);
                    frame.freeze()
                }
            };
            last = Some((*event, path.clone(), frame.clone()));
            let Some(connection) = self.table.get_mut(*watcher) else { continue };
            connection.output.extend_from_slice(&frame);
            connection.event_bytes += frame.len();
            connection.zxid_seen = connection.zxid_seen.max(zxid);
            connection.stats.sent += 1;
            self.counters.mntr.watch_bytes += (frame.len() - 4) as u64;
            self.counters.srvr.record_sent(frame.len() - 4);
            self.table.mark_dirty(*watcher);
        }
    }
}

/// Watchers without read permission on a node get no events for it (CVE-2024-23944).
fn may_read(
    table: &ConnectionTable,
    tree: &znodes::Settings,
    watcher: ConnectionId,
    acl: &[Acl],
) -> bool {
    table.get(watcher).is_some_and(|connection| {
        connection.stage != ConnectionStage::Closing
            && tree.allows(acl, Permissions::READ, &connection.ids)
    })
}
