//! This member's own reads, from their arrival until their read index is applied. They survive changes of role and leader.

use crate::Config;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Instant, NodeId, ReadId};
use core::mem;

/// Maximum number of pending local reads.
const READS_MAX: usize = 1 << 16;
/// ReadIndex retry interval, in heartbeat intervals (etcd: 500 ms).
pub(crate) const READ_INDEX_RETRY_HEARTBEATS: u32 = 5;

#[derive(Clone, Debug)]
pub(crate) struct LocalReads {
    /// The prefix of this member's contexts.
    member: NodeId,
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

impl LocalReads {
    pub(crate) fn new(member: NodeId, attempts: u64) -> LocalReads {
        LocalReads { member, waiting: Vec::new(), in_flight: None, confirmed: BTreeMap::new(), count: 0, attempts }
    }

    pub(super) fn is_full(&self) -> bool {
        self.count >= READS_MAX
    }

    pub(super) fn push(&mut self, id: ReadId) {
        self.count += 1;
        self.waiting.push(id);
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Removes the waiting reads for a round or request. They count as pending, and must be confirmed or requeued.
    pub(super) fn take_waiting(&mut self) -> Vec<ReadId> {
        mem::take(&mut self.waiting)
    }

    /// Returns the context of the ReadIndex request to send to `leader`, if a new request or a retry is due.
    pub(super) fn next_request(&mut self, leader: NodeId, now: Instant, config: &Config) -> Option<Bytes> {
        if self.in_flight.as_ref().is_some_and(|in_flight| in_flight.leader != leader) {
            self.cancel_request();
        }
        if self.in_flight.is_some() {
            return self.retry_request(now, config);
        }
        if !self.has_waiting() {
            return None;
        }

        let context = self.unique_context();
        let reads = self.take_waiting();
        self.in_flight = Some(SentReadIndexRequest { leader, context: context.clone(), since: now, reads });
        Some(context)
    }

    /// Handles a ReadIndex response. One with another context is stale, and its reads have been resubmitted.
    pub(crate) fn on_response(&mut self, context: &Bytes, index: u64) {
        if let Some(request) = self.in_flight.take_if(|in_flight| in_flight.context == *context) {
            self.confirm(index, request.reads);
        }
    }

    /// The time at which to retry the request in flight.
    pub(crate) fn deadline(&self, config: &Config) -> Instant {
        self.in_flight
            .as_ref()
            .map_or(Instant::NEVER, |in_flight| in_flight.since + config.heartbeat_interval * READ_INDEX_RETRY_HEARTBEATS)
    }

    /// Cancels the request in flight, and returns its reads to the front of the queue.
    pub(crate) fn cancel_request(&mut self) {
        if let Some(in_flight) = self.in_flight.take() {
            self.requeue(in_flight.reads);
        }
    }

    /// Returns the reads of an abandoned round or request to the front of the queue.
    pub(super) fn requeue(&mut self, mut reads: Vec<ReadId>) {
        reads.append(&mut self.waiting);
        self.waiting = reads;
    }

    /// Removes and returns the reads whose index has been applied.
    pub(super) fn take_ready(&mut self, applied: u64) -> Vec<ReadId> {
        let mut ready = Vec::new();
        while let Some(first) = self.confirmed.first_entry().filter(|first| *first.key() <= applied) {
            ready.extend(first.remove());
        }
        self.count -= ready.len();
        ready
    }

    pub(super) fn confirm(&mut self, index: u64, reads: Vec<ReadId>) {
        if !reads.is_empty() {
            // Each batch waits only for its own index, so a bogus index cannot block other reads.
            self.confirmed.entry(index).or_default().extend(reads);
        }
    }

    /// Returns a globally unique context: the member id followed by a counter.
    pub(crate) fn unique_context(&mut self) -> Bytes {
        self.attempts = self.attempts.wrapping_add(1);
        let mut context = Vec::with_capacity(16);
        context.extend_from_slice(&self.member.0.to_be_bytes());
        context.extend_from_slice(&self.attempts.to_be_bytes());
        Bytes::from(context)
    }

    fn retry_request(&mut self, now: Instant, config: &Config) -> Option<Bytes> {
        if now < self.deadline(config) {
            return None;
        }
        let in_flight = self.in_flight.as_mut()?;
        in_flight.since = now;
        Some(in_flight.context.clone())
    }
}
