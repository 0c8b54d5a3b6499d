//! Slows writes to the speed at which watchers read their events.
//!
//! An event cannot wait once its transaction is applied, and a write can come from any server. So
//! committed entries wait instead, and the protocol [slows the leader](zab::Zab::pace_writes).
//! Reads are served meanwhile.
//!
//! Entries wait while the watchers' unsent events exceed an allowance. These rules keep watchers
//! from stopping the server:
//!
//! - A watcher that has stopped reading does not count.
//! - A pause is short, and ends in proportion to the excess. What remains is added to the allowance,
//!   so a write without events starts no new pause.
//! - Nothing waits on a server that is far behind its leader, which then ignores the request.
//!
//! Events that outgrow the [memory](crate::backpressure::SharedMemory) nevertheless disconnect their
//! watchers.
//!
//! The allowance is an eighth of the buffers. A watcher has stopped reading after two seconds, and
//! events are not slowed below 1 MB/s for all watchers together. A Java leader does not slow down,
//! and neither does any leader for an observer that follows a master. Such a server pauses only
//! until it is behind by a sixteenth of the buffers.

use crate::connection::ConnectionStage;
use crate::{Connections, ServerView};
use consensus::{Entry, Instant};
use core::time::Duration;

/// Time without progress after which a watcher no longer slows writes.
const STALL_TIME: Duration = Duration::from_secs(2);
/// Maximum duration of a pause, unless a tick is shorter.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Minimum rate to which events are slowed, summed over their watchers.
const EVENT_BYTES_PER_MICROSECOND_MIN: usize = 1;
/// Interval at which a pause checks the watchers. Each check visits all connections.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Size of the entries that one iteration applies while watchers are behind.
const SLICE_BYTES: usize = 64 << 10;
/// Estimated memory of a committed entry, in addition to its contents.
const ENTRY_OVERHEAD_BYTES: usize = 256;

#[derive(Default)]
pub(crate) struct WritePacing {
    /// The unsent events at the end of a pause that the watchers did not use to catch up.
    tolerated_bytes: usize,
    is_sliced: bool,
    pause_end: Option<Instant>,
    /// Set while entries wait.
    check_at: Option<Instant>,
    /// Whether entries have begun to wait since the protocol was last told.
    has_unreported_pause: bool,
}

impl WritePacing {
    /// The number of leading `entries` that this iteration may apply.
    pub(crate) fn admitted(&self, entries: &[Entry]) -> usize {
        if self.pause_end.is_some() {
            return 0;
        }
        if !self.is_sliced {
            return entries.len();
        }

        let mut bytes = 0;
        let fills_slice = |entry: &Entry| {
            bytes += entry.data.len();
            bytes >= SLICE_BYTES
        };
        entries.iter().position(fills_slice).map_or(entries.len(), |last| last + 1)
    }

    pub(crate) fn has_waiting_entries(&self) -> bool {
        self.check_at.is_some()
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.check_at.unwrap_or(Instant::NEVER)
    }

    fn update(&mut self, now: Instant, unsent: usize, allowance: usize, pause_max: Duration) {
        self.is_sliced = unsent > allowance / 4;
        if unsent <= allowance {
            self.tolerated_bytes = 0;
        }

        let excess = unsent.saturating_sub(allowance.max(self.tolerated_bytes));
        if excess == 0 {
            self.pause_end = None;
            return;
        }

        let pause = Duration::from_micros((excess / EVENT_BYTES_PER_MICROSECOND_MIN) as u64);
        let end = self.pause_end.unwrap_or(Instant::NEVER).min(now + pause.min(pause_max));
        self.pause_end = (now < end).then_some(end);
        if self.pause_end.is_none() {
            self.tolerated_bytes = unsent;
        }
    }
}

impl Connections {
    /// Returns `true` once for each pause. The driver must then call [`zab::Zab::pace_writes`].
    pub fn take_write_pause(&mut self) -> bool {
        core::mem::take(&mut self.pacing.has_unreported_pause)
    }

    /// Ends an iteration: queues the deferred entries for the next one, unless they must wait.
    pub(crate) fn pace_entries(&mut self, view: &ServerView<'_>) {
        let allowance = self.memory.optional_bytes_max();
        let may_pause = view.serving
            && !self.is_draining
            && !self.hold.awaits_next_leader()
            && self.unapplied_bytes(view) <= allowance / 2;
        let pause_max =
            if may_pause { PAUSE_MAX.min(self.settings.tree.tick) } else { Duration::ZERO };
        let unsent = self.unsent_event_bytes(view.now, allowance / 4);
        self.pacing.update(view.now, unsent, allowance, pause_max);

        let overtaking = &mut self.submissions.overtaking;
        let Some(end) = self.pacing.pause_end.filter(|_| !overtaking.deferred().is_empty()) else {
            self.pacing.check_at = None;
            return self.submissions.queued.entries.append(&mut overtaking.take_deferred());
        };
        self.pacing.has_unreported_pause |= !self.pacing.has_waiting_entries();
        self.pacing.check_at = Some(end.min(view.now + CHECK_INTERVAL));
        self.submissions.window.on_pause(view.now);
    }

    /// Estimated memory of all committed entries that are not applied yet.
    fn unapplied_bytes(&self, view: &ServerView<'_>) -> usize {
        let deferred = self.submissions.overtaking.deferred();
        let bytes: usize = deferred.iter().map(|it| it.data.len() + ENTRY_OVERHEAD_BYTES).sum();
        (bytes / deferred.len().max(1)).saturating_mul(view.unapplied_entries)
    }

    /// The events that reading watchers have yet to get, and the memory that the slowest one
    /// retains. An amount below `negligible_bytes` may be reported as zero.
    fn unsent_event_bytes(&self, now: Instant, negligible_bytes: usize) -> usize {
        if self.table.buffered_bytes() + self.table.retained.unsent_bytes_max() < negligible_bytes {
            return 0;
        }

        let mut unsent = 0;
        let mut retained = 0;
        for connection in self.table.all() {
            if connection.stage == ConnectionStage::Open
                && !connection.ignores_events(now, STALL_TIME)
            {
                unsent += connection.unsent_event_bytes();
                retained = retained.max(connection.backlog.retained_bytes());
            }
        }
        unsent + retained
    }
}
