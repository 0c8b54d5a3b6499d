//! The options of a simulation.

use crate::fault::Fault;
use consensus::Rng;
use std::fmt;
use std::str::FromStr;

/// Configuration of a simulation run.
#[derive(Clone, Debug)]
pub struct SimOptions {
    /// The protocol under test.
    pub protocol: SimTarget,
    /// The source of all random numbers.
    pub seed: u64,
    /// Number of voters: at least 1, and at most 64 including observers. A few seeds override this
    /// with a single member.
    pub members: usize,
    /// Number of additional non-voting members.
    pub observers: usize,
    /// Duration of the chaos phase in simulated seconds. The liveness check follows.
    pub seconds: u64,
    /// The scenario to run. If `None`, both run.
    pub scenario: Option<Scenario>,
    /// The kinds of faults in the chaos phase. If empty, the seed decides, and also aims faults at
    /// rare states.
    pub faults: Vec<Fault>,
    /// Mechanisms to disable, to demonstrate the failures that they prevent.
    pub disabled: Vec<SwitchableMechanism>,
    /// Whether to record the trace as text.
    pub trace: bool,
    /// Number of events after which recording starts.
    pub record_after: Option<u64>,
    /// Whether to change the membership through the log (Raft, Zab). If `None`, the seed decides.
    pub member_changes: Option<bool>,
    /// Real-time deadline at which to abort the run. A few seeds take minutes.
    pub deadline: Option<std::time::Instant>,
}

impl SimOptions {
    /// Five members, sixty seconds, all mechanisms on.
    pub fn new(seed: u64) -> SimOptions {
        SimOptions {
            protocol: SimTarget::Raft,
            seed,
            members: 5,
            observers: 0,
            seconds: 60,
            scenario: None,
            faults: Vec::new(),
            disabled: Vec::new(),
            trace: false,
            record_after: None,
            member_changes: None,
            deadline: None,
        }
    }

    /// The number of voting members. Some users run a single member, so a few seeds do, too.
    pub(crate) fn voter_count(&self) -> usize {
        let single_member = self.observers == 0 && Rng::new(self.seed ^ 0x0a10_ae00).one_in(1, 40);
        if single_member { 1 } else { self.members }
    }

    pub(crate) fn measures_recovery(&self) -> bool {
        self.scenario == Some(Scenario::Recovery)
    }

    pub(crate) fn is_enabled(&self, mechanism: SwitchableMechanism) -> bool {
        !self.disabled.contains(&mechanism)
    }
}

pub(crate) fn is_past_deadline(deadline: Option<std::time::Instant>) -> bool {
    deadline.is_some_and(|at| std::time::Instant::now() >= at)
}

/// One part of a seed's run. Each has its own cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scenario {
    /// Random settings and overlapping faults, followed by the liveness checks.
    Chaos,
    /// Default settings and one fault at a time, with bounds on the time to recover.
    Recovery,
}

/// A protocol, with or without a product's state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SimTarget {
    /// Raft.
    Raft,
    /// Raft with etcd's keyspace, leases and watches.
    Etcd,
    /// ZooKeeper's Fast Leader Election and Zab.
    Zab,
    /// Zab with ZooKeeper's tree and sessions.
    ZooKeeper,
}

/// A protocol mechanism that can be disabled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SwitchableMechanism {
    /// Run a pre-vote before incrementing the term.
    PreVote,
    /// A leader steps down when it loses contact with a quorum.
    CheckQuorum,
    /// Members in contact with a leader reject vote requests.
    Lease,
    /// Start an election at once when the connection to the leader is refused.
    EarlyElection,
    /// For some seeds, serve reads under the leader lease.
    LeaseReads,
    /// Zab: end the election as soon as no server can still offer a better vote.
    EarlyFinalize,
    /// For most seeds, probe the host of a silent leader.
    FailureDetector,
}

impl SwitchableMechanism {
    const ALL: [(SwitchableMechanism, &str); 7] = [
        (SwitchableMechanism::PreVote, "prevote"),
        (SwitchableMechanism::CheckQuorum, "check-quorum"),
        (SwitchableMechanism::Lease, "lease"),
        (SwitchableMechanism::EarlyElection, "early-election"),
        (SwitchableMechanism::LeaseReads, "lease-reads"),
        (SwitchableMechanism::EarlyFinalize, "early-finalize"),
        (SwitchableMechanism::FailureDetector, "failure-detector"),
    ];

    /// The names of all mechanisms.
    pub fn names() -> impl Iterator<Item = &'static str> {
        SwitchableMechanism::ALL.iter().map(|&(_, name)| name)
    }
}

/// Error for an unrecognized protocol, scenario or mechanism name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownName {
    /// The name that was given.
    pub name: String,
    /// The valid names.
    pub known: Vec<&'static str>,
}

impl fmt::Display for UnknownName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "unknown name `{}`: expected one of {}", self.name, self.known.join(", "))
    }
}

impl std::error::Error for UnknownName {}

impl FromStr for SwitchableMechanism {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<SwitchableMechanism, UnknownName> {
        let found = SwitchableMechanism::ALL.iter().find(|(_, known)| *known == name);
        found.map(|&(mechanism, _)| mechanism).ok_or_else(|| UnknownName {
            name: name.into(),
            known: SwitchableMechanism::names().collect(),
        })
    }
}

impl FromStr for Scenario {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<Scenario, UnknownName> {
        match name {
            "chaos" => Ok(Scenario::Chaos),
            "recovery" => Ok(Scenario::Recovery),
            _ => Err(UnknownName { name: name.into(), known: vec!["chaos", "recovery"] }),
        }
    }
}

impl FromStr for SimTarget {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<SimTarget, UnknownName> {
        match name {
            "raft" => Ok(SimTarget::Raft),
            "etcd" => Ok(SimTarget::Etcd),
            "zab" => Ok(SimTarget::Zab),
            "zookeeper" => Ok(SimTarget::ZooKeeper),
            _ => Err(UnknownName {
                name: name.into(),
                known: vec!["raft", "etcd", "zab", "zookeeper"],
            }),
        }
    }
}
