//! Decides when readers get a new view of the keys.
//!
//! The rule: the published view is never older than any answer or watch event that this member has sent. So a client that was answered, or told of a change,
//! finds that in any view that it gets afterwards. A linearizable read takes its view after its read index was confirmed.
//!
//! ```text
//!   begin_turn ── events ── before_answers ── answers, housekeeping ── end of the turn
//!   withdraw?               publish?                                   publish
//! ```
//!
//! The machine copies what it changes while a view shares it. So the view is withdrawn for the turn, unless another thread is likely to want it.

use crate::Options;
use crate::mutant::Mutant;
use consensus::Instant;
use core::time::Duration;

/// After another thread has asked for a view, the view is not withdrawn for this long.
const STAYS: Duration = Duration::from_millis(100);

/// Decides when a view is withdrawn and published. At the end of a turn one is published in any case.
#[derive(Debug)]
pub struct Publisher {
    stays_until: Instant,
    stays: bool,
    is_late: bool,
}

impl Publisher {
    /// Nobody has read yet.
    pub fn new(options: &Options) -> Publisher {
        Publisher { stays_until: Instant::ZERO, stays: false, is_late: options.is_bent(Mutant::AnswersBeforePublishing) }
    }

    /// A turn begins: whether the view is to be withdrawn. `was_wanted`: another thread has asked for one since the last turn began.
    pub fn withdraws(&mut self, now: Instant, was_wanted: bool) -> bool {
        if was_wanted {
            self.stays_until = now + STAYS;
        }
        self.stays = now < self.stays_until;
        !self.stays
    }

    /// The turn's entries are applied, and nobody was told yet: whether a view is to be published now.
    pub fn publishes_before_answers(&self) -> bool {
        self.stays && !self.is_late
    }
}
