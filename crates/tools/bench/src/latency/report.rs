//! The results of the latency benchmark, as a Markdown table or as JSON.

use super::sampler::Samples;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

#[derive(Default)]
pub(super) struct Report {
    probes: BTreeMap<Topology, Samples>,
    rows: BTreeMap<(Operation, Role), BTreeMap<Topology, Comparison>>,
}

#[derive(Default)]
struct Comparison {
    quorate: Samples,
    original: Samples,
}

impl Report {
    pub(super) fn add_probes(&mut self, topology: Topology, samples: Samples) {
        self.probes.entry(topology).or_default().extend(samples);
    }

    pub(super) fn add(
        &mut self,
        operation: Operation,
        role: Role,
        topology: Topology,
        is_quorate: bool,
        samples: Samples,
    ) {
        let cell = self.rows.entry((operation, role)).or_default().entry(topology).or_default();
        let all_rounds = if is_quorate { &mut cell.quorate } else { &mut cell.original };
        all_rounds.extend(samples);
    }

    pub(super) fn markdown(&self) -> String {
        let median = |samples: &Samples| {
            median_ms(samples).map_or("-".to_owned(), |median| format!("{median:.1}"))
        };

        let mut text = "Median latency in milliseconds: Quorate / the original.\n\n".to_owned();
        text += &table_row("Operation", "Clients at", self.probes.keys().map(Topology::to_string));
        text += &format!("|---|---|{}\n", "---:|".repeat(self.probes.len()));
        text += &table_row("Measured round trip", "", self.probes.values().map(median));
        for ((operation, role), cells) in &self.rows {
            let cells = cells
                .values()
                .map(|cell| format!("{} / {}", median(&cell.quorate), median(&cell.original)));
            text += &table_row(operation.title(), role.name(), cells);
        }
        text
    }

    pub(super) fn json(&self) -> String {
        let summary = |samples: &Samples| {
            median_ms(samples).map(|median| json!({"median_ms": median, "samples": samples.len()}))
        };

        let mut results: Vec<Value> = Vec::new();
        for ((operation, role), cells) in &self.rows {
            results.extend(cells.iter().map(|(topology, cell)| {
                json!({
                    "operation": operation,
                    "role": role.name(),
                    "members": topology.members,
                    "round_trip_ms": topology.round_trip_ms,
                    "measured_round_trip_ms": median_ms(&self.probes[topology]),
                    "quorate": summary(&cell.quorate),
                    "original": summary(&cell.original),
                })
            }));
        }
        format!("{}\n", json!({"results": results}))
    }
}

/// A column of the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Topology {
    pub(super) round_trip_ms: u64,
    pub(super) members: u16,
}

impl Topology {
    pub(super) fn round_trip(self) -> Duration {
        Duration::from_millis(self.round_trip_ms)
    }
}

impl fmt::Display for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms, {} members", self.round_trip_ms, self.members)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Operation {
    Range,
    KeepAlive,
    Put,
    Kubernetes,
    EtcdLock,
    Sync,
    SetData,
    #[serde(rename = "zookeeper_lock")]
    ZooKeeperLock,
}

impl Operation {
    fn title(self) -> &'static str {
        match self {
            Operation::Range => "etcd linearizable read",
            Operation::KeepAlive => "etcd keep-alive",
            Operation::Put => "etcd put",
            Operation::Kubernetes => "etcd Kubernetes workload",
            Operation::EtcdLock => "etcd lock hand-over",
            Operation::Sync => "ZooKeeper `sync`",
            Operation::SetData => "ZooKeeper `setData`",
            Operation::ZooKeeperLock => "ZooKeeper lock hand-over",
        }
    }
}

/// The role of the member that the clients connect to.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Leader,
    Follower,
}

impl Role {
    pub(super) fn name(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
        }
    }
}

fn table_row(operation: &str, role: &str, cells: impl Iterator<Item = String>) -> String {
    format!("| {operation} | {role} | {} |\n", cells.collect::<Vec<_>>().join(" | "))
}

fn median_ms(samples: &[Duration]) -> Option<f64> {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).map(|median| median.as_micros() as f64 / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_has_medians_of_all_rounds_beside_the_original() {
        let samples = |millis: &[u64]| millis.iter().copied().map(Duration::from_millis).collect();
        let topology = Topology { round_trip_ms: 2, members: 3 };

        let mut report = Report::default();
        report.add_probes(topology, samples(&[2]));
        report.add(Operation::Put, Role::Follower, topology, true, samples(&[5, 90]));
        report.add(Operation::Put, Role::Follower, topology, false, samples(&[7]));
        report.add(Operation::Put, Role::Follower, topology, true, samples(&[4]));
        report.add(Operation::Put, Role::Leader, topology, true, samples(&[3]));

        let expected = [
            "| Operation | Clients at | 2 ms, 3 members |",
            "|---|---|---:|",
            "| Measured round trip |  | 2.0 |",
            "| etcd put | leader | 3.0 / - |",
            "| etcd put | follower | 5.0 / 7.0 |",
        ];
        assert_eq!(report.markdown().lines().skip(2).collect::<Vec<_>>(), expected);
    }
}
