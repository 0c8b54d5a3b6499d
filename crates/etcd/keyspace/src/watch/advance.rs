//! Delivers new changes to synced watchers.

use super::WatchDispatcher;
use super::collect::{Collector, build_event};
use super::watcher::SyncState;
use crate::{KeyChange, Keyspace, Revision, ValueStore};
use alloc::vec::Vec;
use consensus::Instant;

impl WatchDispatcher {
    /// Delivers newly applied changes to matching watchers and sends due progress notifications.
    /// Call it after every loop iteration, before sweeping.
    pub fn advance<V: ValueStore>(&mut self, now: Instant, keyspace: &Keyspace<V>) {
        let from = self.head + 1;
        self.head = self.head.max(keyspace.revision);
        if from <= self.head && self.synced > 0 {
            // An unswept compaction has removed no new changes, but a keyspace restored from a
            // snapshot is already swept.
            if keyspace.values.is_in_memory(from) && keyspace.has_history_since(from) {
                self.deliver_new_changes(keyspace, from);
            } else {
                self.mark_all_unsynced(from);
            }
        }
        self.notify_progress(now);
    }

    /// As in etcd, a synced watcher gets one response per revision. Clients rely on this.
    fn deliver_new_changes<V: ValueStore>(&mut self, keyspace: &Keyspace<V>, from: i64) {
        let view = keyspace.view();
        let mut read_previous = keyspace.values.reader();
        let mut changes = keyspace.values.scan(Revision::new(from, 0)).peekable();
        let mut groups = Vec::new();
        // Changes beyond the head belong to a partially applied command.
        while let Some(revision) = changes.peek().map(|(at, _)| at.main)
            && revision <= self.head
        {
            let mut collector = Collector::new(self.revision_bytes_max());
            while let Some((at, change)) = changes.next_if(|(at, _)| at.main == revision) {
                let is_deletion = matches!(change, KeyChange::Delete { .. });
                groups.clear();
                self.index.groups_of(change.key(), &mut groups);
                groups.retain(|&group| self.groups[group].selector.passes_filters(is_deletion));
                if !groups.is_empty() {
                    let prev_kv = groups.iter().any(|&group| self.groups[group].selector.prev_kv);
                    let build = || build_event(&view, &mut read_previous, at, change, prev_kv);
                    collector.push(at, &groups, build);
                }
            }
            self.deliver_revision(collector, revision, keyspace.compacted);
        }
    }

    fn deliver_revision(&mut self, collector: Collector, revision: i64, compacted: i64) {
        self.batch += 1;
        for (group, collected) in collector.finish() {
            let mut delivery = self.delivery(group, collected, revision, compacted);
            let synced = self.groups[group].synced.iter().copied();
            let started: Vec<u32> =
                synced.filter(|&slot| self.watchers[slot].cursor <= revision).collect();
            for slot in started {
                self.deliver(slot, &mut delivery);
            }
        }
    }

    /// Marks every watcher that the new changes might affect as unsynced, to catch up from `from`.
    fn mark_all_unsynced(&mut self, from: i64) {
        let affected: Vec<_> = (self.watchers.slots())
            .filter(|(_, watcher)| {
                watcher.state == SyncState::Synced && watcher.cursor <= self.head
            })
            .map(|(slot, watcher)| (slot, watcher.cursor.max(from)))
            .collect();
        for (slot, cursor) in affected {
            self.transition(slot, SyncState::Waiting, cursor);
        }
    }
}
