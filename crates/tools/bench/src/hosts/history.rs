//! The writes of a run, from which all its measurements are derived.

use crate::failover_report::{milliseconds, min_median_max};
use crate::writes::WriteOutcome;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

pub(super) struct History {
    outcomes: mpsc::UnboundedReceiver<WriteOutcome>,
    /// In order of completion.
    acks: Vec<WriteOutcome>,
    failures: Vec<WriteOutcome>,
}

impl History {
    pub(super) fn new(outcomes: mpsc::UnboundedReceiver<WriteOutcome>) -> History {
        History { outcomes, acks: Vec::new(), failures: Vec::new() }
    }

    /// Waits until `count` members have acknowledged a write sent after `since`. Returns how long
    /// after `since` they had.
    pub(super) async fn wait_for_members(
        &mut self,
        count: usize,
        since: Instant,
        timeout: Duration,
    ) -> Option<Duration> {
        let mut members = BTreeSet::new();
        loop {
            let outcome = tokio::time::timeout_at((since + timeout).into(), self.outcomes.recv())
                .await
                .ok()??;
            if outcome.result.is_ok() {
                members.extend((outcome.sent >= since).then_some(outcome.member));
                let elapsed = outcome.completed.saturating_duration_since(since);
                self.acks.push(outcome);
                if members.len() >= count {
                    return Some(elapsed);
                }
            } else {
                self.failures.push(outcome);
            }
        }
    }

    /// The longest time without an acknowledgement, from the last one before `start` until `end`.
    pub(super) fn longest_gap(&mut self, start: Instant, end: Instant) -> Duration {
        let (before, after) = self.split_at(start);
        let times: Vec<Instant> =
            before.last().into_iter().chain(after).map(|ack| ack.completed).chain([end]).collect();
        times
            .windows(2)
            .map(|pair| pair[1].saturating_duration_since(pair[0]))
            .max()
            .unwrap_or_default()
    }

    /// Counts the terms or epochs that first appeared after `start`.
    pub(super) fn leader_changes(&mut self, start: Instant) -> usize {
        let epochs = |acks: &[WriteOutcome]| {
            acks.iter().flat_map(|ack| &ack.result).copied().collect::<BTreeSet<u64>>()
        };
        let (before, after) = self.split_at(start);
        epochs(after).difference(&epochs(before)).count()
    }

    /// The errors of the writes that were sent in `period` to a member other than `victim`. It
    /// omits those that were still pending at `next_victim` when the next round disrupted it.
    pub(super) fn write_errors(
        &mut self,
        period: &Range<Instant>,
        victim: usize,
        next_victim: Option<usize>,
    ) -> Vec<String> {
        self.receive();
        let failures = self
            .failures
            .iter()
            .filter(|write| write.member != victim && period.contains(&write.sent));
        let failures = failures
            .filter(|write| Some(write.member) != next_victim || write.completed < period.end);
        failures.filter_map(|write| write.result.clone().err()).collect()
    }

    pub(super) fn median_write_ms(&mut self, start: Instant) -> u64 {
        let latencies: Vec<u64> = self
            .split_at(start)
            .1
            .iter()
            .map(|ack| milliseconds(ack.completed - ack.sent))
            .collect();
        min_median_max(&latencies).map_or(0, |[_, median, _]| median)
    }

    /// Counts the writes that were acknowledged before `read_at`, and those of them that any of the
    /// members' key lists lacks.
    pub(super) fn acknowledged_and_lost(
        &mut self,
        read_at: Instant,
        stored: &[BTreeSet<String>],
    ) -> (usize, usize) {
        let (acks, _) = self.split_at(read_at);
        (
            acks.len(),
            acks.iter().filter(|ack| stored.iter().any(|keys| !keys.contains(&ack.key))).count(),
        )
    }

    fn split_at(&mut self, time: Instant) -> (&[WriteOutcome], &[WriteOutcome]) {
        self.receive();
        self.acks.split_at(self.acks.partition_point(|ack| ack.completed < time))
    }

    fn receive(&mut self) {
        while let Ok(outcome) = self.outcomes.try_recv() {
            if outcome.result.is_ok() { &mut self.acks } else { &mut self.failures }.push(outcome);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn measurements_separate_acknowledged_and_failed_writes() {
        let origin = Instant::now();
        let ms = Duration::from_millis;
        let at = |offset| origin + ms(offset);
        let (sender, receiver) = mpsc::unbounded_channel();
        for (key, member, sent, completed, result) in [
            ("a", 0, 80, 90, Ok(2)),
            ("b", 1, 110, 200, Err("leader changed".to_owned())),
            ("c", 1, 95, 390, Ok(4)),
            ("d", 2, 150, 400, Ok(4)),
            ("e", 1, 410, 420, Ok(4)),
        ] {
            sender
                .send(WriteOutcome {
                    member,
                    key: key.to_owned(),
                    sent: at(sent),
                    completed: at(completed),
                    result,
                })
                .unwrap();
        }
        let mut history = History::new(receiver);
        assert_eq!(
            history.wait_for_members(2, at(100), ms(60_000)).await,
            Some(ms(320)),
            "c was sent too early"
        );
        assert_eq!(
            (history.longest_gap(at(100), at(500)), history.longest_gap(at(100), at(920))),
            (ms(300), ms(500))
        );
        assert_eq!((history.leader_changes(at(100)), history.leader_changes(at(395))), (1, 0));
        assert_eq!(
            [(100, 0), (100, 1), (111, 0)].map(|(start, leader)| history
                .write_errors(&(at(start)..at(500)), leader, Some(1))
                .concat()),
            ["leader changed", "", ""]
        );
        assert_eq!(
            [1, 2].map(|next| history.write_errors(&(at(100)..at(150)), 0, Some(next)).len()),
            [0, 1]
        );
        let stored = ["acd", "ad"].map(|keys| keys.chars().map(String::from).collect());
        assert_eq!(history.acknowledged_and_lost(at(410), &stored), (3, 1));
    }
}
