//! Rounds on one cluster: new clients, faults, their repair, and the checks.

use super::checkers::Checker;
use super::history::{Harm, History};
use super::report::{FAULTY_MEMBER, FAULTY_ORIGINAL, Outcome, Report};
use super::workload::Workload;
use super::{Cluster, Fault};
use std::collections::BTreeSet;
use std::fmt;
use std::thread::sleep;
use std::time::Duration;

pub struct Scenario {
    pub workloads: Vec<Box<dyn Workload>>,
    pub cluster: Cluster,
    /// Whether faults that spare a majority last until the clients are served. Otherwise they end
    /// on time.
    pub awaits_service: bool,
    checkers: Vec<Checker>,
    rounds: usize,
    /// The keys that the client libraries have created in all rounds.
    created: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Round {
    pub fault: Fault,
    pub target: Target,
    /// Begins after a third of the time, and ends with the first fault.
    pub second: Option<(Fault, Target)>,
    pub seconds: u64,
    pub surge: Surge,
}

/// A role at the start of the round.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Target {
    Leader,
    /// The first follower.
    Follower,
    All,
}

/// Clients of the libraries in addition to those of every round.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Surge {
    Light,
    /// 250 idle clients with a watch each.
    Herd,
    /// Clients that send hundreds of requests at once to the faulty member.
    Pipelines,
}

impl Round {
    pub const fn new(fault: Fault, target: Target, seconds: u64) -> Round {
        Round { fault, target, second: None, seconds, surge: Surge::Light }
    }

    pub const fn and(self, fault: Fault, target: Target) -> Round {
        Round { second: Some((fault, target)), ..self }
    }

    pub const fn with(self, surge: Surge) -> Round {
        Round { surge, ..self }
    }

    pub fn has(self, fault: Fault) -> bool {
        self.fault == fault || self.second.is_some_and(|(second, _)| second == fault)
    }

    /// Whether at most one member is impaired.
    pub fn spares_majority(self) -> bool {
        let targets: BTreeSet<Target> = self.impaired().collect();
        targets.len() < 2 && !targets.contains(&Target::All)
    }

    fn impaired(self) -> impl Iterator<Item = Target> {
        let faults = [(self.fault, self.target)].into_iter().chain(self.second);
        faults.filter(|(fault, _)| fault.impairs_member()).map(|(_, target)| target)
    }
}

impl Scenario {
    pub fn new(
        cluster: Cluster,
        workloads: Vec<Box<dyn Workload>>,
        checkers: &[Checker],
    ) -> Scenario {
        Scenario {
            workloads,
            cluster,
            awaits_service: true,
            checkers: checkers.to_vec(),
            rounds: 0,
            created: BTreeSet::new(),
        }
    }

    pub fn run(&mut self, round: Round) -> Report {
        let leader = self.cluster.wait_until_serving();
        let followers = self.cluster.all_but(&[leader]);
        let members = |target| match target {
            Target::Leader => vec![leader],
            Target::Follower => vec![followers[0]],
            Target::All => [&followers[..], &[leader]].concat(),
        };
        self.start_clients(round.surge, members(round.target)[0]);

        let third = Duration::from_secs(round.seconds) / 3;
        let first = round.fault.inject(&mut self.cluster, &members(round.target));
        self.workloads.iter_mut().for_each(|workload| workload.on_fault());
        sleep(third);
        let second =
            round.second.map(|(fault, target)| fault.inject(&mut self.cluster, &members(target)));
        sleep(2 * third);
        if self.awaits_service && round.spares_majority() {
            self.workloads.iter_mut().for_each(|workload| workload.expect_service());
        }
        second.into_iter().chain([first]).for_each(|injected| injected.repair(&mut self.cluster));

        self.check(&round.impaired().flat_map(members).collect::<Vec<_>>())
    }

    /// Runs a round in which `script` injects and repairs the faults, of any members.
    pub fn run_script(&mut self, script: impl FnOnce(&mut Cluster)) -> Report {
        self.start_clients(Surge::Light, 0);
        script(&mut self.cluster);
        self.check(&self.cluster.all())
    }

    fn start_clients(&mut self, surge: Surge, focus: usize) {
        self.rounds += 1;
        self.workloads
            .iter_mut()
            .for_each(|workload| workload.start(&self.cluster, self.rounds, surge, focus));
    }

    fn check(&mut self, faulty: &[usize]) -> Report {
        let cluster = &mut self.cluster;
        let mut servers = History::default();
        for member in cluster.all() {
            if cluster.members.has_exited(member) || cluster.exits.contains(&member) {
                servers.harm(Outcome::MemberExit, "server", Some(member));
            }
        }
        cluster.exits.clear();
        cluster.start_all();

        let is_mixed = cluster.originals.len() < cluster.all().len();
        let mut report = Report::default();
        for history in self.workloads.iter_mut().map(|workload| workload.finish()).chain([servers])
        {
            history.check(&mut self.created, &mut report);
            for Harm { outcome, client, member } in history.harms {
                let place = match member {
                    None => "any member",
                    Some(member) if !faulty.contains(&member) => "a healthy member",
                    Some(member) if is_mixed && cluster.originals.contains(&member) => {
                        FAULTY_ORIGINAL
                    }
                    Some(_) => FAULTY_MEMBER,
                };
                report.add(outcome, format!("{client} at {place}"));
            }
        }

        // A checker that times out would discard the evidence.
        if report.findings.keys().any(|finding| finding.outcome.breaks_guarantee()) {
            return report;
        }
        for finding in self.checkers.iter().filter_map(|checker| checker(cluster).err()) {
            report.add(finding.outcome, finding.subject);
        }
        report
    }
}

impl fmt::Display for Round {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{:?}", self.fault, self.target)?;
        if let Some((fault, target)) = self.second {
            write!(formatter, "+{fault}/{target:?}")?;
        }
        write!(formatter, "/{}s/{:?}", self.seconds, self.surge)
    }
}
