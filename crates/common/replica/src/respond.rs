//! Routes the response to an applied write to its client, and decides when to give up on a write.
//!
//! A client takes an error as the end of its write, and sends the next one. So a write that may
//! still be applied is not rejected before the request timeout, as in Go etcd. Neither a lost
//! connection nor an election ends an unbound write: a former leader that runs Go etcd passes it on
//! to its successor.

use crate::context::Context;
use crate::overload::weight;
use crate::{CallHandle, Codec, Effect, Rejection, RequestId, RequestResult, RequestToken};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, EntryKind, Instant, NodeId, Position};

/// Requests that were proposed or forwarded, and are not applied yet.
#[derive(Clone, Default)]
pub(crate) struct PendingWrites {
    pending: BTreeMap<RequestId, PendingWrite>,
    /// Index of `pending` by deadline.
    deadlines: BTreeSet<(Instant, RequestId)>,
    bytes: usize,
    timed_out_at: Option<Instant>,
}

/// How a write was submitted.
#[derive(Clone)]
pub(crate) struct Submission {
    /// The epoch of the leader.
    pub(crate) epoch: u64,
    /// The leader that the write was forwarded to. `None` if it was proposed locally.
    pub(crate) to: Option<NodeId>,
    pub(crate) kind: EntryKind,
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
    /// If it is lost with the epoch to which it is bound, or in which it was returned. A returned
    /// copy is ignored, because it may be from an earlier attempt.
    IfLost,
}

#[derive(Clone)]
pub(crate) struct PendingWrite {
    pub(crate) token: RequestToken,
    pub(crate) encoded: Bytes,
    pub(crate) submission: Submission,
    /// Whether the write waits for [`Event::Resubmit`](crate::Event::Resubmit).
    is_in_doubt: bool,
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
        encoded: &Bytes,
        submission: Submission,
    ) {
        // The originating member responds to its own clients.
        let Some(token) = token else { return };
        self.bytes += weight(encoded);
        self.deadlines.insert((submission.deadline, id));
        let pending =
            PendingWrite { token, encoded: encoded.clone(), submission, is_in_doubt: false };
        assert!(self.pending.insert(id, pending).is_none(), "duplicate request id {id:?}");
    }

    pub(crate) fn remove(&mut self, id: RequestId) -> Option<PendingWrite> {
        let pending = self.pending.remove(&id)?;
        self.deadlines.remove(&(pending.submission.deadline, id));
        self.bytes -= weight(&pending.encoded);
        Some(pending)
    }

    pub(crate) fn submission(&self, id: RequestId) -> Option<&Submission> {
        self.pending.get(&id).map(|pending| &pending.submission)
    }

    pub(crate) fn submission_mut(&mut self, id: RequestId) -> Option<&mut Submission> {
        self.pending.get_mut(&id).map(|pending| &mut pending.submission)
    }

    pub(crate) fn doubt_all(&mut self) {
        self.pending.values_mut().for_each(|pending| pending.is_in_doubt = true);
    }

    /// The writes in doubt, in the order of their ids.
    pub(crate) fn in_doubt(&self) -> impl Iterator<Item = (RequestToken, RequestId)> {
        self.pending
            .iter()
            .filter(|(_, pending)| pending.is_in_doubt)
            .map(|(&id, pending)| (pending.token, id))
    }

    /// See [`Status::write_timed_out_at`](crate::Status::write_timed_out_at).
    pub(crate) fn timed_out_at(&self) -> Option<Instant> {
        self.timed_out_at
    }

    /// Records that a write has timed out. Without a leader, that is expected.
    pub(crate) fn record_timeout(&mut self, ctx: &Context) {
        self.timed_out_at = ctx.leader().map(|_| ctx.now);
    }

    pub(crate) fn clear_timeout(&mut self) {
        self.timed_out_at = None;
    }

    /// Responds to request `id` after its entry was applied.
    pub(crate) fn respond<T, E>(
        &mut self,
        id: RequestId,
        applied: Position,
        response: T,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        if let Some(PendingWrite { token, .. }) = self.remove(id) {
            self.clear_timeout();
            effects
                .push(Effect::Respond { token, result: RequestResult::Applied(applied, response) });
        }
    }

    /// Called when a snapshot replaces entries up to `epoch`, whose ids this member has not seen.
    pub(crate) fn on_installed<T, E>(
        &mut self,
        ctx: &Context,
        codec: &impl Codec,
        epoch: u64,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        // Requests submitted to earlier leaders are either in the snapshot or lost. This member
        // cannot determine which.
        for id in self.settled_before_epoch(ctx, codec, epoch) {
            self.reject(id, effects);
        }

        // The others may still be applied. If they are not, that no longer proves that they are
        // lost.
        let submissions = self.pending.values_mut().map(|pending| &mut pending.submission);
        submissions
            .filter(|it| it.epoch <= epoch && it.retry == Retry::IfLost)
            .for_each(|it| it.retry = Retry::Never);
    }

    /// The writes of earlier epochs that no later leader can append, or only without harm.
    pub(crate) fn settled_before_epoch(
        &self,
        ctx: &Context,
        codec: &impl Codec,
        epoch: u64,
    ) -> Vec<RequestId> {
        let is_repeatable = |encoded: &Bytes| {
            codec
                .decode_request(EntryKind::Command, encoded)
                .is_ok_and(|(_, request)| codec.is_repeatable(&request))
        };
        let earlier = self.pending.iter().filter(|(_, pending)| pending.submission.epoch < epoch);
        let settled = earlier.filter(|(_, it)| {
            ctx.is_ordered()
                || it.submission.retry != Retry::IfReturned
                || is_repeatable(&it.encoded)
        });
        settled.map(|(&id, _)| id).collect()
    }

    /// Rejects a write whose leader has changed.
    pub(crate) fn reject<T, E>(&mut self, id: RequestId, effects: &mut Vec<Effect<T, E>>) {
        let pending = self.remove(id).expect("request is pending");
        reject(Some(pending.token), Rejection::LeaderChanged, effects);
    }

    pub(crate) fn reject_all<T, E>(&mut self, effects: &mut Vec<Effect<T, E>>) {
        while let Some((&id, _)) = self.pending.first_key_value() {
            self.reject(id, effects);
        }
    }

    /// Rejects requests that the protocol failed to forward.
    pub(crate) fn on_forward_rejected<T, E>(
        &mut self,
        ctx: &Context,
        ids: Vec<RequestId>,
        reason: DropReason,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        // `NoLeader`: the leader was just elected and is not active yet. Ordered writes are in
        // doubt by now.
        if reason == DropReason::NoLeader && ctx.is_ordered() {
            return;
        }

        let rejection = if reason == DropReason::NoLeader {
            Rejection::LeaderChanged
        } else {
            Rejection::TooManyRequests
        };
        for id in ids {
            if let Some(pending) = self.remove(id) {
                reject(Some(pending.token), rejection, effects);
            }
        }
    }

    pub(crate) fn reject_expired<T, E>(&mut self, ctx: &Context, effects: &mut Vec<Effect<T, E>>) {
        while let Some(&(deadline, id)) = self.deadlines.first()
            && deadline <= ctx.now
        {
            let PendingWrite { token, submission, .. } =
                self.remove(id).expect("every deadline has a pending request");
            // The client now gets an error, so a copy that is still queued on this member must not
            // be sent.
            submission.call.end();

            let is_connected = ctx
                .leader()
                .is_none_or(|leader| leader == ctx.me || ctx.connected_peers.contains(&leader));
            let rejection = match submission.to {
                Some(_) if submission.epoch < ctx.epoch && !ctx.is_ordered() => {
                    Rejection::LeaderChanged
                }
                Some(_) if !is_connected => Rejection::ConnectionLost,
                _ => Rejection::TimedOut,
            };
            reject(Some(token), rejection, effects);

            if submission.epoch == ctx.epoch {
                self.record_timeout(ctx);
            }
        }
    }
}

pub(crate) fn reject<R, E>(
    token: Option<RequestToken>,
    rejection: Rejection,
    effects: &mut Vec<Effect<R, E>>,
) {
    if let Some(token) = token {
        effects.push(Effect::Respond { token, result: RequestResult::Rejected(rejection) });
    }
}
