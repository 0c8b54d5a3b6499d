//! The timer of an event loop.

use crate::clock::Clock;
use consensus::Instant;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{Sleep, sleep, sleep_until};

/// Maximum time by which a sleep is postponed instead of replaced. A postponed one still wakes the
/// thread at its old deadline, which an idle follower would pay for with every heartbeat.
const POSTPONEMENT_MAX: Duration = Duration::from_millis(50);

/// Fires at a loop's next deadline. Bound to the runtime that creates it.
pub struct LoopTimer {
    clock: Clock,
    runtime: Handle,
    sleep: Pin<Box<Sleep>>,
    /// The deadline, or `None` once the timer has fired.
    at: Option<Instant>,
}

impl LoopTimer {
    /// Creates an unarmed timer.
    pub fn new(clock: Clock) -> LoopTimer {
        LoopTimer {
            clock,
            runtime: Handle::current(),
            sleep: Box::pin(sleep(Duration::ZERO)),
            at: None,
        }
    }

    /// Arms the timer. Does nothing if the deadline is unchanged.
    pub fn set(&mut self, deadline: Instant) {
        if self.at.replace(deadline) != Some(deadline)
            && let Some(at) = self.clock.tokio_deadline(deadline)
        {
            if at.saturating_duration_since(self.sleep.deadline()) > POSTPONEMENT_MAX {
                let _context = self.runtime.enter();
                self.sleep.set(sleep_until(at));
            } else {
                self.sleep.as_mut().reset(at);
            }
        }
    }

    /// Returns true, once, when the deadline has passed. [`Instant::ZERO`] fires immediately,
    /// without waiting for tokio's next millisecond tick.
    pub fn has_fired(&mut self, cx: &mut Context<'_>) -> bool {
        let has_fired = match self.at {
            None | Some(Instant::NEVER) => false,
            Some(Instant::ZERO) => true,
            Some(_) => self.sleep.as_mut().poll(cx).is_ready(),
        };
        if has_fired {
            self.at = None;
        }
        has_fired
    }
}
