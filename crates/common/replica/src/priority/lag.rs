//! Measures lag as a duration. Under steady load a consumer is always some entries behind, however
//! healthy it is.

use consensus::Instant;
use core::time::Duration;

/// Times one position at a time, from when it is produced until it is consumed.
#[derive(Clone, Default)]
pub(super) struct LagTracker {
    sample: Option<(u64, Instant)>,
    /// The lag of the last completed sample.
    pub(super) last_completed: Duration,
}

impl LagTracker {
    /// Returns the time for which the sampled position has been pending.
    pub(super) fn update(&mut self, now: Instant, produced: u64, consumed: u64) -> Duration {
        if let Some((_, since)) =
            self.sample.take_if(|&mut (position, _)| consumed >= position.min(produced))
        {
            self.last_completed = now.since(since);
        }
        if consumed < produced {
            now.since(self.sample.get_or_insert((produced, now)).1)
        } else {
            Duration::ZERO
        }
    }
}
