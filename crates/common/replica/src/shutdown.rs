//! The order of a graceful shutdown. Each step ends when it is finished, or at its timeout.
//!
//! ```text
//!   transfer leadership ──▶ close the client ports and drain ──▶ flush ──▶ exit
//! ```
//!
//! The transfer comes first, while this member still serves: its pending writes then complete, and
//! no election timeout passes.

use consensus::Instant;
use core::time::Duration;

/// A product's timeouts.
#[derive(Clone, Copy, Debug)]
pub struct ShutdownPlan {
    /// `None` skips the transfer.
    pub transfer_timeout: Option<Duration>,
    /// Maximum time to wait for the transfer's result after stepping down.
    pub successor_timeout: Duration,
    pub drain_timeout: Duration,
    /// Pending requests extend the drain up to this time.
    pub pending_timeout: Duration,
    /// `None` skips the flush.
    pub flush_timeout: Option<Duration>,
}

/// A step that the driver starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShutdownStep {
    TransferLeadership,
    /// Accept no more clients, and close each connection once it has its responses.
    DrainClients,
    /// Write what speeds up the next start.
    Flush,
    Exit,
}

/// The member's state.
#[derive(Clone, Copy, Debug)]
pub struct ShutdownView {
    pub is_leader: bool,
    pub has_pending_requests: bool,
    /// Whether the step that was started last has finished.
    pub is_step_finished: bool,
}

/// A shutdown in progress.
#[derive(Debug)]
pub struct Shutdown {
    plan: ShutdownPlan,
    /// The current step, and its start.
    step: Option<(ShutdownStep, Instant)>,
    stepped_down_at: Option<Instant>,
    /// The last time at which pending requests extended the drain.
    pending_at: Instant,
}

impl Shutdown {
    /// Maximum interval between calls of [`Shutdown::poll`].
    pub const POLL_INTERVAL: Duration = Duration::from_millis(10);

    pub fn new(plan: ShutdownPlan) -> Shutdown {
        Shutdown { plan, step: None, stepped_down_at: None, pending_at: Instant::ZERO }
    }

    /// The step that was started last.
    pub fn step(&self) -> Option<ShutdownStep> {
        self.step.map(|(step, _)| step)
    }

    /// Returns the next step, if the current one is over.
    pub fn poll(&mut self, now: Instant, view: ShutdownView) -> Option<ShutdownStep> {
        if !view.is_step_finished
            && self.step.is_some_and(|(step, start)| now < self.deadline(now, step, start, view))
        {
            return None;
        }

        let next = match self.step() {
            None if view.is_leader && self.plan.transfer_timeout.is_some() => {
                ShutdownStep::TransferLeadership
            }
            None | Some(ShutdownStep::TransferLeadership) => ShutdownStep::DrainClients,
            Some(ShutdownStep::DrainClients) if self.plan.flush_timeout.is_some() => {
                ShutdownStep::Flush
            }
            Some(_) => ShutdownStep::Exit,
        };
        self.step = Some((next, now));
        Some(next)
    }

    fn deadline(
        &mut self,
        now: Instant,
        step: ShutdownStep,
        start: Instant,
        view: ShutdownView,
    ) -> Instant {
        let ShutdownPlan {
            transfer_timeout,
            successor_timeout,
            drain_timeout,
            pending_timeout,
            flush_timeout,
        } = self.plan;
        match step {
            ShutdownStep::TransferLeadership => {
                self.stepped_down_at = self.stepped_down_at.or((!view.is_leader).then_some(now));
                let for_successor =
                    self.stepped_down_at.map_or(Instant::NEVER, |at| at + successor_timeout);
                for_successor.min(start + transfer_timeout.unwrap_or_default())
            }
            ShutdownStep::DrainClients => {
                // The last responses need time to leave.
                if view.has_pending_requests && now < start + pending_timeout {
                    self.pending_at = now;
                }
                (start.max(self.pending_at) + drain_timeout)
                    .min(start + pending_timeout.max(drain_timeout))
            }
            ShutdownStep::Flush => start + flush_timeout.unwrap_or_default(),
            ShutdownStep::Exit => start,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::ShutdownStep::*;
    use super::*;
    use alloc::vec::Vec;

    /// The second at which each step starts, if none finishes, and the member leads and has
    /// requests until these seconds.
    fn steps(leads_until: u64, pending_until: u64) -> Vec<(u64, ShutdownStep)> {
        let seconds = Duration::from_secs;
        let mut shutdown = Shutdown::new(ShutdownPlan {
            transfer_timeout: Some(seconds(5)),
            successor_timeout: seconds(1),
            drain_timeout: seconds(2),
            pending_timeout: seconds(7),
            flush_timeout: Some(seconds(3)),
        });
        let mut poll = |second| {
            let view = ShutdownView {
                is_leader: second < leads_until,
                has_pending_requests: second < pending_until,
                is_step_finished: false,
            };
            Some((second, shutdown.poll(Instant::ZERO + seconds(second), view)?))
        };
        let mut steps: Vec<_> = (0..30).filter_map(&mut poll).collect();
        steps.dedup_by_key(|(_, step)| *step);
        steps
    }

    #[test]
    fn every_step_ends_at_its_timeout() {
        assert_eq!(steps(0, 0), [(0, DrainClients), (2, Flush), (5, Exit)]);
        assert_eq!(
            steps(2, 0),
            [(0, TransferLeadership), (3, DrainClients), (5, Flush), (8, Exit)]
        );
        assert_eq!(
            steps(99, 99),
            [(0, TransferLeadership), (5, DrainClients), (12, Flush), (15, Exit)]
        );
    }
}
