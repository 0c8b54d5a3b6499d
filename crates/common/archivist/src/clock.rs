//! Tracks the wall clocks that have timestamped a timeline's segments. They can be wrong, and can
//! step in both directions.
//!
//! A *period* is a part of a timeline in which the timestamps advanced with real time. A new one
//! begins with each new uploader process, and when the uploader's wall clock steps against its
//! monotonic clock or against the *archive's clock*, which is that of the object store. It is
//! unknown which clock is right, so a restore by time interprets a period's timestamps by each of
//! them.

use crate::SegmentName;
use alloc::vec::Vec;
use core::ops::RangeInclusive;
use serde::{Deserialize, Serialize};

/// Maximum age of a write that a restore by time may lack. Smaller differences between clocks are
/// ignored too.
pub const TIME_TOLERANCE_MS: u64 = 1000;
/// Maximum number of periods in a timeline. At the limit, the shortest is dropped.
const PERIODS_MAX: usize = 256;
/// Maximum gap in the timestamps across which another member continues a period. A longer gap may
/// be a difference between the two members' clocks.
const TAKEOVER_JUMP_MS_MAX: u64 = 60_000;

/// A reading of a process's clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now {
    pub monotonic_ms: u64,
    /// Milliseconds since the Unix epoch.
    pub wall_ms: u64,
}

/// The periods of one timeline, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Periods(Vec<Period>);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Period {
    /// The sequence numbers of the head when the period began, and when it ended.
    pub(crate) after: u64,
    pub(crate) last: u64,
    /// The first and the last time that a restore can select.
    pub(crate) from_ms: u64,
    pub(crate) until_ms: u64,
    /// The time of the first upload. Earlier times are restorable only if this clock agrees with
    /// the previous period's.
    pub(crate) began_ms: u64,
    /// The timeline has every write that was committed before this time.
    pub(crate) confirmed_ms: u64,
    /// How far the timestamps are ahead of the archive's clock.
    pub(crate) skew_ms: i64,
    /// How far the clock stepped forward since the previous period, if that is known.
    pub(crate) step_ms: Option<i64>,
    /// The tenure of the uploader, or 0 in the legacy format.
    pub(crate) tenure: u64,
    /// The archive's age when the period ended.
    pub(crate) age_ms: u64,
}

/// The clock of the member that writes the manifest.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriterClock {
    pub(crate) now: Now,
    /// How far the wall clock is ahead of the archive's clock.
    pub(crate) skew_ms: i64,
    /// The clocks when the previous version of the manifest was written, if this process wrote it.
    pub(crate) previous: Option<Now>,
    /// Whether this process has not written the manifest before.
    pub(crate) is_new_process: bool,
}

impl Now {
    /// Returns two wall times for this reading, the lower first: the recorded one, and the one that
    /// follows from `now` and the monotonic clock. They differ if the wall clock has stepped in
    /// between.
    pub(crate) fn bounds(self, now: Now) -> (u64, u64) {
        let inferred_ms =
            now.wall_ms.saturating_sub(now.monotonic_ms.saturating_sub(self.monotonic_ms));
        (self.wall_ms.min(inferred_ms), self.wall_ms.max(inferred_ms))
    }

    fn offset_ms(self) -> i64 {
        difference(self.wall_ms, self.monotonic_ms)
    }
}

/// How far `wall_ms` is ahead of the archive's clock. Keeps the `previous` result if it still fits,
/// so that measurement noise does not start a new period.
pub(crate) fn measure_skew(wall_ms: u64, archive_ms: &RangeInclusive<u64>, previous: i64) -> i64 {
    let error = |skew_ms: i64| {
        let corrected = wall_ms.saturating_sub_signed(skew_ms);
        corrected
            .saturating_sub(*archive_ms.end())
            .max(archive_ms.start().saturating_sub(corrected))
    };
    if error(previous) <= TIME_TOLERANCE_MS && error(previous) <= error(0) {
        previous
    } else if error(0) <= TIME_TOLERANCE_MS {
        0
    } else {
        difference(wall_ms, archive_ms.start().midpoint(*archive_ms.end()))
    }
}

impl Period {
    /// The time between the previous period and the first upload.
    pub(crate) fn jump_ms(&self) -> u64 {
        self.began_ms.saturating_sub(self.from_ms)
    }
}

impl Periods {
    /// Returns the period of the segment after `head`, which may be a new one.
    pub(crate) fn resume(
        &mut self,
        head: &SegmentName,
        clock: WriterClock,
        tenure: u64,
    ) -> &mut Period {
        let last = self.0.last().copied();
        let skew_change_ms = last.map_or(0, |last| clock.skew_ms - last.skew_ms);
        let end_ms = match last {
            Some(last) if last.after == head.sequence => {
                last.until_ms.max(last.from_ms.saturating_sub(1))
            }
            _ => head.end.time_ms.max(last.map_or(0, |last| last.until_ms)),
        };

        // Existing timestamps cannot lie in the future. If they do by this clock, it has stepped
        // back, whatever was measured.
        let measured_ms = clock
            .previous
            .map_or(skew_change_ms, |previous| clock.now.offset_ms() - previous.offset_ms());
        let step_ms = Some(measured_ms.min(difference(clock.now.wall_ms, end_ms)))
            .filter(|step_ms| is_large(*step_ms));

        let wall_ms = clock.now.wall_ms;
        let end_ms = end_ms.saturating_add_signed(step_ms.unwrap_or(0));
        let has_jumped =
            clock.previous.is_none() && wall_ms.saturating_sub(end_ms) > TAKEOVER_JUMP_MS_MAX;
        let is_other_clock = clock.is_new_process || has_jumped;
        let is_continuous =
            last.is_some_and(|last| last.tenure == tenure && last.last == head.sequence);

        if step_ms.is_some() || is_large(skew_change_ms) || is_other_clock || !is_continuous {
            // A gap in the timestamps normally means that the cluster was stopped, so its times
            // select the state before the gap. But if another period ends within the gap, one of
            // the clocks was wrong.
            let skipped = end_ms.saturating_add(TIME_TOLERANCE_MS)..wall_ms;
            let skips_period =
                step_ms.is_none() && self.0.iter().any(|period| skipped.contains(&period.until_ms));

            // Likewise, an earlier gap was a clock error if this step reverses it.
            let is_undone = |period: &Period| period.from_ms.abs_diff(wall_ms) < period.jump_ms();
            for period in self.0.iter_mut().filter(|period| step_ms.is_some() && is_undone(period))
            {
                period.from_ms = period.began_ms;
            }

            // If the head's period was dropped, this clock cannot be compared with the one that
            // timestamped the head.
            let is_detached =
                !head.is_legacy() && last.is_none_or(|last| last.last != head.sequence);

            self.drop_shortest_if_full();
            self.0.push(Period {
                after: head.sequence,
                last: head.sequence,
                from_ms: if skips_period || is_detached {
                    wall_ms
                } else {
                    end_ms + u64::from(last.is_some())
                },
                began_ms: wall_ms,
                confirmed_ms: if step_ms.is_some() {
                    0
                } else {
                    last.map_or(0, |last| last.confirmed_ms)
                },
                skew_ms: clock.skew_ms,
                step_ms: step_ms.or((!is_other_clock).then_some(0)),
                tenure,
                ..Period::default()
            });
        }
        self.0.last_mut().expect("a period was added if there was none")
    }

    /// Returns each period, and how far its timestamps are ahead according to later steps of the
    /// same clock.
    pub(crate) fn with_corrections(&self) -> Vec<(Period, i64)> {
        let mut periods = Vec::new();
        for linked in self.0.chunk_by(|_, next| next.step_ms.is_some()) {
            // A step back is no correction if it left the clock behind the archive's.
            let mut ahead_ms = linked[linked.len() - 1].skew_ms.min(0);
            for period in linked.iter().rev() {
                // Correct only timestamps that are ahead. Those that are behind make a restore lose
                // no write, and a step forward may only mean that the machine was suspended.
                periods.push((*period, if is_large(ahead_ms) { ahead_ms.max(0) } else { 0 }));
                ahead_ms = ahead_ms.saturating_sub(period.step_ms.unwrap_or(0));
            }
        }
        periods
    }

    pub(crate) fn last(&self) -> Option<&Period> {
        self.0.last()
    }

    /// Gives the last period the end time that it has in `other`.
    pub(crate) fn take_end_from(&mut self, other: &Periods) {
        if let Some((last, &Period { until_ms, confirmed_ms, age_ms, .. })) =
            self.0.last_mut().zip(other.last())
        {
            *last = Period { until_ms, confirmed_ms, age_ms, ..*last };
        }
    }

    /// Drops the periods of a tenure that was held by a copy of the cluster. The copy cannot know
    /// when the original committed its writes.
    pub(crate) fn forget_tenure(&mut self, tenure: u64) {
        self.0.retain(|period| period.tenure != tenure);
    }

    pub(crate) fn forget_before(&mut self, age_ms: u64) {
        self.0.retain(|period| period.age_ms >= age_ms);
    }

    fn drop_shortest_if_full(&mut self) {
        if self.0.len() < PERIODS_MAX {
            return;
        }
        let length = |index: &usize| self.0[*index].until_ms.saturating_sub(self.0[*index].from_ms);
        let index = (0..self.0.len() - 1).min_by_key(length).unwrap_or(0);
        let dropped = self.0.remove(index);
        self.0[index].step_ms =
            self.0[index].step_ms.zip(dropped.step_ms).map(|(own, dropped)| own + dropped);
    }
}

fn difference(a: u64, b: u64) -> i64 {
    a.wrapping_sub(b).cast_signed()
}

fn is_large(difference_ms: i64) -> bool {
    difference_ms.unsigned_abs() > TIME_TOLERANCE_MS
}
