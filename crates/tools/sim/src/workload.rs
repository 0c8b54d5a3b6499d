//! The register workload: client operations and their responses.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::linear::{self, ClientOperationRecord};
use crate::plan::WorkloadOptions;
use crate::registers::{Change, Command, RegisterAnswer, RegisterMachine};
use crate::system_under_test::{Machine, ResponseOf, SystemUnderTest};
use consensus::{Chance, Instant, Position};
use replica::{Answer, Refusal};

/// All clients and their operations.
#[derive(Debug)]
pub(crate) struct Workload {
    options: WorkloadOptions,
    chance: Chance,
    /// Indexed by operation id, starting at 1. Index 0 is unused.
    operations: Vec<Operation>,
    /// Each client's pending operations.
    pub(crate) unanswered: Vec<Vec<u64>>,
    /// The member that each client is connected to.
    pub(crate) member: Vec<usize>,
    /// The highest entry ordinal that each client has observed.
    last_seen: Vec<u64>,
    /// The value of the next write.
    next_value: u64,
    /// Number of successful operations.
    pub(crate) answered: u64,
}

#[derive(Clone, Copy, Debug)]
struct Operation {
    client: usize,
    key: u16,
    change: Option<Change>,
    called: Instant,
    /// Number of entries committed in the cluster when the operation arrived.
    committed_before: u64,
    /// A local read, which may be stale.
    is_local: bool,
    /// Probes belong to no client session, so they have no earlier observations.
    is_probe: bool,
    state: OperationState,
}

/// The state of an operation as its client sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OperationState {
    Open,
    /// Succeeded with this result at this entry ordinal.
    Answered { at: Instant, register: RegisterAnswer, place: u64 },
    Refused(Refusal),
    TimedOut,
}

/// A client request to a member.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ClientCall {
    Write(u64, Command),
    /// A linearizable read: operation id and key.
    Read(u64, u16),
    /// A local read, which may be stale.
    LocalRead(u64, u16),
}

impl ClientCall {
    /// Returns the operation id.
    pub(crate) fn op(&self) -> u64 {
        match self {
            ClientCall::Write(op, _) | ClientCall::Read(op, _) | ClientCall::LocalRead(op, _) => *op,
        }
    }
}

impl Workload {
    pub(crate) fn new(options: WorkloadOptions, members: usize, mut chance: Chance) -> Workload {
        let unused = Operation {
            client: 0,
            key: 0,
            change: None,
            called: Instant::ZERO,
            committed_before: 0,
            is_local: false,
            is_probe: false,
            state: OperationState::TimedOut,
        };
        Workload {
            options,
            operations: vec![unused],
            unanswered: vec![Vec::new(); options.clients],
            last_seen: vec![0; options.clients],
            member: (0..options.clients).map(|_| chance.below(members as u64) as usize).collect(),
            next_value: 1,
            answered: 0,
            chance,
        }
    }

    /// Creates a batch of operations that a client sends together.
    pub(crate) fn burst(&mut self, client: usize, now: Instant) -> Vec<ClientCall> {
        let count = 1 + self.chance.below(self.options.burst);
        (0..count)
            .map(|_| if self.chance.below(100) < self.options.reads { self.read(client, now) } else { self.write(client, now) })
            .collect()
    }

    pub(crate) fn read(&mut self, client: usize, now: Instant) -> ClientCall {
        let (op, key) = self.begin(client, now, None);
        if self.options.local_reads > 0 && self.chance.below(100) < self.options.local_reads {
            self.operations[op as usize].is_local = true;
            return ClientCall::LocalRead(op, key);
        }
        ClientCall::Read(op, key)
    }

    /// Creates a write outside any client session.
    pub(crate) fn write_for_nobody(&mut self, now: Instant) -> ClientCall {
        let write = self.write(0, now);
        self.operations[write.op() as usize].is_probe = true;
        write
    }

    /// Creates a write and a linearizable read outside any client session.
    pub(crate) fn probe(&mut self, now: Instant) -> Vec<ClientCall> {
        let write = self.write_for_nobody(now);
        let (op, key) = self.begin(0, now, None);
        self.operations[op as usize].is_probe = true;
        vec![write, ClientCall::Read(op, key)]
    }

    /// Allocates an operation id for an operator's request. No client waits for it.
    pub(crate) fn number_for_operator(&mut self) -> u64 {
        self.operations.push(self.operations[0]);
        self.operations.len() as u64 - 1
    }

    /// Returns the highest entry ordinal that the operation's client has observed.
    pub(crate) fn seen_by(&self, op: u64) -> u64 {
        let Operation { client, is_probe, .. } = self.operations[op as usize];
        if is_probe { 0 } else { self.last_seen[client] }
    }

    pub(crate) fn write(&mut self, client: usize, now: Instant) -> ClientCall {
        let change = self.change();
        let (op, key) = self.begin(client, now, Some(change));
        ClientCall::Write(
            op,
            Command { op, key, change, padding: self.chance.below(self.options.padding) as u16, at: Position::ZERO },
        )
    }

    fn begin(&mut self, client: usize, now: Instant, change: Option<Change>) -> (u64, u16) {
        let op = self.operations.len() as u64;
        let key = self.chance.below(self.options.keys) as u16;
        if self.operations.len() == self.operations.capacity() {
            // Grow aggressively: reallocation copies every operation, while untouched memory is free.
            self.operations.reserve(7 * self.operations.len());
        }
        self.operations.push(Operation {
            client,
            key,
            change,
            called: now,
            committed_before: 0,
            is_local: false,
            is_probe: false,
            state: OperationState::Open,
        });
        self.unanswered[client].push(op);
        (op, key)
    }

    /// Records the cluster's committed entry count when an operation reaches a member.
    pub(crate) fn arrived(&mut self, op: u64, committed_before: u64) {
        self.operations[op as usize].committed_before = committed_before;
    }

    pub(crate) fn choose_other_member(&mut self, client: usize, members: usize) {
        self.member[client] = self.chance.below(members as u64) as usize;
    }

    /// Draws the time until a client's next call.
    pub(crate) fn think_time(&mut self) -> std::time::Duration {
        self.chance.between(std::time::Duration::from_micros(100), self.options.think_time)
    }

    pub(crate) fn request_timeout(&self) -> std::time::Duration {
        self.options.request_timeout
    }

    fn change(&mut self) -> Change {
        let new = self.next_value;
        self.next_value += 1;
        // Most expected values are recent, so that some swaps succeed.
        if self.options.swaps && self.chance.one_in(1, 3) {
            Change::CompareAndSwap { old: new.saturating_sub(1 + self.chance.below(30)), new }
        } else {
            Change::Put(new)
        }
    }

    /// Handles a member's response. Returns the client if it has no more pending operations.
    pub(crate) fn answered<P: SystemUnderTest>(
        &mut self,
        member: usize,
        now: Instant,
        op: u64,
        answer: &Answer<ResponseOf<P>>,
        checker: &mut Checker<P>,
    ) -> Option<usize> {
        let operation = &mut self.operations[op as usize];
        let client = operation.client;
        // The position is validated below.
        let to_answered = |position: &Position, response: &ResponseOf<P>, checker: &mut Checker<P>| {
            let place = checker.histories.place(*position).unwrap_or(0);
            let register = Machine::<P>::register_answer(response).unwrap_or_else(|what| {
                checker.violate(Invariant::AnswersSurvive, format!("operation {op} at {position} failed: {what}"));
                RegisterAnswer { held: None, version: None }
            });
            OperationState::Answered { at: now, register, place }
        };
        match answer {
            Answer::Applied(position, _) => checker.check_answer(op, *position),
            Answer::Read(..) if operation.is_local => {}
            Answer::Read(position, _) => checker.check_read(member, operation.committed_before, *position),
            Answer::Transferred | Answer::Refused(_) => {}
        }
        if operation.state != OperationState::Open {
            return None;
        }
        operation.state = match answer {
            Answer::Applied(position, response) | Answer::Read(position, response) => {
                self.answered += 1;
                let state = to_answered(position, response, checker);
                let OperationState::Answered { place, .. } = state else { unreachable!("the closure always returns a success") };
                let seen = self.last_seen[client];
                if !operation.is_probe {
                    self.last_seen[client] = seen.max(place);
                }
                if P::SESSIONS && !operation.is_probe && place < seen {
                    let what = format!("client {client} had seen ordinal {seen}, but member {} returned {place}", member + 1);
                    checker.violate(Invariant::ReadsNeverGoBack, what);
                }
                state
            }
            Answer::Refused(why) => {
                self.member[client] = self.chance.below(checker.members.len() as u64) as usize;
                OperationState::Refused(*why)
            }
            Answer::Transferred => unreachable!("clients do not transfer leadership"),
        };
        self.close(client, op)
    }

    /// Times out an operation, so its client never learns the outcome. Returns the client if it has no more pending operations.
    pub(crate) fn give_up(&mut self, op: u64) -> Option<usize> {
        let operation = &mut self.operations[op as usize];
        if operation.state != OperationState::Open {
            return None;
        }
        operation.state = OperationState::TimedOut;
        let client = operation.client;
        self.close(client, op)
    }

    fn close(&mut self, client: usize, op: u64) -> Option<usize> {
        let open = &mut self.unanswered[client];
        open.retain(|&other| other != op);
        open.is_empty().then_some(client)
    }

    pub(crate) fn is_open(&self, op: u64) -> bool {
        self.operations[op as usize].state == OperationState::Open
    }

    pub(crate) fn succeeded(&self, op: u64) -> bool {
        matches!(self.operations[op as usize].state, OperationState::Answered { .. })
    }

    pub(crate) fn describe(&self, op: u64) -> String {
        let Operation { client, called, state, .. } = &self.operations[op as usize];
        format!("operation {op} of client {client}, called at {called}: {state:?}")
    }

    /// Checks after the run that the history is linearizable. Returns the number of operations checked.
    pub(crate) fn check<P: SystemUnderTest>(
        &self,
        checker: &mut Checker<P>,
        other_operations: Vec<ClientOperationRecord>,
    ) -> u64 {
        for (op, operation) in (0..).zip(&self.operations) {
            check_refusal(op, operation, checker);
        }
        let mut story = Vec::with_capacity(self.operations.len() + other_operations.len());
        story.extend((0..).zip(&self.operations).filter_map(|(op, operation)| completed(op, operation, checker)));
        story.extend(other_operations);
        let count = story.len() as u64;
        if let Err(what) = linear::check(story) {
            checker.violate(Invariant::Linearizability, what);
        }
        count
    }
}

/// `TooManyRequests` and `NeverSent` guarantee that the operation had no effect. A rejection after a leader change does not: the
/// forwarded operation may still reach a later leader.
fn check_refusal<P: SystemUnderTest>(op: u64, operation: &Operation, checker: &mut Checker<P>) {
    let OperationState::Refused(why @ (Refusal::TooManyRequests | Refusal::NeverSent)) = operation.state else { return };
    if let Some(place) = checker.committed_at(op) {
        let what = format!("operation {op} was rejected ({why:?}) but committed at ordinal {place}");
        checker.violate(Invariant::AnswersSurvive, what);
    }
}

/// Returns the record of an operation that took effect. The checker supplies the outcome if the client never learned it.
fn completed<P: SystemUnderTest>(op: u64, operation: &Operation, checker: &Checker<P>) -> Option<ClientOperationRecord> {
    let Operation { key, change, mut called, is_local, state, .. } = *operation;
    if is_local {
        // A local read may be stale but must be valid, so treat it as concurrent with the whole run.
        called = Instant::ZERO;
    }
    let (answered, register, place) = match (state, change) {
        (OperationState::Answered { register, place, .. }, None) if is_local => (Instant::NEVER, register, place),
        (OperationState::Answered { at, register, place }, _) => (at, register, place),
        (_, Some(_)) => (Instant::NEVER, RegisterAnswer { held: None, version: None }, checker.committed_at(op)?),
        (_, None) => return None,
    };
    let RegisterAnswer { held, version } = register;
    Some(ClientOperationRecord { op, key, change, called, answered, held, version, place })
}
