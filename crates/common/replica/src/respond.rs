//! Matches entries with waiting requests, and detects requests that will never be applied.
//!
//! See `resubmit` for those that are submitted again.

use crate::request::weight;
use crate::{Codec, Effect, Effects, Rejection, Replica, RequestId, RequestResult, RequestToken};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Instant, NodeId, SmallSet, StateMachine};

/// A former leader has `lost_link_timeout` divided by this value to return unproposed requests.
const RETURN_TIMEOUT_DIVISOR: u32 = 4;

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

struct PendingWrite {
    token: RequestToken,
    encoded: Bytes,
    submission: Submission,
    /// The epoch has ended, but its leader may still return the request.
    awaiting_return: bool,
    /// The leader was suspected after the request was submitted, so it is unlikely to return the request.
    leader_suspected: bool,
    /// Whether the write waits for [`Event::Resubmit`](crate::Event::Resubmit).
    is_in_doubt: bool,
    /// The submission's deadline, unless it was shortened.
    deadline: Instant,
}

fn shorten_deadline(
    deadlines: &mut BTreeSet<(Instant, RequestId)>,
    id: RequestId,
    pending: &mut PendingWrite,
    deadline: Instant,
) {
    if pending.deadline > deadline {
        deadlines.remove(&(pending.deadline, id));
        pending.deadline = deadline;
        deadlines.insert((deadline, id));
    }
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
        self.bytes += weight(encoded);
        self.deadlines.insert((deadline, id));
        let (encoded, awaiting_return, leader_suspected, is_in_doubt) = (encoded.clone(), false, false, false);
        let pending = PendingWrite { token, encoded, submission, awaiting_return, leader_suspected, is_in_doubt, deadline };
        assert!(self.pending.insert(id, pending).is_none(), "duplicate request id {id:?}");
    }

    fn remove(&mut self, id: RequestId) -> Option<PendingWrite> {
        let pending = self.pending.remove(&id)?;
        self.deadlines.remove(&(pending.deadline, id));
        self.bytes -= weight(&pending.encoded);
        Some(pending)
    }

    /// Called when the link to the leader drops or returns. Forwarded requests may have been lost with it. A bound one waits for an
    /// election as long as the link is down.
    pub(crate) fn on_leader_link_changed(&mut self, is_up: bool, deadline: Instant) {
        for (&id, pending) in &mut self.pending {
            if pending.submission.to.is_some() && !pending.is_in_doubt && (is_up || pending.submission.retry != Retry::IfLost) {
                shorten_deadline(&mut self.deadlines, id, pending, deadline);
            }
        }
    }

    pub(crate) fn doubt_all(&mut self) {
        self.pending.values_mut().for_each(|pending| pending.is_in_doubt = true);
    }

    /// The writes in doubt, in the order of their ids.
    pub(crate) fn in_doubt(&self) -> impl Iterator<Item = (RequestToken, RequestId)> {
        self.pending.iter().filter(|(_, pending)| pending.is_in_doubt).map(|(&id, pending)| (pending.token, id))
    }

    /// Removes a lost write. Returns its copy and its original deadline if it may be submitted again.
    pub(crate) fn take_lost(&mut self, id: RequestId) -> Option<(Bytes, Instant)> {
        let pending = self.remove(id)?;
        (pending.submission.retry == Retry::IfLost).then_some((pending.encoded, pending.submission.deadline))
    }

    /// Called when a snapshot replaces entries up to `epoch`, whose ids this member has not seen.
    pub(crate) fn forbid_retries(&mut self, epoch: u64) {
        let submissions = self.pending.values_mut().map(|pending| &mut pending.submission);
        submissions.filter(|it| it.epoch <= epoch && it.retry == Retry::IfLost).for_each(|it| it.retry = Retry::Never);
    }

    /// Exempts the pending requests from the grace period. They still succeed if the suspicion is a false alarm.
    pub(crate) fn on_leader_suspected(&mut self) {
        self.pending.values_mut().for_each(|pending| pending.leader_suspected = true);
    }

    /// Removes a request that `leader` returned. Yields its token, its original deadline, and the leader's epoch unless that is
    /// known to have ended.
    pub(crate) fn take_returned(&mut self, id: RequestId, leader: NodeId) -> Option<(RequestToken, Instant, Option<u64>)> {
        self.pending.get(&id).filter(|it| it.submission.to == Some(leader) && it.submission.retry == Retry::IfReturned)?;
        let PendingWrite { token, submission, awaiting_return, .. } = self.remove(id)?;
        Some((token, submission.deadline, (!awaiting_return).then_some(submission.epoch)))
    }

    /// Removes a request that was not sent in `epoch`. Returns its token and original deadline.
    pub(crate) fn take_unsent(&mut self, id: RequestId, epoch: u64) -> Option<(RequestToken, Instant)> {
        // It may have been found lost and submitted again before the protocol's report arrived.
        self.pending.get(&id).filter(|pending| pending.submission.epoch == epoch)?;
        self.remove(id).map(|pending| (pending.token, pending.submission.deadline))
    }

    /// Gives the former leader until `deadline` to return the request, provided it is in `connected_peers` and not suspected.
    fn wait_for_return(&mut self, id: RequestId, connected_peers: &SmallSet<NodeId>, deadline: Instant) -> bool {
        let Some(pending) = self.pending.get_mut(&id) else { return false };
        if pending.awaiting_return
            || pending.leader_suspected
            || pending.submission.retry != Retry::IfReturned
            || !pending.submission.to.is_some_and(|leader| connected_peers.contains(&leader))
        {
            return false;
        }
        pending.awaiting_return = true;
        shorten_deadline(&mut self.deadlines, id, pending, deadline);
        true
    }

    /// Marks a write of an earlier epoch as lost, if it was bound to that epoch.
    fn doubt_if_bound(&mut self, id: RequestId) -> bool {
        let bound = self.pending.get_mut(&id).filter(|pending| pending.submission.retry == Retry::IfLost);
        bound.map(|pending| pending.is_in_doubt = true).is_some()
    }

    fn ids_before_epoch(&self, epoch: u64) -> Vec<RequestId> {
        self.pending.iter().filter(|(_, pending)| pending.submission.epoch < epoch).map(|(&id, _)| id).collect()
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
    /// leaders are lost, and those that were bound to their epoch can be submitted again. For the others, a former leader that is
    /// still alive, as after a transfer, gets a grace period to return them ([`Self::on_side_message`]).
    pub(crate) fn resolve_before_epoch(&mut self, epoch: u64, effects: &mut Effects<M>) {
        if self.is_ordered() {
            return;
        }
        let return_deadline = self.now + self.options.lost_link_timeout / RETURN_TIMEOUT_DIVISOR;
        for id in self.waiting.ids_before_epoch(epoch) {
            if self.waiting.doubt_if_bound(id) {
                self.has_lost_writes = true;
            } else if self.codec.is_local_id(id).is_none()
                || !self.waiting.wait_for_return(id, &self.connected_peers, return_deadline)
            {
                self.reject_pending(id, effects);
            }
        }
    }

    /// Rejects the requests that were submitted to earlier leaders.
    pub(crate) fn reject_before_epoch(&mut self, epoch: u64, effects: &mut Effects<M>) {
        for id in self.waiting.ids_before_epoch(epoch) {
            self.reject_pending(id, effects);
        }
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
            let is_connected = self.leader().is_none_or(|leader| leader == self.me || self.connected_peers.contains(&leader));
            let rejection = match pending.submission.to {
                _ if pending.awaiting_return => Rejection::LeaderChanged,
                Some(_) if !is_connected => Rejection::ConnectionLost,
                _ => Rejection::TimedOut,
            };
            reject(Some(pending.token), rejection, effects);
        }
        while let Some(request) = self.unsent.pop_expired(self.now) {
            reject(request.token, Rejection::NeverSent, effects);
        }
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
