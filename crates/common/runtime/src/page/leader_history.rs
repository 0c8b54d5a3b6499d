//! The history of leaders.

use serde::Serialize;
use std::collections::VecDeque;

/// How long history is retained, for viewers who open the page later.
const RETENTION_MS: u64 = 120_000;

/// A period with one leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct LeaderPeriod {
    /// Start time, in Unix milliseconds.
    pub from: u64,
    /// End time, or `None` if the period is ongoing.
    pub to: Option<u64>,
    /// The leader's name.
    pub leader: String,
    /// The leader's term or epoch.
    pub era: u64,
}

/// Recent leadership periods. Gaps are times without a leader.
#[derive(Clone, Debug, Default)]
pub struct LeaderHistory(VecDeque<LeaderPeriod>);

impl LeaderHistory {
    /// Records the current leader and its term or epoch, or `None` if there is no leader.
    pub fn record(&mut self, now: u64, leader: Option<(&str, u64)>) {
        let last = self.0.back_mut().filter(|period| period.to.is_none());
        if last.as_ref().map(|period| (period.leader.as_str(), period.era)) != leader {
            if let Some(last) = last {
                last.to = Some(now);
            }
            self.0.extend(leader.map(|(leader, era)| LeaderPeriod {
                from: now,
                to: None,
                leader: leader.to_owned(),
                era,
            }));
        }
        while self.0.front().and_then(|period| period.to).is_some_and(|to| to + RETENTION_MS < now)
        {
            self.0.pop_front();
        }
    }

    /// The retained periods, oldest first.
    pub fn all(&self) -> Vec<LeaderPeriod> {
        self.0.iter().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_leader_periods_and_gaps() {
        let mut history = LeaderHistory::default();
        history.record(1, None);
        history.record(10, Some(("m1", 2)));
        history.record(15, Some(("m1", 2)));
        history.record(20, None);
        history.record(25, None);
        history.record(30, Some(("m2", 3)));
        history.record(40, Some(("m2", 4)));
        let period =
            |from, to, leader: &str, era| LeaderPeriod { from, to, leader: leader.to_owned(), era };
        assert_eq!(
            history.all(),
            [
                period(10, Some(20), "m1", 2),
                period(30, Some(40), "m2", 3),
                period(40, None, "m2", 4)
            ]
        );
        history.record(41 + RETENTION_MS, None);
        assert_eq!(history.all(), [period(40, Some(41 + RETENTION_MS), "m2", 4)]);
    }
}
