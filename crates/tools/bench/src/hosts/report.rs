//! Formats the results of all runs as Markdown tables or JSON.

use super::run::{Measurements, Run, RunResult};
use crate::args::hosts::{PeerTls, Scenario};
use crate::args::{FailoverServerKind, value_name};
use crate::failover_report::min_median_max;
use clap::ValueEnum;
use serde_json::{Value, json};

pub(super) struct Report(pub(super) Vec<(Run, RunResult)>);

impl Report {
    pub(super) fn failures(&self) -> Vec<String> {
        self.0
            .iter()
            .filter_map(|(run, result)| {
                Some(format!("{}: {:#}", run.name(), run.check(result).err()?))
            })
            .collect()
    }

    pub(super) fn markdown(&self) -> String {
        let mut text =
            "Seconds without an acknowledged write: median / worst (leader changes / rounds), and \
             failed writes at the other members.\n"
                .to_owned();
        let servers = self.values(|run| run.server);
        let titles: Vec<&str> = servers.iter().map(|server| title(*server)).collect();
        for peer_tls in self.values(|run| run.peer_tls) {
            text += &format!("\n| Peer TLS {} | {} |\n", value_name(&peer_tls), titles.join(" | "));
            text += &format!("|---|{}\n", "---:|".repeat(servers.len()));
            for scenario in self.values(|run| run.scenario) {
                let note =
                    if scenario == Scenario::Heal { ": until the member serves" } else { "" };
                let cells: Vec<String> = servers
                    .iter()
                    .map(|&server| self.cell(Run { server, scenario, peer_tls }))
                    .collect();
                text += &format!("| `{}`{note} | {} |\n", value_name(&scenario), cells.join(" | "));
            }
        }
        let total = |count: fn(&Measurements) -> usize| {
            self.0.iter().flat_map(|(_, result)| result).map(count).sum::<usize>()
        };
        let lost = total(|run| run.lost_writes);
        let acknowledged = total(|run| run.acknowledged_writes);
        text + &format!("\n{lost} of {acknowledged} acknowledged writes were lost.\n")
    }

    pub(super) fn json(&self) -> String {
        let runs = self.0.iter().map(|(run, result)| {
            json!({
                "peer": value_name(&run.server),
                "scenario": value_name(&run.scenario),
                "peer_tls": run.peer_tls == PeerTls::On,
                "measurements": result.as_ref().ok(),
                "error": run.check(result).err().map(|error| format!("{error:#}")),
            })
        });
        format!("{}\n", json!({"runs": runs.collect::<Value>()}))
    }

    fn cell(&self, run: Run) -> String {
        match self.0.iter().find(|(other, _)| *other == run) {
            Some((_, Ok(measurements))) => cell(run.scenario, measurements),
            _ => "error".to_owned(),
        }
    }

    /// The values of a parameter that occur in the runs, in declaration order.
    fn values<T: ValueEnum + Copy + PartialEq>(&self, parameter: impl Fn(&Run) -> T) -> Vec<T> {
        T::value_variants()
            .iter()
            .copied()
            .filter(|value| self.0.iter().any(|(run, _)| parameter(run) == *value))
            .collect()
    }
}

/// One line of progress output.
pub(super) fn summary(run: Run, result: &RunResult) -> String {
    result.as_ref().map_or_else(String::clone, |measurements| {
        let cell = cell(run.scenario, measurements);
        let recovery = recovery(measurements).unwrap_or_else(|| "none".to_owned());
        let errors: Vec<String> = measurements
            .write_errors
            .iter()
            .map(|(error, count)| format!("; {count} x {error:?}"))
            .collect();
        format!(
            "{cell}; recovery {recovery}; median write {} ms{}",
            measurements.median_write_ms,
            errors.concat()
        )
    })
}

fn cell(scenario: Scenario, measurements: &Measurements) -> String {
    let rounds = &measurements.rounds;
    let gaps: Vec<u64> =
        rounds.iter().filter(|round| !round.leaderless).map(|round| round.gap_ms).collect();
    let times =
        if scenario == Scenario::Heal { recovery(measurements) } else { median_and_worst(&gaps) };
    let parts = [
        times.map(|times| format!("{times} ({}/{})", measurements.leader_changes(), rounds.len())),
        Some(format!("{} failed", rounds.iter().map(|round| round.failed_writes).sum::<usize>())),
        (gaps.len() < rounds.len())
            .then(|| format!("no leader in {} of {}", rounds.len() - gaps.len(), rounds.len())),
        (!measurements.has_recovered()).then(|| "a member did not serve again".to_owned()),
        measurements.snapshots_sent.map(|count| format!("snapshots: {count}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

fn recovery(measurements: &Measurements) -> Option<String> {
    median_and_worst(
        &measurements.rounds.iter().filter_map(|round| round.recovery_ms).collect::<Vec<_>>(),
    )
}

fn median_and_worst(times_ms: &[u64]) -> Option<String> {
    let [_, median, worst] = min_median_max(times_ms)?.map(|time_ms| time_ms as f64 / 1000.0);
    Some(format!("{median:.2} / {worst:.2}"))
}

fn title(server: FailoverServerKind) -> &'static str {
    match server {
        FailoverServerKind::Quorate => "Quorate etcd",
        FailoverServerKind::Etcd => "Go etcd",
        FailoverServerKind::QuorateZookeeper => "Quorate ZooKeeper",
        FailoverServerKind::Zookeeper => "Java ZooKeeper",
    }
}

#[cfg(test)]
mod tests {
    use super::super::run::Round;
    use super::*;

    #[test]
    fn table_separates_gaps_recoveries_and_leaderless_rounds() {
        let round = |gap_ms| Round {
            gap_ms,
            failed_writes: usize::from(gap_ms > 300),
            leader_changes: 1,
            leaderless: gap_ms > 30_000,
            recovery_ms: Some(700),
        };
        let entry = |server, scenario, gaps: &[u64]| {
            let rounds = gaps.iter().copied().map(round).collect();
            (
                Run { server, scenario, peer_tls: PeerTls::On },
                Ok(Measurements { rounds, ..Measurements::default() }),
            )
        };
        let report = Report(vec![
            entry(FailoverServerKind::Quorate, Scenario::Silent, &[310, 200, 250]),
            entry(FailoverServerKind::Quorate, Scenario::Heal, &[250]),
            entry(FailoverServerKind::Zookeeper, Scenario::Silent, &[31_000, 12_000]),
        ]);
        let table = "| Peer TLS on | Quorate etcd | Java ZooKeeper |\n|---|---:|---:|\n| `silent` | 0.25 / \
             0.31 (3/3), 1 failed | 12.00 / 12.00 (2/2), 2 failed, no leader in 1 of 2 |\n| \
             `heal`: until the member serves | 0.70 / 0.70 (1/1), 0 failed | error |\n";
        assert!(report.markdown().contains(table), "{}", report.markdown());
    }
}
