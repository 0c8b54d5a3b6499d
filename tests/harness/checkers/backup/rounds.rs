//! Checks the backup after each round of faults.
//!
//! No round may leave a gap. A member drops unarchived entries only if its disk is nearly full, its
//! log is corrupt, it installs a snapshot, or the backlog exceeds 1 GiB. A gap needs one of these
//! on every member at once, and no round does that.

use super::{complete, point, ranges, restore, version_of, wait_until_healthy, write};
use crate::harness::ledger::Acknowledged;
use crate::harness::report::{Finding, Outcome, Report};
use crate::harness::{Cluster, Fault};
use consensus::Rng;
use jiff::Timestamp;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Maximum error of a restore by time, without and with a clock fault.
const TOLERANCE: Duration = Duration::from_secs(1);
const CLOCK_FAULT_TOLERANCE: Duration = Duration::from_secs(3);
const POINTS_PER_ROUND: usize = 2;
/// The number of restores by time within a round. One more is for a moment after it.
const TIMES_PER_ROUND: u32 = 3;
/// Minimum number of restores by time for a verdict on their success. A single fault may hide all
/// times of its round.
const JUDGED_TIMES_MIN: usize = 16;

pub struct BackupChecker {
    rng: Rng,
    /// The archive's last version before the first round, and before the current one.
    first_version: u64,
    round_version: u64,
    restored_times: usize,
    rejected_times: usize,
}

impl BackupChecker {
    /// Waits for the first base snapshot.
    pub fn start(cluster: &Cluster) -> BackupChecker {
        // An ensemble without a transaction has nothing to archive.
        let version = write(cluster, 1);
        BackupChecker {
            rng: Rng::new(1),
            first_version: version,
            round_version: version,
            restored_times: 0,
            rejected_times: 0,
        }
    }

    /// Adds the findings for a round whose `faults` are repaired, and whose writers have finished.
    pub fn check(&mut self, cluster: &Cluster, faults: &[Fault], report: &mut Report) {
        // A wait that times out would discard the evidence.
        if report.findings.keys().any(|finding| finding.outcome.breaks_guarantee()) {
            return;
        }

        let has_clock_fault = faults.iter().any(|fault| matches!(fault, Fault::ClockStep(_)));
        match self
            .check_round(cluster, if has_clock_fault { CLOCK_FAULT_TOLERANCE } else { TOLERANCE })
        {
            Ok(()) => wait_until_healthy(cluster),
            Err(finding) => report.add(finding.outcome, finding.subject),
        }
    }

    /// Most restores by time have succeeded.
    pub fn finish(self) -> Result<(), Finding> {
        let total = self.restored_times + self.rejected_times;
        let subject = format!("{} of {total} restores by time succeeded", self.restored_times);
        println!("{subject}");

        if total < JUDGED_TIMES_MIN || self.restored_times > self.rejected_times {
            return Ok(());
        }
        Err(Finding { outcome: Outcome::CorruptFile, subject })
    }

    fn check_round(&mut self, cluster: &Cluster, tolerance: Duration) -> Result<(), Finding> {
        let mut writes = cluster.ledger.acknowledged();
        writes.retain(|write| write.version > self.round_version);
        let times = self.sample_times(&writes);
        self.round_version = write(cluster, 1);

        complete(cluster)?;
        if ranges(cluster).iter().all(|range| version_of(&range["from"]) > self.first_version) {
            return Err(Finding {
                outcome: Outcome::LostWrite,
                subject: "the archive has lost its oldest points".to_owned(),
            });
        }

        for _ in 0..POINTS_PER_ROUND {
            point(cluster, writes[self.rng.below(writes.len() as u64) as usize].version, false)?;
        }
        times.into_iter().try_for_each(|time| self.check_time(cluster, time, tolerance))
    }

    /// A random moment in each equal part of the round, and the current time.
    fn sample_times(&mut self, writes: &[Acknowledged]) -> Vec<Timestamp> {
        let start = writes.iter().map(|write| write.start).min().expect("the round has writes");
        let end = writes.iter().map(|write| write.end).max().expect("the round has writes");
        let part = end.duration_since(start).unsigned_abs() / TIMES_PER_ROUND;

        let within = (0..TIMES_PER_ROUND)
            .map(|number| start + self.rng.between(part * number, part * (number + 1)));
        within.chain([Timestamp::now()]).collect()
    }

    fn check_time(
        &mut self,
        cluster: &Cluster,
        time: Timestamp,
        tolerance: Duration,
    ) -> Result<(), Finding> {
        let expected = versions_at(&cluster.ledger.acknowledged(), time, tolerance);
        match restore(cluster, &format!("--to-time {time}"), expected, false) {
            Ok(()) => self.restored_times += 1,
            Err(finding) if finding.subject.contains("nearest restorable point") => {
                println!("    {}", finding.subject.trim_end());
                self.rejected_times += 1;
            }
            Err(finding) => return Err(finding),
        }
        Ok(())
    }
}

/// The versions that have every write acknowledged before `time`, and none begun after it, within
/// the tolerance.
fn versions_at(
    writes: &[Acknowledged],
    time: Timestamp,
    tolerance: Duration,
) -> RangeInclusive<u64> {
    let last_required =
        writes.iter().filter(|write| write.end < time - tolerance).map(|write| write.version).max();
    let first_excluded = writes
        .iter()
        .filter(|write| write.start > time + tolerance)
        .map(|write| write.version)
        .min();
    last_required.unwrap_or(0)..=first_excluded.map_or(u64::MAX, |version| version - 1)
}

#[test]
fn only_writes_near_a_time_are_optional() {
    let at = |second| Timestamp::from_second(second).unwrap();
    let writes = [(10, 1, 2), (20, 3, 8), (30, 9, 10)];
    let writes = writes.map(|(version, start, end)| Acknowledged {
        version,
        start: at(start),
        end: at(end),
    });
    for (second, expected) in
        [(1, 0..=19), (3, 0..=29), (4, 10..=29), (8, 10..=u64::MAX), (12, 30..=u64::MAX)]
    {
        assert_eq!(versions_at(&writes, at(second), TOLERANCE), expected, "at {second} s");
    }
}
