//! Auto-compaction: the leader compacts history older than a number of revisions or a period of
//! time.
//!
//! It works as in etcd (server/etcdserver/api/v3compactor). Every member samples the revision
//! regularly, so a new leader knows the past revisions. Only the leader compacts.
//!
//! ```text
//!   revision  every 5 minutes, compacts at the current revision minus the retention
//!   periodic  samples ten times per interval, where interval = min(retention, 1 h); after the first retention period, compacts
//!             once per interval at the oldest sample, whose age is the retention plus one sampling interval
//! ```

use crate::config::Retention;
use crate::shared::handle::{Operation, ReplicaHandle};
use crate::shared::status::SharedStatus;
use consensus::Role;
use keyspace::{Command, CompactRequest, KeyspaceError, Query, RangeRequest};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;
use tracing::{info, warn};

/// Interval between compactions in revision mode.
const REVISION_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// Maximum interval between compactions in periodic mode.
const PERIOD_INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);
/// Number of revision samples per compaction interval.
const SAMPLES_PER_INTERVAL: u32 = 10;

/// Decides when to compact, and at which revision. The caller supplies the time.
#[derive(Debug)]
enum Compactor {
    Revision {
        retention: u64,
        /// Revision of the last compaction, to avoid compacting an idle store again.
        last: i64,
    },
    Periodic {
        period: Duration,
        /// Sampled revisions, oldest first.
        samples: VecDeque<i64>,
        /// Time of the last compaction; initially the start time.
        last: Duration,
        /// Delay until the next compaction; initially the full retention period.
        interval: Duration,
    },
}

impl Compactor {
    /// `now` is relative to an arbitrary origin, and `revision` is the current revision.
    fn new(retention: Retention, now: Duration, revision: i64) -> Compactor {
        match retention {
            Retention::Revisions(retention) => Compactor::Revision { retention, last: 0 },
            Retention::Period(period) => Compactor::Periodic {
                period,
                samples: VecDeque::from([revision]),
                last: now,
                interval: period,
            },
        }
    }

    fn sample_interval(&self) -> Duration {
        match self {
            Compactor::Revision { .. } => REVISION_INTERVAL,
            Compactor::Periodic { period, .. } => {
                (*period).min(PERIOD_INTERVAL_MAX) / SAMPLES_PER_INTERVAL
            }
        }
    }

    /// Returns the revision to compact at, if a compaction is due.
    fn due_revision(&self, now: Duration, is_leader: bool, revision: i64) -> Option<i64> {
        match self {
            _ if !is_leader => None,
            Compactor::Revision { retention, last } => {
                let target = revision.checked_sub_unsigned(*retention)?;
                (target > 0 && target != *last).then_some(target)
            }
            Compactor::Periodic { last, interval, .. } if now.saturating_sub(*last) < *interval => {
                None
            }
            Compactor::Periodic { samples, .. } => samples.front().copied(),
        }
    }

    /// Records that the history is compacted at `target`, by this request or an earlier one.
    fn record_compaction(&mut self, now: Duration, target: i64) {
        match self {
            Compactor::Revision { last, .. } => *last = target,
            Compactor::Periodic { last, .. } => *last = now,
        }
    }

    /// Records the current revision at the end of a tick.
    fn record_sample(&mut self, attempted: bool, revision: i64) {
        let sample_interval = self.sample_interval();
        let Compactor::Periodic { period, samples, interval, .. } = self else { return };
        if attempted {
            *interval = (*period).min(PERIOD_INTERVAL_MAX);
        }
        samples.push_back(revision);
        let samples_max = usize::try_from(period.as_nanos() / sample_interval.as_nanos().max(1))
            .unwrap_or(usize::MAX)
            .saturating_add(1);
        while samples.len() > samples_max {
            samples.pop_front();
        }
    }
}

/// Runs auto-compaction for the lifetime of the member.
pub(crate) async fn run(handle: ReplicaHandle, shared_status: SharedStatus, retention: Retention) {
    let start = Instant::now();
    let mut compactor = Compactor::new(retention, Duration::ZERO, shared_status.revision());
    loop {
        tokio::time::sleep(compactor.sample_interval()).await;
        let target = compactor.due_revision(
            start.elapsed(),
            shared_status.status().role == Role::Leader,
            shared_status.revision(),
        );
        if let Some(target) = target
            && compact(&handle, target).await
        {
            compactor.record_compaction(start.elapsed(), target);
        }
        compactor.record_sample(target.is_some(), shared_status.revision());
    }
}

/// Proposes a compaction. Returns false if it must be retried.
async fn compact(handle: &ReplicaHandle, revision: i64) -> bool {
    // Revisions that a restore has skipped read as compacted. They must not count toward the
    // retention.
    let read =
        RangeRequest { key: "\0".into(), revision, count_only: true, ..RangeRequest::default() };
    if matches!(
        handle.request(Operation::LocalRead(Query::Range(read))).await,
        Ok(Err(KeyspaceError::Compacted))
    ) {
        return true;
    }

    match handle
        .request(Operation::Write(Command::Compact(CompactRequest {
            revision,
            ..CompactRequest::default()
        })))
        .await
    {
        Ok(Ok(_)) => {
            info!(revision, "completed auto-compaction");
            true
        }
        Ok(Err(KeyspaceError::Compacted)) => true,
        Ok(Err(error)) => {
            warn!(%error, revision, "auto-compaction failed; will retry");
            false
        }
        Err(reason) => {
            warn!(?reason, revision, "auto-compaction failed; will retry");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::handle::RequestOutcome;
    use consensus::{Position, StateMachine};
    use keyspace::{Keyspace, PutRequest};

    const MINUTE: Duration = Duration::from_secs(60);

    /// Simulates a store that gains one revision per minute. Returns the (minute, revision) of each
    /// compaction.
    fn compactions(
        retention: Retention,
        minutes: u32,
        is_leader: impl Fn(u32) -> bool,
    ) -> Vec<(u32, i64)> {
        let revision = |now: Duration| 1 + (now.as_secs() / 60) as i64;
        let mut compactor = Compactor::new(retention, Duration::ZERO, 1);
        let mut now = Duration::ZERO;
        let mut done = Vec::new();
        while now + compactor.sample_interval() <= MINUTE * minutes {
            now += compactor.sample_interval();
            let minute = (now.as_secs() / 60) as u32;
            let target = compactor.due_revision(now, is_leader(minute), revision(now));
            if let Some(target) = target {
                compactor.record_compaction(now, target);
                done.push((minute, target));
            }
            compactor.record_sample(target.is_some(), revision(now));
        }
        done
    }

    #[test]
    fn one_hour_retention_compacts_hourly_at_oldest_sample() {
        assert_eq!(
            compactions(Retention::Period(60 * MINUTE), 190, |_| true),
            [(60, 1), (120, 55), (180, 115)]
        );
    }

    #[test]
    fn ten_minute_retention_compacts_every_ten_minutes() {
        assert_eq!(
            compactions(Retention::Period(10 * MINUTE), 35, |_| true),
            [(10, 1), (20, 10), (30, 20)]
        );
    }

    #[test]
    fn two_hour_retention_waits_then_compacts_hourly() {
        assert_eq!(
            compactions(Retention::Period(120 * MINUTE), 250, |_| true),
            [(120, 1), (180, 55), (240, 115)]
        );
    }

    #[test]
    fn revision_mode_compacts_every_five_minutes_unless_idle() {
        assert_eq!(
            compactions(Retention::Revisions(10), 20, |_| true),
            [(10, 1), (15, 6), (20, 11)]
        );
        let mut compactor = Compactor::new(Retention::Revisions(10), Duration::ZERO, 1);
        assert_eq!(compactor.due_revision(MINUTE, true, 100), Some(90));
        compactor.record_compaction(MINUTE, 90);
        assert_eq!(compactor.due_revision(MINUTE, true, 100), None);
        assert_eq!(compactor.due_revision(MINUTE, true, 101), Some(91));
    }

    #[test]
    fn new_leader_uses_samples_taken_as_follower() {
        assert_eq!(
            compactions(Retention::Period(60 * MINUTE), 130, |minute| minute > 100),
            [(102, 37)]
        );
        assert_eq!(
            compactions(Retention::Revisions(10), 20, |minute| minute > 10),
            [(15, 6), (20, 11)]
        );
    }

    fn apply(keyspace: &mut Keyspace, command: Command) -> RequestOutcome {
        let position = Position::new(1, keyspace.applied().index + 1);
        RequestOutcome::Applied(position, keyspace.apply(position, command, &mut Vec::new()))
    }

    /// Runs one auto-compaction, and returns whether revision 2 is still readable.
    async fn keeps_first_write(keyspace: &mut Keyspace, target: i64) -> bool {
        let (requests_tx, mut requests) = tokio::sync::mpsc::unbounded_channel();
        let compactor =
            async move { assert!(compact(&ReplicaHandle::new(requests_tx), target).await) };
        let replica = async {
            while let Some(request) = requests.recv().await {
                let outcome = match request.operation {
                    Operation::LocalRead(query) => {
                        RequestOutcome::Read(keyspace.applied(), keyspace.read(query))
                    }
                    Operation::Write(command) => apply(keyspace, command),
                    other => panic!("unexpected operation: {other:?}"),
                };
                request.response_tx.send(outcome).unwrap();
            }
        };
        tokio::join!(compactor, replica);
        keyspace
            .read(Query::Range(RangeRequest {
                key: "key".into(),
                revision: 2,
                ..RangeRequest::default()
            }))
            .is_ok()
    }

    #[tokio::test]
    async fn skipped_revisions_do_not_count_toward_the_retention() {
        let put = || Command::Put(PutRequest { key: "key".into(), ..PutRequest::default() });
        let mut keyspace = Keyspace::new();
        for command in [put(), put(), Command::SkipRevisions { to: 1000 }, put()] {
            apply(&mut keyspace, command);
        }
        assert!(keeps_first_write(&mut keyspace, 999).await);
        assert!(!keeps_first_write(&mut keyspace, 1000).await);
    }

    #[test]
    fn failed_compaction_is_retried_on_next_tick() {
        let retention = Retention::Period(10 * MINUTE);
        let mut compactor = Compactor::new(retention, Duration::ZERO, 1);
        for minute in 1..=12i64 {
            let target = compactor.due_revision(MINUTE * minute as u32, true, 1 + minute);
            let expected = match minute {
                10 => Some(1),
                11 => Some(1),
                12 => Some(2),
                _ => None,
            };
            assert_eq!(target, expected, "in minute {minute}");
            compactor.record_sample(target.is_some(), 1 + minute);
        }
    }
}
