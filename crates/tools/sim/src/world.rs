//! The simulated world: members, network, clients and time.

use crate::aimed_faults::{AimPlan, AimedFault};
use crate::checked_core::CheckedCore;
use crate::checker::{Checker, SharedChecker};
use crate::event_queue::EventQueue;
use crate::fault::{Fault, FaultCounts};
use crate::invariant::{Invariant, Violation};
use crate::member::{DiskEvent, Member, RestartPolicy};
use crate::member_copy::{CopyEvent, MemberCopyInjector};
use crate::member_queues::{MemberThread, thread_delay_rng};
use crate::network::Network;
use crate::options::{SimOptions, is_past_deadline};
use crate::pacing::LoadPacer;
use crate::plan::Plan;
use crate::priority::Priorities;
use crate::recording::Recording;
use crate::system_under_test::{LinkEvent, Machine, SystemUnderTest};
use crate::topology::BlockedPaths;
use crate::trace::{Trace, TraceLine};
use crate::workload::{ClientCall, Workload};
use crate::{clock::Clock, disk::SimDisk};
use consensus::{HostProbe, Instant, NodeId, ProbeOutcome, Rng};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// Number of events between checks of the wall-clock deadline.
const EVENTS_PER_DEADLINE_CHECK: u64 = 1024;

/// The state of a simulation.
pub(crate) struct World<P: SystemUnderTest> {
    /// Wall-clock deadline for the run.
    deadline: Option<std::time::Instant>,
    /// Number of events handled.
    pub(crate) events: u64,
    pub(crate) plan: Plan<P>,
    pub(crate) aim: AimPlan,
    pub(crate) now: Instant,
    pub(crate) event_queue: EventQueue<SimEvent<P>>,
    pub(crate) members: Vec<Member<P>>,
    pub(crate) network: Network,
    pub(crate) links: P::Links,
    pub(crate) clients: P::Clients,
    pub(crate) checker: SharedChecker<P>,
    pub(crate) workload: Workload,
    pub(crate) load_pacer: LoadPacer,
    pub(crate) trace: Trace,
    /// A recording of the end of the run, if requested.
    pub(crate) recording: Option<Recording>,
    pub(crate) faults: FaultCounts,
    pub(crate) rng: Rng,
    pub(crate) copies: MemberCopyInjector<P>,
    pub(crate) phase: Phase,
    pub(crate) priorities: Priorities,
    /// Reused for every event.
    pub(crate) effects: replica::Effects<Machine<P>>,
    pub(crate) protocol_effects: replica::ProtocolEffects<CheckedCore<P>>,
    /// `Some` if each member's protocol and replica run on separate threads.
    pub(crate) thread_delays: Option<Rng>,
    /// Members whose disks were wiped or corrupted. Always a minority.
    pub(crate) corrupted_members: Vec<usize>,
    /// Whether the register clients have stopped.
    pub(crate) clients_stopped: bool,
    /// Leadership transfer tokens count down from `u64::MAX`.
    pub(crate) next_transfer_token: u64,
}

/// The phase of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    /// Faults are injected.
    Chaos,
    /// A core set of members is healed and no new faults are injected. The core must recover.
    Calm { core: Vec<usize> },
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
        let checker = Rc::new(RefCell::new(Checker::new(options.seed, &plan)));
        let network = Network::new(plan.members_max(), plan.healthy_conditions, plan.hosts, rng.fork());
        let workload = Workload::new(plan.workload, plan.members, rng.fork());
        let members = (0..plan.members).map(|_| new_member(&plan, &mut rng)).collect();
        let mut world = World {
            deadline: options.deadline,
            events: 0,
            aim: AimPlan::new(options),
            now: Instant::ZERO,
            event_queue: EventQueue::new(),
            members,
            network,
            links: P::new_links(&plan),
            clients: P::Clients::default(),
            checker,
            workload,
            load_pacer: LoadPacer::default(),
            trace: Trace::new(options.trace),
            recording: options.record_after.map(Recording::after),
            faults: FaultCounts::default(),
            rng,
            copies: MemberCopyInjector::new(options.seed),
            priorities: Priorities::new(options, plan.members_max()),
            phase: if options.measures_recovery() { Phase::Calm { core: (0..plan.members).collect() } } else { Phase::Chaos },
            effects: Vec::new(),
            protocol_effects: Vec::new(),
            thread_delays: thread_delay_rng(options.seed),
            corrupted_members: Vec::new(),
            clients_stopped: options.measures_recovery(),
            next_transfer_token: u64::MAX,
            plan,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        let Plan { enabled, members, config, .. } = &self.plan;
        let copied = self.phase == Phase::Chaos && self.copies.choose_enabled();
        let others = [copied.then_some(&Fault::Copy), self.thread_delays.is_some().then_some(&Fault::StalledThread)];
        let names: Vec<&str> = enabled.iter().chain(others.into_iter().flatten()).map(|fault| fault.name()).collect();
        let scenario = match self.phase {
            Phase::Chaos => format!("enabled faults: {}", names.join(", ")),
            Phase::Calm { .. } => "recovery scenario".to_owned(),
        };
        let line =
            format!("{members} members; {}; {}; {scenario}", P::describe_config(config), self.plan.hosts.describe(*members));
        self.trace.record(self.now, 0, || line);
        if !self.plan.features.is_empty() {
            self.trace.record(self.now, 0, || format!("enabled features: {:?}", self.plan.features));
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
        self.schedule_chaos();
        if copied {
            self.schedule_next_copy();
        }
    }

    /// Handles events until `end`. Returns false on an invariant violation or at the wall-clock deadline.
    pub(crate) fn run_until(&mut self, end: Instant) -> bool {
        self.event_queue.push(end, SimEvent::FaultEnds(FaultEnd::Reconnect(Vec::new())));
        while let Some((time, event)) = self.event_queue.pop() {
            self.now = time;
            self.checker.borrow_mut().now = time;
            self.handle(event);
            if !self.checker.borrow().entered_states.is_empty() {
                self.aim_faults();
            }
            self.events += 1;
            if self.recording.is_some() {
                self.record_event(self.events);
            }
            let timed_out = self.events.is_multiple_of(EVENTS_PER_DEADLINE_CHECK) && is_past_deadline(self.deadline);
            if timed_out || self.checker.borrow().violation.is_some() {
                return false;
            }
            if time >= end {
                return true;
            }
        }
        true
    }

    pub(crate) fn handle(&mut self, event: SimEvent<P>) {
        if let Some(member) = event.process()
            && self.members[member].paused
        {
            self.members[member].backlog.push_back(event);
            return;
        }
        match event {
            SimEvent::Start { member } => self.start(member),
            SimEvent::Wake { member, incarnation } => self.on_wake(member, incarnation),
            SimEvent::ThreadWakes { member, incarnation, half, stalled_until } => {
                self.on_thread_wakes(member, incarnation, half, stalled_until)
            }
            SimEvent::Link(link_event) => P::on_link_event(self, link_event),
            SimEvent::HostProbed { member, incarnation, probe, outcome } => {
                self.on_host_probed(member, incarnation, probe, outcome)
            }
            SimEvent::Disk { member, incarnation, event } => self.on_disk(member, incarnation, event),
            SimEvent::ClientActs { client } => self.on_client(client),
            SimEvent::CallsArrive { member, incarnation, calls } => self.on_calls_arrive(member, incarnation, calls),
            SimEvent::ClientTimeout { op } => self.on_client_timeout(op),
            SimEvent::Copy { incarnation, event } => self.on_copy(incarnation, event),
            SimEvent::Chaos => self.on_chaos(),
            SimEvent::AimedFault { member, fault } => self.inject_aimed(member, fault),
            SimEvent::FaultEnds(fault_end) => self.on_fault_ends(fault_end),
            // Stale event from an earlier pause that ended early.
            SimEvent::Resume { member } if self.now < self.members[member].paused_until => {}
            SimEvent::Resume { member } => self.resume(member),
            SimEvent::Crash { member, incarnation, power } => self.on_crash(member, incarnation, power),
        }
    }

    /// Adds a stopped member with an empty disk.
    pub(crate) fn add_member(&mut self, rng: &mut Rng) -> usize {
        let member = self.members.len();
        self.members.push(Member {
            restart_policy: RestartPolicy::StayDown,
            out_of_service: true,
            ..new_member(&self.plan, rng)
        });
        self.checker.borrow_mut().add_member(id(member), self.plan.members_max());
        member
    }

    pub(crate) fn schedule_after(&mut self, delay: Duration, event: SimEvent<P>) {
        self.event_queue.push(self.now + delay, event);
    }

    /// Counts a fault and adds it to the trace.
    pub(crate) fn fault(&mut self, fault: Fault, line: impl FnOnce() -> String) {
        self.faults.count(fault);
        self.trace.record(self.now, 1_000 + fault as u64, || TraceLine::Fault(format!("{fault}: {}", line())));
    }

    pub(crate) fn violate(&mut self, invariant: Invariant, message: impl Into<String>) {
        self.checker.borrow_mut().violate(invariant, message);
    }

    pub(crate) fn violation(&self) -> Option<Violation> {
        self.checker.borrow().violation.clone()
    }

    /// Returns whether this incarnation of the member is still running.
    pub(crate) fn is_running(&self, member: usize, incarnation: u64) -> bool {
        self.members[member].incarnation == incarnation && self.members[member].process.is_some()
    }

    /// Returns the running leader with the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let checker = self.checker.borrow();
        (0..self.members.len())
            .filter(|&member| checker.members[member].alive && checker.members[member].is_leader())
            .max_by_key(|&member| checker.members[member].term)
    }
}

impl<P: SystemUnderTest> SimEvent<P> {
    /// Returns the member whose process handles this event. The event is deferred while that process is paused.
    fn process(&self) -> Option<usize> {
        match self {
            SimEvent::Wake { member, .. }
            | SimEvent::ThreadWakes { member, .. }
            | SimEvent::HostProbed { member, .. }
            | SimEvent::Disk { member, .. }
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

pub(crate) fn id(member: usize) -> NodeId {
    NodeId(member as u64 + 1)
}

pub(crate) fn member_index(id: NodeId) -> usize {
    id.0 as usize - 1
}

fn new_member<P: SystemUnderTest>(plan: &Plan<P>, rng: &mut Rng) -> Member<P> {
    let local = Instant::ZERO + rng.between(Duration::from_secs(1), Duration::from_secs(100_000));
    let rate = 1_000_000 + rng.below(2 * plan.drift * 1_000 + 1) - plan.drift * 1_000;
    Member {
        disk: SimDisk::new(rng.fork()),
        clock: Clock::new(local, if rng.one_in(1, 2) { rate } else { 1_000_000 }),
        process: None,
        incarnation: 0,
        restart_policy: RestartPolicy::Restart,
        has_started: false,
        paused: false,
        paused_until: Instant::ZERO,
        backlog: std::collections::VecDeque::new(),
        wake_at: Instant::NEVER,
        sync_latency: plan.sync_latency,
        next_sync_delay: Duration::ZERO,
        next_read_delay: Duration::ZERO,
        crash_loop: 0,
        interrupt_recovery: false,
        rng: rng.fork(),
        spins: 0,
        corrupt: false,
        silently_corrupt: false,
        wiped: false,
        out_of_service: false,
    }
}
