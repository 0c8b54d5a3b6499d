//! Membership changes. They go into the log one at a time, and take effect when they are applied (as in etcd).

use crate::request::{UnsentRequests, WriteRequest};
use crate::respond::{Retry, Submission, reject};
use crate::{Codec, Effect, Effects, ProtocolCommand, Rejection, Replica};
use alloc::vec::Vec;
use consensus::{DropReason, Position, StateMachine};

/// A leader's membership changes that the protocol has not accepted yet.
pub(crate) struct PendingMemberChanges<R> {
    pub(crate) waiting: UnsentRequests<R>,
    submitted: Option<SubmittedChange<R>>,
    /// The applied position when the protocol rejected the first queued change because an earlier one was still unapplied.
    rejected_at: Option<Position>,
}

/// A membership change that awaits the protocol's decision.
struct SubmittedChange<R> {
    request: WriteRequest<R>,
    epoch: u64,
    /// The applied position at submission.
    applied: Position,
}

impl<R> Default for PendingMemberChanges<R> {
    fn default() -> Self {
        PendingMemberChanges { waiting: UnsentRequests::default(), submitted: None, rejected_at: None }
    }
}

impl<R> PendingMemberChanges<R> {
    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + usize::from(self.submitted.is_some())
    }
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    /// Submits the next change if the protocol can accept one.
    pub(crate) fn submit_change(&mut self, effects: &mut Effects<M>) {
        let Some(next) = self.next() else {
            // The next leader may accept them.
            self.changes.rejected_at = None;
            self.unsent.append(&mut self.changes.waiting);
            return;
        };
        let applied = self.machine.applied();
        // The protocol learns the applied position at the next event.
        if self.unreported_applied.is_some()
            || self.changes.submitted.is_some()
            || self.changes.rejected_at.is_some_and(|at| applied <= at)
        {
            return;
        }
        let Some(request) = self.changes.waiting.pop() else { return };
        let change = request.encoded.clone();
        effects.push(Effect::Command(ProtocolCommand::Reconfigure {
            leadership: self.leadership,
            change,
            call: request.call.clone(),
        }));
        self.changes.rejected_at = None;
        self.changes.submitted = Some(SubmittedChange { request, epoch: next.epoch, applied });
    }

    pub(crate) fn on_reconfigure_result(&mut self, result: Result<(), DropReason>, effects: &mut Effects<M>) {
        let SubmittedChange { request, epoch, applied } =
            self.changes.submitted.take().expect("a membership change was submitted");
        match result {
            Ok(()) => {
                let WriteRequest { id, token, deadline, encoded, call, .. } = request;
                self.waiting.insert(id, token, &encoded, Submission { epoch, to: None, deadline, retry: Retry::Never, call });
                if let Some(next) = self.next() {
                    self.proposed_until = Position::new(next.epoch, next.index + 1);
                }
            }
            // Leadership changed, or the call ended, before the protocol received the change.
            Err(DropReason::NotLeader) if request.from == self.me => self.unsent.push(request),
            Err(DropReason::NotLeader) => self.return_to_forwarders(Vec::from([request.into_encoded(epoch)]), effects),
            // Retry if a new leader is still applying inherited entries. Otherwise a concurrent change may have invalidated the
            // request, so the client must check again.
            Err(DropReason::Busy) if applied.epoch < epoch => {
                self.changes.rejected_at = Some(applied);
                self.changes.waiting.push_front(request);
            }
            Err(_) => reject(request.token, Rejection::TooManyRequests, effects),
        }
    }

    /// Propagates the membership after applying an entry that may have changed it.
    pub(crate) fn update_membership(&mut self, effects: &mut Effects<M>) {
        let Some(configuration) = self.machine.configuration() else { return };
        if configuration != self.configuration {
            self.configuration = configuration.clone();
            effects.push(Effect::Command(ProtocolCommand::MembersChanged(configuration.clone())));
        }
        // A member's address may have changed, too.
        effects.push(Effect::Reconfigured(configuration));
    }
}
