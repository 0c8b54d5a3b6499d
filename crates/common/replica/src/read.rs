//! The read path. Reads that arrive together share one quorum check. They are served in order, with
//! a byte budget per loop iteration.
//!
//! ```text
//!   Queries ──▶ batches ──ReadReady──▶ ready ──▶ response
//!   LocalQuery ───────────────────────▶
//! ```
//!
//! Serving a confirmed read later is safe, because the state machine only advances. An expensive
//! read runs incrementally, one step per iteration, and cheap reads overtake it
//! ([`StateMachine::begin_read`]).

use crate::context::Context;
use crate::overload::BOOKKEEPING_BYTES;
use crate::{
    Effect, Effects, OverloadPolicy, ProtocolCommand, Rejection, RequestResult, RequestToken,
};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use consensus::{DropReason, Instant, LongQueryId, Position, ReadId, StateMachine};

/// Maximum number of pending reads. Further reads are rejected.
const READS_MAX: usize = 65_536;

/// Approximate response bytes after which the replica yields to the driver. A leader that serves
/// reads for longer than an election timeout is deposed.
const RESPONSE_BYTES_PER_ITERATION: usize = 4 << 20;

/// Maximum number of concurrent incremental reads, since each holds its partial result. At the
/// limit, other reads wait.
const LONG_READS_MAX: usize = 8;

/// All reads in progress on this member.
#[derive(Clone)]
pub(crate) struct PendingReads<Q> {
    last_id: u64,
    count: usize,
    /// Memory used by pending queries.
    bytes: usize,
    /// Batches awaiting quorum confirmation, in arrival order and therefore in deadline order.
    batches: BTreeMap<ReadId, ReadBatch<Q>>,
    /// Reads that are ready to be served.
    ready: VecDeque<PendingRead<Q>>,
    /// Incremental reads. Only the first makes progress.
    long_reads: VecDeque<LongRead>,
    /// Whether an incremental read has advanced in this iteration.
    long_read_stepped: bool,
    /// Response bytes produced in this iteration.
    response_bytes: usize,
}

#[derive(Clone)]
struct ReadBatch<Q> {
    deadline: Instant,
    reads: Vec<PendingRead<Q>>,
}

#[derive(Clone)]
struct PendingRead<Q> {
    token: RequestToken,
    query: Q,
    bytes: usize,
    deadline: Instant,
}

/// An incremental read in progress.
#[derive(Clone)]
struct LongRead {
    token: RequestToken,
    /// The applied position when the read started.
    applied: Position,
    query: LongQueryId,
}

impl<Q> Default for PendingReads<Q> {
    fn default() -> Self {
        PendingReads {
            last_id: 0,
            count: 0,
            bytes: 0,
            batches: BTreeMap::new(),
            ready: VecDeque::new(),
            long_reads: VecDeque::new(),
            long_read_stepped: false,
            response_bytes: 0,
        }
    }
}

impl<Q> PendingReads<Q> {
    pub(crate) fn deadline(&self) -> Instant {
        if !self.ready.is_empty() || !self.long_reads.is_empty() {
            return Instant::ZERO;
        }
        self.batches.first_key_value().map_or(Instant::NEVER, |(_, batch)| batch.deadline)
    }

    /// Resets the per-iteration budget.
    pub(crate) fn begin_iteration(&mut self) {
        self.response_bytes = 0;
        self.long_read_stepped = false;
    }

    /// The number of batches that wait for the protocol.
    pub(crate) fn unconfirmed_batches(&self) -> usize {
        self.batches.len()
    }

    /// Requests one quorum confirmation for all `queries`.
    pub(crate) fn on_queries<M: StateMachine<Query = Q>>(
        &mut self,
        ctx: &Context,
        queries: Vec<(RequestToken, Q)>,
        effects: &mut Effects<M>,
    ) {
        let reads: Vec<PendingRead<Q>> = queries
            .into_iter()
            .filter_map(|(token, query)| self.admit::<M>(ctx, token, query, effects))
            .collect();
        if reads.is_empty() {
            return;
        }

        self.last_id += 1;
        let id = ReadId(self.last_id);
        self.batches.insert(id, ReadBatch { deadline: ctx.request_deadline(), reads });
        effects.push(Effect::Command(ProtocolCommand::Read(id)));
    }

    /// Serves a read without quorum confirmation.
    pub(crate) fn on_local_query<M: StateMachine<Query = Q>>(
        &mut self,
        ctx: &Context,
        machine: &mut M,
        token: RequestToken,
        query: Q,
        effects: &mut Effects<M>,
    ) {
        if let Some(read) = self.admit::<M>(ctx, token, query, effects) {
            self.make_ready(machine, read, effects);
            self.serve_ready(ctx, machine, effects);
        }
    }

    pub(crate) fn on_confirmed<M: StateMachine<Query = Q>>(
        &mut self,
        ctx: &Context,
        machine: &mut M,
        id: ReadId,
        effects: &mut Effects<M>,
    ) {
        for read in self.remove(id) {
            self.make_ready(machine, read, effects);
        }
        self.serve_ready(ctx, machine, effects);
    }

    pub(crate) fn on_dropped<T, E>(
        &mut self,
        id: ReadId,
        reason: DropReason,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        let rejection = match reason {
            DropReason::Busy => Rejection::TooManyRequests,
            DropReason::TimedOut => Rejection::TimedOut,
            _ => Rejection::LeaderChanged,
        };
        self.reject_batch(id, rejection, effects);
    }

    /// Serves ready reads until this iteration's budget is spent.
    pub(crate) fn serve_ready<M: StateMachine<Query = Q>>(
        &mut self,
        ctx: &Context,
        machine: &mut M,
        effects: &mut Effects<M>,
    ) {
        self.step_long_read(machine, effects);
        while self.response_bytes < RESPONSE_BYTES_PER_ITERATION
            && self.long_reads.len() < LONG_READS_MAX
        {
            let Some(read) = self.ready.pop_front() else { return };
            if read.deadline <= ctx.now {
                self.reject(read, Rejection::TimedOut, effects);
            } else {
                self.serve(machine, read, effects);
            }
        }
    }

    pub(crate) fn reject_expired<T, E>(&mut self, now: Instant, effects: &mut Vec<Effect<T, E>>) {
        while let Some((&id, batch)) = self.batches.first_key_value()
            && batch.deadline <= now
        {
            self.reject_batch(id, Rejection::TimedOut, effects);
        }
    }

    /// Includes confirmed reads: a member that has stopped serving may be about to roll back its
    /// state.
    pub(crate) fn reject_all<M: StateMachine>(
        &mut self,
        machine: &mut M,
        effects: &mut Effects<M>,
    ) {
        self.abort_long_reads(machine, effects);
        while let Some(read) = self.ready.pop_front() {
            self.reject(read, Rejection::LeaderChanged, effects);
        }
        while let Some((&id, _)) = self.batches.first_key_value() {
            self.reject_batch(id, Rejection::LeaderChanged, effects);
        }
    }

    /// Aborts incremental reads before the state machine is replaced or rolled back.
    pub(crate) fn abort_long_reads<M: StateMachine>(
        &mut self,
        machine: &mut M,
        effects: &mut Effects<M>,
    ) {
        for LongRead { token, query, .. } in core::mem::take(&mut self.long_reads) {
            machine.end_read(query);
            effects.push(Effect::Respond {
                token,
                result: RequestResult::Rejected(Rejection::LeaderChanged),
            });
        }
    }

    fn admit<M: StateMachine<Query = Q>>(
        &mut self,
        ctx: &Context,
        token: RequestToken,
        query: Q,
        effects: &mut Effects<M>,
    ) -> Option<PendingRead<Q>> {
        let is_full = self.count >= READS_MAX || self.bytes > ctx.options.waiting_bytes_max;
        if is_full && ctx.options.overload == OverloadPolicy::Shed {
            effects.push(Effect::Respond {
                token,
                result: RequestResult::Rejected(Rejection::TooManyRequests),
            });
            return None;
        }

        let bytes = M::query_bytes(&query) + BOOKKEEPING_BYTES;
        let read = PendingRead { token, query, bytes, deadline: ctx.request_deadline() };
        self.track(&read);
        Some(read)
    }

    /// Queries with small responses bypass the queue, so that heavy reads cannot delay keep-alives.
    fn make_ready<M: StateMachine<Query = Q>>(
        &mut self,
        machine: &mut M,
        read: PendingRead<Q>,
        effects: &mut Effects<M>,
    ) {
        if M::is_queued(&read.query) {
            self.ready.push_back(read)
        } else {
            self.serve(machine, read, effects)
        }
    }

    fn serve<M: StateMachine<Query = Q>>(
        &mut self,
        machine: &mut M,
        read: PendingRead<Q>,
        effects: &mut Effects<M>,
    ) {
        self.untrack(&read);
        let token = read.token;
        let applied = machine.applied();
        match machine.begin_read(read.query) {
            Ok(response) => self.respond::<M>(token, applied, response, effects),
            Err(query) => self.long_reads.push_back(LongRead { token, applied, query }),
        }
    }

    fn step_long_read<M: StateMachine>(&mut self, machine: &mut M, effects: &mut Effects<M>) {
        if self.long_read_stepped {
            return;
        }
        let Some(&LongRead { token, applied, query }) = self.long_reads.front() else { return };

        self.long_read_stepped = true;
        if let Some(response) = machine.continue_read(query) {
            self.long_reads.pop_front();
            self.respond::<M>(token, applied, response, effects);
        }
    }

    fn respond<M: StateMachine>(
        &mut self,
        token: RequestToken,
        applied: Position,
        response: M::Response,
        effects: &mut Effects<M>,
    ) {
        self.response_bytes += M::response_weight(&response) + BOOKKEEPING_BYTES;
        effects.push(Effect::Respond { token, result: RequestResult::Read(applied, response) });
    }

    fn reject_batch<T, E>(
        &mut self,
        id: ReadId,
        rejection: Rejection,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        for read in self.remove(id) {
            self.reject(read, rejection, effects);
        }
    }

    fn reject<T, E>(
        &mut self,
        read: PendingRead<Q>,
        rejection: Rejection,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        self.untrack(&read);
        effects.push(Effect::Respond {
            token: read.token,
            result: RequestResult::Rejected(rejection),
        });
    }

    fn track(&mut self, read: &PendingRead<Q>) {
        self.count += 1;
        self.bytes += read.bytes;
    }

    fn untrack(&mut self, read: &PendingRead<Q>) {
        self.count -= 1;
        self.bytes -= read.bytes;
    }

    fn remove(&mut self, id: ReadId) -> Vec<PendingRead<Q>> {
        self.batches.remove(&id).map_or_else(Vec::new, |batch| batch.reads)
    }
}
