//! This member's own reads, from their arrival until their read index is applied. They survive
//! changes of role and leader.

use super::requests::{Confirmation, Leadership, ReadIndexRequests};
use crate::Config;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Instant, NodeId, ReadId};
use core::mem;

/// Maximum number of pending local reads.
const READS_MAX: usize = 1 << 16;

#[derive(Clone, Debug)]
pub(crate) struct LocalReads {
    /// The prefix of this member's contexts.
    member: NodeId,
    /// Reads not yet assigned to a request or round.
    waiting: Vec<ReadId>,
    pub(super) requests: ReadIndexRequests,
    /// Confirmed reads, keyed by the index that must be applied first.
    confirmed: BTreeMap<u64, Vec<ReadId>>,
    /// Total number of reads, including those in a leader's rounds.
    count: usize,
    /// Counter for contexts. It starts at a random value, so that contexts are not reused after a
    /// restart.
    attempts: u64,
}

impl LocalReads {
    pub(crate) fn new(member: NodeId, attempts: u64) -> LocalReads {
        let requests = ReadIndexRequests::default();
        LocalReads {
            member,
            waiting: Vec::new(),
            requests,
            confirmed: BTreeMap::new(),
            count: 0,
            attempts,
        }
    }

    pub(crate) fn set_accepts_bound(&mut self, peer: NodeId, accepts: bool) {
        self.requests.set_accepts_bound(peer, accepts);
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

    /// Removes the waiting reads for a round or request. They count as pending, and must be
    /// confirmed or requeued.
    pub(super) fn take_waiting(&mut self) -> Vec<ReadId> {
        mem::take(&mut self.waiting)
    }

    /// Sets the recipient of requests. If it has changed, the reads in flight return to the front
    /// of the queue.
    pub(super) fn follow(&mut self, leadership: Option<Leadership>) {
        if let Some(reads) = self.requests.follow(leadership) {
            self.requeue(reads);
        }
    }

    /// Cancels the requests in flight, and returns their reads to the front of the queue.
    pub(crate) fn cancel_requests(&mut self) {
        self.follow(None);
    }

    /// Returns the context of the ReadIndex request to send, if a new request or a retry is due.
    pub(super) fn next_request(&mut self, now: Instant, config: &Config) -> Option<Bytes> {
        if !self.has_waiting() || !self.requests.may_start(now) {
            return self.requests.retry(now, config);
        }

        let context = self.unique_context();
        let reads = self.take_waiting();
        self.requests.start(now, context.clone(), reads);
        Some(context)
    }

    /// Handles a response to a ReadIndex request or its poll.
    pub(crate) fn on_response(&mut self, now: Instant, from: NodeId, context: &Bytes, index: u64) {
        if let Some(confirmation) = self.requests.on_response(now, from, context, index) {
            self.confirm_requests(confirmation);
        }
    }

    pub(super) fn confirm_requests(&mut self, confirmation: Confirmation) {
        let reads = self.requests.take_oldest(confirmation.requests);
        self.confirm(confirmation.index, reads);
    }

    /// Returns the reads of an abandoned round or request to the front of the queue.
    pub(super) fn requeue(&mut self, mut reads: Vec<ReadId>) {
        reads.append(&mut self.waiting);
        self.waiting = reads;
    }

    /// Removes and returns the reads whose index has been applied.
    pub(super) fn take_ready(&mut self, applied: u64) -> Vec<ReadId> {
        let mut ready = Vec::new();
        while let Some(first) = self.confirmed.first_entry().filter(|first| *first.key() <= applied)
        {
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
}
