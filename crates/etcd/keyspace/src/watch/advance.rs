//! Delivers new changes to synced watchers.

use super::WatchDispatcher;
use super::collect::{Collector, build_event};
use super::watcher::SyncState;
use crate::{KeyChange, Keyspace, ReadError, Revision, ValueStore};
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
                // No watcher may be told that it has progressed beyond an unreadable revision.
                if let Err(unread) = self.deliver_new_changes(keyspace, from) {
                    self.mark_all_unsynced(unread);
                }
            } else {
                self.mark_all_unsynced(from);
            }
        }
        self.notify_progress(now);
    }

    /// As in etcd, a synced watcher gets one response per revision. Clients rely on this. If a read
    /// fails, returns the first revision that was not delivered.
    fn deliver_new_changes<V: ValueStore>(
        &mut self,
        keyspace: &Keyspace<V>,
        from: i64,
    ) -> Result<(), i64> {
        let view = keyspace.view();
        let mut read_previous = keyspace.values.reader();
        let mut groups = Vec::new();
        let mut revision = from;
        let mut collector = Collector::new(self.revision_bytes_max());
        for change in keyspace.values.scan(Revision::new(from, 0)) {
            let (at, change) = change.map_err(|ReadError| revision)?;
            // Changes beyond the head belong to a partially applied command.
            if at.main > self.head {
                break;
            }
            if at.main != revision {
                self.deliver_revision(collector, revision, keyspace.compacted);
                revision = at.main;
                collector = Collector::new(self.revision_bytes_max());
            }

            let is_deletion = matches!(change, KeyChange::Delete { .. });
            groups.clear();
            self.index.groups_of(change.key(), &mut groups);
            groups.retain(|&group| self.groups[group].selector.passes_filters(is_deletion));
            if !groups.is_empty() {
                let prev_kv = groups.iter().any(|&group| self.groups[group].selector.prev_kv);
                let build = || build_event(&view, &mut read_previous, at, change, prev_kv);
                collector.push(at, &groups, build).map_err(|ReadError| revision)?;
            }
        }
        self.deliver_revision(collector, revision, keyspace.compacted);
        Ok(())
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
