//! The path of a write into the log. The leader prepares and proposes it; other members forward it.
//!
//! ```text
//!   local or forwarded write ──▶ unsent ──Propose, Forward──▶ pending ──applied──▶ response
//!                                 │  ▲                         │  ▲
//!                                 │  └──── returned or lost ───┘  │
//!                                 └──▶ changes ──Reconfigure──────┘
//! ```

use crate::change::{ChangeOutcome, PendingMemberChanges};
use crate::context::Context;
use crate::forwarded::ForwardedWrites;
use crate::respond::{PendingWrites, Retry, Submission, reject};
use crate::timers::TimerCommands;
use crate::unsent::{UnsentRequests, WriteRequest};
use crate::{CallHandle, Codec, Effect, Effects, EncodedRequest, ProtocolCommand, Rejection};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, EntryKind, Instant, NodeId, Position, Role, StateMachine};

/// All writes in progress on this member.
#[derive(Clone)]
pub(crate) struct Writes<M: StateMachine> {
    pub(crate) unsent: UnsentRequests<M::Request>,
    pub(crate) pending: PendingWrites,
    pub(crate) forwarded: ForwardedWrites,
    /// The number of lost writes that were queued again.
    pub(crate) resubmissions: u64,
    changes: PendingMemberChanges<M::Request>,
    /// The position after the last proposal of this leadership.
    proposed_until: Position,
}

impl<M: StateMachine> Default for Writes<M> {
    fn default() -> Self {
        Writes {
            unsent: UnsentRequests::default(),
            pending: PendingWrites::default(),
            forwarded: ForwardedWrites::default(),
            resubmissions: 0,
            changes: PendingMemberChanges::default(),
            proposed_until: Position::ZERO,
        }
    }
}

impl<M: StateMachine> Writes<M> {
    pub(crate) fn len(&self) -> usize {
        self.pending.len() + self.unsent.len() + self.changes.len()
    }

    /// The memory that counts toward [`Options::waiting_bytes_max`](crate::Options).
    pub(crate) fn bytes(&self) -> usize {
        self.pending.bytes() + self.unsent.bytes()
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.pending.deadline().min(self.unsent.deadline()).min(self.changes.deadline())
    }

    /// The position of the next proposal, if proposals are accepted.
    pub(crate) fn next_position(&self, ctx: &Context) -> Option<Position> {
        ctx.protocol.accepts_from.map(|first| first.max(self.proposed_until))
    }

    pub(crate) fn on_new_leadership(&mut self) {
        self.proposed_until = Position::ZERO;
        self.pending.clear_timeout();
    }

    /// Handles writes forwarded to this leader, or local writes returned by a former leader that
    /// will never propose them.
    pub(crate) fn on_peer_requests(
        &mut self,
        ctx: &Context,
        codec: &impl Codec<Machine = M>,
        from: NodeId,
        requests: Vec<(EntryKind, Bytes)>,
        effects: &mut Effects<M>,
    ) {
        for (kind, encoded) in requests {
            let Ok((id, request)) = codec.decode_request(kind, &encoded) else {
                self.forwarded.on_dropped(ctx, from, "a forwarded write is malformed", effects);
                continue;
            };

            if codec.is_local_id(id) == Some(true) {
                self.on_returned(ctx, codec, from, id, effects);
            } else if self.forwarded.admit(ctx, from, id, self.unsent.bytes(), effects) {
                let deadline = ctx.queue_deadline();
                let call = CallHandle::default();
                self.unsent.push(WriteRequest {
                    id,
                    token: None,
                    from,
                    deadline,
                    encoded,
                    kind,
                    request,
                    call,
                });
            }
        }
    }

    /// Proposes or forwards the timer commands and the unsent requests, if a leader can accept
    /// them.
    pub(crate) fn dispatch(
        &mut self,
        ctx: &Context,
        machine: &mut M,
        codec: &impl Codec<Machine = M>,
        timer_commands: &mut TimerCommands<M::Request>,
        effects: &mut Effects<M>,
    ) {
        if ctx.role != Role::Leader {
            let remote = self.unsent.take_remote(ctx.epoch);
            self.forwarded.send_back(ctx, codec, remote, effects);
        }

        // A batch ends at a barrier, which must be released before the next batch begins.
        self.unsent.release_barriers(ctx.role, effects);
        while !timer_commands.is_empty() || self.unsent.len() > 0 {
            match (self.next_position(ctx), ctx.leader()) {
                (Some(next), _) => self.propose(ctx, machine, codec, timer_commands, next, effects),
                // Forward only over an established link: unsent requests can still go to the next
                // leader.
                (None, Some(leader))
                    if leader != ctx.me && ctx.connected_peers.contains(&leader) =>
                {
                    self.forward(ctx, leader, effects)
                }
                _ => break,
            }
            self.unsent.release_barriers(ctx.role, effects);
        }
    }

    /// Submits the next membership change if the protocol can accept one.
    pub(crate) fn submit_change(
        &mut self,
        ctx: &Context,
        applied: Position,
        has_deferred_report: bool,
        effects: &mut Effects<M>,
    ) {
        match self.next_position(ctx) {
            // The next leader may accept them.
            None => self.changes.move_to(&mut self.unsent),
            // The protocol learns the applied position at the next event.
            Some(_) if has_deferred_report => {}
            Some(next) => self.changes.submit(ctx, next.epoch, applied, effects),
        }
    }

    pub(crate) fn on_reconfigure_result(
        &mut self,
        ctx: &Context,
        codec: &impl Codec<Machine = M>,
        result: Result<(), DropReason>,
        effects: &mut Effects<M>,
    ) {
        match self.changes.on_result(ctx, result) {
            ChangeOutcome::Appended { request, epoch } => {
                let WriteRequest { id, token, deadline, encoded, kind, call, .. } = request;
                let submission =
                    Submission { epoch, to: None, kind, deadline, retry: Retry::Never, call };
                self.pending.insert(id, token, &encoded, submission);
                if let Some(next) = self.next_position(ctx) {
                    self.proposed_until = Position::new(next.epoch, next.index + 1);
                }
            }
            ChangeOutcome::Requeue(request) => self.unsent.push(request),
            ChangeOutcome::SendBack(request) => {
                self.forwarded.send_back(ctx, codec, Vec::from([request]), effects)
            }
            ChangeOutcome::Reject(token) => reject(token, Rejection::TooManyRequests, effects),
            ChangeOutcome::Postponed => {}
        }
    }

    pub(crate) fn reject_expired(&mut self, ctx: &Context, effects: &mut Effects<M>) {
        self.pending.reject_expired(ctx, effects);

        // A client may give up before the request timeout. That counts once its write has waited
        // for a stall timeout.
        let stalled_deadline =
            ctx.now + ctx.options.request_timeout.saturating_sub(ctx.options.stall_timeout);
        if self.unsent.has_expired_local(ctx.now, stalled_deadline) {
            self.pending.record_timeout(ctx);
        }
        self.unsent.reject_expired(ctx.now, effects);

        self.changes.reject_expired(ctx.now, effects);
    }

    /// Rejects all writes, whether or not they took effect.
    pub(crate) fn reject_all(&mut self, effects: &mut Effects<M>) {
        self.pending.reject_all(effects);
        self.unsent.append(&mut self.changes.waiting);
        while let Some(request) = self.unsent.pop() {
            reject(request.token, Rejection::LeaderChanged, effects);
        }
    }

    /// Prepares one batch of commands, the first of them for position `next`.
    fn propose(
        &mut self,
        ctx: &Context,
        machine: &mut M,
        codec: &impl Codec<Machine = M>,
        timer_commands: &mut TimerCommands<M::Request>,
        next: Position,
        effects: &mut Effects<M>,
    ) {
        let mut commands = Vec::new();
        let mut requests = Vec::new();
        let mut bytes = 0;
        while bytes < ctx.options.batch_bytes_max && !self.unsent.is_at_barrier() {
            self.unsent.reject_expired(ctx.now, effects);
            // Timer-generated requests take priority over client requests.
            let Some(request) = timer_commands.pop_front().or_else(|| self.unsent.pop()) else {
                break;
            };
            if request.kind == EntryKind::Configuration {
                self.changes.waiting.push(request);
                continue;
            }

            let WriteRequest { id, token, from, deadline, encoded, kind, request, call } = request;
            let position = Position::new(next.epoch, next.index + commands.len() as u64);
            let command = machine.prepare(position, ctx.wall, from, request);
            let command = codec.encode(id, &command, encoded.clone());
            bytes += command.len();
            commands.push(command);

            let deadline = ctx.response_deadline(deadline);
            let submission = Submission {
                epoch: next.epoch,
                to: None,
                kind,
                deadline,
                retry: Retry::IfLost,
                call: call.clone(),
            };
            self.pending.insert(id, token, &encoded, submission);
            requests.push(EncodedRequest { id, from, epoch: next.epoch, kind, encoded, call });
        }

        if !commands.is_empty() {
            self.proposed_until = Position::new(next.epoch, next.index + commands.len() as u64);
            effects.push(Effect::Command(ProtocolCommand::Propose {
                leadership: ctx.leadership,
                commands,
                requests,
            }));
        }
    }

    /// Forwards one batch of requests.
    fn forward(&mut self, ctx: &Context, leader: NodeId, effects: &mut Effects<M>) {
        let is_bound = ctx.protocol.binds_forwarded_writes;
        let mut requests = Vec::new();
        let mut bytes = 0;
        while bytes < ctx.options.batch_bytes_max {
            self.unsent.reject_expired(ctx.now, effects);
            let Some(WriteRequest { id, token, from, deadline, encoded, kind, call, .. }) =
                self.unsent.pop()
            else {
                break;
            };
            bytes += encoded.len();

            // A membership change was checked against the health of the members before the
            // election.
            let retry = if is_bound && kind == EntryKind::Command {
                Retry::IfLost
            } else {
                Retry::IfReturned
            };
            let deadline = ctx.response_deadline(deadline);
            let submission = Submission {
                epoch: ctx.epoch,
                to: Some(leader),
                kind,
                deadline,
                retry,
                call: call.clone(),
            };
            self.pending.insert(id, token, &encoded, submission);
            requests.push(EncodedRequest { id, from, epoch: ctx.epoch, kind, encoded, call });
        }

        if !requests.is_empty() {
            effects.push(Effect::Command(ProtocolCommand::Forward {
                leadership: ctx.leadership,
                is_bound,
                requests,
            }));
        }
    }
}
