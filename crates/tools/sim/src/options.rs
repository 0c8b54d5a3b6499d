//! The options of a simulation.

use consensus::Chance;
use std::fmt;
use std::str::FromStr;

/// Which cluster to simulate, and how.
#[derive(Clone, Debug)]
pub struct SimOptions {
    /// The protocol under test.
    pub protocol: SimTarget,
    /// The source of all random numbers.
    pub seed: u64,
    /// How many members vote: at least one, and with the observers at most 64. A few seeds use one member whatever this says.
    pub members: usize,
    /// How many more members only observe.
    pub observers: usize,
    /// Simulated seconds with faults. The liveness check comes after that.
    pub seconds: u64,
    /// Mechanisms to switch off, to see the harm.
    pub off: Vec<SwitchableMechanism>,
    /// Whether to record the trace as text.
    pub trace: bool,
    /// Film the run after so many events.
    pub film_after: Option<u64>,
    /// Whether the log changes who is a member of the running cluster (Raft, Zab). If nothing is said, in some of the seeds.
    pub member_changes: Option<bool>,
    /// Whether each member's protocol and state machine have a thread each. `None`: the seed decides.
    pub two_threads: Option<bool>,
    /// When to give up, by the clock of this machine: a few seeds take minutes.
    pub give_up_at: Option<std::time::Instant>,
    /// The known bug to put back.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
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
            off: Vec::new(),
            trace: false,
            film_after: None,
            member_changes: None,
            two_threads: None,
            give_up_at: None,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// The number of voting members. Some users run a single member, so a few seeds do, too.
    pub(crate) fn draw_members(&self) -> usize {
        let alone = self.observers == 0 && Chance::new(self.seed ^ 0x0a10_ae00).one_in(1, 40);
        if alone { 1 } else { self.members }
    }

    pub(crate) fn is_on(&self, mechanism: SwitchableMechanism) -> bool {
        !self.off.contains(&mechanism)
    }
}

/// Whether a run is to be given up.
pub(crate) fn is_late(give_up_at: Option<std::time::Instant>) -> bool {
    give_up_at.is_some_and(|at| std::time::Instant::now() >= at)
}

/// A known bug that an invariant must find.
#[cfg(feature = "mutants")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// A bug in Raft.
    Raft(raft::Mutant),
    /// A bug in Zab.
    Zab(zab::Mutant),
    /// A bug in how a ZooKeeper server treats its clients.
    ZooKeeper(zookeeper_member::Mutant),
    /// A forwarded proposal is sent twice.
    ForwardTwice,
    /// A command that a leader issued because of a timer is forwarded to the next leader.
    ForwardDue,
    /// What a state machine prepared under one leadership is proposed under a later one.
    IgnoresLeadership,
    /// A bug in the housekeeping of an etcd member.
    Etcd(etcd_member::Mutant),
    /// Values are read for answers that contain none.
    ReadsUnneededValues,
    /// A new leader starts each lease with its full time to live.
    RestartsLeasesInFull,
    /// A member that is created on a new disk gets the same birth as the old one.
    ReusesBirth,
    /// The data file claims a higher applied index than its data has.
    AppliedAheadOfData,
    /// Raft: a copy of a member is accepted while the member is down.
    AcceptsCopyOfDownMember,
    /// Messages are delivered over a link that was already reported lost.
    DeliversOverLostLinks,
    /// All files that were cut off the log are removed at once, before the next write.
    RemovesLogFilesAtOnce,
    /// ZooKeeper: the newest link wins, so that a copy replaces the link of the server itself.
    NewestLinkWins,
    /// ZooKeeper: an overloaded server drops writes, as an etcd member does.
    ShedsWrites,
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

/// A mechanism that can be switched off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SwitchableMechanism {
    /// Ask for votes without a new term first.
    PreVote,
    /// A leader that hears no quorum steps down.
    CheckQuorum,
    /// Members that hear from a leader refuse to vote for others.
    Lease,
    /// Start an election at once when the connection to the leader is refused.
    EarlyElection,
    /// In some seeds, answer reads from the leader's lease.
    LeaseReads,
    /// Zab: end the election as soon as no server can still offer a better vote.
    EarlyFinalize,
}

impl SwitchableMechanism {
    const ALL: [(SwitchableMechanism, &str); 6] = [
        (SwitchableMechanism::PreVote, "prevote"),
        (SwitchableMechanism::CheckQuorum, "check-quorum"),
        (SwitchableMechanism::Lease, "lease"),
        (SwitchableMechanism::EarlyElection, "early-election"),
        (SwitchableMechanism::LeaseReads, "lease-reads"),
        (SwitchableMechanism::EarlyFinalize, "early-finalize"),
    ];

    /// The names of all mechanisms.
    pub fn names() -> impl Iterator<Item = &'static str> {
        SwitchableMechanism::ALL.iter().map(|&(_, name)| name)
    }
}

/// An unknown name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownName {
    /// The name that was given.
    pub name: String,
    /// The names that exist.
    pub known: Vec<&'static str>,
}

impl fmt::Display for UnknownName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "there is no `{}`; there are: {}", self.name, self.known.join(", "))
    }
}

impl std::error::Error for UnknownName {}

impl FromStr for SwitchableMechanism {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<SwitchableMechanism, UnknownName> {
        let found = SwitchableMechanism::ALL.iter().find(|(_, known)| *known == name);
        found
            .map(|&(mechanism, _)| mechanism)
            .ok_or_else(|| UnknownName { name: name.into(), known: SwitchableMechanism::names().collect() })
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
            _ => Err(UnknownName { name: name.into(), known: vec!["raft", "etcd", "zab", "zookeeper"] }),
        }
    }
}
