//! Chooses how much of the log thread's queue shares one sync.
//!
//! A disk with a high latency needs large batches to keep up with its peers. On a disk with a low
//! bandwidth, a large batch would delay every client and look like a stall. The limit therefore is
//! the size that would take a target time if the last batch's whole duration was due to its size.
//! If even the smallest batch misses the target, the target is raised, so that the limit can grow.

use consensus::Persist;
use std::time::Duration;

/// Duration of a batch below which a larger one gains nothing.
const FAST_BATCH: Duration = Duration::from_millis(10);
/// Upper bound of the log's framing per transaction.
const RECORD_OVERHEAD_BYTES: usize = 32;

/// The current limit on the size of a batch.
pub(super) struct BatchLimit {
    bytes: usize,
    bytes_min: usize,
    bytes_max: usize,
    target: Duration,
    /// The duration of the last batch of at most `bytes_min`.
    latency: Duration,
}

impl BatchLimit {
    pub(super) fn new((bytes_min, bytes_max): (usize, usize), target: Duration) -> BatchLimit {
        BatchLimit { bytes: bytes_min, bytes_min, bytes_max, target, latency: Duration::ZERO }
    }

    /// Removes the next batch from `queue`, and returns it with its size, which never exceeds the
    /// limit. A larger write is a batch by itself, and the log syncs it in parts.
    pub(super) fn take<'a>(&self, queue: &mut &'a [Persist]) -> (&'a [Persist], usize) {
        let mut count = 0;
        let mut bytes = 0;
        for persist in *queue {
            let entries = persist.append.iter().flat_map(|append| &append.entries);
            let size: usize = entries.map(|entry| entry.data.len() + RECORD_OVERHEAD_BYTES).sum();
            if count > 0 && bytes + size > self.bytes {
                break;
            }
            count += 1;
            bytes += size;
        }
        let (batch, rest) = queue.split_at(count);
        *queue = rest;
        (batch, bytes.min(self.bytes))
    }

    /// Adapts the limit to a batch that was written and synced in `elapsed`.
    pub(super) fn record(&mut self, bytes: usize, elapsed: Duration) {
        if bytes <= self.bytes_min {
            self.latency = elapsed;
        }
        if elapsed < FAST_BATCH {
            self.bytes = self.bytes_min;
            return;
        }
        let target = (self.latency * 3 / 2).clamp(self.target, self.target * 3);
        let scaled = usize::try_from(bytes as u128 * target.as_nanos() / elapsed.as_nanos())
            .unwrap_or(usize::MAX);
        // A small batch says little about the bandwidth.
        let limit = if elapsed <= target { scaled.max(self.bytes) } else { scaled };
        self.bytes = limit.clamp(self.bytes_min, self.bytes_max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{Append, Entry, EntryKind, Position, Ticket};

    /// The durations in milliseconds of the batches in which a disk writes 60 MB.
    fn durations(latency_ms: u64, bytes_per_ms: usize) -> Vec<u64> {
        let entry = Entry {
            position: Position::ZERO,
            kind: EntryKind::Command,
            data: vec![0; 200_000].into(),
        };
        let append = Some(Append { after: Position::ZERO, entries: vec![entry] });
        let writes = vec![Persist { ticket: Ticket(1), hard_state: None, append }; 300];
        let mut limit = BatchLimit::new((1 << 20, 64 << 20), Duration::from_secs(2));
        let mut queue = &writes[..];
        let mut durations = Vec::new();
        while !queue.is_empty() {
            let (_, bytes) = limit.take(&mut queue);
            let elapsed_ms = latency_ms + (bytes / bytes_per_ms) as u64;
            limit.record(bytes, Duration::from_millis(elapsed_ms));
            durations.push(elapsed_ms);
        }
        durations
    }

    #[test]
    fn high_latency_leads_to_few_syncs() {
        assert_eq!(durations(300, usize::MAX).len(), 4);
    }

    #[test]
    fn batches_grow_although_the_latency_exceeds_the_target() {
        assert!(durations(2_500, usize::MAX).len() < 12);
    }

    #[test]
    fn low_bandwidth_keeps_each_sync_within_the_target() {
        assert!(durations(0, 1_000).iter().all(|&elapsed_ms| elapsed_ms <= 2_000));
    }

    #[test]
    fn fast_disk_keeps_the_minimum() {
        assert_eq!(durations(1, 1_000_000).len(), 60);
    }
}
