//! Decides when a new read view is published.
//!
//! Invariant: the published view is never older than any response or watch event that this member has sent, so a client's later
//! reads reflect everything it has received. A linearizable read takes its view after its read index is confirmed.
//!
//! ```text
//!   iteration start ── events ── before responses ── responses, housekeeping ── iteration end
//!   withdraw?                    publish?                                       publish
//! ```
//!
//! The state machine copies on write while a view shares its data. To avoid that cost, the view is withdrawn during the iteration
//! unless another thread is likely to need it.

use crate::Options;
use crate::mutant::Mutant;
use consensus::Instant;
use core::time::Duration;

/// Time for which the view stays published after another thread requests one.
const STAYS: Duration = Duration::from_millis(100);

/// Decides when a view is withdrawn and published. A view is always published at the end of an iteration.
#[derive(Debug)]
pub struct Publisher {
    stays_until: Instant,
    stays: bool,
    is_late: bool,
}

impl Publisher {
    /// Creates a publisher with no recent readers.
    pub fn new(options: &Options) -> Publisher {
        Publisher { stays_until: Instant::ZERO, stays: false, is_late: options.is_bent(Mutant::AnswersBeforePublishing) }
    }

    /// Starts an iteration and returns whether to withdraw the view. `was_requested` is true if another thread requested a view
    /// since the previous iteration started.
    pub fn withdraws(&mut self, now: Instant, was_wanted: bool) -> bool {
        if was_wanted {
            self.stays_until = now + STAYS;
        }
        self.stays = now < self.stays_until;
        !self.stays
    }

    /// Whether to publish a view between applying the iteration's entries and sending its responses.
    pub fn publishes_before_answers(&self) -> bool {
        self.stays && !self.is_late
    }
}
