//! The simulated world: members, network, clients and time.

use crate::aimed_faults::AimedFault;
use crate::chaos::{FaultInjector, Phase};
use crate::client_calls::OperatorTokens;
use crate::fault::Fault;
use crate::member::DiskEvent;
use crate::member_copy::{CopyEvent, MemberCopyInjector};
use crate::member_queues::{MemberThread, thread_delay_rng};
use crate::members::Members;
use crate::network::Network;
use crate::options::SimOptions;
use crate::plan::Plan;
use crate::priority::Priorities;
use crate::protocol_io::ProtocolBatch;
use crate::recording::Recording;
use crate::system_under_test::{LinkEvent, Machine, SystemUnderTest};
use crate::timeline::Timeline;
use crate::topology::BlockedPaths;
use crate::trace::Trace;
use crate::workload::{ClientCall, Workload};
use crate::{
    aimed_faults, chaos, client_calls, hosts, log_thread, member_copy, recording, shutdown,
};
use checker::{Checker, Invariant, SharedChecker};
pub(crate) use checker::{id, member_index};
use consensus::{HostProbe, Instant, ProbeOutcome, Rng};
use std::time::Duration;

/// The state of a simulation.
pub(crate) struct World<P: SystemUnderTest> {
    pub(crate) plan: Plan<P>,
    pub(crate) time: Timeline<P>,
    pub(crate) rng: Rng,
    pub(crate) members: Members<P>,
    pub(crate) driver: DriverState<P>,
    /// The rare cases that the calm phase has checked, for
    /// [`Outcome::checks`](crate::Outcome::checks).
    pub(crate) calm_cases: Vec<&'static str>,
    pub(crate) priorities: Priorities,
    pub(crate) network: Network,
    pub(crate) links: P::Links,
    pub(crate) workload: Workload,
    pub(crate) clients: P::Clients,
    pub(crate) operator_tokens: OperatorTokens,
    pub(crate) faults: FaultInjector,
    pub(crate) copies: MemberCopyInjector<P>,
    pub(crate) checker: SharedChecker<P::Rules>,
    pub(crate) trace: Trace,
    /// A recording of the end of the run, if requested.
    pub(crate) recording: Option<Recording>,
}

/// The state that the drivers of all members share.
pub(crate) struct DriverState<P: SystemUnderTest> {
    /// Reused for every event.
    pub(crate) effects: replica::Effects<Machine<P>>,
    pub(crate) batch: ProtocolBatch<P>,
    /// `Some` if each member's protocol and replica run on separate threads.
    pub(crate) thread_delays: Option<Rng>,
    /// How often a member has submitted lost writes again.
    pub(crate) resubmissions: u64,
}

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum SimEvent<P: SystemUnderTest> {
    /// A member is started.
    Start { member: usize },
    /// The timer of a process fires.
    Wake { member: usize, incarnation: u64 },
    /// The protocol or replica thread receives the other's messages, unless it is stalled.
    ThreadWakes { member: usize, incarnation: u64, half: MemberThread, stalled_until: Instant },
    /// An event on a link.
    Link(P::LinkEvent),
    /// A probe of the failure detector has an outcome.
    HostProbed { member: usize, incarnation: u64, probe: HostProbe, outcome: ProbeOutcome },
    /// A disk operation completes.
    Disk { member: usize, incarnation: u64, event: DiskEvent },
    /// A client sends its next calls.
    ClientActs { client: usize },
    /// Calls arrive at a member.
    CallsArrive { member: usize, incarnation: u64, calls: Vec<ClientCall> },
    /// A client's operation times out.
    ClientTimeout { op: u64 },
    /// An event for a duplicate member process. Ignored if a newer duplicate has replaced it.
    Copy { incarnation: u64, event: CopyEvent<P> },
    /// The next fault is injected.
    Chaos,
    /// A fault is injected at a member that has entered a rare state.
    AimedFault { member: usize, fault: AimedFault },
    /// A fault ends.
    FaultEnds(FaultEnd),
    /// A paused process resumes.
    Resume { member: usize },
    /// A process continues its graceful shutdown.
    Shutdown { member: usize, incarnation: u64 },
    /// A process crashes.
    Crash { member: usize, incarnation: u64, power: bool },
}

/// The action that ends a fault.
#[derive(Clone, Debug)]
pub(crate) enum FaultEnd {
    /// Unblocks these paths.
    Reconnect(BlockedPaths),
    /// Toggles a flapping partition, with `remaining` more toggles to follow.
    Flap { paths: BlockedPaths, remaining: u32, blocked: bool },
    /// Restores normal delay and loss on these paths.
    RestoreNetwork(BlockedPaths),
    /// Restores the disk's normal speed.
    RestoreDisk(usize),
    /// Restores the clock's normal rate.
    RestoreClock(usize),
    /// Transfers leadership again. The value is the number of transfers remaining.
    TransferAgain(u32),
}

impl<P: SystemUnderTest> World<P> {
    pub(crate) fn new(options: &SimOptions) -> World<P> {
        let mut rng = Rng::new(options.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x5eed);
        let plan = Plan::new(options, &mut rng);
        let checker = Checker::new(
            plan.members,
            plan.members_max(),
            plan.configuration(),
            P::protocol_record(&plan),
            P::op_of,
        );
        let checker = SharedChecker::new(checker.with_seed(options.seed));
        let network =
            Network::new(plan.members_max(), plan.healthy_conditions, plan.hosts, rng.fork());
        let mut workload = Workload::new(plan.workload, plan.members, rng.fork());
        workload.is_stopped = options.measures_recovery();
        let members = Members::new(&plan, &mut rng);
        let mut world = World {
            time: Timeline::new(options.deadline),
            rng,
            members,
            calm_cases: Vec::new(),
            driver: DriverState {
                effects: Vec::new(),
                batch: ProtocolBatch::<P>::default(),
                thread_delays: thread_delay_rng(options.seed),
                resubmissions: 0,
            },
            priorities: Priorities::new(options, plan.members_max()),
            network,
            links: P::new_links(&plan),
            workload,
            clients: P::Clients::default(),
            operator_tokens: OperatorTokens::default(),
            faults: FaultInjector::new(options, plan.members),
            copies: MemberCopyInjector::new(options.seed),
            checker,
            trace: Trace::new(options.trace),
            recording: options.record_after.map(Recording::after),
            plan,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        let Plan { enabled, members, config, .. } = &self.plan;
        let copied = self.faults.is_active() && self.copies.choose_enabled();
        let others = [
            copied.then_some(&Fault::Copy),
            self.driver.thread_delays.is_some().then_some(&Fault::StalledThread),
        ];
        let names: Vec<&str> =
            enabled.iter().chain(others.into_iter().flatten()).map(|fault| fault.name()).collect();
        let scenario = match self.faults.phase {
            Phase::Chaos => format!("enabled faults: {}", names.join(", ")),
            Phase::Calm { .. } => "recovery scenario".to_owned(),
        };
        let line = format!(
            "{members} members; {}; {}; {scenario}",
            P::describe_config(config),
            self.plan.hosts.describe(*members)
        );
        self.trace.record(self.time.now(), 0, || line);
        if !self.plan.features.is_empty() {
            self.trace.record(self.time.now(), 0, || {
                format!("enabled features: {:?}", self.plan.features)
            });
        }
        for member in 0..self.members.len() {
            let delay = self.rng.between(Duration::ZERO, Duration::from_millis(100));
            self.schedule_after(delay, SimEvent::Start { member });
        }
        for client in 0..self.plan.workload.clients {
            let delay = self.rng.between(Duration::ZERO, Duration::from_secs(2));
            self.schedule_after(delay, SimEvent::ClientActs { client });
        }
        P::start_clients(self);
        chaos::schedule_chaos(self);
        if copied {
            self.copies.schedule_next(&mut self.time);
        }
    }

    /// Handles events until `end`. Returns false on an invariant violation or at the wall-clock
    /// deadline.
    pub(crate) fn run_until(&mut self, end: Instant) -> bool {
        self.time.schedule_at(end, SimEvent::FaultEnds(FaultEnd::Reconnect(Vec::new())));
        while let Some(event) = self.time.advance() {
            let time = self.time.now();
            self.checker.borrow_mut().set_time(time);
            self.handle(event);
            if !self.checker.borrow().entered_states.is_empty() {
                aimed_faults::aim_faults(self);
            }
            self.time.count_handled();
            if self.recording.is_some() {
                recording::record_event(self, self.time.handled());
            }
            if self.time.has_timed_out() || self.checker.borrow().violation.is_some() {
                return false;
            }
            if time >= end {
                return true;
            }
        }
        true
    }

    pub(crate) fn handle(&mut self, event: SimEvent<P>) {
        let Some(member) = event.process() else { return self.dispatch(event) };
        let is_from_peer =
            matches!(&event, SimEvent::Link(link_event) if link_event.is_from_peer());
        let node = &mut self.members[member];
        match &mut node.process {
            _ if node.paused => return node.backlog.push_back(event),
            Some(process)
                if is_from_peer && (process.has_backpressure || !process.unread.is_empty()) =>
            {
                process.unread.push_back(event);
            }
            _ => self.dispatch(event),
        }
        while let Some(event) = self.members[member].next_unread() {
            self.dispatch(event);
        }
    }

    fn dispatch(&mut self, event: SimEvent<P>) {
        match event {
            SimEvent::Start { member } => self.start(member),
            SimEvent::Wake { member, incarnation } => self.on_wake(member, incarnation),
            SimEvent::ThreadWakes { member, incarnation, half, stalled_until } => {
                self.on_thread_wakes(member, incarnation, half, stalled_until)
            }
            SimEvent::Link(link_event) => P::on_link_event(self, link_event),
            SimEvent::HostProbed { member, incarnation, probe, outcome } => {
                hosts::on_host_probed(self, member, incarnation, probe, outcome)
            }
            SimEvent::Disk { member, incarnation, event } => {
                log_thread::on_disk(self, member, incarnation, event)
            }
            SimEvent::ClientActs { client } => client_calls::on_client(self, client),
            SimEvent::CallsArrive { member, incarnation, calls } => {
                client_calls::on_calls_arrive(self, member, incarnation, calls)
            }
            SimEvent::ClientTimeout { op } => client_calls::on_client_timeout(self, op),
            SimEvent::Copy { incarnation, event } => member_copy::on_copy(self, incarnation, event),
            SimEvent::Chaos => chaos::on_chaos(self),
            SimEvent::AimedFault { member, fault } => {
                aimed_faults::inject_aimed(self, member, fault)
            }
            SimEvent::FaultEnds(fault_end) => chaos::on_fault_ends(self, fault_end),
            // Stale event from an earlier pause that ended early.
            SimEvent::Resume { member } if self.time.now() < self.members[member].paused_until => {}
            SimEvent::Resume { member } => self.resume(member),
            SimEvent::Shutdown { member, incarnation } => shutdown::poll(self, member, incarnation),
            SimEvent::Crash { member, incarnation, power } => {
                self.on_crash(member, incarnation, power)
            }
        }
    }

    /// Adds a stopped member with an empty disk.
    pub(crate) fn add_member(&mut self, rng: &mut Rng) -> usize {
        let member = self.members.add(&self.plan, rng);
        self.checker.borrow_mut().add_member();
        member
    }

    pub(crate) fn schedule_after(&mut self, delay: Duration, event: SimEvent<P>) {
        self.time.schedule_after(delay, event);
    }

    pub(crate) fn fault(&mut self, fault: Fault, line: impl FnOnce() -> String) {
        self.trace.fault(self.time.now(), fault, line);
    }

    pub(crate) fn violate(&mut self, invariant: Invariant, message: impl Into<String>) {
        self.checker.violate(invariant, message);
    }

    pub(crate) fn is_running(&self, member: usize, incarnation: u64) -> bool {
        self.members.is_running(member, incarnation)
    }
}

impl<P: SystemUnderTest> SimEvent<P> {
    /// Returns the member whose process handles this event. The event is deferred while that
    /// process is paused.
    fn process(&self) -> Option<usize> {
        match self {
            SimEvent::Wake { member, .. }
            | SimEvent::ThreadWakes { member, .. }
            | SimEvent::HostProbed { member, .. }
            | SimEvent::Disk { member, .. }
            | SimEvent::Shutdown { member, .. }
            | SimEvent::CallsArrive { member, .. } => Some(*member),
            SimEvent::Link(link_event) => link_event.process(),
            SimEvent::Copy { event, .. } => event.process(),
            SimEvent::Start { .. }
            | SimEvent::ClientActs { .. }
            | SimEvent::ClientTimeout { .. }
            | SimEvent::Chaos
            | SimEvent::AimedFault { .. }
            | SimEvent::FaultEnds(_)
            | SimEvent::Resume { .. }
            | SimEvent::Crash { .. } => None,
        }
    }
}
