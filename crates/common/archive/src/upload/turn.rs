//! Decides when a member contacts the archive, and when it writes. The members coordinate through the archive alone, so the
//! cluster's leader may run Go or Java.
//!
//! The member that wrote the head is the *owner*, and continues. The others watch the head, and take over if it stops moving.
//! Two owners for a moment are harmless: both upload the same committed entries, and one segment becomes the head.
//!
//! | fraction of the interval | event |
//! |---|---|
//! | 0.2 | another member with unarchived writes looks at the head |
//! | 0.4 | the owner uploads |
//! | 0.55 to 0.7, at random | another member takes over |
//! | 1.5 | a member whose log starts after the head tests the archive, and as much later records a gap |
//! | 6 | the owner of an idle cluster writes an empty segment, which extends the restorable time |

use std::time::{Duration, Instant};

/// Limit of the factor by which a member waits longer after its uploads lost races.
const PATIENCE_MAX: u32 = 16;

pub(super) struct Turn {
    interval: Duration,
    /// From 0 to 1. It keeps the members from taking over at the same time.
    rank: f64,
    patience: u32,
    /// The id of the segment that this member has last tried to write.
    written_id: u64,
    /// The id of the head, and since when this member has seen it without interruption.
    head: Option<(u64, Instant)>,
    looked_at: Option<Instant>,
    is_seized: bool,
}

/// What a member could add to the archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Work {
    None,
    /// Writes, of which the oldest has this age.
    Writes(Duration),
    /// Writes that are overdue or at risk of log compaction, or a finished base snapshot.
    Urgent(Duration),
}

impl Turn {
    pub(super) fn new(interval: Duration, random: u64) -> Turn {
        Turn {
            interval,
            rank: (random % 1000) as f64 / 1000.0,
            patience: 1,
            written_id: 0,
            head: None,
            looked_at: None,
            is_seized: false,
        }
    }

    /// Makes every write due at once.
    pub(super) fn seize(&mut self) {
        self.is_seized = true;
    }

    pub(super) fn is_seized(&self) -> bool {
        self.is_seized
    }

    pub(super) fn is_owner(&self) -> bool {
        self.head.is_some_and(|(id, _)| id != 0 && id == self.written_id)
    }

    pub(super) fn should_look(&self, work: Work, now: Instant) -> bool {
        let period = self.part(if work == Work::None || self.is_owner() { 1.0 } else { 0.2 });
        let since_look = self.looked_at.map_or(Duration::MAX, |at| now - at);
        self.is_seized
            || since_look >= period
            || (self.should_write(work, now) && (self.is_owner() || since_look >= self.part(0.05)))
    }

    /// `id` is 0 for an empty archive.
    pub(super) fn on_head(&mut self, id: u64, now: Instant) {
        self.looked_at = Some(now);
        if self.head.is_none_or(|(known, _)| known != id) {
            // With a slow archive, the owner's upload was still on its way.
            self.patience = if self.is_owner() { (self.patience * 2).min(PATIENCE_MAX) } else { self.patience.max(2) - 1 };
            self.head = Some((id, now));
        }
    }

    pub(super) fn should_write(&self, work: Work, now: Instant) -> bool {
        let Some((id, seen_at)) = self.head else { return false };
        let (unchanged, takeover) = (now - seen_at, self.part(0.55 + 0.15 * self.rank) * self.patience);
        match work {
            Work::Writes(_) | Work::Urgent(_) if self.is_seized && id != 0 => true,
            _ if id == 0 => unchanged >= self.part(0.2 * self.rank),
            Work::Urgent(_) if self.is_owner() => true,
            Work::Writes(_) if self.is_owner() => unchanged >= self.part(0.4),
            Work::None if self.is_owner() => unchanged >= self.part(6.0),
            Work::Writes(age) | Work::Urgent(age) => unchanged.min(age) >= takeover,
            Work::None => unchanged >= self.part(7.5) + takeover,
        }
    }

    /// Whether every member that could continue the archive has had its chance since `start`.
    pub(super) fn has_waited_for_others(&self, start: Instant, now: Instant) -> bool {
        now - start >= self.part(1.5 + self.rank / 4.0)
    }

    pub(super) fn has_head_stopped(&self, now: Instant) -> bool {
        self.head.is_some_and(|(_, seen_at)| self.has_waited_for_others(seen_at, now))
    }

    /// Called before the upload, which may succeed although it returns an error.
    pub(super) fn on_writing(&mut self, id: u64) {
        self.written_id = id;
    }

    pub(super) fn on_written(&mut self, now: Instant) {
        self.head = Some((self.written_id, now));
    }

    /// After an outage of the archive, the owner gets the first chance.
    pub(super) fn on_unreachable(&mut self, now: Instant) {
        self.looked_at = None;
        if !self.is_owner() {
            self.head = self.head.map(|(id, _)| (id, now));
        }
    }

    pub(super) fn part(&self, fraction: f64) -> Duration {
        self.interval.mul_f64(fraction)
    }
}
