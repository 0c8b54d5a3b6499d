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
use crate::{Answer, Codec, Effect, Effects, OverloadPolicy, ProtocolCommand, Refusal, Replica, RequestToken};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use consensus::{DropReason, Instant, LongQueryId, Position, ReadId, StateMachine};

/// Maximum number of pending reads. Further reads are rejected.
const READS_MAX: usize = 65_536;

/// Approximate response bytes after which the replica yields to the driver. A leader that serves reads for longer than an
/// election timeout is deposed.
const ANSWER_BYTES_PER_TURN: usize = 4 << 20;

/// Maximum number of concurrent incremental reads, since each holds its partial result. At the limit, other reads wait.
const LONG_MAX: usize = 8;

pub(crate) struct PendingReads<Q> {
    next: u64,
    waiting: usize,
    /// Memory used by pending queries.
    bytes: usize,
    /// Batches awaiting quorum confirmation, in arrival order and therefore in deadline order.
    batches: BTreeMap<ReadId, ReadBatch<Q>>,
    /// Reads that are ready to be served.
    ready: VecDeque<PendingRead<Q>>,
    /// Incremental reads. Only the first makes progress.
    long: VecDeque<LongRead>,
    /// Whether an incremental read has advanced in this iteration.
    had_part: bool,
    /// Response bytes produced in this iteration.
    answered: usize,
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
            next: 0,
            waiting: 0,
            bytes: 0,
            batches: BTreeMap::new(),
            ready: VecDeque::new(),
            long: VecDeque::new(),
            had_part: false,
            answered: 0,
            shedding: false,
        }
    }
}

impl<Q> PendingReads<Q> {
    pub(crate) fn deadline(&self) -> Instant {
        if !self.ready.is_empty() || !self.long.is_empty() {
            return Instant::ZERO;
        }
        self.batches.first_key_value().map_or(Instant::NEVER, |(_, batch)| batch.deadline)
    }

    /// Resets the per-iteration budget.
    pub(crate) fn begin_turn(&mut self) {
        (self.answered, self.had_part) = (0, false);
    }

    pub(crate) fn shed(&mut self, shedding: bool) {
        self.shedding = shedding;
    }

    fn note_arrival(&mut self, read: &PendingRead<Q>) {
        self.waiting += 1;
        self.bytes += read.bytes;
    }

    fn note_departure(&mut self, read: &PendingRead<Q>) {
        self.waiting -= 1;
        self.bytes -= read.bytes;
    }

    fn remove(&mut self, id: ReadId) -> Vec<PendingRead<Q>> {
        self.batches.remove(&id).map_or_else(Vec::new, |batch| batch.reads)
    }
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    pub(crate) fn on_queries(&mut self, queries: Vec<(RequestToken, M::Query)>, effects: &mut Effects<M>) {
        let reads: Vec<PendingRead<M::Query>> =
            queries.into_iter().filter_map(|(token, query)| self.admit_read(token, query, effects)).collect();
        if reads.is_empty() {
            return;
        }
        self.reads.next += 1;
        let id = ReadId(self.reads.next);
        self.reads.batches.insert(id, ReadBatch { deadline: self.now + self.options.request_timeout, reads });
        effects.push(Effect::Command(ProtocolCommand::Read(id)));
    }

    /// Serves a read without quorum confirmation.
    pub(crate) fn on_local_query(&mut self, token: RequestToken, query: M::Query, effects: &mut Effects<M>) {
        if let Some(read) = self.admit_read(token, query, effects) {
            self.make_ready(read, effects);
            self.answer_ready(effects);
        }
    }

    fn admit_read(&mut self, token: RequestToken, query: M::Query, effects: &mut Effects<M>) -> Option<PendingRead<M::Query>> {
        let is_full = self.reads.waiting >= READS_MAX || self.reads.bytes > self.options.waiting_bytes_max;
        if is_full && self.options.overload == OverloadPolicy::Shed {
            effects.push(Effect::Answer { token, answer: Answer::Refused(Refusal::TooManyRequests) });
            return None;
        }
        let bytes = M::query_bytes(&query) + BOOKKEEPING_BYTES;
        let read = PendingRead { token, query, bytes, deadline: self.now + self.options.request_timeout };
        self.reads.note_arrival(&read);
        Some(read)
    }

    pub(crate) fn on_read_ready(&mut self, id: ReadId, effects: &mut Effects<M>) {
        for read in self.reads.remove(id) {
            self.make_ready(read, effects);
        }
        self.answer_ready(effects);
    }

    /// Queries with small responses bypass the queue, so that heavy reads cannot delay keep-alives.
    fn make_ready(&mut self, read: PendingRead<M::Query>, effects: &mut Effects<M>) {
        if M::takes_turns(&read.query) { self.reads.ready.push_back(read) } else { self.answer_read(read, effects) }
    }

    /// Serves ready reads until this iteration's budget is spent.
    pub(crate) fn answer_ready(&mut self, effects: &mut Effects<M>) {
        self.continue_long(effects);
        while self.reads.answered < ANSWER_BYTES_PER_TURN && self.reads.long.len() < LONG_MAX {
            let Some(read) = self.reads.ready.pop_front() else { return };
            if read.deadline <= self.now {
                self.refuse_read(read, Refusal::TimedOut, effects);
            } else if self.reads.shedding {
                self.refuse_read(read, Refusal::TooManyRequests, effects);
            } else {
                self.answer_read(read, effects);
            }
        }
    }

    fn answer_read(&mut self, read: PendingRead<M::Query>, effects: &mut Effects<M>) {
        self.reads.note_departure(&read);
        let (token, applied) = (read.token, self.machine.applied());
        match self.machine.begin_attend(read.query) {
            Ok(response) => self.give(token, applied, response, effects),
            Err(query) => self.reads.long.push_back(LongRead { token, applied, query }),
        }
    }

    fn continue_long(&mut self, effects: &mut Effects<M>) {
        if self.reads.had_part {
            return;
        }
        let Some(&LongRead { token, applied, query }) = self.reads.long.front() else { return };
        self.reads.had_part = true;
        if let Some(response) = self.machine.continue_attend(query) {
            self.reads.long.pop_front();
            self.give(token, applied, response, effects);
        }
    }

    fn give(&mut self, token: RequestToken, applied: Position, response: M::Response, effects: &mut Effects<M>) {
        self.reads.answered += M::response_weight(&response) + BOOKKEEPING_BYTES;
        effects.push(Effect::Answer { token, answer: Answer::Read(applied, response) });
    }

    /// Aborts incremental reads before the state machine is replaced or rolled back.
    pub(crate) fn refuse_long(&mut self, effects: &mut Effects<M>) {
        for LongRead { token, query, .. } in core::mem::take(&mut self.reads.long) {
            self.machine.end_attend(query);
            effects.push(Effect::Answer { token, answer: Answer::Refused(Refusal::LeaderChanged) });
        }
    }

    fn refuse_read(&mut self, read: PendingRead<M::Query>, refusal: Refusal, effects: &mut Effects<M>) {
        self.reads.note_departure(&read);
        effects.push(Effect::Answer { token: read.token, answer: Answer::Refused(refusal) });
    }

    pub(crate) fn on_read_dropped(&mut self, id: ReadId, reason: DropReason, effects: &mut Effects<M>) {
        let refusal = match reason {
            DropReason::Busy => Refusal::TooManyRequests,
            DropReason::TimedOut => Refusal::TimedOut,
            _ => Refusal::LeaderChanged,
        };
        self.refuse_batch(id, refusal, effects);
    }

    pub(crate) fn refuse_overdue_reads(&mut self, effects: &mut Effects<M>) {
        while let Some((&id, batch)) = self.reads.batches.first_key_value() {
            if batch.deadline > self.now {
                return;
            }
            self.refuse_batch(id, Refusal::TimedOut, effects);
        }
    }

    /// Includes confirmed reads: a member that has stopped serving may be about to roll back its state.
    pub(crate) fn refuse_all_reads(&mut self, effects: &mut Effects<M>) {
        self.refuse_long(effects);
        while let Some(read) = self.reads.ready.pop_front() {
            self.refuse_read(read, Refusal::LeaderChanged, effects);
        }
        while let Some((&id, _)) = self.reads.batches.first_key_value() {
            self.refuse_batch(id, Refusal::LeaderChanged, effects);
        }
    }

    fn refuse_batch(&mut self, id: ReadId, refusal: Refusal, effects: &mut Effects<M>) {
        for read in self.reads.remove(id) {
            self.refuse_read(read, refusal, effects);
        }
    }
}
