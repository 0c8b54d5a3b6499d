//! Linearizable reads (Raft thesis §6.4).
//!
//! ```text
//!   read ──▶ waiting ──▶ in flight (one request at a time) ──▶ confirmed at an index ──▶ applied ──▶ ReadReady
//! ```
//!
//! The leader records its commit index and sends a heartbeat with a unique context. Once a quorum echoes the context, there
//! cannot have been another leader when the read arrived, so the index covers everything committed by then. The leader must first
//! commit an entry in its own term, or its commit index could lag behind those of earlier leaders. Reads that arrive during a
//! round wait for the next one.
//!
//! A follower sends a ReadIndex request to the leader, and a new request if the leader changes. Retries reuse the context, so a
//! response to any attempt is accepted, regardless of latency.
//!
//! Lease reads skip the round while a quorum is known to reject votes: see [`crate::lease`].

use crate::{Body, Decision, Raft};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Dropped, Instant, NodeId, Output, ReadId, SmallSet};
use core::mem;
use core::time::Duration;

/// Maximum number of pending local reads.
const READS_MAX: usize = 1 << 16;
/// Maximum number of queued ReadIndex requests from followers.
const FOLLOWER_REQUESTS_MAX: usize = 1 << 12;
/// Maximum size of a ReadIndex context. etcd uses 8 bytes.
const CONTEXT_BYTES_MAX: usize = 1 << 10;
/// ReadIndex retry interval, in heartbeat intervals (etcd: 500 ms).
pub(crate) const READ_INDEX_RETRY_HEARTBEATS: u32 = 5;

#[derive(Clone, Debug)]
pub(crate) struct PendingLocalReads {
    /// Reads not yet assigned to a request or round.
    waiting: Vec<ReadId>,
    in_flight: Option<SentReadIndexRequest>,
    /// Confirmed reads, keyed by the index that must be applied first.
    confirmed: BTreeMap<u64, Vec<ReadId>>,
    /// Total number of reads, including those in a leader's current round.
    count: usize,
    /// Counter for contexts. It starts at a random value, so that contexts are not reused after a restart.
    attempts: u64,
}

#[derive(Clone, Debug)]
struct SentReadIndexRequest {
    leader: NodeId,
    context: Bytes,
    since: Instant,
    reads: Vec<ReadId>,
}

/// A leader's ReadIndex rounds.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadIndexRounds {
    /// Follower requests queued for the next round.
    waiting: Vec<(NodeId, Bytes)>,
    current: Option<ReadIndexRound>,
    /// Context and first send time of recent heartbeats. Used only for lease reads.
    heartbeats: VecDeque<(Bytes, Instant)>,
}

/// One ReadIndex round, in which a quorum confirms the leader's leadership.
#[derive(Clone, Debug)]
struct ReadIndexRound {
    context: Bytes,
    index: u64,
    acks: SmallSet<NodeId>,
    reads: Vec<ReadId>,
    follower_requests: Vec<(NodeId, Bytes)>,
}

impl PendingLocalReads {
    pub(crate) fn new(attempts: u64) -> PendingLocalReads {
        PendingLocalReads { waiting: Vec::new(), in_flight: None, confirmed: BTreeMap::new(), count: 0, attempts }
    }

    /// The time at which to retry the request in flight.
    pub(crate) fn deadline(&self, heartbeat_interval: Duration) -> Instant {
        self.in_flight
            .as_ref()
            .map_or(Instant::NEVER, |in_flight| in_flight.since + heartbeat_interval * READ_INDEX_RETRY_HEARTBEATS)
    }

    /// Cancels the request in flight, and returns its reads to the front of the queue.
    pub(crate) fn cancel_request(&mut self) {
        if let Some(mut in_flight) = self.in_flight.take() {
            in_flight.reads.append(&mut self.waiting);
            self.waiting = in_flight.reads;
        }
    }

    /// Returns the reads of an abandoned round to the front of the queue.
    fn requeue(&mut self, mut reads: Vec<ReadId>) {
        reads.append(&mut self.waiting);
        self.waiting = reads;
    }

    /// Removes and returns the reads whose index has been applied.
    fn ready(&mut self, applied: u64) -> Vec<ReadId> {
        let mut ready = Vec::new();
        while let Some(first) = self.confirmed.first_entry().filter(|first| *first.key() <= applied) {
            ready.extend(first.remove());
        }
        self.count -= ready.len();
        ready
    }

    fn confirm(&mut self, index: u64, reads: Vec<ReadId>) {
        if !reads.is_empty() {
            // Each batch waits only for its own index, so a bogus index cannot block other reads.
            self.confirmed.entry(index).or_default().extend(reads);
        }
    }
}

impl ReadIndexRounds {
    /// The context for the next heartbeat.
    pub(crate) fn context(&self) -> Option<&Bytes> {
        self.current.as_ref().map(|round| &round.context)
    }

    pub(crate) fn on_heartbeat_sent(&mut self, context: &Bytes, now: Instant, retention: Duration) {
        // A round repeats its context until it completes, and a response could be to any of these heartbeats. So the first send
        // time stays, however old it is (thesis §6.4.1).
        if self.heartbeats.back().is_some_and(|(latest, _)| latest == context) {
            return;
        }

        while self.heartbeats.front().is_some_and(|(_, sent)| now.since(*sent) > retention) {
            self.heartbeats.pop_front();
        }
        self.heartbeats.push_back((context.clone(), now));
    }

    /// Drops the requests of a removed follower.
    pub(crate) fn remove_peer(&mut self, peer: NodeId) {
        self.waiting.retain(|(from, _)| *from != peer);
        if let Some(round) = &mut self.current {
            round.follower_requests.retain(|(from, _)| *from != peer);
        }
    }

    /// Time at which a heartbeat with this context was first sent.
    pub(crate) fn heartbeat_sent_at(&self, context: &Bytes) -> Option<Instant> {
        self.heartbeats.iter().find(|(known, _)| known == context).map(|&(_, sent)| sent)
    }
}

impl Raft {
    /// Handles a local read request.
    pub(crate) fn on_read(&mut self, id: ReadId) {
        if self.reads.count >= READS_MAX || self.is_witness() {
            self.drop_request(Dropped::Read(id), DropReason::Busy);
            return;
        }
        self.reads.count += 1;
        self.reads.waiting.push(id);
    }

    /// Queues a follower's ReadIndex request.
    pub(crate) fn on_read_index(&mut self, from: NodeId, context: Bytes) {
        let Some(leading) = self.role.leading_mut() else {
            // The follower will retry.
            self.explain(Decision::NotLeader { from, what: "read" });
            return;
        };
        if !leading.progress.contains_key(&from) {
            self.explain(Decision::Nonsense { from, what: "ReadIndex request from a non-member" });
            return;
        }
        if context.len() > CONTEXT_BYTES_MAX {
            self.explain(Decision::Nonsense { from, what: "ReadIndex context is too long" });
            return;
        }
        if leading.rounds.waiting.len() >= FOLLOWER_REQUESTS_MAX {
            self.explain(Decision::Nonsense { from, what: "too many pending ReadIndex requests" });
            return;
        }
        if !leading.rounds.waiting.contains(&(from, context.clone())) {
            leading.rounds.waiting.push((from, context));
        }
    }

    /// Handles the leader's ReadIndex response.
    pub(crate) fn on_read_index_ready(&mut self, context: &Bytes, index: u64) {
        match self.reads.in_flight.take() {
            Some(in_flight) if in_flight.context == *context => self.reads.confirm(index, in_flight.reads),
            // Stale response from an earlier leader. Its reads have been resubmitted.
            other => self.reads.in_flight = other,
        }
    }

    /// Counts a heartbeat response toward the current round.
    pub(crate) fn on_context_echoed(&mut self, from: NodeId, context: &Bytes) {
        let Some(leading) = self.role.leading_mut() else { return };
        let Some(round) = &mut leading.rounds.current else { return };
        if round.context == *context {
            round.acks.insert(from);
            self.try_complete_round();
        }
    }

    /// Starts a round or sends a ReadIndex request for the waiting reads, if possible.
    pub(crate) fn advance_reads(&mut self) {
        if self.role.leading().is_some() {
            self.start_round();
        } else {
            self.request_read_index();
        }
    }

    /// Emits `ReadReady` for the reads that can now be served.
    pub(crate) fn release_reads(&mut self) {
        for id in self.reads.ready(self.applied) {
            self.out.push(Output::ReadReady { id });
        }
    }

    /// Requeues local reads for the next leader when leadership is lost. Followers retry their own requests.
    pub(crate) fn abandon_rounds(&mut self) {
        let Some(leading) = self.role.leading_mut() else { return };
        let rounds = mem::take(&mut leading.rounds);
        if let Some(round) = rounds.current {
            self.reads.requeue(round.reads);
        }
    }

    fn request_read_index(&mut self) {
        let Some(leader) = self.leader() else {
            self.reads.cancel_request();
            return;
        };
        let deadline = self.reads.deadline(self.config.heartbeat_interval);
        if self.reads.in_flight.as_ref().is_some_and(|in_flight| in_flight.leader != leader) {
            self.reads.cancel_request();
        }
        if let Some(in_flight) = self.reads.in_flight.as_mut() {
            if deadline <= self.now {
                in_flight.since = self.now;
                let context = in_flight.context.clone();
                self.send_without_term(leader, Body::ReadIndex { context });
            }
            return;
        }
        if self.reads.waiting.is_empty() {
            return;
        }
        let context = self.unique_context();
        let reads = mem::take(&mut self.reads.waiting);
        self.reads.in_flight = Some(SentReadIndexRequest { leader, context: context.clone(), since: self.now, reads });
        self.send_without_term(leader, Body::ReadIndex { context });
    }

    fn start_round(&mut self) {
        let Some(leading) = self.role.leading() else { return };
        let has_waiting = !self.reads.waiting.is_empty() || !leading.rounds.waiting.is_empty();
        if leading.rounds.current.is_some() || !has_waiting {
            return;
        }
        // The commit index is current only after the leader has committed an entry in its term (thesis §6.4, step 1).
        if self.history.term_at(self.committed) != Some(self.term) {
            return;
        }
        let context = self.unique_context();
        let Some(leading) = self.role.leading_mut() else { return };
        leading.rounds.current = Some(ReadIndexRound {
            context,
            index: self.committed,
            acks: SmallSet::new(),
            reads: mem::take(&mut self.reads.waiting),
            follower_requests: mem::take(&mut leading.rounds.waiting),
        });
        if self.try_complete_round() {
            return;
        }
        self.send_heartbeats();
    }

    /// Completes the current round if a quorum has acknowledged it or the lease is valid. Returns true if no round remains in
    /// flight.
    pub(crate) fn try_complete_round(&mut self) -> bool {
        let leased = self.lease_until().is_some_and(|until| self.now < until);
        let id = self.id();
        let Some(leading) = self.role.leading_mut() else { return true };
        let Some(round) = leading.rounds.current.take() else { return true };
        let is_confirmed = self.members.is_quorum(|member| member == id || round.acks.contains(&member));
        if !leased && !is_confirmed {
            leading.rounds.current = Some(round);
            return false;
        }
        self.reads.confirm(round.index, round.reads);
        for (to, context) in round.follower_requests {
            self.send(to, Body::ReadIndexReady { context, index: round.index });
        }
        true
    }

    /// Returns a globally unique context: the member id followed by a counter.
    pub(crate) fn unique_context(&mut self) -> Bytes {
        self.reads.attempts = self.reads.attempts.wrapping_add(1);
        let mut context = Vec::with_capacity(16);
        context.extend_from_slice(&self.id().0.to_be_bytes());
        context.extend_from_slice(&self.reads.attempts.to_be_bytes());
        Bytes::from(context)
    }
}
