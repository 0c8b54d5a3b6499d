//! The register workload: client operations and their responses.

use crate::linear::{self, ClientOperationRecord};
use crate::pacing::LoadPacer;
use crate::plan::WorkloadOptions;
use crate::registers::{Change, Command, RegisterMachine, RegisterObservation};
use crate::system_under_test::{Machine, ResponseOf, SystemUnderTest};
use checker::{Checker, Invariant, Rules};
use consensus::{Instant, Position, Rng};
use replica::{Rejection, RequestResult};
use std::collections::BTreeSet;

/// All clients and their operations.
#[derive(Debug)]
pub(crate) struct Workload {
    options: WorkloadOptions,
    rng: Rng,
    /// Indexed by operation id, starting at 1. Index 0 is unused.
    operations: Vec<Operation>,
    /// Each client's pending operations.
    pub(crate) pending: Vec<Vec<u64>>,
    /// The member that each client is connected to.
    pub(crate) member: Vec<usize>,
    /// The highest entry ordinal that each client has observed.
    last_seen: Vec<u64>,
    /// The member and the time of the response that last raised `last_seen`.
    seen_from: Vec<(usize, Instant)>,
    /// The value of the next write.
    next_value: u64,
    /// Number of successful operations.
    pub(crate) success_count: u64,
    pub(crate) pacer: LoadPacer,
    /// Whether the clients have stopped. Probes are still sent.
    pub(crate) is_stopped: bool,
    /// The writes that were forwarded without a term in the calm phase, each with its recipient.
    pub(crate) unbound_writes: BTreeSet<(u64, usize)>,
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
    /// The state machine must reject this write, so it has no effect although it is committed.
    is_void: bool,
    state: OperationState,
}

/// The state of an operation as its client sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum OperationState {
    Pending,
    /// Succeeded with this result at this entry ordinal.
    Succeeded {
        at: Instant,
        register: RegisterObservation,
        ordinal: u64,
    },
    Rejected(Rejection),
    /// The state machine rejected the write.
    Failed,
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
            ClientCall::Write(op, _) | ClientCall::Read(op, _) | ClientCall::LocalRead(op, _) => {
                *op
            }
        }
    }
}

impl Workload {
    pub(crate) fn new(options: WorkloadOptions, members: usize, mut rng: Rng) -> Workload {
        let unused = Operation {
            client: 0,
            key: 0,
            change: None,
            called: Instant::ZERO,
            committed_before: 0,
            is_local: false,
            is_probe: false,
            is_void: false,
            state: OperationState::TimedOut,
        };
        Workload {
            options,
            operations: vec![unused],
            pending: vec![Vec::new(); options.clients],
            last_seen: vec![0; options.clients],
            seen_from: vec![(0, Instant::ZERO); options.clients],
            member: (0..options.clients).map(|_| rng.below(members as u64) as usize).collect(),
            next_value: 1,
            success_count: 0,
            pacer: LoadPacer::default(),
            is_stopped: false,
            unbound_writes: BTreeSet::new(),
            rng,
        }
    }

    /// Creates a batch of operations that a client sends together.
    pub(crate) fn burst(&mut self, client: usize, now: Instant) -> Vec<ClientCall> {
        let count = 1 + self.rng.below(self.options.burst);
        (0..count)
            .map(|_| {
                if self.rng.below(100) < self.options.read_percent {
                    self.read(client, now)
                } else {
                    self.write(client, now)
                }
            })
            .collect()
    }

    pub(crate) fn read(&mut self, client: usize, now: Instant) -> ClientCall {
        let (op, key) = self.begin(client, now, None);
        if self.options.local_read_percent > 0
            && self.rng.below(100) < self.options.local_read_percent
        {
            self.operations[op as usize].is_local = true;
            return ClientCall::LocalRead(op, key);
        }
        ClientCall::Read(op, key)
    }

    /// Creates a write outside any client session.
    pub(crate) fn probe_write(&mut self, now: Instant) -> ClientCall {
        let write = self.write(0, now);
        self.operations[write.op() as usize].is_probe = true;
        write
    }

    /// Creates a write and a linearizable read outside any client session.
    pub(crate) fn probe(&mut self, now: Instant) -> Vec<ClientCall> {
        let write = self.probe_write(now);
        let (op, key) = self.begin(0, now, None);
        self.operations[op as usize].is_probe = true;
        vec![write, ClientCall::Read(op, key)]
    }

    /// Records that the state machine must reject a committed write.
    pub(crate) fn mark_void(&mut self, op: u64) {
        self.operations[op as usize].is_void = true;
    }

    /// Allocates an operation id for an operator's request. No client waits for it.
    pub(crate) fn operator_op_id(&mut self) -> u64 {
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
            Command {
                op,
                key,
                change,
                padding: self.rng.below(self.options.padding) as u16,
                position: Position::ZERO,
            },
        )
    }

    fn begin(&mut self, client: usize, now: Instant, change: Option<Change>) -> (u64, u16) {
        let op = self.operations.len() as u64;
        let key = self.rng.below(self.options.keys) as u16;
        if self.operations.len() == self.operations.capacity() {
            // Grow aggressively: reallocation copies every operation, while untouched memory is
            // free.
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
            is_void: false,
            state: OperationState::Pending,
        });
        self.pending[client].push(op);
        (op, key)
    }

    /// Records the cluster's committed entry count when an operation reaches a member.
    pub(crate) fn on_arrival(&mut self, op: u64, committed_before: u64) {
        self.operations[op as usize].committed_before = committed_before;
    }

    pub(crate) fn choose_other_member(&mut self, client: usize, members: usize) {
        self.member[client] = self.rng.below(members as u64) as usize;
    }

    /// Draws the time until a client's next call. Clients that are ahead of the rate limit wait
    /// longer.
    pub(crate) fn think_time(&mut self, now: Instant) -> std::time::Duration {
        let seconds = now.since(Instant::ZERO).as_secs() + 1;
        if self.operations.len() as u64 > seconds * self.options.operations_per_second_max {
            return self.rng.between(
                self.options.think_time,
                self.options.think_time * 2 + std::time::Duration::from_secs(1),
            );
        }
        self.rng.between(std::time::Duration::from_micros(100), self.options.think_time)
    }

    pub(crate) fn request_timeout(&self) -> std::time::Duration {
        self.options.request_timeout
    }

    fn change(&mut self) -> Change {
        let new = self.next_value;
        self.next_value += 1;
        // Most expected values are recent, so that some swaps succeed.
        if self.options.swaps && self.rng.one_in(1, 3) {
            Change::CompareAndSwap { old: new.saturating_sub(1 + self.rng.below(30)), new }
        } else {
            Change::Put(new)
        }
    }

    /// Handles a member's response. Returns the client if it has no more pending operations.
    pub(crate) fn on_response<P: SystemUnderTest>(
        &mut self,
        member: usize,
        now: Instant,
        op: u64,
        outcome: &RequestResult<ResponseOf<P>>,
        checker: &mut Checker<P::Rules>,
    ) -> Option<usize> {
        let operation = &mut self.operations[op as usize];
        let client = operation.client;
        // The position is validated below.
        let to_succeeded =
            |position: &Position, response: &ResponseOf<P>, checker: &mut Checker<P::Rules>| {
                let ordinal = checker.histories.ordinal(*position).unwrap_or(0);
                let register = Machine::<P>::observe_register(response).unwrap_or_else(|message| {
                    checker.violate(
                        Invariant::ResponsesAreDurable,
                        format!("operation {op} at {position} failed: {message}"),
                    );
                    RegisterObservation { value: None, version: None }
                });
                OperationState::Succeeded { at: now, register, ordinal }
            };
        match outcome {
            RequestResult::Applied(position, _) => checker.check_response(op, *position),
            RequestResult::Read(..) if operation.is_local => {}
            RequestResult::Read(position, _) => {
                checker.check_read(member, operation.committed_before, *position)
            }
            RequestResult::Rejected(Rejection::TooManyRequests)
                if P::SESSIONS && operation.change.is_some() =>
            {
                checker.violate(
                    Invariant::FifoClientOrder,
                    format!("member {} rejected write {op} because of load", member + 1),
                );
            }
            RequestResult::Transferred | RequestResult::Rejected(_) => {}
        }
        if operation.state != OperationState::Pending {
            return None;
        }
        operation.state = match outcome {
            RequestResult::Applied(..) if operation.is_void => OperationState::Failed,
            RequestResult::Applied(position, response)
            | RequestResult::Read(position, response) => {
                self.success_count += 1;
                let state = to_succeeded(position, response, checker);
                let OperationState::Succeeded { ordinal, .. } = state else {
                    unreachable!("the closure always returns a success")
                };
                let seen = self.last_seen[client];
                // A client that has moved may have calls pending on two members. Their responses
                // are not ordered.
                let (source, seen_at) = self.seen_from[client];
                let is_ordered = source == member || seen_at < operation.called;
                if !operation.is_probe && ordinal > seen {
                    self.last_seen[client] = ordinal;
                    self.seen_from[client] = (member, now);
                }
                if P::SESSIONS && !operation.is_probe && is_ordered && ordinal < seen {
                    let message = format!(
                        "client {client} had seen ordinal {seen}, but member {} returned {ordinal}",
                        member + 1
                    );
                    checker.violate(Invariant::MonotonicReads, message);
                }
                state
            }
            RequestResult::Rejected(reason) => {
                self.member[client] = self.rng.below(checker.members.len() as u64) as usize;
                OperationState::Rejected(*reason)
            }
            RequestResult::Transferred => unreachable!("clients do not transfer leadership"),
        };
        self.remove_pending(client, op)
    }

    /// Times out an operation, so its client never learns the outcome. Returns the client if it has
    /// no more pending operations.
    pub(crate) fn time_out(&mut self, op: u64) -> Option<usize> {
        let operation = &mut self.operations[op as usize];
        if operation.state != OperationState::Pending {
            return None;
        }
        operation.state = OperationState::TimedOut;
        let client = operation.client;
        self.remove_pending(client, op)
    }

    fn remove_pending(&mut self, client: usize, op: u64) -> Option<usize> {
        let pending = &mut self.pending[client];
        pending.retain(|&other| other != op);
        pending.is_empty().then_some(client)
    }

    pub(crate) fn is_pending(&self, op: u64) -> bool {
        self.operations[op as usize].state == OperationState::Pending
    }

    pub(crate) fn succeeded(&self, op: u64) -> bool {
        matches!(self.operations[op as usize].state, OperationState::Succeeded { .. })
    }

    pub(crate) fn describe(&self, op: u64) -> String {
        let Operation { client, called, state, .. } = &self.operations[op as usize];
        format!("operation {op} of client {client}, called at {called}: {state:?}")
    }

    /// Checks after the run that the history is linearizable. Returns the number of operations
    /// checked.
    pub(crate) fn check<R: Rules>(
        &self,
        checker: &mut Checker<R>,
        other_operations: Vec<ClientOperationRecord>,
    ) -> u64 {
        for (op, operation) in (0..).zip(&self.operations) {
            check_rejection(op, operation, checker);
        }
        let mut history = Vec::with_capacity(self.operations.len() + other_operations.len());
        history.extend(
            (0..)
                .zip(&self.operations)
                .filter_map(|(op, operation)| completed(op, operation, checker)),
        );
        history.extend(other_operations);
        let count = history.len() as u64;
        if let Err(message) = linear::check(history) {
            checker.violate(Invariant::Linearizability, message);
        }
        count
    }
}

/// `TooManyRequests` and `NeverSent` guarantee that the operation had no effect. A rejection after
/// a leader change does not: the forwarded operation may still reach a later leader.
fn check_rejection<R: Rules>(op: u64, operation: &Operation, checker: &mut Checker<R>) {
    let OperationState::Rejected(reason @ (Rejection::TooManyRequests | Rejection::NeverSent)) =
        operation.state
    else {
        return;
    };
    if let Some(ordinal) = checker.committed_at(op) {
        let message =
            format!("operation {op} was rejected ({reason:?}) but committed at ordinal {ordinal}");
        checker.violate(Invariant::ResponsesAreDurable, message);
    }
}

/// Returns the record of an operation that took effect. The checker supplies the outcome if the
/// client never learned it.
fn completed<R: Rules>(
    op: u64,
    operation: &Operation,
    checker: &Checker<R>,
) -> Option<ClientOperationRecord> {
    let Operation { key, change, mut called, is_local, state, .. } = *operation;
    if is_local {
        // A local read may be stale but must be valid, so treat it as concurrent with the whole
        // run.
        called = Instant::ZERO;
    }
    let (returned, register, ordinal) = match (state, change) {
        _ if operation.is_void => return None,
        (OperationState::Succeeded { register, ordinal, .. }, None) if is_local => {
            (Instant::NEVER, register, ordinal)
        }
        (OperationState::Succeeded { at, register, ordinal }, _) => (at, register, ordinal),
        (_, Some(_)) => (
            Instant::NEVER,
            RegisterObservation { value: None, version: None },
            checker.committed_at(op)?,
        ),
        (_, None) => return None,
    };
    let RegisterObservation { value: held, version } = register;
    Some(ClientOperationRecord {
        op,
        key,
        change,
        invoked_at: called,
        completed_at: returned,
        observed: held,
        version,
        ordinal,
    })
}
