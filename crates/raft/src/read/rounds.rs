//! The rounds of heartbeats in which a quorum confirms a leader's read indexes.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Instant, NodeId, ReadId, RoundPacer, SmallSet};
use core::time::Duration;
use core::{iter, mem};

/// Maximum number of queued ReadIndex requests from followers.
const FOLLOWER_REQUESTS_MAX: usize = 1 << 12;

/// A leader's ReadIndex rounds.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadIndexRounds {
    /// Follower requests queued for the next round.
    waiting: Vec<(NodeId, Bytes)>,
    in_flight: RoundPacer<ReadIndexRound>,
    /// Context and first send time of recent heartbeats. Used only for lease reads.
    heartbeats: VecDeque<(Bytes, Instant)>,
}

/// One ReadIndex round, in which a quorum confirms the leader's leadership.
#[derive(Clone, Debug)]
struct ReadIndexRound {
    context: Bytes,
    acks: SmallSet<NodeId>,
    batch: ReadBatch,
}

/// The reads that share a round, and their read index.
#[derive(Clone, Debug)]
pub(super) struct ReadBatch {
    pub(super) index: u64,
    pub(super) reads: Vec<ReadId>,
    pub(super) follower_requests: Vec<(NodeId, Bytes)>,
}

/// Too many follower requests are queued.
#[derive(Clone, Copy, Debug)]
pub(super) struct QueueFull;

impl ReadIndexRounds {
    /// Queues a follower's request for the next round, unless it is already queued.
    pub(super) fn enqueue(&mut self, from: NodeId, context: Bytes) -> Result<(), QueueFull> {
        if self.waiting.len() >= FOLLOWER_REQUESTS_MAX {
            return Err(QueueFull);
        }

        let request = (from, context);
        if !self.waiting.contains(&request) {
            self.waiting.push(request);
        }
        Ok(())
    }

    /// Whether a new round is both needed and allowed.
    pub(super) fn should_start(&self, now: Instant, has_local_reads: bool) -> bool {
        self.needs_round(has_local_reads) && self.in_flight.next_start() <= now
    }

    /// The start time of a round that the pacer delays.
    pub(super) fn deadline(&self, has_local_reads: bool) -> Instant {
        let is_delayed = self.needs_round(has_local_reads) && self.context().is_some();
        if is_delayed { self.in_flight.next_start() } else { Instant::NEVER }
    }

    /// Starts a round that confirms `index` for the local `reads` and the queued follower requests.
    pub(super) fn start(&mut self, now: Instant, context: Bytes, index: u64, reads: Vec<ReadId>) {
        let batch = ReadBatch { index, reads, follower_requests: mem::take(&mut self.waiting) };
        self.in_flight.start(now, ReadIndexRound { context, acks: SmallSet::new(), batch });
    }

    /// Records a heartbeat response for its round and the earlier ones. Returns true if that round
    /// is in flight.
    pub(super) fn on_ack(&mut self, from: NodeId, context: &Bytes) -> bool {
        let Some(older) = self.in_flight.rounds().position(|round| round.context == *context)
        else {
            return false;
        };
        for round in self.in_flight.rounds_mut().take(older + 1) {
            round.acks.insert(from);
        }
        true
    }

    /// Completes the oldest round if `is_confirmed` accepts the followers that have acknowledged
    /// it.
    pub(super) fn pop_confirmed(
        &mut self,
        is_confirmed: impl FnOnce(&SmallSet<NodeId>) -> bool,
    ) -> Option<ReadBatch> {
        self.in_flight.pop_if(|round| is_confirmed(&round.acks)).map(|round| round.batch)
    }

    /// Drops all rounds and follower requests. Returns the local reads in order of arrival.
    pub(super) fn abandon(&mut self) -> Vec<ReadId> {
        let mut in_flight = mem::take(self).in_flight;
        iter::from_fn(|| in_flight.pop_if(|_| true)).flat_map(|round| round.batch.reads).collect()
    }

    /// The context for the next heartbeat: that of the newest round in flight.
    pub(crate) fn context(&self) -> Option<&Bytes> {
        self.in_flight.rounds().next_back().map(|round| &round.context)
    }

    pub(crate) fn on_heartbeat_sent(&mut self, context: &Bytes, now: Instant, retention: Duration) {
        // A round repeats its context until it completes, and a response could be to any of these
        // heartbeats. So the first send time stays, however old it is (thesis §6.4.1).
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
        for round in self.in_flight.rounds_mut() {
            round.batch.follower_requests.retain(|(from, _)| *from != peer);
        }
    }

    /// Time at which a heartbeat with this context was first sent.
    pub(crate) fn heartbeat_sent_at(&self, context: &Bytes) -> Option<Instant> {
        self.heartbeats.iter().find(|(known, _)| known == context).map(|&(_, sent)| sent)
    }

    fn needs_round(&self, has_local_reads: bool) -> bool {
        has_local_reads || !self.waiting.is_empty()
    }
}
