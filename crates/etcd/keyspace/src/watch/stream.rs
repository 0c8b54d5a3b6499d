//! A client's stream of watches.

use alloc::collections::{BTreeMap, BTreeSet};
use consensus::Instant;
use core::time::Duration;

/// The id of a stream. Chosen by the driver, never used twice in a process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct StreamId(pub u64);

/// The state of a watch stream.
#[derive(Debug)]
pub(super) struct Stream {
    /// Watcher slots by watch id.
    pub(super) watchers: BTreeMap<i64, u32>,
    /// The next candidate for an automatically assigned id. Starts at 0, as in etcd.
    pub(super) next_id: i64,
    /// Bytes that the client has not consumed yet.
    pub(super) buffered: usize,
    /// Unsynced watchers by cursor: those waiting for replay, and those being replayed.
    pub(super) waiting: BTreeSet<(i64, u32)>,
    pub(super) replaying: BTreeSet<(i64, u32)>,
    /// Whether the stream is in the replay queue.
    pub(super) queued: bool,
    /// The number of replay turns so far.
    pub(super) turns: u64,
    /// The last batch of events that the stream has taken.
    pub(super) batch: u64,
    /// The number of watchers that requested progress notifications.
    pub(super) progress_watchers: usize,
    /// The origin of the progress notification schedule.
    pub(super) opened_at: Instant,
    pub(super) interval: Duration,
    pub(super) next_tick: Option<Instant>,
}

impl Stream {
    pub(super) fn new(now: Instant, interval: Duration) -> Stream {
        Stream {
            watchers: BTreeMap::new(),
            next_id: 0,
            buffered: 0,
            waiting: BTreeSet::new(),
            replaying: BTreeSet::new(),
            queued: false,
            turns: 0,
            batch: 0,
            progress_watchers: 0,
            opened_at: now,
            interval,
            next_tick: None,
        }
    }

    /// The next progress notification time, a whole number of intervals after the stream was
    /// opened.
    pub(super) fn tick_after(&self, now: Instant) -> Instant {
        let interval = self.interval.as_nanos().max(1);
        let intervals = now.since(self.opened_at).as_nanos() / interval + 1;
        let nanos = intervals.saturating_mul(interval);
        self.opened_at + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
    }

    pub(super) fn has_unsynced(&self) -> bool {
        !self.waiting.is_empty() || !self.replaying.is_empty()
    }
}
