//! Copies of members, such as an operator might start to test a backup while the original cluster is running.
//!
//! A copy runs elsewhere on a copy of a member's data directory, and connects to the peers with the original's id. Whether they
//! accept it depends on the protocol ([`SystemUnderTest::accepts_copy`]). The checker does not observe copies, but detects the
//! violations that they cause in members.
//!
//! Copies use a separate RNG, so a run is unaffected by them unless a member accepts one.

use crate::fault::Fault;
use crate::system_under_test::{CoreOutput, Message, Store, SystemUnderTest};
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id, member_index};
use consensus::{Consensus, Input, Instant, LinkKind, LinkLoss, Output, Rng};
use std::collections::VecDeque;
use std::time::Duration;

/// Latency between a copy and a member. Constant, to preserve message order.
const DELAY: Duration = Duration::from_millis(1);
/// Minimum and maximum interval between a copy's connection attempts.
const CONNECT_INTERVAL: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(300));
/// First incarnation number for copies, beyond any that a member reaches.
const FIRST_INCARNATION: u64 = 1 << 32;

/// Starts and stops the copies, at most one at a time.
pub(crate) struct MemberCopyInjector<P: SystemUnderTest> {
    rng: Rng,
    running: Option<MemberCopy<P>>,
    /// The incarnation of the latest copy.
    incarnation: u64,
}

/// A copy of a member. It has a protocol core and a log, but no state machine. Its disk never fails and takes no time.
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
            CopyEvent::Start | CopyEvent::Stop | CopyEvent::Timeout | CopyEvent::ConnectToAll | CopyEvent::Receive(_) => None,
        }
    }
}

impl<P: SystemUnderTest> MemberCopyInjector<P> {
    pub(crate) fn new(seed: u64) -> MemberCopyInjector<P> {
        MemberCopyInjector { rng: Rng::new(seed ^ 0x00c0_91e5), running: None, incarnation: FIRST_INCARNATION }
    }

    /// Randomly decides whether this run has copies.
    pub(crate) fn choose_enabled(&mut self) -> bool {
        self.rng.one_in(1, 2)
    }
}

impl<P: SystemUnderTest> World<P> {
    pub(crate) fn schedule_next_copy(&mut self) {
        let delay = self.copies.rng.between(Duration::from_millis(500), Duration::from_secs(10));
        self.schedule_copy_event(delay, CopyEvent::Start);
    }

    fn schedule_copy_event(&mut self, delay: Duration, event: CopyEvent<P>) {
        let incarnation = self.copies.incarnation;
        self.schedule_after(delay, SimEvent::Copy { incarnation, event });
    }

    pub(crate) fn on_copy(&mut self, incarnation: u64, event: CopyEvent<P>) {
        match event {
            CopyEvent::Start => self.start_copy(),
            CopyEvent::LinkLost { member, original, incarnation } => {
                if self.is_running(member, incarnation) {
                    self.step(member, Input::Disconnected { peer: id(original), link: P::LINK, how: LinkLoss::Lost });
                }
            }
            _ if self.copies.running.is_none() || self.copies.incarnation != incarnation => {}
            CopyEvent::Stop => {
                self.stop_copy();
                self.schedule_next_copy();
            }
            CopyEvent::Timeout => self.wake_copy(),
            CopyEvent::ConnectToAll => {
                for member in 0..self.members.len() {
                    self.schedule_copy_event(DELAY, CopyEvent::Connect { member });
                }
                let delay = self.copies.rng.between(CONNECT_INTERVAL.0, CONNECT_INTERVAL.1);
                self.schedule_copy_event(delay, CopyEvent::ConnectToAll);
            }
            CopyEvent::Connect { member } => self.on_copy_connects(member),
            CopyEvent::Receive(input) => self.step_copy(input),
            CopyEvent::Deliver { to, message } => self.on_copy_sends(to, message),
            CopyEvent::LinkClosed { member } => {
                if let Some(original) = self.copies.running.as_ref().map(|copy| copy.original) {
                    self.unlink_copy(member, original);
                }
            }
        }
    }

    // ---- lifecycle ----

    fn start_copy(&mut self) {
        if !self.faults.is_active() {
            return;
        }
        let original = self.copies.rng.below(self.members.len() as u64) as usize;
        if !self.members[original].has_started || !self.members[original].is_healthy() {
            return self.schedule_next_copy();
        }
        self.copies.incarnation += 1;
        self.fault(Fault::Copy, || format!("of m{}, started elsewhere", original + 1));
        self.copies.running = self.open_copy(original);
        // Longer than most downtimes, so that a copy may connect while the original is down.
        let run_time = self.copies.rng.between(Duration::from_secs(2), Duration::from_secs(30));
        self.schedule_copy_event(run_time, CopyEvent::Stop);
        self.schedule_copy_event(DELAY, CopyEvent::Timeout);
        if P::LINK == LinkKind::Peer {
            self.schedule_copy_event(DELAY, CopyEvent::ConnectToAll);
        }
    }

    /// Opens the copied disk and starts a core through the normal startup path. Returns `None` if the disk holds no valid member,
    /// which is a violation.
    fn open_copy(&mut self, original: usize) -> Option<MemberCopy<P>> {
        let (disk, rng) = (self.members[original].disk.copy(self.copies.rng.fork()), self.copies.rng.fork());
        let disk = std::mem::replace(&mut self.members[original].disk, disk);
        let rng = std::mem::replace(&mut self.members[original].rng, rng);
        let copy = P::open(self, original).map(|(mut store, mut recovered)| {
            // Without a state machine, all entries in the log are still to be applied.
            recovered.applied = recovered.base;
            let configuration = recovered.configuration.clone().unwrap_or_else(|| self.plan.configuration());
            let core = P::new_core(self, original, &recovered, &mut store, &configuration, self.time.now());
            MemberCopy { original, core, store, wake_at: self.time.now(), accepted_by: vec![None; self.plan.members_max()] }
        });
        self.members[original].disk = disk;
        self.members[original].rng = rng;
        copy
    }

    pub(crate) fn stop_copy(&mut self) {
        let Some(copy) = self.copies.running.take() else { return };
        self.trace.record(self.time.now(), 24, || TraceLine::Fault(format!("the copy of m{} is stopped", copy.original + 1)));
        for (member, incarnation) in copy.accepted_by.iter().enumerate() {
            if let &Some(incarnation) = incarnation {
                self.schedule_copy_event(Duration::ZERO, CopyEvent::LinkLost { member, original: copy.original, incarnation });
            }
        }
    }

    fn wake_copy(&mut self) {
        let Some(copy) = self.copies.running.as_mut().filter(|copy| copy.wake_at <= self.time.now()) else { return };
        copy.wake_at = Instant::NEVER;
        self.step_copy(Input::Timeout);
    }

    /// Steps the copy's core and executes its outputs.
    fn step_copy(&mut self, input: Input<Message<P>>) {
        let Some(mut copy) = self.copies.running.take() else { return };
        let (mut inputs, mut outputs) = (VecDeque::from([input]), Vec::new());
        while let Some(input) = inputs.pop_front() {
            copy.core.step(self.time.now(), input, &mut outputs);
            inputs.extend(outputs.drain(..).filter_map(|output| self.execute_copy_output(&mut copy.store, output)));
        }
        let due = copy.core.deadline();
        if due < copy.wake_at {
            copy.wake_at = due.max(self.time.now() + DELAY);
            self.time
                .schedule_at(copy.wake_at, SimEvent::Copy { incarnation: self.copies.incarnation, event: CopyEvent::Timeout });
        }
        self.copies.running = Some(copy);
    }

    /// Executes an output. Returns the resulting input, if it is available immediately.
    fn execute_copy_output(&mut self, store: &mut P::Store, output: CoreOutput<P>) -> Option<Input<Message<P>>> {
        match output {
            Output::Persist(persist) => {
                let ticket = persist.ticket;
                store.write(&[persist]).and_then(|()| store.sync()).expect("the disk of a copy never fails");
                Some(Input::Persisted { ticket })
            }
            Output::Apply { entries } => entries.last().map(|last| Input::Applied { position: last.position }),
            Output::Fetch(fetch) => {
                let entries = store.fetch(&fetch).expect("the disk of a copy never fails");
                Some(Input::Fetched { reader: fetch.reader, entries })
            }
            Output::Send { to, message } => {
                self.schedule_copy_event(DELAY, CopyEvent::Deliver { to: member_index(to), message });
                None
            }
            Output::Connect { peer, link } if link == P::LINK => {
                self.schedule_copy_event(DELAY, CopyEvent::Connect { member: member_index(peer) });
                None
            }
            // A copy has no clients, and does not run long enough for snapshots.
            _ => None,
        }
    }

    // ---- links to members ----

    /// Whether a member has accepted the copy in place of the original.
    pub(crate) fn is_linked_to_copy(&self, member: usize, original: usize) -> bool {
        let accepts_copy = |copy: &MemberCopy<P>| {
            copy.original == original && copy.accepted_by[member] == Some(self.members[member].incarnation)
        };
        self.copies.running.as_ref().is_some_and(accepts_copy)
    }

    pub(crate) fn has_copy(&self, original: usize) -> bool {
        self.copies.running.as_ref().is_some_and(|copy| copy.original == original)
    }

    fn on_copy_connects(&mut self, member: usize) {
        let Some(original) = self.copies.running.as_ref().map(|copy| copy.original) else { return };
        if member == original || self.members[member].process.is_none() || self.is_linked_to_copy(member, original) {
            return;
        }
        if !P::accepts_copy(self, member, original, self.copies.incarnation) {
            let refused = Input::Disconnected { peer: id(member), link: P::LINK, how: LinkLoss::Lost };
            return self.schedule_copy_event(DELAY, CopyEvent::Receive(refused));
        }
        self.trace.record(self.time.now(), (member << 8 | original << 16 | 25) as u64, || {
            format!("m{} accepts the copy as m{}", member + 1, original + 1)
        });
        let incarnation = self.members[member].incarnation;
        P::drop_link_for_copy(self, member, original);
        if !self.is_running(member, incarnation) {
            return;
        }
        if let Some(copy) = &mut self.copies.running {
            copy.accepted_by[member] = Some(incarnation);
        }
        self.schedule_copy_event(DELAY, CopyEvent::Receive(Input::Connected { peer: id(member), link: P::LINK, incarnation }));
        self.step(member, Input::Connected { peer: id(original), link: P::LINK, incarnation: self.copies.incarnation });
    }

    fn on_copy_sends(&mut self, to: usize, message: Message<P>) {
        let Some(copy) = self.copies.running.take() else { return };
        let original = copy.original;
        let accepted_without_link = to != original && P::receives_without_link(self, to, original, &copy.core, &message);
        self.copies.running = Some(copy);
        if accepted_without_link || self.is_linked_to_copy(to, original) {
            self.step(to, Input::Receive { from: id(original), message });
        }
    }

    /// Delivers a member's message for the original to the copy.
    pub(crate) fn send_to_copy(&mut self, from: usize, message: Message<P>) {
        self.schedule_copy_event(DELAY, CopyEvent::Receive(Input::Receive { from: id(from), message }));
    }

    /// Closes `member`'s link to `original`, if the copy is at the other end.
    pub(crate) fn close_link_to_copy(&mut self, member: usize, original: usize) {
        if self.is_linked_to_copy(member, original) {
            self.schedule_copy_event(Duration::ZERO, CopyEvent::LinkClosed { member });
        }
    }

    /// Disconnects `member` from the copy, because it reached the original or closed the link.
    pub(crate) fn unlink_copy(&mut self, member: usize, original: usize) {
        if !self.is_linked_to_copy(member, original) {
            return;
        }
        if let Some(copy) = &mut self.copies.running {
            copy.accepted_by[member] = None;
        }
        self.schedule_copy_event(
            DELAY,
            CopyEvent::Receive(Input::Disconnected { peer: id(member), link: P::LINK, how: LinkLoss::Lost }),
        );
        self.step(member, Input::Disconnected { peer: id(original), link: P::LINK, how: LinkLoss::Lost });
    }
}
