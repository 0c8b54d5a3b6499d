//! Routes the response to an applied write to its client, and decides when to give up on a write.
//!
//! A client takes an error as the end of its write, and sends the next one. So a write that may still be applied is not rejected
//! before the request timeout, as in Go etcd. Neither a lost connection nor an election ends an unbound write: a former leader that
//! runs Go etcd passes it on to its successor.

use crate::request::weight;
use crate::{CallHandle, Codec, Effect, Effects, Rejection, Replica, RequestId, RequestResult, RequestToken};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, EntryKind, Instant, NodeId, StateMachine};

/// Time, in request timeouts, for which an outcome is [tracked](crate::CallGuard::begin_tracking_outcome) after the timeout.
const TRACKING_TIMEOUTS: u32 = 40;

/// Requests that were proposed or forwarded, and are not applied yet.
#[derive(Default)]
pub(crate) struct PendingWrites {
    pending: BTreeMap<RequestId, PendingWrite>,
    /// Index of `pending` by deadline.
    deadlines: BTreeSet<(Instant, RequestId)>,
    bytes: usize,
}

/// How a write was submitted.
pub(crate) struct Submission {
    /// The epoch of the leader.
    pub(crate) epoch: u64,
    /// The leader that the write was forwarded to. `None` if it was proposed locally.
    pub(crate) to: Option<NodeId>,
    pub(crate) deadline: Instant,
    pub(crate) retry: Retry,
    pub(crate) call: CallHandle,
}

/// When a pending write may be submitted again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    /// A snapshot may contain it, or it is a membership change.
    Never,
    /// If the leader returns it unproposed. Otherwise a copy may still be in flight.
    IfReturned,
    /// If it is lost with the epoch to which it is bound. A returned copy is ignored, because it may be from an earlier attempt.
    IfLost,
}

pub(crate) struct PendingWrite {
    pub(crate) token: RequestToken,
    pub(crate) encoded: Bytes,
    pub(crate) submission: Submission,
    /// Whether the write waits for [`Event::Resubmit`](crate::Event::Resubmit).
    is_in_doubt: bool,
    /// The submission's deadline, or the end of tracking once that has passed.
    deadline: Instant,
}

impl PendingWrites {
    pub(crate) fn len(&self) -> usize {
        self.pending.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.deadlines.first().map_or(Instant::NEVER, |&(deadline, _)| deadline)
    }

    pub(crate) fn insert(&mut self, id: RequestId, token: Option<RequestToken>, encoded: &Bytes, submission: Submission) {
        // The originating member responds to its own clients.
        let Some(token) = token else { return };
        let deadline = submission.deadline;
        self.insert_pending(id, PendingWrite { token, encoded: encoded.clone(), submission, is_in_doubt: false, deadline });
    }

    fn insert_pending(&mut self, id: RequestId, pending: PendingWrite) {
        self.bytes += weight(&pending.encoded);
        self.deadlines.insert((pending.deadline, id));
        assert!(self.pending.insert(id, pending).is_none(), "duplicate request id {id:?}");
    }

    pub(crate) fn remove(&mut self, id: RequestId) -> Option<PendingWrite> {
        let pending = self.pending.remove(&id)?;
        self.deadlines.remove(&(pending.deadline, id));
        self.bytes -= weight(&pending.encoded);
        Some(pending)
    }

    pub(crate) fn submission(&self, id: RequestId) -> Option<&Submission> {
        self.pending.get(&id).map(|pending| &pending.submission)
    }

    pub(crate) fn doubt_all(&mut self) {
        self.pending.values_mut().for_each(|pending| pending.is_in_doubt = true);
    }

    /// The writes in doubt, in the order of their ids.
    pub(crate) fn in_doubt(&self) -> impl Iterator<Item = (RequestToken, RequestId)> {
        self.pending.iter().filter(|(_, pending)| pending.is_in_doubt).map(|(&id, pending)| (pending.token, id))
    }

    /// Called when a snapshot replaces entries up to `epoch`, whose ids this member has not seen.
    pub(crate) fn forbid_retries(&mut self, epoch: u64) {
        let submissions = self.pending.values_mut().map(|pending| &mut pending.submission);
        submissions.filter(|it| it.epoch <= epoch && it.retry == Retry::IfLost).for_each(|it| it.retry = Retry::Never);
    }
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Responds to request `id` after its entry was applied.
    pub(crate) fn respond(&mut self, id: RequestId, response: M::Response, effects: &mut Effects<M>) {
        if let Some(PendingWrite { token, .. }) = self.waiting.remove(id) {
            effects.push(Effect::Respond { token, result: RequestResult::Applied(self.machine.applied(), response) });
        }
    }

    /// Called once the first entry of `epoch` is applied. Epochs are monotonic along the log, so unapplied proposals of earlier
    /// leaders are lost, and those that were bound to their epoch can be submitted again.
    pub(crate) fn resolve_before_epoch(&mut self, epoch: u64, effects: &mut Effects<M>) {
        if self.is_ordered() {
            return;
        }
        for id in self.settled_before_epoch(epoch) {
            self.resubmit(id, effects);
        }
    }

    /// Rejects the requests that were submitted to earlier leaders, except those that may still do harm.
    pub(crate) fn reject_before_epoch(&mut self, epoch: u64, effects: &mut Effects<M>) {
        for id in self.settled_before_epoch(epoch) {
            self.reject_pending(id, effects);
        }
    }

    /// The writes of earlier epochs that no later leader can append, or only without harm.
    fn settled_before_epoch(&self, epoch: u64) -> Vec<RequestId> {
        let is_repeatable = |encoded: &Bytes| {
            self.codec.decode_request(EntryKind::Command, encoded).is_ok_and(|(_, request)| self.codec.is_repeatable(&request))
        };
        let earlier = self.waiting.pending.iter().filter(|(_, pending)| pending.submission.epoch < epoch);
        let settled =
            earlier.filter(|(_, it)| self.is_ordered() || it.submission.retry != Retry::IfReturned || is_repeatable(&it.encoded));
        settled.map(|(&id, _)| id).collect()
    }

    pub(crate) fn reject_pending(&mut self, id: RequestId, effects: &mut Effects<M>) {
        let pending = self.waiting.remove(id).expect("request is pending");
        reject(Some(pending.token), Rejection::LeaderChanged, effects);
    }

    /// Rejects all pending requests, whether or not they took effect.
    pub(crate) fn reject_all(&mut self, effects: &mut Effects<M>) {
        let ids: Vec<RequestId> = self.waiting.pending.keys().copied().collect();
        ids.into_iter().for_each(|id| self.reject_pending(id, effects));
        self.unsent.append(&mut self.changes.waiting);
        while let Some(request) = self.unsent.pop() {
            reject(request.token, Rejection::LeaderChanged, effects);
        }
        self.reject_all_reads(effects);
    }

    /// Rejects requests that the protocol failed to forward.
    pub(crate) fn reject_forwarded(&mut self, ids: Vec<RequestId>, reason: DropReason, effects: &mut Effects<M>) {
        // `NoLeader`: the leader was just elected and is not active yet. Ordered writes are in doubt by now.
        if reason == DropReason::NoLeader && self.is_ordered() {
            return;
        }
        let rejection = if reason == DropReason::NoLeader { Rejection::LeaderChanged } else { Rejection::TooManyRequests };
        for id in ids {
            if let Some(pending) = self.waiting.remove(id) {
                reject(Some(pending.token), rejection, effects);
            }
        }
    }

    pub(crate) fn reject_expired(&mut self, effects: &mut Effects<M>) {
        while let Some(&(deadline, id)) = self.waiting.deadlines.first() {
            if deadline > self.now {
                break;
            }
            let pending = self.waiting.remove(id).expect("every deadline has a pending request");
            pending.submission.call.end();
            if pending.submission.call.tracks_outcome() && deadline == pending.submission.deadline {
                let deadline = self.now + self.options.request_timeout * TRACKING_TIMEOUTS;
                self.waiting.insert_pending(id, PendingWrite { deadline, ..pending });
                continue;
            }

            let is_connected = self.leader().is_none_or(|leader| leader == self.me || self.connected_peers.contains(&leader));
            let rejection = match pending.submission.to {
                Some(_) if pending.submission.epoch < self.epoch && !self.is_ordered() => Rejection::LeaderChanged,
                Some(_) if !is_connected => Rejection::ConnectionLost,
                _ => Rejection::TimedOut,
            };
            reject(Some(pending.token), rejection, effects);
        }

        self.unsent.reject_expired(self.now, effects);
        while let Some(request) = self.changes.waiting.pop_expired(self.now) {
            reject(request.token, Rejection::TimedOut, effects);
        }
        self.reject_expired_reads(effects);
        if self.transfer.as_ref().is_some_and(|transfer| transfer.deadline <= self.now) {
            self.end_transfer(RequestResult::Rejected(Rejection::TimedOut), effects);
        }
    }
}

pub(crate) fn reject<R, E>(token: Option<RequestToken>, rejection: Rejection, effects: &mut Vec<Effect<R, E>>) {
    if let Some(token) = token {
        effects.push(Effect::Respond { token, result: RequestResult::Rejected(rejection) });
    }
}
