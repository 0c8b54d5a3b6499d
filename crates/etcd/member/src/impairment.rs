//! Finds out whether a member can serve, as the input of [`replica::Availability`].
//!
//! A member that ran out of disk space is impaired until its own linearizable read completes.

use crate::StartupState;
use core::time::Duration;
use replica::Impairment;

/// The grace period before a withdrawal, in election timeouts, and its minimum.
const GRACE_TIMEOUTS: u32 = 3;
const GRACE_MIN: Duration = Duration::from_secs(3);

/// One sample of a member's state.
#[derive(Clone, Copy, Debug)]
pub struct Symptoms {
    pub phase: StartupState,
    pub is_removed: bool,
    /// See [`crate::SpaceAction::Suspend`].
    pub is_suspended: bool,
    /// Whether the last snapshot did not fit on the disk. The member may since have caught up from
    /// the log.
    pub has_failed_transfer: bool,
    /// Whether the member's own read has completed since the last sample.
    pub has_read: bool,
}

/// The state between two samples.
#[derive(Debug, Default)]
pub struct ImpairmentDetector {
    may_be_behind: bool,
}

impl ImpairmentDetector {
    /// The argument of [`replica::Availability::new`]. It outlasts an election, during which no
    /// member completes a read.
    pub fn grace(election_timeout: Duration) -> Duration {
        (election_timeout * GRACE_TIMEOUTS).max(GRACE_MIN)
    }

    pub fn sample(&mut self, symptoms: Symptoms) -> Option<Impairment> {
        let is_behind = self.may_be_behind && !symptoms.has_read;
        self.may_be_behind = is_behind || symptoms.is_suspended || symptoms.has_failed_transfer;

        match symptoms.phase {
            _ if symptoms.is_removed => Some(Impairment::Removed),
            _ if symptoms.is_suspended => Some(Impairment::DiskFull),
            StartupState::Repairing => Some(Impairment::Repairing),
            _ => is_behind.then_some(Impairment::CatchingUp),
        }
    }

    /// Whether the driver must keep a linearizable read in flight.
    pub fn needs_read(&self) -> bool {
        self.may_be_behind
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::Impairment::{CatchingUp, DiskFull};

    const HEALTHY: Symptoms = Symptoms {
        phase: StartupState::Serving,
        is_removed: false,
        is_suspended: false,
        has_failed_transfer: false,
        has_read: false,
    };

    #[test]
    fn starting_member_is_not_impaired() {
        let mut detector = ImpairmentDetector::default();
        let phases = [StartupState::Replaying, StartupState::Joining, StartupState::Joining];
        assert_eq!(phases.map(|phase| detector.sample(Symptoms { phase, ..HEALTHY })), [None; 3]);
    }

    #[test]
    fn failed_transfer_impairs_a_member_only_while_its_reads_hang() {
        let mut detector = ImpairmentDetector::default();
        let sample =
            |has_read| detector.sample(Symptoms { has_failed_transfer: true, has_read, ..HEALTHY });
        assert_eq!([false, true, false, true].map(sample), [None, None, Some(CatchingUp), None]);
    }

    #[test]
    fn resumed_member_is_impaired_until_it_completes_a_read() {
        let mut detector = ImpairmentDetector::default();
        let samples = [
            Symptoms { is_suspended: true, ..HEALTHY },
            HEALTHY,
            HEALTHY,
            Symptoms { has_read: true, ..HEALTHY },
        ];
        assert_eq!(
            samples.map(|symptoms| detector.sample(symptoms)),
            [Some(DiskFull), Some(CatchingUp), Some(CatchingUp), None]
        );
        assert!(!detector.needs_read());
    }
}
