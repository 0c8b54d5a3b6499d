//! Finds out whether a member can serve, as the input of [`replica::Availability`].
//!
//! A slow sync or a snapshot transfer is only a suspicion, because a member applies entries before it has synced them. A
//! linearizable read settles it: the member is impaired for as long as its own read does not complete.

use crate::StartupState;
use core::time::Duration;
use replica::{Impairment, SUSPECT_SYNC_AGE};

/// The grace period before a withdrawal, in election timeouts, and its minimum.
const GRACE_TIMEOUTS: u32 = 3;
const GRACE_MIN: Duration = Duration::from_secs(3);
/// Age of a pending flush from which the disk counts as stalled even if reads succeed: the backlog blocks writes long before it
/// blocks reads. It exceeds the largest flush on a slow disk.
const HUNG_DATA_SYNC_AGE: Duration = Duration::from_secs(30);

/// One sample of a member's state.
#[derive(Clone, Copy, Debug)]
pub struct Symptoms {
    pub phase: StartupState,
    pub is_removed: bool,
    /// See [`crate::SpaceAction::Suspend`].
    pub is_suspended: bool,
    /// The age of the pending sync of the log.
    pub sync_age: Duration,
    /// The age of the pending flush to the data file.
    pub data_sync_age: Duration,
    pub needs_snapshot: bool,
    /// Whether the member's own read has completed since the last sample.
    pub has_read: bool,
}

/// The state between two samples.
#[derive(Debug, Default)]
pub struct ImpairmentDetector {
    suspicion: Option<Impairment>,
}

impl ImpairmentDetector {
    /// The argument of [`replica::Availability::new`]. It outlasts an election, during which no member completes a read.
    pub fn grace(election_timeout: Duration) -> Duration {
        (election_timeout * GRACE_TIMEOUTS).max(GRACE_MIN)
    }

    pub fn sample(&mut self, symptoms: Symptoms) -> Option<Impairment> {
        let confirmed = self.suspicion.filter(|_| !symptoms.has_read);
        let is_behind = symptoms.is_suspended || symptoms.needs_snapshot || confirmed.is_some();
        self.suspicion = if symptoms.sync_age.max(symptoms.data_sync_age) >= SUSPECT_SYNC_AGE {
            Some(Impairment::DiskStalled)
        } else {
            is_behind.then_some(Impairment::CatchingUp)
        };

        match symptoms.phase {
            _ if symptoms.is_removed => Some(Impairment::Removed),
            _ if symptoms.is_suspended => Some(Impairment::DiskFull),
            StartupState::Repairing => Some(Impairment::Repairing),
            StartupState::Serving if symptoms.data_sync_age >= HUNG_DATA_SYNC_AGE => Some(Impairment::DiskStalled),
            StartupState::Serving => confirmed,
            _ => Some(Impairment::CatchingUp),
        }
    }

    /// Whether the driver must keep a linearizable read in flight.
    pub fn needs_read(&self) -> bool {
        self.suspicion.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use replica::Impairment::{CatchingUp, DiskFull, DiskStalled};

    const HEALTHY: Symptoms = Symptoms {
        phase: StartupState::Serving,
        is_removed: false,
        is_suspended: false,
        sync_age: Duration::ZERO,
        data_sync_age: Duration::ZERO,
        needs_snapshot: false,
        has_read: false,
    };

    #[test]
    fn stalled_member_is_impaired_only_while_its_reads_hang() {
        let mut detector = ImpairmentDetector::default();
        let sample = |has_read| detector.sample(Symptoms { sync_age: SUSPECT_SYNC_AGE, has_read, ..HEALTHY });
        assert_eq!([false, true, false, true].map(sample), [None, None, Some(DiskStalled), None]);
    }

    #[test]
    fn stalled_data_disk_impairs_a_member_if_its_reads_hang_or_the_stall_lasts() {
        let mut detector = ImpairmentDetector::default();
        let sample = |(age, has_read)| detector.sample(Symptoms { data_sync_age: Duration::from_secs(age), has_read, ..HEALTHY });
        let samples = [(1, false), (2, false), (29, true), (30, true), (0, true)];
        assert_eq!(samples.map(sample), [None, Some(DiskStalled), None, Some(DiskStalled), None]);
    }

    #[test]
    fn resumed_member_is_impaired_until_it_completes_a_read() {
        let mut detector = ImpairmentDetector::default();
        let samples = [Symptoms { is_suspended: true, ..HEALTHY }, HEALTHY, HEALTHY, Symptoms { has_read: true, ..HEALTHY }];
        assert_eq!(samples.map(|symptoms| detector.sample(symptoms)), [Some(DiskFull), Some(CatchingUp), Some(CatchingUp), None]);
        assert!(!detector.needs_read());
    }
}
