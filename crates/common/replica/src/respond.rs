//! Matches entries with waiting requests, and detects requests that will never be applied.
//!
//! A proposal that was forwarded to a failed leader is never resent. Its client gets a response when the next leader's first
//! entry is applied.

use crate::{Codec, Effect, Effects, Rejection, Replica, RequestId, RequestResult, RequestToken};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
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

struct PendingWrite {
    token: Option<RequestToken>,
    /// The epoch of the leader that the request was submitted to.
    epoch: u64,
    /// The leader that the request was forwarded to. `None` if proposed locally.
    forwarded_to: Option<NodeId>,
    /// The epoch has ended, but its leader may still return the request.
    awaiting_return: bool,
    /// The leader was suspected after the request was submitted, so it is unlikely to return the request.
    leader_suspected: bool,
    deadline: Instant,
    /// The initial value of `deadline`, which may since have been shortened.
    original_deadline: Instant,
    /// The memory charged for the request.
    weight: usize,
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

    pub(crate) fn insert(
        &mut self,
        id: RequestId,
        token: Option<RequestToken>,
        epoch: u64,
        forwarded_to: Option<NodeId>,
        deadline: Instant,
        weight: usize,
    ) {
        // The originating member responds to its own clients.
        if token.is_none() {
            return;
        }
        self.bytes += weight;
        self.deadlines.insert((deadline, id));
        let previous = self.pending.insert(
            id,
            PendingWrite {
                token,
                epoch,
                forwarded_to,
                awaiting_return: false,
                leader_suspected: false,
                deadline,
                original_deadline: deadline,
                weight,
            },
        );
        assert!(previous.is_none(), "duplicate request id {id:?}");
    }

    fn remove(&mut self, id: RequestId) -> Option<PendingWrite> {
        let pending = self.pending.remove(&id)?;
        self.deadlines.remove(&(pending.deadline, id));
        self.bytes -= pending.weight;
        Some(pending)
    }

    /// Called when the link to the leader drops, since forwarded requests may have been lost with it.
    pub(crate) fn shorten_forwarded_deadlines(&mut self, deadline: Instant) {
        for (&id, pending) in self.pending.iter_mut().filter(|(_, pending)| pending.forwarded_to.is_some()) {
            shorten_deadline(&mut self.deadlines, id, pending, deadline);
        }
    }

    /// Exempts the pending requests from the grace period. They still succeed if the suspicion is a false alarm.
    pub(crate) fn on_leader_suspected(&mut self) {
        self.pending.values_mut().for_each(|pending| pending.leader_suspected = true);
    }

    /// Removes a request that the leader returned. Yields its token, its original deadline, and the leader's epoch unless that is
    /// known to have ended.
    pub(crate) fn take_forwarded(&mut self, id: RequestId) -> Option<(Option<RequestToken>, Instant, Option<u64>)> {
        self.pending.get(&id)?.forwarded_to?;
        self.remove(id)
            .map(|pending| (pending.token, pending.original_deadline, (!pending.awaiting_return).then_some(pending.epoch)))
    }

    /// Removes a request that was never sent. Returns its token and original deadline.
    pub(crate) fn take_unsent(&mut self, id: RequestId) -> Option<(Option<RequestToken>, Instant)> {
        self.remove(id).map(|pending| (pending.token, pending.original_deadline))
    }

    /// Gives the former leader until `deadline` to return the request, provided it is in `connected_peers` and not suspected.
    fn wait_for_return(&mut self, id: RequestId, epoch: u64, connected_peers: &SmallSet<NodeId>, deadline: Instant) -> bool {
        let Some(pending) = self.pending.get_mut(&id) else { return false };
        if pending.awaiting_return
            || pending.leader_suspected
            || !pending.forwarded_to.is_some_and(|leader| connected_peers.contains(&leader))
        {
            return false;
        }
        (pending.awaiting_return, pending.epoch) = (true, epoch);
        shorten_deadline(&mut self.deadlines, id, pending, deadline);
        true
    }

    fn ids_before_epoch(&self, epoch: u64) -> Vec<RequestId> {
        self.pending.iter().filter(|(_, pending)| pending.epoch < epoch).map(|(&id, _)| id).collect()
    }
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Responds to request `id` after its entry was applied.
    pub(crate) fn respond(&mut self, id: RequestId, response: M::Response, effects: &mut Effects<M>) {
        if let Some(PendingWrite { token: Some(token), .. }) = self.waiting.remove(id) {
            effects.push(Effect::Respond { token, result: RequestResult::Applied(self.machine.applied(), response) });
        }
    }

    /// Called once the first entry of `epoch` is applied. Epochs are monotonic along the log, so unapplied proposals of earlier
    /// leaders are lost and can be rejected. A former leader that is still alive, as after a transfer, returns the requests it
    /// has not proposed ([`Self::on_side_message`]), so requests forwarded to it get a grace period.
    ///
    /// Only returned requests are retried. For any other, a copy may still be in flight to a leader, and both would be applied.
    pub(crate) fn resolve_before_epoch(&mut self, epoch: u64, effects: &mut Effects<M>) {
        let return_deadline = self.now + self.options.lost_link_timeout / RETURN_TIMEOUT_DIVISOR;
        for id in self.waiting.ids_before_epoch(epoch) {
            if self.codec.is_local_id(id).is_none()
                || !self.waiting.wait_for_return(id, epoch, &self.connected_peers, return_deadline)
            {
                self.reject_pending(id, effects);
            }
        }
    }

    /// Like [`Self::resolve_before_epoch`], without the grace period.
    pub(crate) fn reject_before_epoch(&mut self, epoch: u64, effects: &mut Effects<M>) {
        for id in self.waiting.ids_before_epoch(epoch) {
            self.reject_pending(id, effects);
        }
    }

    fn reject_pending(&mut self, id: RequestId, effects: &mut Effects<M>) {
        let pending = self.waiting.remove(id).expect("request is pending");
        reject(pending.token, Rejection::LeaderChanged, effects);
    }

    /// Rejects all pending requests when the member stops serving, whether or not they took effect.
    pub(crate) fn reject_all(&mut self, effects: &mut Effects<M>) {
        let ids: Vec<RequestId> = self.waiting.pending.keys().copied().collect();
        for id in ids {
            let pending = self.waiting.remove(id).expect("request is pending");
            reject(pending.token, Rejection::LeaderChanged, effects);
        }
        self.unsent.append(&mut self.changes.waiting);
        while let Some(request) = self.unsent.pop() {
            reject(request.token, Rejection::LeaderChanged, effects);
        }
        self.reject_all_reads(effects);
    }

    /// Rejects requests that the protocol failed to forward.
    pub(crate) fn reject_forwarded(&mut self, ids: Vec<RequestId>, reason: DropReason, effects: &mut Effects<M>) {
        // `NoLeader`: the leader was just elected and is not active yet.
        let rejection = if reason == DropReason::NoLeader { Rejection::LeaderChanged } else { Rejection::TooManyRequests };
        for id in ids {
            if let Some(pending) = self.waiting.remove(id) {
                reject(pending.token, rejection, effects);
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
            let rejection = match pending.forwarded_to {
                _ if pending.awaiting_return => Rejection::LeaderChanged,
                Some(_) if !is_connected => Rejection::ConnectionLost,
                _ => Rejection::TimedOut,
            };
            reject(pending.token, rejection, effects);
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
