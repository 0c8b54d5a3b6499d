//! The read path. Reads that arrive together share one quorum check. They are served in order, with a byte budget per loop
//! iteration.
//!
//! ```text
//!   Queries ──▶ batches ──ReadReady──▶ ready ──▶ response
//!   LocalQuery ───────────────────────▶
//! ```
//!
//! Serving a confirmed read later is safe, because the state machine only advances. An expensive read runs incrementally, one
//! step per iteration, and cheap reads overtake it ([`StateMachine::begin_attend`]).

use crate::request::BOOKKEEPING_BYTES;
use crate::{Codec, Effect, Effects, OverloadPolicy, ProtocolCommand, Rejection, Replica, RequestResult, RequestToken};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use consensus::{DropReason, Instant, LongQueryId, Position, ReadId, StateMachine};

/// Maximum number of pending reads. Further reads are rejected.
const READS_MAX: usize = 65_536;

/// Approximate response bytes after which the replica yields to the driver. A leader that serves reads for longer than an
/// election timeout is deposed.
const RESPONSE_BYTES_PER_ITERATION: usize = 4 << 20;

/// Maximum number of concurrent incremental reads, since each holds its partial result. At the limit, other reads wait.
const LONG_READS_MAX: usize = 8;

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
    /// The driver's response buffers are full.
    shedding: bool,
}

struct ReadBatch<Q> {
    deadline: Instant,
    reads: Vec<PendingRead<Q>>,
}

struct PendingRead<Q> {
    token: RequestToken,
    query: Q,
    bytes: usize,
    deadline: Instant,
}

/// An incremental read in progress.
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
            shedding: false,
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
        (self.response_bytes, self.long_read_stepped) = (0, false);
    }

    pub(crate) fn set_shedding(&mut self, shedding: bool) {
        self.shedding = shedding;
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

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// The number of batches of linearizable reads that wait for the protocol.
    pub fn unconfirmed_read_batches(&self) -> usize {
        self.reads.batches.len()
    }

    pub(crate) fn on_queries(&mut self, queries: Vec<(RequestToken, M::Query)>, effects: &mut Effects<M>) {
        let reads: Vec<PendingRead<M::Query>> =
            queries.into_iter().filter_map(|(token, query)| self.admit_read(token, query, effects)).collect();
        if reads.is_empty() {
            return;
        }
        self.reads.last_id += 1;
        let id = ReadId(self.reads.last_id);
        self.reads.batches.insert(id, ReadBatch { deadline: self.now + self.options.request_timeout, reads });
        effects.push(Effect::Command(ProtocolCommand::Read(id)));
    }

    /// Serves a read without quorum confirmation.
    pub(crate) fn on_local_query(&mut self, token: RequestToken, query: M::Query, effects: &mut Effects<M>) {
        if let Some(read) = self.admit_read(token, query, effects) {
            self.make_ready(read, effects);
            self.serve_ready_reads(effects);
        }
    }

    fn admit_read(&mut self, token: RequestToken, query: M::Query, effects: &mut Effects<M>) -> Option<PendingRead<M::Query>> {
        let is_full = self.reads.count >= READS_MAX || self.reads.bytes > self.options.waiting_bytes_max;
        if is_full && self.options.overload == OverloadPolicy::Shed {
            effects.push(Effect::Respond { token, result: RequestResult::Rejected(Rejection::TooManyRequests) });
            return None;
        }
        let bytes = M::query_bytes(&query) + BOOKKEEPING_BYTES;
        let read = PendingRead { token, query, bytes, deadline: self.now + self.options.request_timeout };
        self.reads.track(&read);
        Some(read)
    }

    pub(crate) fn on_read_ready(&mut self, id: ReadId, effects: &mut Effects<M>) {
        for read in self.reads.remove(id) {
            self.make_ready(read, effects);
        }
        self.serve_ready_reads(effects);
    }

    /// Queries with small responses bypass the queue, so that heavy reads cannot delay keep-alives.
    fn make_ready(&mut self, read: PendingRead<M::Query>, effects: &mut Effects<M>) {
        if M::takes_turns(&read.query) { self.reads.ready.push_back(read) } else { self.serve_read(read, effects) }
    }

    /// Serves ready reads until this iteration's budget is spent.
    pub(crate) fn serve_ready_reads(&mut self, effects: &mut Effects<M>) {
        self.step_long_read(effects);
        while self.reads.response_bytes < RESPONSE_BYTES_PER_ITERATION && self.reads.long_reads.len() < LONG_READS_MAX {
            let Some(read) = self.reads.ready.pop_front() else { return };
            if read.deadline <= self.now {
                self.reject_read(read, Rejection::TimedOut, effects);
            } else if self.reads.shedding {
                self.reject_read(read, Rejection::TooManyRequests, effects);
            } else {
                self.serve_read(read, effects);
            }
        }
    }

    fn serve_read(&mut self, read: PendingRead<M::Query>, effects: &mut Effects<M>) {
        self.reads.untrack(&read);
        let (token, applied) = (read.token, self.machine.applied());
        match self.machine.begin_attend(read.query) {
            Ok(response) => self.send_read_response(token, applied, response, effects),
            Err(query) => self.reads.long_reads.push_back(LongRead { token, applied, query }),
        }
    }

    fn step_long_read(&mut self, effects: &mut Effects<M>) {
        if self.reads.long_read_stepped {
            return;
        }
        let Some(&LongRead { token, applied, query }) = self.reads.long_reads.front() else { return };
        self.reads.long_read_stepped = true;
        if let Some(response) = self.machine.continue_attend(query) {
            self.reads.long_reads.pop_front();
            self.send_read_response(token, applied, response, effects);
        }
    }

    fn send_read_response(&mut self, token: RequestToken, applied: Position, response: M::Response, effects: &mut Effects<M>) {
        self.reads.response_bytes += M::response_weight(&response) + BOOKKEEPING_BYTES;
        effects.push(Effect::Respond { token, result: RequestResult::Read(applied, response) });
    }

    /// Aborts incremental reads before the state machine is replaced or rolled back.
    pub(crate) fn abort_long_reads(&mut self, effects: &mut Effects<M>) {
        for LongRead { token, query, .. } in core::mem::take(&mut self.reads.long_reads) {
            self.machine.end_attend(query);
            effects.push(Effect::Respond { token, result: RequestResult::Rejected(Rejection::LeaderChanged) });
        }
    }

    fn reject_read(&mut self, read: PendingRead<M::Query>, rejection: Rejection, effects: &mut Effects<M>) {
        self.reads.untrack(&read);
        effects.push(Effect::Respond { token: read.token, result: RequestResult::Rejected(rejection) });
    }

    pub(crate) fn on_read_dropped(&mut self, id: ReadId, reason: DropReason, effects: &mut Effects<M>) {
        let rejection = match reason {
            DropReason::Busy => Rejection::TooManyRequests,
            DropReason::TimedOut => Rejection::TimedOut,
            _ => Rejection::LeaderChanged,
        };
        self.reject_batch(id, rejection, effects);
    }

    pub(crate) fn reject_expired_reads(&mut self, effects: &mut Effects<M>) {
        while let Some((&id, batch)) = self.reads.batches.first_key_value() {
            if batch.deadline > self.now {
                return;
            }
            self.reject_batch(id, Rejection::TimedOut, effects);
        }
    }

    /// Includes confirmed reads: a member that has stopped serving may be about to roll back its state.
    pub(crate) fn reject_all_reads(&mut self, effects: &mut Effects<M>) {
        self.abort_long_reads(effects);
        while let Some(read) = self.reads.ready.pop_front() {
            self.reject_read(read, Rejection::LeaderChanged, effects);
        }
        while let Some((&id, _)) = self.reads.batches.first_key_value() {
            self.reject_batch(id, Rejection::LeaderChanged, effects);
        }
    }

    fn reject_batch(&mut self, id: ReadId, rejection: Rejection, effects: &mut Effects<M>) {
        for read in self.reads.remove(id) {
            self.reject_read(read, rejection, effects);
        }
    }
}
