//! Auto-compaction: the leader compacts history older than a number of revisions or a period of time.
//!
//! It works as in etcd (server/etcdserver/api/v3compactor). Every member samples the revision regularly, so a new leader knows
//! the past revisions. Only the leader compacts.
//!
//! ```text
//!   revision  every 5 minutes, compacts at the current revision minus the retention
//!   periodic  samples ten times per interval, where interval = min(retention, 1 h); after the first retention period, compacts
//!             once per interval at the oldest sample, whose age is the retention plus one sampling interval
//! ```

use crate::config::Retention;
use crate::shared::handle::{Operation, ReplicaHandle};
use crate::shared::status::StatusBoard;
use consensus::Role;
use keyspace::{Command, CompactRequest, KeyspaceError};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;
use tracing::{info, warn};

/// Interval between compactions in revision mode.
const REVISION_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// Maximum interval between compactions in periodic mode.
const PERIOD_INTERVAL_MAX: Duration = Duration::from_secs(60 * 60);
/// Number of revision samples per compaction interval.
const LOOKS: u32 = 10;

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
        looks: VecDeque<i64>,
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
            Retention::Period(period) => {
                Compactor::Periodic { period, looks: VecDeque::from([revision]), last: now, interval: period }
            }
        }
    }

    fn pause(&self) -> Duration {
        match self {
            Compactor::Revision { .. } => REVISION_INTERVAL,
            Compactor::Periodic { period, .. } => (*period).min(PERIOD_INTERVAL_MAX) / LOOKS,
        }
    }

    /// Returns the revision to compact at, if a compaction is due.
    fn look(&self, now: Duration, leads: bool, revision: i64) -> Option<i64> {
        match self {
            _ if !leads => None,
            Compactor::Revision { retention, last } => {
                let at = revision.checked_sub_unsigned(*retention)?;
                (at > 0 && at != *last).then_some(at)
            }
            Compactor::Periodic { last, interval, .. } if now.saturating_sub(*last) < *interval => None,
            Compactor::Periodic { looks, .. } => looks.front().copied(),
        }
    }

    /// Records that the history is compacted at `target`, by this request or an earlier one.
    fn compacted(&mut self, now: Duration, at: i64) {
        match self {
            Compactor::Revision { last, .. } => *last = at,
            Compactor::Periodic { last, .. } => *last = now,
        }
    }

    /// Records the current revision at the end of a tick.
    fn note(&mut self, tried: bool, revision: i64) {
        let pause = self.pause();
        let Compactor::Periodic { period, looks, interval, .. } = self else { return };
        if tried {
            *interval = (*period).min(PERIOD_INTERVAL_MAX);
        }
        looks.push_back(revision);
        let kept = usize::try_from(period.as_nanos() / pause.as_nanos().max(1)).unwrap_or(usize::MAX).saturating_add(1);
        while looks.len() > kept {
            looks.pop_front();
        }
    }
}

/// Runs auto-compaction for the lifetime of the member.
pub(crate) async fn run(handle: ReplicaHandle, board: StatusBoard, retention: Retention) {
    let beginning = Instant::now();
    let mut compactor = Compactor::new(retention, Duration::ZERO, board.revision());
    loop {
        tokio::time::sleep(compactor.pause()).await;
        let at = compactor.look(beginning.elapsed(), board.status().role == Role::Leader, board.revision());
        if let Some(at) = at
            && compact(&handle, at).await
        {
            compactor.compacted(beginning.elapsed(), at);
        }
        compactor.note(at.is_some(), board.revision());
    }
}

/// Proposes a compaction. Returns false if it must be retried.
async fn compact(handle: &ReplicaHandle, revision: i64) -> bool {
    match handle.ask(Operation::Write(Command::Compact(CompactRequest { revision, ..CompactRequest::default() }))).await {
        Ok(Ok(_)) => {
            info!(revision, "completed auto-compaction");
            true
        }
        Ok(Err(KeyspaceError::Compacted)) => true,
        Ok(Err(error)) => {
            warn!(%error, revision, "auto-compaction failed; will retry");
            false
        }
        Err(why) => {
            warn!(?why, revision, "auto-compaction failed; will retry");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    /// Simulates a store that gains one revision per minute. Returns the (minute, revision) of each compaction.
    fn compactions(retention: Retention, minutes: u32, leads: impl Fn(u32) -> bool) -> Vec<(u32, i64)> {
        let revision = |now: Duration| 1 + (now.as_secs() / 60) as i64;
        let mut compactor = Compactor::new(retention, Duration::ZERO, 1);
        let (mut now, mut done) = (Duration::ZERO, Vec::new());
        while now + compactor.pause() <= MINUTE * minutes {
            now += compactor.pause();
            let minute = (now.as_secs() / 60) as u32;
            let at = compactor.look(now, leads(minute), revision(now));
            if let Some(at) = at {
                compactor.compacted(now, at);
                done.push((minute, at));
            }
            compactor.note(at.is_some(), revision(now));
        }
        done
    }

    #[test]
    fn behind_an_hour_it_compacts_every_hour_at_the_oldest_revision_seen() {
        assert_eq!(compactions(Retention::Period(60 * MINUTE), 190, |_| true), [(60, 1), (120, 55), (180, 115)]);
    }

    #[test]
    fn behind_ten_minutes_it_compacts_every_ten_minutes() {
        assert_eq!(compactions(Retention::Period(10 * MINUTE), 35, |_| true), [(10, 1), (20, 10), (30, 20)]);
    }

    #[test]
    fn behind_two_hours_it_waits_two_hours_and_then_compacts_every_hour() {
        assert_eq!(compactions(Retention::Period(120 * MINUTE), 250, |_| true), [(120, 1), (180, 55), (240, 115)]);
    }

    #[test]
    fn behind_revisions_it_compacts_every_five_minutes_if_there_is_anything_new() {
        assert_eq!(compactions(Retention::Revisions(10), 20, |_| true), [(10, 1), (15, 6), (20, 11)]);
        let mut compactor = Compactor::new(Retention::Revisions(10), Duration::ZERO, 1);
        assert_eq!(compactor.look(MINUTE, true, 100), Some(90));
        compactor.compacted(MINUTE, 90);
        assert_eq!(compactor.look(MINUTE, true, 100), None);
        assert_eq!(compactor.look(MINUTE, true, 101), Some(91));
    }

    #[test]
    fn who_comes_to_lead_goes_on_where_the_leader_before_would_have() {
        assert_eq!(compactions(Retention::Period(60 * MINUTE), 130, |minute| minute > 100), [(102, 37)]);
        assert_eq!(compactions(Retention::Revisions(10), 20, |minute| minute > 10), [(15, 6), (20, 11)]);
    }

    #[test]
    fn what_failed_is_tried_again_at_the_next_look() {
        let retention = Retention::Period(10 * MINUTE);
        let mut compactor = Compactor::new(retention, Duration::ZERO, 1);
        for minute in 1..=12i64 {
            let at = compactor.look(MINUTE * minute as u32, true, 1 + minute);
            let expected = match minute {
                10 => Some(1),
                11 => Some(1),
                12 => Some(2),
                _ => None,
            };
            assert_eq!(at, expected, "in minute {minute}");
            compactor.note(at.is_some(), 1 + minute);
        }
    }
}
