//! Membership changes. They go into the log one at a time, and take effect when they are applied
//! (as in etcd).

use crate::context::Context;
use crate::respond::reject;
use crate::unsent::{UnsentRequests, WriteRequest};
use crate::{Effect, EncodedRequest, ProtocolCommand, Rejection, RequestToken};
use alloc::vec::Vec;
use consensus::{DropReason, Instant, Position};

/// A leader's membership changes that the protocol has not accepted yet.
#[derive(Clone)]
pub(crate) struct PendingMemberChanges<R> {
    pub(crate) waiting: UnsentRequests<R>,
    submitted: Option<SubmittedChange<R>>,
    /// The applied position when the protocol rejected the first queued change because an earlier
    /// one was still unapplied.
    rejected_at: Option<Position>,
}

/// A membership change that awaits the protocol's decision.
#[derive(Clone)]
struct SubmittedChange<R> {
    request: WriteRequest<R>,
    epoch: u64,
    /// The applied position at submission.
    applied: Position,
}

/// Where a submitted change goes after the protocol's decision.
pub(crate) enum ChangeOutcome<R> {
    /// It is in the log of `epoch`, and waits to be applied.
    Appended { request: WriteRequest<R>, epoch: u64 },
    /// It is submitted again once another entry has been applied.
    Postponed,
    /// It joins the unsent writes again.
    Requeue(WriteRequest<R>),
    /// It returns to the member that forwarded it.
    SendBack(EncodedRequest),
    /// Its client gets an error.
    Reject(Option<RequestToken>),
}

impl<R> Default for PendingMemberChanges<R> {
    fn default() -> Self {
        PendingMemberChanges {
            waiting: UnsentRequests::default(),
            submitted: None,
            rejected_at: None,
        }
    }
}

impl<R> PendingMemberChanges<R> {
    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + usize::from(self.submitted.is_some())
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.waiting.deadline()
    }

    /// Hands the waiting changes back to the queue of all writes, because this member accepts no
    /// proposals.
    pub(crate) fn move_to(&mut self, unsent: &mut UnsentRequests<R>) {
        self.rejected_at = None;
        unsent.append(&mut self.waiting);
    }

    /// Submits the next change, unless an earlier one is undecided or unapplied.
    pub(crate) fn submit<T, E>(
        &mut self,
        ctx: &Context,
        epoch: u64,
        applied: Position,
        effects: &mut Vec<Effect<T, E>>,
    ) {
        if self.submitted.is_some() || self.rejected_at.is_some_and(|at| applied <= at) {
            return;
        }
        let Some(request) = self.waiting.pop() else { return };

        let change = request.encoded.clone();
        let call = request.call.clone();
        effects.push(Effect::Command(ProtocolCommand::Reconfigure {
            leadership: ctx.leadership,
            change,
            call,
        }));
        self.rejected_at = None;
        self.submitted = Some(SubmittedChange { request, epoch, applied });
    }

    /// Handles the protocol's decision on the submitted change.
    pub(crate) fn on_result(
        &mut self,
        ctx: &Context,
        result: Result<(), DropReason>,
    ) -> ChangeOutcome<R> {
        let SubmittedChange { request, epoch, applied } =
            self.submitted.take().expect("a membership change was submitted");
        match result {
            Ok(()) => ChangeOutcome::Appended { request, epoch },
            // Before the protocol received the change, the call ended, or the leader stepped down
            // or suspended its proposals.
            Err(DropReason::NotLeader) if request.from == ctx.me || epoch == ctx.epoch => {
                ChangeOutcome::Requeue(request)
            }
            Err(DropReason::NotLeader) => ChangeOutcome::SendBack(request.into_encoded(epoch)),
            // Retry if a new leader is still applying inherited entries. Otherwise a concurrent
            // change may have invalidated the request, so the client must check again.
            Err(DropReason::Busy) if applied.epoch < epoch => {
                self.rejected_at = Some(applied);
                self.waiting.push_front(request);
                ChangeOutcome::Postponed
            }
            Err(_) => ChangeOutcome::Reject(request.token),
        }
    }

    pub(crate) fn reject_expired<T, E>(&mut self, now: Instant, effects: &mut Vec<Effect<T, E>>) {
        while let Some(request) = self.waiting.pop_expired(now) {
            reject(request.token, Rejection::TimedOut, effects);
        }
    }
}
