//! Formats failover results as text or JSON.

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The measurements of one round, in which the leader is killed once.
#[derive(Clone, Debug)]
pub(super) struct FailoverRound {
    /// Time from the kill to the first acknowledgement of a write sent after it.
    pub(super) first_ack: Duration,
    /// The highest latency of any write, successful or not.
    pub(super) longest_wait: Duration,
    /// Number of writes in flight at the kill or sent after it.
    pub(super) writes: usize,
    /// The number of failed writes, by error message.
    pub(super) errors: BTreeMap<String, usize>,
}

/// The results of all rounds, and the settings used.
pub(super) struct FailoverResults {
    pub(super) peer: String,
    pub(super) hang: bool,
    pub(super) members: u16,
    pub(super) timing: FailureDetectionTimeouts,
    pub(super) rounds: Vec<FailoverRound>,
}

/// The settings, in milliseconds or ticks, that decide how soon a silent leader is detected.
#[derive(Clone, Copy, Debug)]
pub(super) enum FailureDetectionTimeouts {
    Etcd { heartbeat_interval: u64, election_timeout: u64 },
    ZooKeeper { tick_time: u64, sync_limit: u64 },
}

impl fmt::Display for FailureDetectionTimeouts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FailureDetectionTimeouts::Etcd { heartbeat_interval, election_timeout } => {
                write!(
                    f,
                    "heartbeat {heartbeat_interval} ms, election timeout {election_timeout} ms"
                )
            }
            FailureDetectionTimeouts::ZooKeeper { tick_time, sync_limit } => {
                write!(f, "tickTime {tick_time} ms, syncLimit {sync_limit}")
            }
        }
    }
}

impl fmt::Display for FailoverRound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let failed: usize = self.errors.values().sum();
        write!(
            f,
            "first write after {} ms, longest wait {} ms, {failed} of {} writes failed",
            self.first_ack.as_millis(),
            self.longest_wait.as_millis(),
            self.writes
        )
    }
}

impl FailoverResults {
    pub(super) fn text(&self) -> String {
        let failure = if self.hang { "stopped (SIGSTOP)" } else { "killed (SIGKILL)" };
        let mut text = format!(
            "{}: {} members, leader {failure} {} times; {}\n\n{:36}{:>8}{:>8}{:>8}\n",
            self.peer,
            self.members,
            self.rounds.len(),
            self.timing,
            "milliseconds",
            "min",
            "median",
            "max"
        );
        for (label, durations) in [
            ("first acknowledged write", self.first_acks()),
            ("longest write latency", self.longest_waits()),
        ] {
            if let Some([min, median, max]) = min_median_max(&durations) {
                text += &format!("{label:36}{min:>8}{median:>8}{max:>8}\n");
            }
        }
        let failed: usize = self.errors().values().sum();
        text += &format!("\n{failed} of {} writes failed\n", self.writes());
        for (error, count) in self.errors() {
            text += &format!("  {count:6}  {error}\n");
        }
        text
    }

    pub(super) fn json(&self) -> String {
        let durations = |durations: &[u64]| -> Value {
            match min_median_max(durations) {
                Some([min, median, max]) => {
                    json!({"min": min, "median": median, "max": max, "all": durations})
                }
                None => Value::Null,
            }
        };
        let timing = match self.timing {
            FailureDetectionTimeouts::Etcd { heartbeat_interval, election_timeout } => {
                json!({"heartbeat_interval_ms": heartbeat_interval, "election_timeout_ms": election_timeout})
            }
            FailureDetectionTimeouts::ZooKeeper { tick_time, sync_limit } => {
                json!({"tick_time_ms": tick_time, "sync_limit": sync_limit})
            }
        };
        let object = json!({
            "peer": self.peer,
            "hang": self.hang,
            "members": self.members,
            "timing": timing,
            "kills": self.rounds.len(),
            "first_ack_ms": durations(&self.first_acks()),
            "longest_wait_ms": durations(&self.longest_waits()),
            "writes": self.writes(),
            "failed": self.errors().values().sum::<usize>(),
            "errors": self.errors(),
        });
        format!("{object}\n")
    }

    fn first_acks(&self) -> Vec<u64> {
        self.rounds.iter().map(|round| milliseconds(round.first_ack)).collect()
    }

    fn longest_waits(&self) -> Vec<u64> {
        self.rounds.iter().map(|round| milliseconds(round.longest_wait)).collect()
    }

    fn writes(&self) -> usize {
        self.rounds.iter().map(|round| round.writes).sum()
    }

    fn errors(&self) -> BTreeMap<&str, usize> {
        let mut errors = BTreeMap::new();
        for (error, count) in self.rounds.iter().flat_map(|round| &round.errors) {
            *errors.entry(error.as_str()).or_insert(0) += count;
        }
        errors
    }
}

pub(super) fn milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Returns `[min, median, max]`. For an even count, the median is the upper middle value.
pub(super) fn min_median_max(durations: &[u64]) -> Option<[u64; 3]> {
    let mut sorted = durations.to_vec();
    sorted.sort_unstable();
    Some([*sorted.first()?, sorted[sorted.len() / 2], *sorted.last()?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_results_as_text_and_json() {
        let round = |first: u64, wait: u64| FailoverRound {
            first_ack: Duration::from_millis(first),
            longest_wait: Duration::from_millis(wait),
            writes: 10,
            errors: BTreeMap::from([("etcdserver: request timed out".to_owned(), 2)]),
        };
        let results = FailoverResults {
            peer: "quorate".to_owned(),
            hang: false,
            members: 3,
            timing: FailureDetectionTimeouts::Etcd {
                heartbeat_interval: 100,
                election_timeout: 1000,
            },
            rounds: vec![round(40, 90), round(20, 70), round(30, 80)],
        };
        let text = results.text();
        assert!(
            text.contains("first acknowledged write                  20      30      40\n"),
            "{text}"
        );
        assert!(text.contains("6 of 30 writes failed"), "{text}");
        let object: Value = serde_json::from_str(&results.json()).expect("valid JSON");
        assert_eq!(
            (&object["first_ack_ms"]["median"], &object["longest_wait_ms"]["max"]),
            (&30.into(), &90.into())
        );
        assert_eq!(
            (&object["failed"], &object["first_ack_ms"]["all"]),
            (&6.into(), &json!([40, 20, 30]))
        );
    }
}
