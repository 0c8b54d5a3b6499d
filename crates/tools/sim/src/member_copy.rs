//! Copies of members, such as an operator might start to test a backup while the original cluster
//! is running.
//!
//! A copy runs elsewhere on a copy of a member's data directory, and connects to the peers with the
//! original's id. Whether they accept it depends on the protocol
//! ([`SystemUnderTest::accepts_copy`]). The checker does not observe copies, but detects the
//! violations that they cause in members.
//!
//! Copies use a separate RNG, so a run is unaffected by them unless a member accepts one.
//!
//! A copy of a member contacts a Zab leader only while the original is connected to it. Without
//! that connection, the leader cannot tell the copy from a relocated server.

use crate::fault::Fault;
use crate::members::Members;
use crate::system_under_test::{CoreOutput, Message, Store, SystemUnderTest};
use crate::timeline::Timeline;
use crate::trace::{Trace, TraceLine};
use crate::world::{SimEvent, World, id, member_index};
use consensus::{Consensus, Input, Instant, LinkKind, LinkLoss, Output, Rng};
use std::collections::VecDeque;
use std::time::Duration;

/// Latency between a copy and a member. Constant, to preserve message order.
const DELAY: Duration = Duration::from_millis(1);
/// Minimum and maximum interval between a copy's connection attempts.
const CONNECT_INTERVAL: (Duration, Duration) =
    (Duration::from_millis(50), Duration::from_millis(300));
/// First incarnation number for copies, beyond any that a member reaches.
const FIRST_INCARNATION: u64 = 1 << 32;

/// Starts and stops the copies, at most one at a time.
pub(crate) struct MemberCopyInjector<P: SystemUnderTest> {
    rng: Rng,
    running: Option<MemberCopy<P>>,
    /// The incarnation of the latest copy.
    incarnation: u64,
}

/// A copy of a member. It has a protocol core and a log, but no state machine. Its disk never fails
/// and takes no time.
struct MemberCopy<P: SystemUnderTest> {
    original: usize,
    core: P::Core,
    store: P::Store,
    wake_at: Instant,
    /// The incarnation of each member that has accepted the copy.
    accepted_by: Vec<Option<u64>>,
}

#[derive(Debug)]
pub(crate) enum CopyEvent<P: SystemUnderTest> {
    /// Copy a member's data directory and start a process on it.
    Start,
    Stop,
    /// The copy's timer fires.
    Timeout,
    /// The copy dials all members.
    ConnectToAll,
    /// The copy dials one member.
    Connect {
        member: usize,
    },
    /// The copy receives an input.
    Receive(Input<Message<P>>),
    /// A member receives a message from the copy.
    Deliver {
        to: usize,
        message: Message<P>,
    },
    /// A member has closed its link to the copy.
    LinkClosed {
        member: usize,
    },
    /// A member learns that the copy is gone.
    LinkLost {
        member: usize,
        original: usize,
        incarnation: u64,
    },
}

impl<P: SystemUnderTest> CopyEvent<P> {
    /// The member that must be running to handle this event.
    pub(crate) fn process(&self) -> Option<usize> {
        match self {
            CopyEvent::Connect { member }
            | CopyEvent::Deliver { to: member, .. }
            | CopyEvent::LinkClosed { member }
            | CopyEvent::LinkLost { member, .. } => Some(*member),
            CopyEvent::Start
            | CopyEvent::Stop
            | CopyEvent::Timeout
            | CopyEvent::ConnectToAll
            | CopyEvent::Receive(_) => None,
        }
    }
}

impl<P: SystemUnderTest> MemberCopyInjector<P> {
    pub(crate) fn new(seed: u64) -> MemberCopyInjector<P> {
        MemberCopyInjector {
            rng: Rng::new(seed ^ 0x00c0_91e5),
            running: None,
            incarnation: FIRST_INCARNATION,
        }
    }

    /// Randomly decides whether this run has copies.
    pub(crate) fn choose_enabled(&mut self) -> bool {
        self.rng.one_in(1, 2)
    }

    pub(crate) fn schedule_next(&mut self, time: &mut Timeline<P>) {
        let delay = self.rng.between(Duration::from_millis(500), Duration::from_secs(10));
        self.schedule(time, delay, CopyEvent::Start);
    }

    fn schedule(&self, time: &mut Timeline<P>, delay: Duration, event: CopyEvent<P>) {
        let incarnation = self.incarnation;
        time.schedule_after(delay, SimEvent::Copy { incarnation, event });
    }

    pub(crate) fn stop(&mut self, trace: &mut Trace, time: &mut Timeline<P>) {
        let Some(copy) = self.running.take() else { return };
        trace.record(time.now(), 24, || {
            TraceLine::Fault(format!("the copy of m{} is stopped", copy.original + 1))
        });
        for (member, incarnation) in copy.accepted_by.iter().enumerate() {
            if let &Some(incarnation) = incarnation {
                self.schedule(
                    time,
                    Duration::ZERO,
                    CopyEvent::LinkLost { member, original: copy.original, incarnation },
                );
            }
        }
    }

    fn wake(&mut self, time: &mut Timeline<P>) {
        let Some(copy) = self.running.as_mut().filter(|copy| copy.wake_at <= time.now()) else {
            return;
        };
        copy.wake_at = Instant::NEVER;
        self.step(time, Input::Timeout);
    }

    /// Steps the copy's core and executes its outputs.
    fn step(&mut self, time: &mut Timeline<P>, input: Input<Message<P>>) {
        let Some(mut copy) = self.running.take() else { return };
        let mut inputs = VecDeque::from([input]);
        let mut outputs = Vec::new();
        while let Some(input) = inputs.pop_front() {
            copy.core.step(time.now(), input, &mut outputs);
            inputs.extend(
                outputs.drain(..).filter_map(|output| self.execute(time, &mut copy.store, output)),
            );
        }
        let due = copy.core.deadline();
        if due < copy.wake_at {
            copy.wake_at = due.max(time.now() + DELAY);
            time.schedule_at(
                copy.wake_at,
                SimEvent::Copy { incarnation: self.incarnation, event: CopyEvent::Timeout },
            );
        }
        self.running = Some(copy);
    }

    /// Executes an output. Returns the resulting input, if it is available immediately.
    fn execute(
        &self,
        time: &mut Timeline<P>,
        store: &mut P::Store,
        output: CoreOutput<P>,
    ) -> Option<Input<Message<P>>> {
        match output {
            Output::Persist(persist) => {
                let ticket = persist.ticket;
                store
                    .write(&[persist])
                    .and_then(|()| store.sync())
                    .expect("the disk of a copy never fails");
                Some(Input::Persisted { ticket })
            }
            Output::Apply { entries } => {
                entries.last().map(|last| Input::Applied { position: last.position })
            }
            Output::Fetch(fetch) => {
                let entries = store.fetch(&fetch).expect("the disk of a copy never fails");
                Some(Input::Fetched { reader: fetch.reader, entries })
            }
            Output::Send { to, message } => {
                self.schedule(time, DELAY, CopyEvent::Deliver { to: member_index(to), message });
                None
            }
            Output::Connect { peer, link } if link == P::LINK => {
                self.schedule(time, DELAY, CopyEvent::Connect { member: member_index(peer) });
                None
            }
            // A copy has no clients, and does not run long enough for snapshots.
            _ => None,
        }
    }

    /// Whether a member has accepted the copy in place of the original.
    pub(crate) fn is_linked_to_copy(
        &self,
        members: &Members<P>,
        member: usize,
        original: usize,
    ) -> bool {
        let accepts_copy = |copy: &MemberCopy<P>| {
            copy.original == original
                && copy.accepted_by[member] == Some(members[member].incarnation)
        };
        self.running.as_ref().is_some_and(accepts_copy)
    }

    pub(crate) fn has_copy(&self, original: usize) -> bool {
        self.running.as_ref().is_some_and(|copy| copy.original == original)
    }

    /// Delivers a member's message for the original to the copy.
    pub(crate) fn send_to_copy(&self, time: &mut Timeline<P>, from: usize, message: Message<P>) {
        self.schedule(time, DELAY, CopyEvent::Receive(Input::Receive { from: id(from), message }));
    }

    /// Closes `member`'s link to `original`, if the copy is at the other end.
    pub(crate) fn close_link_to_copy(
        &self,
        members: &Members<P>,
        time: &mut Timeline<P>,
        member: usize,
        original: usize,
    ) {
        if self.is_linked_to_copy(members, member, original) {
            self.schedule(time, Duration::ZERO, CopyEvent::LinkClosed { member });
        }
    }
}

pub(crate) fn on_copy<P: SystemUnderTest>(
    world: &mut World<P>,
    incarnation: u64,
    event: CopyEvent<P>,
) {
    match event {
        CopyEvent::Start => start_copy(world),
        CopyEvent::LinkLost { member, original, incarnation } => {
            if world.is_running(member, incarnation) {
                world.step(
                    member,
                    Input::Disconnected {
                        peer: id(original),
                        link: P::LINK,
                        cause: LinkLoss::Lost,
                    },
                );
            }
        }
        _ if world.copies.running.is_none() || world.copies.incarnation != incarnation => {}
        CopyEvent::Stop => {
            world.copies.stop(&mut world.trace, &mut world.time);
            world.copies.schedule_next(&mut world.time);
        }
        CopyEvent::Timeout => world.copies.wake(&mut world.time),
        CopyEvent::ConnectToAll => {
            for member in 0..world.members.len() {
                world.copies.schedule(&mut world.time, DELAY, CopyEvent::Connect { member });
            }
            let delay = world.copies.rng.between(CONNECT_INTERVAL.0, CONNECT_INTERVAL.1);
            world.copies.schedule(&mut world.time, delay, CopyEvent::ConnectToAll);
        }
        CopyEvent::Connect { member } => on_copy_connects(world, member),
        CopyEvent::Receive(input) => world.copies.step(&mut world.time, input),
        CopyEvent::Deliver { to, message } => on_copy_sends(world, to, message),
        CopyEvent::LinkClosed { member } => {
            if let Some(original) = world.copies.running.as_ref().map(|copy| copy.original) {
                unlink_copy(world, member, original);
            }
        }
    }
}

// ---- lifecycle ----

fn start_copy<P: SystemUnderTest>(world: &mut World<P>) {
    if !world.faults.is_active() || !P::supports_fault(&world.plan.config, Fault::Copy) {
        return;
    }
    let original = world.copies.rng.below(world.members.len() as u64) as usize;
    if !world.members[original].has_started || !world.members[original].is_healthy() {
        return world.copies.schedule_next(&mut world.time);
    }
    world.copies.incarnation += 1;
    world.fault(Fault::Copy, || format!("of m{}, started elsewhere", original + 1));
    world.copies.running = open_copy(world, original);
    // Longer than most downtimes, so that a copy may connect while the original is down.
    let run_time = world.copies.rng.between(Duration::from_secs(2), Duration::from_secs(30));
    world.copies.schedule(&mut world.time, run_time, CopyEvent::Stop);
    world.copies.schedule(&mut world.time, DELAY, CopyEvent::Timeout);
    if P::LINK == LinkKind::Peer {
        world.copies.schedule(&mut world.time, DELAY, CopyEvent::ConnectToAll);
    }
}

/// Opens the copied disk and starts a core through the normal startup path. Returns `None` if the
/// disk holds no valid member, which is a violation.
fn open_copy<P: SystemUnderTest>(world: &mut World<P>, original: usize) -> Option<MemberCopy<P>> {
    let disk = world.members[original].disk.copy(world.copies.rng.fork());
    let rng = world.copies.rng.fork();
    let disk = std::mem::replace(&mut world.members[original].disk, disk);
    let rng = std::mem::replace(&mut world.members[original].rng, rng);
    let copy = P::open(world, original).map(|(mut store, mut recovered)| {
        // Without a state machine, all entries in the log are still to be applied.
        recovered.applied = recovered.base;
        let configuration =
            recovered.configuration.clone().unwrap_or_else(|| world.plan.configuration());
        let core =
            P::new_core(world, original, &recovered, &mut store, &configuration, world.time.now());
        MemberCopy {
            original,
            core,
            store,
            wake_at: world.time.now(),
            accepted_by: vec![None; world.plan.members_max()],
        }
    });
    world.members[original].disk = disk;
    world.members[original].rng = rng;
    copy
}

// ---- links to members ----

fn on_copy_connects<P: SystemUnderTest>(world: &mut World<P>, member: usize) {
    let Some(original) = world.copies.running.as_ref().map(|copy| copy.original) else { return };
    if member == original
        || world.members[member].process.is_none()
        || world.copies.is_linked_to_copy(&world.members, member, original)
    {
        return;
    }
    if !P::accepts_copy(world, member, original, world.copies.incarnation) {
        let refused =
            Input::Disconnected { peer: id(member), link: P::LINK, cause: LinkLoss::Lost };
        return world.copies.schedule(&mut world.time, DELAY, CopyEvent::Receive(refused));
    }
    world.trace.record(world.time.now(), (member << 8 | original << 16 | 25) as u64, || {
        format!("m{} accepts the copy as m{}", member + 1, original + 1)
    });
    let incarnation = world.members[member].incarnation;
    P::drop_link_for_copy(world, member, original);
    if !world.is_running(member, incarnation) {
        return;
    }
    if let Some(copy) = &mut world.copies.running {
        copy.accepted_by[member] = Some(incarnation);
    }
    world.copies.schedule(
        &mut world.time,
        DELAY,
        CopyEvent::Receive(Input::Connected { peer: id(member), link: P::LINK, incarnation }),
    );
    world.step(
        member,
        Input::Connected {
            peer: id(original),
            link: P::LINK,
            incarnation: world.copies.incarnation,
        },
    );
}

fn on_copy_sends<P: SystemUnderTest>(world: &mut World<P>, to: usize, message: Message<P>) {
    let Some(copy) = world.copies.running.take() else { return };
    let original = copy.original;
    let accepted_without_link =
        to != original && P::receives_without_link(world, to, original, &copy.core, &message);
    world.copies.running = Some(copy);
    if accepted_without_link || world.copies.is_linked_to_copy(&world.members, to, original) {
        world.step(to, Input::Receive { from: id(original), message });
    }
}

/// Disconnects `member` from the copy, because it reached the original or closed the link.
pub(crate) fn unlink_copy<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    original: usize,
) {
    if !world.copies.is_linked_to_copy(&world.members, member, original) {
        return;
    }
    if let Some(copy) = &mut world.copies.running {
        copy.accepted_by[member] = None;
    }
    world.copies.schedule(
        &mut world.time,
        DELAY,
        CopyEvent::Receive(Input::Disconnected {
            peer: id(member),
            link: P::LINK,
            cause: LinkLoss::Lost,
        }),
    );
    world.step(
        member,
        Input::Disconnected { peer: id(original), link: P::LINK, cause: LinkLoss::Lost },
    );
}
