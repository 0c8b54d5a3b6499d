//! Compaction: immediate for readers, while memory is freed incrementally (DESIGN: compaction).
//!
//! A compaction only advances the oldest readable revision, which is all that clients observe. The
//! unreadable changes are *swept* later, off the command path, in a pass over the index with a key
//! budget per call of [`Keyspace::sweep`]. The caller must first dispatch applied changes to
//! watchers.
//!
//! ```text
//!   first key ──── next ───────────── last key        first phase: from `next` to the last key
//!   first key ──── wrap_end                           second phase: keys visited before a newer compaction arrived
//! ```
//!
//! The compaction's hash ([`crate::HashInProgress`]) reads the entire history, and is computed
//! before the first pass.
//!
//! A snapshot or hash that started before the compaction blocks the sweep, because it may still
//! need the compacted changes.

use crate::{CompactRequest, Keyspace, KeyspaceError, ValueStore};
use bytes::Bytes;

/// A garbage collection pass over the index.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Sweep {
    compacted: i64,
    /// The first unvisited key.
    next: Bytes,
    /// The end of the current phase. `None` means unbounded.
    end: Option<Bytes>,
    /// The end of the second phase, if one is pending.
    wrap_end: Option<Bytes>,
}

impl Sweep {
    /// Starts a pass over all keys.
    pub(crate) fn begin(compacted: i64) -> Sweep {
        Sweep { compacted, next: Bytes::new(), end: None, wrap_end: None }
    }
}

impl<V: ValueStore> Keyspace<V> {
    pub(crate) fn compact(&mut self, request: CompactRequest) -> Result<(), KeyspaceError> {
        if request.revision <= self.compacted {
            return Err(KeyspaceError::Compacted);
        }
        if request.revision > self.revision {
            return Err(KeyspaceError::FutureRevision);
        }
        let previous = core::mem::replace(&mut self.compacted, request.revision);
        // As in etcd, a compaction gets no hash if the previous one is still being swept.
        if self.sweep.is_none() {
            self.compaction_hash = Some(self.begin_compaction_hash(previous, request.revision));
        }
        // A pass in progress continues with the new revision, then wraps around to the keys it
        // already visited. Restarting instead could keep it from ever reaching the end.
        let next = self.sweep.take().map(|sweep| sweep.next).unwrap_or_default();
        let wrap_end = Some(next.clone()).filter(|next| !next.is_empty());
        self.sweep = Some(Sweep { compacted: request.revision, next, end: None, wrap_end });
        Ok(())
    }

    /// Whether the value store still has all changes since revision `from`. A compaction removes
    /// nothing until its sweep starts.
    pub(crate) fn has_history_since(&self, from: i64) -> bool {
        from >= self.swept
    }

    /// Frees about `budget` compacted changes, or visits that many keys. Returns whether work
    /// remains, so a budget of 0 only polls. A `physical` compaction completes once this returns
    /// false. While the sweep is blocked ([`Keyspace::is_sweep_blocked`]), it returns true without
    /// progress, so call it periodically rather than in a busy loop.
    ///
    /// The only client-visible effect is the size of the store.
    pub fn sweep(&mut self, mut budget: usize) -> bool {
        if let Some(mut hash_state) = self.compaction_hash.take() {
            // After a failed read, the member stops.
            let Ok(Some(hash)) = self.view().advance_hash(&mut hash_state, &mut budget) else {
                self.compaction_hash = Some(hash_state);
                return true;
            };
            self.end_compaction_hash(hash_state, hash);
        }
        let Some(sweep) = &mut self.sweep else { return false };
        if self.pins.values().any(|&pinned| pinned < sweep.compacted) {
            return true;
        }
        let Keyspace { index, values, swept, .. } = self;
        while budget > 0 {
            *swept = sweep.compacted;
            let on_pruned = |at| values.remove(at);
            match index.prune(
                sweep.compacted,
                &sweep.next,
                sweep.end.as_ref(),
                &mut budget,
                on_pruned,
            ) {
                Some(next) => sweep.next = next,
                None if sweep.wrap_end.is_some() => {
                    sweep.next = Bytes::new();
                    sweep.end = sweep.wrap_end.take();
                }
                None => {
                    self.sweep = None;
                    return false;
                }
            }
        }
        true
    }

    /// Whether a pending sweep must wait for a snapshot or for a requested checksum.
    pub fn is_sweep_blocked(&self) -> bool {
        let Some(sweep) = &self.sweep else { return false };
        self.compaction_hash.is_none() && self.pins.values().any(|&pinned| pinned < sweep.compacted)
    }
}
