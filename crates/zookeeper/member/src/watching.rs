//! Registers watches and delivers watch events.

use crate::backlog::{Delivery, EventBatch};
use crate::backpressure::SMALL_BUFFER_BYTES;
use crate::connection::{ConnectionStage, WaitingRequest};
use crate::read::Reader;
use crate::reply::{ReplyTarget, Responder};
use crate::view::{ReplyBytesThisStep, STEP_BUDGET_BYTES};
use crate::{ConnectionId, Connections, MntrCounters};
use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::rc::Rc;
use alloc::vec::Vec;
use consensus::Position;
use znodes::{Event, FiredWatch, Notification, SetWatches, Triggered, WatchEventKind, Watches};
use zookeeper_wire::client::{RequestBody, RequestWithHeader, encode_event};

/// Events that a client missed while disconnected have no zxid.
const MISSED_EVENT_ZXID: i64 = -1;
/// Maximum number of watches added or removed per step, before yielding to other work on this
/// thread.
const WATCH_BATCH_SIZE: usize = 1000;
/// Maximum ratio of the remaining watches of setWatches to one batch. Every step moves and measures
/// the remaining ones.
const RESTORE_REMAINDER_RATIO: usize = 32;
/// Cost of one watch against the step budget.
pub(crate) const WATCH_COST_BYTES: usize = STEP_BUDGET_BYTES / WATCH_BATCH_SIZE;
/// Maximum number of watches removed synchronously when a connection closes.
const REMOVE_ON_CLOSE_MAX: usize = 16;

/// The watches of all clients, and the removal of those whose connections are closed.
#[derive(Default)]
pub(crate) struct WatchTable {
    pub(crate) live: Watches<ConnectionId>,
    fired: FiredWatches,
    /// Closed connections whose watches have yet to be removed.
    sweep_queue: VecDeque<ConnectionId>,
    /// Orphaned watches, to be freed in the background.
    discarded: Option<Watches<ConnectionId>>,
}

/// The watches that have fired in this iteration, and whose events are not in any output yet.
/// Consecutive transactions share one batch, so that a burst of them costs a watcher one cursor.
#[derive(Default)]
struct FiredWatches {
    triggered: Triggered<ConnectionId>,
    /// Each watcher with the index of each of its groups.
    memberships: Vec<(ConnectionId, usize)>,
    path_bytes: usize,
}

impl Connections {
    /// Fires the watches on the nodes that a transaction has changed. [`Self::notify_watchers`]
    /// must follow before a watcher gets other output, or is closed.
    pub(crate) fn fire_watches(&mut self, position: Position, events: &[Event]) {
        if self.watches.live.is_empty() {
            return;
        }
        let FiredWatches { triggered, memberships, path_bytes } = &mut self.watches.fired;
        let first_notification = triggered.notifications.len();
        let first_group = triggered.groups.len();
        self.watches.live.fire(position.zxid() as i64, events, triggered);

        for notification in &triggered.notifications[first_notification..] {
            count_watches(&mut self.counters.mntr, notification);
            *path_bytes += notification.path.len();
        }
        for (group, index) in triggered.groups[first_group..].iter().zip(first_group..) {
            for &id in &group.watchers {
                let Some(connection) = self.table.get_mut(id) else { continue };
                connection.has_fired_watch = true;
                memberships.push((id, index));
            }
        }

        // A slow watcher keeps its whole batch in memory.
        if *path_bytes > STEP_BUDGET_BYTES {
            self.notify_watchers();
        }
    }

    /// Appends the events of the fired watches to their watchers' output.
    pub(crate) fn notify_watchers(&mut self) {
        let FiredWatches { triggered, mut memberships, .. } =
            core::mem::take(&mut self.watches.fired);
        if memberships.is_empty() {
            return;
        }

        memberships.sort_unstable();
        let by_watcher = || memberships.chunk_by(|first, second| first.0 == second.0);
        let groups = triggered.groups.into_iter().map(|group| group.notifications);
        let batch = Rc::new(EventBatch::new(by_watcher().count(), triggered.notifications, groups));
        for memberships in by_watcher() {
            self.notify_watcher(
                memberships[0].0,
                &batch,
                memberships.iter().map(|&(_, group)| group),
            );
        }
    }

    fn notify_watcher(
        &mut self,
        id: ConnectionId,
        batch: &Rc<EventBatch>,
        groups: impl Iterator<Item = usize>,
    ) {
        let memory = self.table.retained.clone();
        let Some(connection) = self.table.get_mut(id) else { return };
        connection.has_fired_watch = false;
        if connection.stage == ConnectionStage::Closing {
            return;
        }

        // The batch limits the copies, so they need no budget.
        let work = &ReplyBytesThisStep::default();
        let settings = &self.settings.tree;
        let mut delivery = Delivery { settings, counters: &mut self.counters, work };
        connection.append_events(batch, groups, &memory, &mut delivery);

        // One iteration can apply thousands of transactions before the next flush counts them.
        if connection.unread_event_bytes() > SMALL_BUFFER_BYTES {
            self.account_memory(id);
        }
        self.table.mark_dirty(id);
    }
}

fn count_watches(counters: &mut MntrCounters, notification: &Notification) {
    let summary = match notification.event {
        WatchEventKind::Created => &mut counters.node_created_watch_count,
        WatchEventKind::Deleted => &mut counters.node_deleted_watch_count,
        WatchEventKind::DataChanged => &mut counters.node_changed_watch_count,
        WatchEventKind::ChildrenChanged => &mut counters.node_children_watch_count,
    };
    summary.add(notification.watches as u64);
}

impl WatchTable {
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
        let limit = WATCH_BATCH_SIZE.max(renewal.len() / RESTORE_REMAINDER_RATIO);
        let missed = self.watches.live.restore(view.tree, id, ids, &mut renewal, limit);
        self.out.append_missed_events(id, &missed);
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
    fn append_missed_events(&mut self, id: ConnectionId, missed: &[FiredWatch<ConnectionId>]) {
        let Some(connection) = self.table.get_mut(id) else { return };
        for FiredWatch { event, path, .. } in missed {
            let start = connection.unsent_bytes();
            encode_event(MISSED_EVENT_ZXID, *event, path, connection.last_buffer_mut());
            let bytes = connection.unsent_bytes() - start;
            connection.event_bytes += bytes;
            connection.stats.sent += 1;
            self.counters.record_event(bytes - 4);
        }
        self.table.mark_dirty(id);
    }
}
