//! The queue of writes that have not left this member, and the barriers between them.

use crate::overload::weight;
use crate::respond::reject;
use crate::{
    CallHandle, Effect, EncodedRequest, ProtocolCommand, Rejection, RequestId, RequestToken,
};
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{EntryKind, Instant, NodeId, Role};

/// Requests that were not sent yet: there is no leader, the link to the leader is down, or the log
/// is full for now. They have had no effect, so they may wait for the next leader.
#[derive(Clone)]
pub(crate) struct UnsentRequests<R> {
    queue: VecDeque<WriteRequest<R>>,
    bytes: usize,
    /// Total number of requests dequeued.
    popped: usize,
    /// For each pending [`ProtocolReport::Barrier`](crate::ProtocolReport::Barrier), the value of
    /// `popped` at which it is released.
    barriers: VecDeque<usize>,
}

/// A write request in progress.
#[derive(Clone)]
pub(crate) struct WriteRequest<R> {
    pub(crate) id: RequestId,
    /// Identifies the local caller. `None` for requests that another member forwarded or a timer
    /// generated.
    pub(crate) token: Option<RequestToken>,
    /// The member that received the request from its client.
    pub(crate) from: NodeId,
    pub(crate) deadline: Instant,
    /// The request as encoded for forwarding. Also used for memory accounting.
    pub(crate) encoded: Bytes,
    pub(crate) kind: EntryKind,
    pub(crate) request: R,
    pub(crate) call: CallHandle,
}

impl<R> WriteRequest<R> {
    pub(crate) fn into_encoded(self, epoch: u64) -> EncodedRequest {
        EncodedRequest {
            id: self.id,
            from: self.from,
            epoch,
            kind: self.kind,
            encoded: self.encoded,
            call: self.call,
        }
    }

    fn has_expired(&self, now: Instant) -> bool {
        self.deadline <= now || self.call.has_ended()
    }
}

impl<R> Default for UnsentRequests<R> {
    fn default() -> Self {
        UnsentRequests { queue: VecDeque::new(), bytes: 0, popped: 0, barriers: VecDeque::new() }
    }
}

impl<R> UnsentRequests<R> {
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The oldest request's deadline. It is the earliest, because all requests have the same
    /// timeout.
    pub(crate) fn deadline(&self) -> Instant {
        self.queue.front().map_or(Instant::NEVER, |request| request.deadline)
    }

    pub(crate) fn push(&mut self, request: WriteRequest<R>) {
        self.bytes += weight(&request.encoded);
        self.queue.push_back(request);
    }

    pub(crate) fn push_front(&mut self, request: WriteRequest<R>) {
        self.bytes += weight(&request.encoded);
        self.queue.push_front(request);
    }

    pub(crate) fn append(&mut self, others: &mut UnsentRequests<R>) {
        self.queue.append(&mut others.queue);
        self.bytes += core::mem::take(&mut others.bytes);
    }

    pub(crate) fn pop(&mut self) -> Option<WriteRequest<R>> {
        let request = self.queue.pop_front()?;
        self.bytes -= weight(&request.encoded);
        self.popped += 1;
        Some(request)
    }

    /// Adds a barrier after the currently queued requests.
    pub(crate) fn push_barrier(&mut self) {
        self.barriers.push_back(self.popped + self.queue.len());
    }

    /// Releases the barriers with no request ahead of them, or all barriers if this member is no
    /// longer the leader.
    pub(crate) fn release_barriers<T, E>(&mut self, role: Role, effects: &mut Vec<Effect<T, E>>) {
        while (role != Role::Leader || self.is_at_barrier()) && self.barriers.pop_front().is_some()
        {
            effects.push(Effect::Command(ProtocolCommand::BarrierPassed));
        }
    }

    pub(crate) fn is_at_barrier(&self) -> bool {
        self.barriers.front().is_some_and(|&after| after <= self.popped)
    }

    /// Whether the oldest request is a local one that has expired, and whose deadline is not after
    /// `deadline_max`.
    pub(crate) fn has_expired_local(&self, now: Instant, deadline_max: Instant) -> bool {
        self.queue.front().is_some_and(|it| {
            it.token.is_some() && it.has_expired(now) && it.deadline <= deadline_max
        })
    }

    pub(crate) fn pop_expired(&mut self, now: Instant) -> Option<WriteRequest<R>> {
        if self.queue.front()?.has_expired(now) { self.pop() } else { None }
    }

    /// Rejects the requests at the front whose calls have ended or timed out.
    pub(crate) fn reject_expired<T, E>(&mut self, now: Instant, effects: &mut Vec<Effect<T, E>>) {
        while let Some(request) = self.pop_expired(now) {
            reject(request.token, Rejection::NeverSent, effects);
        }
    }

    /// Removes the requests forwarded by other members. They must not be forwarded again, because
    /// their origin tracks them.
    pub(crate) fn take_remote(&mut self, epoch: u64) -> Vec<EncodedRequest> {
        if self.queue.iter().all(|request| request.token.is_some()) {
            return Vec::new();
        }

        let (local, remote) = core::mem::take(&mut self.queue)
            .into_iter()
            .partition(|request| request.token.is_some());
        self.queue = local;
        self.bytes = self.queue.iter().map(|request| weight(&request.encoded)).sum();
        remote.into_iter().map(|request| request.into_encoded(epoch)).collect()
    }
}
