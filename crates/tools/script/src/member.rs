//! A simulated member: protocol core, disk and state machine.

use crate::disk::{Disk, SavedSnapshot};
use crate::machine::StateMachine;
use crate::members::ClusterMembership;
use crate::probes::Prober;
use crate::protocol::{Protocol, RecoveredState};
use consensus::{Configuration, Consensus, Instant, NodeId, Position, Role};
use core::time::Duration;

pub(crate) struct Member<P: Protocol> {
    pub(crate) id: NodeId,
    /// `None` while the process is down.
    pub(crate) core: Option<P::Core>,
    /// A paused process is alive but takes no steps.
    pub(crate) paused: bool,
    /// Whether the host is down too, so that it answers no probe.
    pub(crate) is_powered_off: bool,
    /// Whether the process accepts connection-oriented links only while it leads.
    pub(crate) listens_only_as_leader: bool,
    pub(crate) disk: Disk,
    pub(crate) machine: StateMachine,
    /// A snapshot received from a peer but not yet installed.
    pub(crate) received_snapshot: Option<SavedSnapshot>,
    /// An installed snapshot that the core does not know about yet.
    pub(crate) unreported_install: Option<consensus::Snapshot>,
    /// Protocol-specific persistent state besides the hard state and the log.
    pub(crate) extra_state: P::ExtraState,
    pub(crate) settings: P::Settings,
    /// Whether the process starts with the failure detector enabled.
    pub(crate) has_detector: bool,
    pub(crate) prober: Prober,
    /// Fixed election timeout, without randomization.
    pub(crate) timer: Duration,
    /// Incremented on every process start.
    pub(crate) incarnation: u64,
    /// The last role that the core reported.
    pub(crate) role: Role,
    pub(crate) epoch: u64,
    /// The last epoch in which this member was observed as leader.
    pub(crate) last_leader_epoch: Option<u64>,
    /// The last commit position that the core reported.
    pub(crate) committed: Position,
}

impl<P: Protocol> Member<P> {
    /// Creates a member without starting it.
    pub(crate) fn new(id: NodeId, settings: P::Settings, has_detector: bool, timer: Duration) -> Member<P> {
        Member {
            id,
            core: None,
            paused: false,
            is_powered_off: false,
            listens_only_as_leader: false,
            disk: Disk::default(),
            machine: StateMachine::default(),
            received_snapshot: None,
            unreported_install: None,
            extra_state: P::ExtraState::default(),
            settings,
            has_detector,
            prober: Prober::default(),
            timer,
            incarnation: 0,
            role: Role::Follower { leader: None },
            epoch: 0,
            last_leader_epoch: None,
            committed: Position::ZERO,
        }
    }

    /// Starts the process from its disk. The state machine is restored from the last snapshot, or starts empty with the initial
    /// membership.
    pub(crate) fn start(&mut self, now: Instant, configuration: &Configuration) {
        let empty = || StateMachine { members: ClusterMembership::initial(configuration), ..StateMachine::default() };
        self.machine = self.disk.snapshot.as_ref().map_or_else(empty, |saved| saved.machine.clone());
        let mut core = P::start(
            &self.settings,
            RecoveredState {
                id: self.id,
                now,
                timer: self.timer,
                disk: &self.disk.synced,
                applied: self.machine.applied,
                extra_state: &self.extra_state,
                members: &self.machine.members,
            },
        );
        if self.has_detector {
            core.enable_failure_detector();
        }
        self.paused = false;
        self.unreported_install = None;
        self.is_powered_off = false;
        self.prober = Prober::default();
        self.incarnation += 1;
        self.role = Role::Follower { leader: None };
        self.epoch = self.disk.synced.hard_state.epoch;
        self.committed = core.committed();
        self.core = Some(core);
    }

    /// Whether the process is alive and not paused.
    pub(crate) fn is_running(&self) -> bool {
        self.core.is_some() && !self.paused
    }

    /// Whether the process accepts connection-oriented links.
    pub(crate) fn is_listening(&self) -> bool {
        self.core.is_some() && (!self.listens_only_as_leader || self.role == Role::Leader)
    }

    /// Returns the protocol core. Panics if the process is down, which callers check first.
    pub(crate) fn core(&self) -> &P::Core {
        self.core.as_ref().expect("member is running")
    }

    /// Describes the member's role, as a phrase that follows its id.
    pub(crate) fn describe_role(&self) -> String {
        let (epoch, epoch_label) = (self.epoch, P::EPOCH);
        match self.role {
            _ if self.core.is_none() => "is down".into(),
            Role::Leader => format!("is leader in {epoch_label} {epoch}"),
            Role::Follower { leader: Some(leader) } => format!("follows {leader} in {epoch_label} {epoch}"),
            Role::Follower { leader: None } => format!("is a follower with no leader in {epoch_label} {epoch}"),
            Role::Learner { leader: Some(leader) } => format!("is a learner following {leader} in {epoch_label} {epoch}"),
            Role::Learner { leader: None } => format!("is a learner with no leader in {epoch_label} {epoch}"),
            Role::PreCandidate => format!("is a pre-candidate in {epoch_label} {epoch}"),
            Role::Candidate => format!("{} in {epoch_label} {epoch}", P::CANDIDATE),
        }
    }
}
