//! One scenario on one cluster: its parameters, its measurements, and the checks that they must
//! pass.

use crate::args::hosts::{PeerTls, Scenario};
use crate::args::{FailoverArgs, FailoverServerKind, value_name};
use anyhow::{Result, anyhow, bail};
use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Run {
    pub(super) server: FailoverServerKind,
    pub(super) scenario: Scenario,
    pub(super) peer_tls: PeerTls,
}

/// What a worker process reports as JSON: its measurements, or its error message.
pub(super) type RunResult = Result<Measurements, String>;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Measurements {
    pub(super) rounds: Vec<Round>,
    pub(super) acknowledged_writes: usize,
    /// Number of acknowledged writes that a member lacks at the end.
    pub(super) lost_writes: usize,
    /// Number of failed writes by error message.
    pub(super) write_errors: BTreeMap<String, usize>,
    pub(super) median_write_ms: u64,
    /// The leader's own count, in the snapshot scenario.
    pub(super) snapshots_sent: Option<u64>,
}

/// One failure and its repair, or one period of a lasting impairment.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Round {
    /// The longest time in which no member acknowledged a write.
    pub(super) gap_ms: u64,
    /// Number of writes that failed at the members other than the one that the round disrupts.
    pub(super) failed_writes: usize,
    /// Number of new terms or epochs in which a write was acknowledged.
    pub(super) leader_changes: usize,
    /// Whether writes did not resume before the repair.
    pub(super) leaderless: bool,
    /// Time from the repair until every member had acknowledged a write. `None` after a timeout.
    pub(super) recovery_ms: Option<u64>,
}

impl Run {
    /// The runs that the options select, grouped by implementation.
    pub(super) fn plan(options: &FailoverArgs) -> Result<Vec<Run>> {
        let mut servers = selected(&options.peer, |_| true);
        servers.sort_by_key(|server| !server.is_quorate());
        if options.binary.is_some()
            && !servers.iter().all(|server| server.shares_binary_with(servers[0]))
        {
            bail!("--binary applies to one implementation; select it with --peer");
        }
        if options.kills == 0 {
            bail!("invalid --kills 0: expected at least 1");
        }
        let tls_settings = selected(&options.hosts.peer_tls, |_| true);
        let mut runs = Vec::new();
        for server in servers {
            for scenario in selected(&options.hosts.scenario, Scenario::is_default) {
                runs.extend(tls_settings.iter().map(|&peer_tls| Run {
                    server,
                    scenario,
                    peer_tls,
                }));
            }
        }
        Ok(runs)
    }

    pub(super) fn name(self) -> String {
        let suffix = if self.peer_tls == PeerTls::On { ".tls" } else { "" };
        format!("{}.{}{suffix}", value_name(&self.server), value_name(&self.scenario))
    }

    /// No server may lose a write. The liveness of the originals is only reported.
    pub(super) fn check(self, result: &RunResult) -> Result<()> {
        let measurements = result.as_ref().map_err(|message| anyhow!("{message}"))?;
        if measurements.lost_writes > 0 {
            Err(anyhow!(
                "{} of {} acknowledged writes were lost",
                measurements.lost_writes,
                measurements.acknowledged_writes
            ))
        } else if !self.server.is_quorate() {
            Ok(())
        } else if self.scenario.forbids_elections() && measurements.leader_changes() > 0 {
            Err(anyhow!("needless elections: {}", measurements.leader_changes()))
        } else if measurements.rounds.iter().any(|round| round.leaderless) {
            Err(anyhow!("a connected majority elected no leader"))
        } else if !measurements.has_recovered() {
            Err(anyhow!("a member did not serve again"))
        } else {
            Ok(())
        }
    }
}

impl Measurements {
    pub(super) fn leader_changes(&self) -> usize {
        self.rounds.iter().map(|round| round.leader_changes).sum()
    }

    pub(super) fn has_recovered(&self) -> bool {
        self.rounds.iter().all(|round| round.recovery_ms.is_some())
    }
}

/// The listed values in declaration order, or the defaults if the list is empty.
fn selected<T: ValueEnum + Copy + PartialEq>(
    listed: &[T],
    is_default: impl Fn(T) -> bool,
) -> Vec<T> {
    let values = T::value_variants().iter().copied();
    values
        .filter(|value| if listed.is_empty() { is_default(*value) } else { listed.contains(value) })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use FailoverServerKind::{Quorate, Zookeeper};

    #[test]
    fn lost_writes_fail_any_server_and_liveness_faults_only_quorate() {
        let passes = |scenario, round, lost_writes| {
            let result =
                Ok(Measurements { rounds: vec![round], lost_writes, ..Measurements::default() });
            [Quorate, Zookeeper].map(|server| {
                Run { server, scenario, peer_tls: PeerTls::Off }.check(&result).is_ok()
            })
        };
        let election = Round { leader_changes: 1, recovery_ms: Some(50), ..Round::default() };
        assert_eq!(passes(Scenario::Silent, election, 0), [true, true]);
        assert_eq!(passes(Scenario::Silent, election, 1), [false, false]);
        assert_eq!(passes(Scenario::Loss, election, 0), [false, true]);
        assert_eq!(
            passes(Scenario::Silent, Round { leaderless: true, ..election }, 0),
            [false, true]
        );
        assert_eq!(
            passes(Scenario::Silent, Round { recovery_ms: None, ..election }, 0),
            [false, true]
        );
    }
}
