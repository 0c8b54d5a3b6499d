//! A leader's memory of its membership changes, so that one that is stuck does not block the
//! others.

use crate::{Change, Member};
use alloc::vec::Vec;
use core::time::Duration;

/// Time for which a learner that is not connected keeps the only place for one, while another pod
/// waits.
const INACTIVE_LEARNER_TIMEOUT: Duration = Duration::from_secs(20);
/// The same for a learner that is connected, and may be receiving a snapshot.
const ACTIVE_LEARNER_TIMEOUT: Duration = Duration::from_secs(900);
/// Maximum number of times that the timeouts double.
const DOUBLINGS_MAX: u32 = 6;
/// Maximum number of remembered changes.
const TRIED_MAX: usize = 32;

#[derive(Clone, Debug, Default)]
pub(crate) struct Attempts {
    /// The latest is last.
    tried: Vec<Change>,
    learner: Option<Learner>,
    /// The learners that have timed out. Each doubles the timeouts, so that two slow ones cannot
    /// displace each other forever.
    timeouts: u32,
}

#[derive(Clone, Copy, Debug)]
struct Learner {
    id: u64,
    since: Duration,
    active_at: Duration,
    is_overdue: bool,
}

impl Attempts {
    /// Takes the first candidate that has not been tried, or else the one that has waited longest.
    pub(crate) fn choose(&mut self, candidates: impl Iterator<Item = Change>) -> Option<Change> {
        let change = candidates.min_by_key(|change| {
            self.tried.iter().position(|tried| is_repetition(tried, change))
        })?;
        self.tried.retain(|tried| !is_repetition(tried, &change));
        if self.tried.len() == TRIED_MAX {
            self.tried.remove(0);
        }
        self.tried.push(change.clone());
        Some(change)
    }

    /// Whether `member` has been catching up for too long.
    pub(crate) fn is_overdue(&mut self, now: Duration, member: &Member) -> bool {
        if self
            .learner
            .take_if(|learner| learner.id != member.id)
            .is_some_and(|previous| previous.is_overdue)
        {
            self.timeouts += 1;
        }
        let learner = self.learner.get_or_insert(Learner {
            id: member.id,
            since: now,
            active_at: now,
            is_overdue: false,
        });
        if member.is_active {
            learner.active_at = now;
        }

        let factor = 1 << self.timeouts.min(DOUBLINGS_MAX);
        learner.is_overdue = now >= learner.active_at + INACTIVE_LEARNER_TIMEOUT * factor
            || now >= learner.since + ACTIVE_LEARNER_TIMEOUT * factor;
        learner.is_overdue
    }
}

/// A pod that restarts asks for a new ID.
fn is_repetition(one: &Change, other: &Change) -> bool {
    match (one, other) {
        (Change::Add { host, .. }, Change::Add { host: other, .. }) => host == other,
        _ => one == other,
    }
}
