//! A follower's ReadIndex requests in flight, and the responses to their polls.
//!
//! Only the newest request is retried, because its response also serves the earlier ones. A retry
//! [extends](retry_context) the context, so a response to any attempt is accepted, regardless of
//! latency.

use crate::Config;
use alloc::format;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Instant, NodeId, ReadId, RoundPacer, SmallSet};
use core::iter;
use core::time::Duration;

/// ReadIndex retry interval, in heartbeat intervals (etcd: 500 ms).
pub(crate) const READ_INDEX_RETRY_HEARTBEATS: u32 = 5;
/// Appended to the context in a response to a poll, which does not confirm the read by itself.
const POLL_RESPONSE_SUFFIX: &[u8] = b"?";
/// Response time of the leader below which a poll's messages cost more than the round trip that
/// they save.
const NEAR_RESPONSE_TIME: Duration = Duration::from_micros(500);
/// Time after such a response during which no poll is sent.
const NEAR_PERIOD: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub(super) struct ReadIndexRequests {
    /// The recipient of the requests in flight.
    leadership: Option<Leadership>,
    in_flight: RoundPacer<SentRequest>,
    /// See [`Raft::set_accepts_bound_reads`](crate::Raft::set_accepts_bound_reads).
    binding_peers: SmallSet<NodeId>,
    leader_near_until: Instant,
}

/// A term and its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Leadership {
    pub(super) term: u64,
    pub(super) leader: NodeId,
}

/// A confirmed read index for the oldest `requests` in flight.
#[derive(Clone, Copy, Debug)]
pub(super) struct Confirmation {
    pub(super) requests: usize,
    pub(super) index: u64,
}

#[derive(Clone, Debug)]
struct SentRequest {
    /// The context of the first attempt, which is a prefix of the context of every response.
    context: Bytes,
    /// Time of the latest attempt.
    sent_at: Instant,
    reads: Vec<ReadId>,
    /// The members that have responded to the poll.
    responders: SmallSet<NodeId>,
    /// The index in the leader's response to the poll.
    polled_index: Option<u64>,
}

impl ReadIndexRequests {
    pub(super) fn set_accepts_bound(&mut self, peer: NodeId, accepts: bool) {
        if accepts {
            self.binding_peers.insert(peer);
        } else {
            self.binding_peers.remove(&peer);
        }
    }

    pub(super) fn accepts_bound(&self, peer: NodeId) -> bool {
        self.binding_peers.contains(&peer)
    }

    pub(super) fn is_leader_near(&self, now: Instant) -> bool {
        now < self.leader_near_until
    }

    /// Sets the recipient of requests. If it has changed, cancels those in flight and returns their
    /// reads.
    pub(super) fn follow(&mut self, leadership: Option<Leadership>) -> Option<Vec<ReadId>> {
        if self.leadership == leadership {
            return None;
        }
        self.leadership = leadership;
        self.leader_near_until = Instant::ZERO;
        Some(self.take_oldest(usize::MAX))
    }

    pub(super) fn may_start(&self, now: Instant) -> bool {
        self.in_flight.next_start() <= now
    }

    pub(super) fn start(&mut self, now: Instant, context: Bytes, reads: Vec<ReadId>) {
        self.in_flight.start(
            now,
            SentRequest {
                context,
                sent_at: now,
                reads,
                responders: SmallSet::new(),
                polled_index: None,
            },
        );
    }

    /// Returns the context of a retry, if one is due.
    pub(super) fn retry(&mut self, now: Instant, config: &Config) -> Option<Bytes> {
        let newest = self
            .in_flight
            .rounds_mut()
            .next_back()
            .filter(|newest| newest.retry_at(config) <= now)?;
        newest.sent_at = now;
        Some(retry_context(&newest.context, now))
    }

    /// The time of the next retry, or of a request that the pacer delays.
    pub(super) fn deadline(&self, has_waiting_reads: bool, config: &Config) -> Instant {
        let Some(newest) = self.in_flight.rounds().next_back() else { return Instant::NEVER };
        let start_at = if has_waiting_reads { self.in_flight.next_start() } else { Instant::NEVER };
        start_at.min(newest.retry_at(config))
    }

    /// Handles a response to a request or a poll. One with an unknown context is stale: its reads
    /// were served or resubmitted.
    pub(super) fn on_response(
        &mut self,
        now: Instant,
        from: NodeId,
        context: &Bytes,
        index: u64,
    ) -> Option<Confirmation> {
        let (older, request) = self
            .in_flight
            .rounds_mut()
            .enumerate()
            .find(|(_, request)| context.starts_with(&request.context))?;
        let is_poll_response = context[request.context.len()..].ends_with(POLL_RESPONSE_SUFFIX);

        // Members that do not lead respond to a poll with index 0.
        let is_from_leader = index > 0;
        if is_from_leader && now.since(request.sent_at) < NEAR_RESPONSE_TIME {
            self.leader_near_until = now + NEAR_PERIOD;
        }
        if !is_poll_response {
            return Some(Confirmation { requests: older + 1, index });
        }

        request.responders.insert(from);
        if is_from_leader {
            request.polled_index.get_or_insert(index);
        }
        None
    }

    /// Finds the newest poll whose read index and responders `is_confirmed` accepts.
    pub(super) fn find_polled(
        &self,
        is_confirmed: impl Fn(u64, &SmallSet<NodeId>) -> bool,
    ) -> Option<Confirmation> {
        let confirmations = self.in_flight.rounds().enumerate().filter_map(|(older, request)| {
            let index = request.polled_index?;
            is_confirmed(index, &request.responders)
                .then_some(Confirmation { requests: older + 1, index })
        });
        confirmations.last()
    }

    /// Removes up to `count` requests, and returns their reads in order of arrival.
    pub(super) fn take_oldest(&mut self, count: usize) -> Vec<ReadId> {
        iter::from_fn(|| self.in_flight.pop_if(|_| true))
            .take(count)
            .flat_map(|request| request.reads)
            .collect()
    }
}

impl SentRequest {
    fn retry_at(&self, config: &Config) -> Instant {
        self.sent_at + config.heartbeat_interval * READ_INDEX_RETRY_HEARTBEATS
    }
}

/// The context with which the request `context` is retried at `now`.
///
/// No context may be sent twice. A Go leader uses it for its heartbeats, so a late response to the
/// first attempt's heartbeat would confirm the retry, and every read that the leader has queued
/// before it (etcd issue 20418).
pub(crate) fn retry_context(context: &[u8], now: Instant) -> Bytes {
    [context, format!("@{}", now.as_nanos()).as_bytes()].concat().into()
}

/// The context with which a member responds to the poll for the request `context`.
pub(super) fn poll_response_context(context: &[u8]) -> Bytes {
    [context, POLL_RESPONSE_SUFFIX].concat().into()
}
