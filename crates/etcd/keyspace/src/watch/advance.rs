//! Delivers new changes to synced watchers.

use super::WatchDispatcher;
use super::page::PageRequest;
use super::watcher::SyncState;
use crate::{Keyspace, ValueStore};
use alloc::vec::Vec;
use consensus::Instant;

/// Maximum bytes of new changes delivered at once. Above it, such as after a snapshot install,
/// watchers catch up page by page.
const NEW_CHANGES_BYTES_MAX: usize = 16 << 20;

impl WatchDispatcher {
    /// Delivers newly applied changes to matching watchers and sends due progress notifications.
    /// Call it after every loop iteration, before sweeping.
    pub fn advance<V: ValueStore>(&mut self, now: Instant, keyspace: &Keyspace<V>) {
        self.deliver_new_changes(keyspace);
        self.notify_progress(now);
    }

    fn deliver_new_changes<V: ValueStore>(&mut self, keyspace: &Keyspace<V>) {
        let newest = keyspace.revision;
        if newest <= self.head {
            return;
        }
        let previous_head = core::mem::replace(&mut self.head, newest);
        if self.synced.is_empty() {
            return;
        }
        let request =
            PageRequest { from: previous_head + 1, upto: newest, budget: NEW_CHANGES_BYTES_MAX };
        // An unswept compaction has removed no new changes, but a keyspace restored from a snapshot
        // is already swept.
        let new_changes = keyspace
            .values
            .page(request)
            .filter(|page| page.through == newest && keyspace.has_history_since(request.from));
        match new_changes {
            Some(page) => self.deliver(keyspace, SyncState::Synced, page.changes, newest),
            None => self.mark_all_unsynced(previous_head + 1),
        }
    }

    /// Marks every watcher that the new changes might affect as unsynced, to catch up from `next`.
    fn mark_all_unsynced(&mut self, next: i64) {
        let head = self.head;
        let affected = |&(_, watcher): &(u32, &super::Watcher)| {
            watcher.state == SyncState::Synced && watcher.cursor <= head
        };
        let affected: Vec<_> = self
            .watchers
            .slots()
            .filter(affected)
            .map(|(slot, watcher)| (slot, watcher.cursor.max(next)))
            .collect();
        for (slot, cursor) in affected {
            self.transition(slot, SyncState::Waiting, cursor);
        }
    }
}
