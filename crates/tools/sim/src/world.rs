//! The simulated world: members, network, clients and time.

use crate::checked_core::CheckedCore;
use crate::checker::{Checker, SharedChecker};
use crate::compound_faults::FollowUpFault;
use crate::event_queue::EventQueue;
use crate::fault::{Fault, FaultCounts};
use crate::invariant::{Invariant, Violation};
use crate::member::{DiskEvent, Member, RestartPolicy};
use crate::member_copy::{CopyEvent, MemberCopyInjector};
use crate::member_queues::{MemberHalf, draw_threads};
use crate::network::Network;
use crate::options::{SimOptions, is_late};
use crate::plan::Plan;
use crate::recording::Recording;
use crate::system_under_test::{LinkEvent, Machine, SystemUnderTest};
use crate::topology::BlockedPaths;
use crate::trace::{Trace, TraceLine};
use crate::workload::{ClientCall, Workload};
use crate::{clock::Clock, disk::SimDisk};
use consensus::{Chance, Instant, NodeId};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// Number of events between checks of the wall-clock deadline.
const EVENTS_PER_LOOK: u64 = 1024;

/// The state of a simulation.
pub(crate) struct World<P: SystemUnderTest> {
    /// Wall-clock deadline for the run.
    give_up_at: Option<std::time::Instant>,
    /// Number of events handled.
    pub(crate) events: u64,
    pub(crate) plan: Plan<P>,
    pub(crate) now: Instant,
    pub(crate) event_queue: EventQueue<SimEvent<P>>,
    pub(crate) members: Vec<Member<P>>,
    pub(crate) network: Network,
    pub(crate) links: P::Links,
    pub(crate) clients: P::Clients,
    pub(crate) checker: SharedChecker<P>,
    pub(crate) workload: Workload,
    pub(crate) trace: Trace,
    /// A recording of the end of the run, if requested.
    pub(crate) film: Option<Recording>,
    pub(crate) faults: FaultCounts,
    pub(crate) chance: Chance,
    pub(crate) copies: MemberCopyInjector<P>,
    pub(crate) phase: Phase,
    /// Reused for every event.
    pub(crate) effects: replica::Effects<Machine<P>>,
    pub(crate) protocol_effects: replica::ProtocolEffects<CheckedCore<P>>,
    /// `Some` if each member's protocol and replica run on separate threads.
    pub(crate) thread_delays: Option<Chance>,
    /// Members whose disks were wiped or corrupted. Always a minority.
    pub(crate) damaged_members: Vec<usize>,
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
    Calm {
        core: Vec<usize>,
    },
}

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum SimEvent<P: SystemUnderTest> {
    /// A member is started.
    Start { member: usize },
    /// The timer of a process fires.
    Wake { member: usize, incarnation: u64 },
    /// The protocol or replica thread receives the other's messages, unless it is stalled.
    ThreadWakes { member: usize, incarnation: u64, half: MemberHalf, stalled_until: Instant },
    /// An event on a link.
    Link(P::LinkEvent),
    /// A disk operation completes.
    Disk { member: usize, incarnation: u64, event: DiskEvent },
    /// A client sends its next calls.
    ClientActs { client: usize },
    /// Calls arrive at a member.
    CallsArrive { member: usize, incarnation: u64, calls: Vec<ClientCall> },
    /// A client's operation times out.
    ClientGivesUp { op: u64 },
    /// An event for a duplicate member process. Ignored if a newer duplicate has replaced it.
    Copy { incarnation: u64, event: CopyEvent<P> },
    /// The next fault is injected.
    Chaos,
    /// A follow-up fault is injected during another one.
    CompoundFault(FollowUpFault),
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
    Flap { cuts: BlockedPaths, left: u32, cut: bool },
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
        let mut chance = Chance::new(options.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x5eed);
        let plan = Plan::new(options, &mut chance);
        let checker = Rc::new(RefCell::new(Checker::new(options.seed, &plan)));
        let network = Network::new(plan.members_max(), plan.healthy_conditions, chance.fork());
        let workload = Workload::new(plan.workload, plan.members, chance.fork());
        let members = (0..plan.members).map(|_| new_member(&plan, &mut chance)).collect();
        let mut world = World {
            give_up_at: options.give_up_at,
            events: 0,
            now: Instant::ZERO,
            event_queue: EventQueue::new(),
            members,
            network,
            links: P::new_links(&plan),
            clients: P::Clients::default(),
            checker,
            workload,
            trace: Trace::new(options.trace),
            film: options.film_after.map(Recording::after),
            faults: FaultCounts::default(),
            chance,
            copies: MemberCopyInjector::new(options.seed),
            phase: Phase::Chaos,
            effects: Vec::new(),
            protocol_effects: Vec::new(),
            thread_delays: draw_threads(options.seed, options.two_threads),
            damaged_members: Vec::new(),
            clients_stopped: false,
            next_transfer_token: u64::MAX,
            plan,
        };
        world.begin();
        world
    }

    fn begin(&mut self) {
        let Plan { enabled, members, config, .. } = &self.plan;
        let copied = self.copies.draw();
        let others = [copied.then_some(&Fault::Copy), self.thread_delays.is_some().then_some(&Fault::StalledThread)];
        let names: Vec<&str> = enabled.iter().chain(others.into_iter().flatten()).map(|fault| fault.name()).collect();
        let line = format!("{members} members; {}; enabled faults: {}", P::describe_config(config), names.join(", "));
        self.trace.note(self.now, 0, || line);
        for member in 0..self.members.len() {
            let after = self.chance.between(Duration::ZERO, Duration::from_millis(100));
            self.after(after, SimEvent::Start { member });
        }
        for client in 0..self.plan.workload.clients {
            let after = self.chance.between(Duration::ZERO, Duration::from_secs(2));
            self.after(after, SimEvent::ClientActs { client });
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
            self.events += 1;
            if self.film.is_some() {
                self.film_event(self.events);
            }
            let no_time_left = self.events.is_multiple_of(EVENTS_PER_LOOK) && is_late(self.give_up_at);
            if no_time_left || self.checker.borrow().violation.is_some() {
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
            SimEvent::Disk { member, incarnation, event } => self.on_disk(member, incarnation, event),
            SimEvent::ClientActs { client } => self.on_client(client),
            SimEvent::CallsArrive { member, incarnation, calls } => self.on_calls_arrive(member, incarnation, calls),
            SimEvent::ClientGivesUp { op } => self.on_give_up(op),
            SimEvent::Copy { incarnation, event } => self.on_copy(incarnation, event),
            SimEvent::Chaos => self.on_chaos(),
            SimEvent::CompoundFault(compound_fault) => self.on_compound_fault(compound_fault),
            SimEvent::FaultEnds(fault_end) => self.on_fault_ends(fault_end),
            // Stale event from an earlier pause that ended early.
            SimEvent::Resume { member } if self.now < self.members[member].paused_until => {}
            SimEvent::Resume { member } => self.resume(member),
            SimEvent::Crash { member, incarnation, power } => self.on_crash(member, incarnation, power),
        }
    }

    /// Adds a stopped member with an empty disk.
    pub(crate) fn add_member(&mut self, chance: &mut Chance) -> usize {
        let member = self.members.len();
        self.members.push(Member {
            restart_policy: RestartPolicy::StayDown,
            switched_off: true,
            ..new_member(&self.plan, chance)
        });
        self.checker.borrow_mut().add_member(id(member), self.plan.members_max());
        member
    }

    pub(crate) fn after(&mut self, span: Duration, event: SimEvent<P>) {
        self.event_queue.push(self.now + span, event);
    }

    /// Counts a fault and adds it to the trace.
    pub(crate) fn fault(&mut self, fault: Fault, line: impl FnOnce() -> String) {
        self.faults.count(fault);
        self.trace.note(self.now, 1_000 + fault as u64, || TraceLine::Fault(format!("{fault}: {}", line())));
    }

    pub(crate) fn violate(&mut self, invariant: Invariant, what: impl Into<String>) {
        self.checker.borrow_mut().violate(invariant, what);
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
            | SimEvent::Disk { member, .. }
            | SimEvent::CallsArrive { member, .. } => Some(*member),
            SimEvent::Link(link_event) => link_event.process(),
            SimEvent::Copy { event, .. } => event.process(),
            SimEvent::Start { .. }
            | SimEvent::ClientActs { .. }
            | SimEvent::ClientGivesUp { .. }
            | SimEvent::Chaos
            | SimEvent::CompoundFault(_)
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

fn new_member<P: SystemUnderTest>(plan: &Plan<P>, chance: &mut Chance) -> Member<P> {
    let local = Instant::ZERO + chance.between(Duration::from_secs(1), Duration::from_secs(100_000));
    let rate = 1_000_000 + chance.below(2 * plan.drift * 1_000 + 1) - plan.drift * 1_000;
    Member {
        disk: SimDisk::new(chance.fork()),
        clock: Clock::new(local, if chance.one_in(1, 2) { rate } else { 1_000_000 }),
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
        crash_loop: 0,
        interrupt_recovery: false,
        chance: chance.fork(),
        spins: 0,
        damaged: false,
        silently_damaged: false,
        wiped: false,
        switched_off: false,
    }
}
