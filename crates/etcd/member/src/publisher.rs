//! Decides when a new read view is published.
//!
//! Invariant: the published view is never older than any response or watch event that this member
//! has sent, so a client's later reads reflect everything it has received. A linearizable read
//! takes its view after its read index is confirmed.
//!
//! ```text
//!   iteration start ── events ── before responses ── responses, housekeeping ── iteration end
//!   withdraw?                    publish?                                       publish
//! ```
//!
//! The state machine copies on write while a view shares its data. To avoid that cost, the view is
//! withdrawn during the iteration unless another thread is likely to need it.

use consensus::Instant;
use core::time::Duration;

/// Time for which the view stays published after another thread requests one.
const VIEW_RETENTION: Duration = Duration::from_millis(100);

/// Decides when a view is withdrawn and published. A view is always published at the end of an
/// iteration.
#[derive(Debug, Default)]
pub struct Publisher {
    retain_until: Instant,
    is_retained: bool,
}

impl Publisher {
    /// Starts an iteration and returns whether to withdraw the view. `was_requested` is true if
    /// another thread requested a view since the previous iteration started.
    pub fn should_withdraw(&mut self, now: Instant, was_requested: bool) -> bool {
        if was_requested {
            self.retain_until = now + VIEW_RETENTION;
        }
        self.is_retained = now < self.retain_until;
        !self.is_retained
    }

    /// Whether to publish a view between applying the iteration's entries and sending its
    /// responses.
    pub fn should_publish_before_responses(&self) -> bool {
        self.is_retained
    }
}
