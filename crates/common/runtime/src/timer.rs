//! The timer of an event loop.

use crate::clock::Clock;
use consensus::Instant;
use std::pin::Pin;
use std::task::Context;
use std::time::Duration;
use tokio::time::{Sleep, sleep};

/// Rings at a loop's next deadline. It belongs to the runtime in which it is made.
pub struct LoopTimer {
    clock: Clock,
    sleep: Pin<Box<Sleep>>,
    /// `None` once it has rung.
    at: Option<Instant>,
}

impl LoopTimer {
    /// A timer that is not set.
    pub fn new(clock: Clock) -> LoopTimer {
        LoopTimer { clock, sleep: Box::pin(sleep(Duration::ZERO)), at: None }
    }

    /// Sets it, unless it is set to that time already.
    pub fn set(&mut self, deadline: Instant) {
        if self.at.replace(deadline) != Some(deadline)
            && let Some(at) = self.clock.timer(deadline)
        {
            self.sleep.as_mut().reset(at);
        }
    }

    /// Whether it has rung. It rings once. A deadline of [`Instant::ZERO`] does not wait for the runtime's next millisecond.
    pub fn has_rung(&mut self, cx: &mut Context<'_>) -> bool {
        let has_rung = match self.at {
            None | Some(Instant::NEVER) => false,
            Some(Instant::ZERO) => true,
            Some(_) => self.sleep.as_mut().poll(cx).is_ready(),
        };
        if has_rung {
            self.at = None;
        }
        has_rung
    }
}
