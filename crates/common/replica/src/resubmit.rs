//! Submits a write again if an election has lost it, so that its client notices nothing.
//!
//! # Exactly once
//!
//! A write is *bound* to epoch E if only the leader of E can append it, and only once:
//!
//! - A leader's own proposal is bound by [`leadership`](crate::ProtocolCommand::Propose).
//! - A Zab learner forwards over a connection that ends with the epoch. A Raft follower sends its
//!   term, if the leader supports that (`raft/forward`). When a leadership ends, its replica
//!   discards or returns all forwarded writes that it has not proposed.
//! - etcd's transport can fall back to HTTP requests, which a proxy may repeat. The leader drops
//!   such [duplicates](crate::forwarded).
//!
//! Epochs never decrease along the committed log. So once a member has applied an entry of a later
//! epoch, no entry of E can follow. The member has also seen the id of every entry since the
//! submission, unless it has installed a snapshot. A bound write that is still pending is therefore
//! *lost*: no copy of it can ever commit. It is submitted again, and the same argument holds for
//! the new copy. The outcome of any other write is [unknown](crate::respond).
//!
//! A Zab epoch has no first entry, and a learner may also rejoin the same leader. So its writes are
//! *in doubt* from the moment it stops serving, and its driver finds the lost ones with a sync
//! (`zookeeper/member/hold`).
//!
//! # Order
//!
//! A ZooKeeper leader proposes a prefix of the writes that it received over a connection, and a
//! prefix of an epoch survives. The lost writes of a session are thus a suffix, which the driver
//! submits in order and before any new write. etcd's pending writes are concurrent, so any order is
//! correct.
//!
//! A client that has given up may have sent later writes elsewhere, so its write is
//! [dropped](crate::call). Of ordered writes, the driver chooses the ones to submit.

use crate::context::Context;
use crate::request::Writes;
use crate::respond::{PendingWrite, Retry, Submission, reject};
use crate::unsent::WriteRequest;
use crate::{Codec, Effects, EncodedRequest, Rejection, RequestId, RequestToken};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use consensus::{NodeId, StateMachine};

impl<M: StateMachine> Writes<M> {
    /// Called once the first entry of `epoch` is applied. Epochs are monotonic along the log, so
    /// unapplied proposals of earlier leaders are lost, and those that were bound to their epoch
    /// can be submitted again.
    pub(crate) fn on_epoch_applied(
        &mut self,
        ctx: &Context,
        codec: &impl Codec<Machine = M>,
        epoch: u64,
        effects: &mut Effects<M>,
    ) {
        if ctx.is_ordered() {
            return;
        }
        for id in self.pending.settled_before_epoch(ctx, codec, epoch) {
            self.resubmit(ctx, codec, id, effects);
        }
    }

    /// Called when a member with ordered writes stops serving. Those that were not sent must stay
    /// behind those that were.
    pub(crate) fn doubt_all(&mut self, ctx: &Context) {
        while let Some(WriteRequest { id, token, deadline, encoded, kind, call, .. }) =
            self.unsent.pop()
        {
            let deadline = ctx.response_deadline(deadline);
            let submission = Submission {
                epoch: ctx.epoch,
                to: None,
                kind,
                deadline,
                retry: Retry::IfLost,
                call,
            };
            self.pending.insert(id, token, &encoded, submission);
        }
        self.pending.doubt_all();
    }

    /// Handles [`Event::Resubmit`](crate::Event::Resubmit).
    pub(crate) fn on_resubmit(
        &mut self,
        ctx: &Context,
        codec: &impl Codec<Machine = M>,
        tokens: Vec<RequestToken>,
        effects: &mut Effects<M>,
    ) {
        let mut lost: BTreeMap<RequestToken, RequestId> = self.pending.in_doubt().collect();
        let tokens = if ctx.protocol.serving { tokens } else { Vec::new() };
        for id in tokens.iter().filter_map(|token| lost.remove(token)) {
            self.resubmit(ctx, codec, id, effects);
        }
        lost.into_values().for_each(|id| self.pending.reject(id, effects));
    }

    /// Handles a forwarded request that the leader returned unproposed, unless its client already
    /// has a response.
    pub(crate) fn on_returned(
        &mut self,
        ctx: &Context,
        codec: &impl Codec<Machine = M>,
        leader: NodeId,
        id: RequestId,
        effects: &mut Effects<M>,
    ) {
        let submission = self
            .pending
            .submission_mut(id)
            .filter(|it| it.to == Some(leader) && it.retry == Retry::IfReturned);
        let Some(submission) = submission else { return };
        if submission.epoch < ctx.epoch {
            return self.requeue(ctx, codec, id, effects);
        }

        // The request waits for the next epoch, because a member returns it only once. Other
        // requests must not wait: a leader of release 0.3.0 also returns a membership change after
        // a pause, and keeps leading.
        submission.retry = Retry::IfLost;
    }

    /// Handles requests that the protocol neither proposed nor forwarded. Ordered ones are in doubt
    /// by now.
    pub(crate) fn on_not_sent(
        &mut self,
        ctx: &Context,
        codec: &impl Codec<Machine = M>,
        requests: Vec<EncodedRequest>,
        effects: &mut Effects<M>,
    ) {
        if ctx.is_ordered() {
            return;
        }

        // This member may lead again, but the forwarded requests were meant for its earlier epoch.
        let (local, remote): (Vec<_>, _) =
            requests.into_iter().partition(|request| request.from == ctx.me);
        self.forwarded.send_back(ctx, codec, remote, effects);

        for EncodedRequest { id, epoch, .. } in local {
            // A timer's request is not pending. Another may have been found lost and submitted
            // again before this report arrived.
            if self.pending.submission(id).is_some_and(|submission| submission.epoch == epoch) {
                self.requeue(ctx, codec, id, effects);
            }
        }
    }

    /// Queues a write of an ended epoch again if it is known to be lost, and rejects it otherwise.
    fn resubmit(
        &mut self,
        ctx: &Context,
        codec: &impl Codec<Machine = M>,
        id: RequestId,
        effects: &mut Effects<M>,
    ) {
        if self.pending.submission(id).is_some_and(|submission| submission.retry == Retry::IfLost) {
            self.resubmissions += 1;
            self.requeue(ctx, codec, id, effects);
        } else {
            self.pending.reject(id, effects);
        }
    }

    /// Moves a pending write that has had no effect back to the queue.
    fn requeue(
        &mut self,
        ctx: &Context,
        codec: &impl Codec<Machine = M>,
        id: RequestId,
        effects: &mut Effects<M>,
    ) {
        let PendingWrite { token, encoded, submission, .. } =
            self.pending.remove(id).expect("request is pending");
        let token = Some(token);
        let kind = submission.kind;
        let Ok((_, request)) = codec.decode_request(kind, &encoded) else {
            return reject(token, Rejection::LeaderChanged, effects);
        };

        // An ordered write never expires in the queue, where later ones would overtake it.
        let deadline = if ctx.is_ordered() { ctx.queue_deadline() } else { submission.deadline };
        self.unsent.push(WriteRequest {
            id,
            token,
            from: ctx.me,
            deadline,
            encoded,
            kind,
            request,
            call: submission.call,
        });
    }
}
