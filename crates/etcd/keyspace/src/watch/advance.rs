//! Delivers new changes to synced watchers.

use super::WatchDispatcher;
use super::page::PageRequest;
use super::watcher::SyncState;
use crate::{Keyspace, ValueStore};
use alloc::vec::Vec;
use consensus::Instant;

/// Maximum bytes of new changes delivered at once. Above it, such as after a snapshot install, watchers catch up page by page.
const NEWS_BYTES_MAX: usize = 16 << 20;

impl WatchDispatcher {
    /// Delivers newly applied changes to matching watchers and sends due progress notifications. Call it after every loop
    /// iteration, before sweeping.
    pub fn advance<V: ValueStore>(&mut self, now: Instant, machine: &Keyspace<V>) {
        self.look(machine);
        self.notify_progress(now);
    }

    fn look<V: ValueStore>(&mut self, machine: &Keyspace<V>) {
        let newest = machine.revision;
        if newest <= self.head {
            return;
        }
        let before = core::mem::replace(&mut self.head, newest);
        if self.synced.is_empty() {
            return;
        }
        let want = PageRequest { from: before + 1, upto: newest, budget: NEWS_BYTES_MAX };
        // An unswept compaction has removed no new changes, but a keyspace restored from a snapshot is already swept.
        let news = machine.values.page(want).filter(|page| page.through == newest && machine.has_all_since(want.from));
        match news {
            Some(page) => self.tell(machine, SyncState::Synced, page.changes, newest),
            None => self.leave_all_behind(before + 1),
        }
    }

    /// Marks every watcher that the new changes might affect as unsynced, to catch up from `next`.
    fn leave_all_behind(&mut self, next: i64) {
        let head = self.head;
        let late = |&(_, watcher): &(u32, &super::Watcher)| watcher.pace == SyncState::Synced && watcher.cursor <= head;
        let late: Vec<_> = self.watchers.slots().filter(late).map(|(slot, watcher)| (slot, watcher.cursor.max(next))).collect();
        for (slot, cursor) in late {
            self.go(slot, SyncState::Waiting, cursor);
        }
    }
}
