//! A simulated member: protocol core, disk and state machine.

use crate::disk::{Disk, DiskImage, SavedSnapshot};
use crate::machine::StateMachine;
use crate::probes::Prober;
use crate::protocol::{Protocol, RecoveredState};
use crate::replicated::Host;
use crate::reports;
use checker::{CheckedCore, SharedChecker, Standing};
use consensus::{
    Configuration, Consensus, EntryKind, Instant, LinkLoss, NodeId, Output, Position, Role,
};
use core::ops::{Deref, DerefMut};
use core::time::Duration;
use replica::Options;
use std::rc::Rc;

#[derive(Clone)]
pub(crate) struct Member<P: Protocol> {
    pub(crate) id: NodeId,
    /// `None` while the process is down.
    pub(crate) process: Option<Process<P>>,
    /// Whether the member behaves like Go etcd or Java ZooKeeper.
    pub(crate) is_original: bool,
    /// The state of that behavior, since the process started.
    pub(crate) imitation: Option<P::Imitation>,
    /// Number of writes that clients have sent to this member's replicas.
    pub(crate) write_count: u64,
    /// A paused process is alive but takes no steps.
    pub(crate) paused: bool,
    /// Whether the host is down too, so that it answers no probe.
    pub(crate) is_powered_off: bool,
    /// Whether the process accepts connection-oriented links only while it leads.
    pub(crate) listens_only_as_leader: bool,
    /// How an attempt to open such a link fails. `Lost` means that it gets no response.
    pub(crate) port_failure: Option<LinkLoss>,
    pub(crate) disk: Disk,
    pub(crate) machine: StateMachine,
    /// A snapshot received from a peer but not yet installed.
    pub(crate) received_snapshot: Option<SavedSnapshot>,
    /// An installed snapshot that the core does not know about yet.
    pub(crate) unreported_install: Option<consensus::Snapshot>,
    /// Protocol-specific persistent state besides the hard state and the log.
    pub(crate) extra_state: P::ExtraState,
    /// The state that the `save` command has copied.
    pub(crate) saved: Option<Rc<(Disk, P::ExtraState)>>,
    /// Whether the disk was wiped or reverted, and the member has not noticed yet.
    pub(crate) has_unnoticed_loss: bool,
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
    /// The outputs since the process started, if the world keeps them.
    pub(crate) outputs: Vec<Output<P::Message, P::Decision>>,
}

/// A running protocol core.
#[derive(Clone)]
pub(crate) enum Process<P: Protocol> {
    Bare(P::Core),
    Replicated(Box<Host<P>>),
}

impl<P: Protocol> Deref for Process<P> {
    type Target = P::Core;

    fn deref(&self) -> &P::Core {
        match self {
            Process::Bare(core) => core,
            Process::Replicated(host) => host.runner.consensus().core(),
        }
    }
}

impl<P: Protocol> DerefMut for Process<P> {
    fn deref_mut(&mut self) -> &mut P::Core {
        match self {
            Process::Bare(core) => core,
            Process::Replicated(host) => host.runner.consensus_mut().core_mut(),
        }
    }
}

/// The settings of a cluster that a starting process needs.
pub(crate) struct StartContext<'a, P: Protocol> {
    pub(crate) now: Instant,
    /// The initial membership.
    pub(crate) configuration: &'a Configuration,
    pub(crate) seed: Option<u64>,
    pub(crate) sends_probes: bool,
    /// Selects a process with a replica.
    pub(crate) checker: Option<&'a SharedChecker<P::Rules>>,
}

impl<P: Protocol> Member<P> {
    /// Creates a member without starting it.
    pub(crate) fn new(
        id: NodeId,
        settings: P::Settings,
        has_detector: bool,
        timer: Duration,
    ) -> Member<P> {
        Member {
            id,
            process: None,
            is_original: false,
            imitation: None,
            write_count: 0,
            paused: false,
            is_powered_off: false,
            listens_only_as_leader: false,
            port_failure: None,
            disk: Disk::default(),
            machine: StateMachine::default(),
            received_snapshot: None,
            unreported_install: None,
            extra_state: P::ExtraState::default(),
            saved: None,
            has_unnoticed_loss: false,
            settings,
            has_detector,
            prober: Prober::default(),
            timer,
            incarnation: 0,
            role: Role::Follower { leader: None },
            epoch: 0,
            last_leader_epoch: None,
            committed: Position::ZERO,
            outputs: Vec::new(),
        }
    }

    /// Starts the process from its disk. The state machine is restored from the last snapshot, or
    /// starts empty with the initial membership.
    pub(crate) fn start(&mut self, context: &StartContext<'_, P>) {
        if self.disk.synced.repair_bound.is_some() {
            self.disk.discard_history();
        }
        self.machine = self.saved_machine(context.configuration);
        self.incarnation += 1;

        // A replica's reads need other contexts after each start.
        let is_seeded = context.seed.is_some() || context.checker.is_some();
        let seed =
            checker::mix(checker::mix(context.seed.unwrap_or(0), self.id.0), self.incarnation);
        let mut core = P::start(
            &self.settings,
            RecoveredState {
                id: self.id,
                now: context.now,
                timer: context.seed.is_none().then_some(self.timer),
                seed: if is_seeded { seed } else { self.id.0 },
                is_original: self.is_original,
                has_replica: context.checker.is_some(),
                disk: &self.disk.synced,
                applied: self.machine.applied,
                extra_state: &self.extra_state,
                members: &self.machine.members,
            },
        );
        if self.has_detector {
            core.enable_failure_detector();
        }

        self.imitation = self.is_original.then(P::Imitation::default);
        self.paused = false;
        self.outputs.clear();
        self.unreported_install = None;
        self.is_powered_off = false;
        self.prober = Prober::default();
        self.role = Role::Follower { leader: None };
        self.epoch = self.disk.synced.hard_state.epoch;
        self.committed = core.committed();
        self.process = Some(match context.checker {
            Some(checker) => self.add_replica(core, checker, context.sends_probes),
            None => Process::Bare(core),
        });
    }

    fn add_replica(
        &self,
        core: P::Core,
        shared: &SharedChecker<P::Rules>,
        sends_probes: bool,
    ) -> Process<P> {
        let index = checker::member_index(self.id);
        let mut checker = shared.borrow_mut();
        P::on_start(&mut checker, self.id, &self.disk.synced, self.is_original);
        checker.restored(index, self.machine.applied, None);
        checker
            .on_started(index, &reports::recovered_state(&self.disk.synced, self.machine.applied));
        drop(checker);

        let core = CheckedCore::new(core, index, shared.clone());
        let options = Options {
            failure_detector: self.has_detector && sends_probes,
            ..P::replica_options(&self.settings)
        };
        Process::Replicated(Box::new(Host::new(
            self.id,
            core,
            self.machine.clone(),
            options,
            self.is_original,
        )))
    }

    /// The state machine in the last snapshot.
    fn saved_machine(&self, initial: &Configuration) -> StateMachine {
        self.disk
            .snapshot
            .as_ref()
            .map_or_else(|| StateMachine::new(initial), |saved| saved.machine.clone())
    }

    /// What this member contributes to a recovery. If it is down, that is what its disk holds.
    pub(crate) fn standing(&self, initial: &Configuration) -> Standing {
        let DiskImage { hard_state, lost, repair_bound, .. } = self.disk.written;
        let last = self.disk.written.last();
        let lost = lost.filter(|&bound| bound > last).or(repair_bound);
        Standing {
            id: self.id,
            rank: (hard_state.current, last),
            lost_rank: self
                .has_forgotten()
                .then_some(Standing::FORGOTTEN)
                .or(lost.map(|bound| (hard_state.current, bound))),
            memberships: P::saved_memberships(&self.extra_state)
                .unwrap_or_else(|| self.logged_memberships(initial)),
            shares_commits: !self.is_original || P::ORDERS_WRITES,
        }
    }

    pub(crate) fn has_forgotten(&self) -> bool {
        self.has_unnoticed_loss || P::has_forgotten(&self.extra_state)
    }

    fn logged_memberships(&self, initial: &Configuration) -> Vec<(Position, Configuration)> {
        let log = &self.disk.written;
        let committed =
            if self.process.is_some() { self.committed.index } else { log.hard_state.committed };
        let mut machine = self.saved_machine(initial);
        let mut memberships = vec![(machine.changed_at, machine.members.configuration())];

        let saved = machine.applied;
        for entry in log
            .entries
            .iter()
            .filter(|entry| entry.kind == EntryKind::Configuration && entry.position > saved)
        {
            machine.apply(entry).expect("the change was validated");
            if entry.position.index <= committed {
                memberships.clear();
            }
            memberships.push((entry.position, machine.members.configuration()));
        }
        memberships
    }

    pub(crate) fn host(&self) -> Option<&Host<P>> {
        match &self.process {
            Some(Process::Replicated(host)) => Some(host),
            _ => None,
        }
    }

    pub(crate) fn host_mut(&mut self) -> Option<&mut Host<P>> {
        match &mut self.process {
            Some(Process::Replicated(host)) => Some(host),
            _ => None,
        }
    }

    /// The time at which the process needs a step. Panics if it is down.
    pub(crate) fn deadline(&self) -> Instant {
        self.host().map_or_else(|| self.core().deadline(), Host::deadline)
    }

    /// Whether an input reaches the process. One with a replica queues its inputs while it is
    /// paused.
    pub(crate) fn accepts_input(&self) -> bool {
        self.is_running() || self.host().is_some()
    }

    /// Whether the process is alive and not paused.
    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some() && !self.paused
    }

    /// Whether the process accepts connection-oriented links.
    pub(crate) fn is_listening(&self) -> bool {
        self.process.is_some()
            && self.port_failure.is_none()
            && (!self.listens_only_as_leader || self.role == Role::Leader)
    }

    /// Returns the protocol core. Panics if the process is down, which callers check first.
    pub(crate) fn core(&self) -> &P::Core {
        self.process.as_deref().expect("member is running")
    }

    /// Describes the member's role, as a phrase that follows its id.
    pub(crate) fn describe_role(&self) -> String {
        let epoch = self.epoch;
        let epoch_label = P::EPOCH;
        match self.role {
            _ if self.process.is_none() => "is down".into(),
            Role::Leader => format!("is leader in {epoch_label} {epoch}"),
            Role::Follower { leader: Some(leader) } => {
                format!("follows {leader} in {epoch_label} {epoch}")
            }
            Role::Follower { leader: None } => {
                format!("is a follower with no leader in {epoch_label} {epoch}")
            }
            Role::Learner { leader: Some(leader) } => {
                format!("is a learner following {leader} in {epoch_label} {epoch}")
            }
            Role::Learner { leader: None } => {
                format!("is a learner with no leader in {epoch_label} {epoch}")
            }
            Role::PreCandidate => format!("is a pre-candidate in {epoch_label} {epoch}"),
            Role::Candidate => format!("{} in {epoch_label} {epoch}", P::CANDIDATE),
        }
    }
}
