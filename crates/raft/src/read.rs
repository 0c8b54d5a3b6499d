//! Linearizable reads (Raft thesis §6.4).
//!
//! ```text
//!   read ──▶ waiting ──▶ in flight ──▶ confirmed at an index ──▶ applied ──▶ ReadReady
//! ```
//!
//! A read needs two facts about a term, both observed after the read arrived, in any order:
//!
//! 1. The commit index of the term's leader. The leader must have committed an entry of its own, or
//!    the index could lag behind those of earlier leaders.
//! 2. A quorum of voters that have not left the term. Then no later leader was elected before the
//!    read arrived, so the index covers everything committed by then. A member that
//!    [abstains](crate::abstain) does not count: it may have forgotten a term.
//!
//! There are three ways to learn them, and none uses a clock:
//!
//! | | The quorum consists of | Round trips |
//! |---|---|---|
//! | Round | the leader and the voters that echo its heartbeat's context | 1 at the leader, 2 at a follower |
//! | Bound request | the leader and the follower whose ReadIndex request carries the term | 1 |
//! | Poll | that follower and the voters that respond to copies of its request | 1 |
//!
//! A bound request is evidence only for the sender's reads, because it may have been sent before
//! any other read arrived. If the two members are no quorum, the leader responds to the poll and
//! also starts a round. The first to finish serves the read, so a follower that reaches only the
//! leader loses no time.
//!
//! Rounds and requests overlap ([`consensus::RoundPacer`]). The evidence for one is also evidence
//! for the earlier ones, but never for a later one. Lease reads skip the round while a quorum is
//! known to reject votes: see [`crate::lease`].
//!
//! # Membership changes
//!
//! The first leader of a later term is elected in the latest committed configuration, or in the one
//! before it ([`crate::change`]). The current leader uses one of these two as well, so its quorums
//! intersect that election's. A follower can be any number of changes behind. It therefore counts a
//! poll only once it has applied every change up to the read index.

mod local;
mod requests;
mod rounds;

pub(crate) use local::LocalReads;
pub(crate) use requests::{READ_INDEX_RETRY_HEARTBEATS, retry_context};
pub(crate) use rounds::ReadIndexRounds;

use crate::apply::Applier;
use crate::change::has_unapplied_change;
use crate::context::Context;
use crate::log::Log;
use crate::recovery::Recovery;
use crate::replicate::Replicator;
use crate::role::Role;
use crate::snapshot::Snapshots;
use crate::transfer::Transfers;
use crate::{Body, Decision, lease};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Dropped, Instant, NodeId, Output, ReadId};
use requests::{Leadership, poll_response_context};
use rounds::{QueueFull, ReadBatch};

/// Maximum size of a ReadIndex context. etcd uses 8 bytes.
pub(crate) const CONTEXT_BYTES_MAX: usize = 1 << 10;

/// The parts of a leader that confirm reads.
pub(crate) struct LeaderReads<'a> {
    pub(crate) rounds: &'a mut ReadIndexRounds,
    pub(crate) local: &'a mut LocalReads,
    pub(crate) replicator: Replicator<'a>,
    pub(crate) transfers: &'a Transfers,
}

/// The parts of a member that does not lead, which request read indexes and respond to polls.
pub(crate) struct FollowerReads<'a> {
    pub(crate) ctx: &'a mut Context,
    pub(crate) local: &'a mut LocalReads,
    pub(crate) log: &'a Log,
    pub(crate) applier: &'a Applier,
    pub(crate) recovery: &'a Recovery,
    pub(crate) snapshots: &'a Snapshots,
}

/// Handles a local read request.
pub(crate) fn on_read(ctx: &mut Context, reads: &mut LocalReads, recovery: &Recovery, id: ReadId) {
    if reads.is_full() || recovery.is_witness() {
        return ctx.drop_request(Dropped::Read(id), DropReason::Busy);
    }
    reads.push(id);
}

/// The time at which a delayed round, a delayed request or a retry must be sent.
pub(crate) fn deadline(ctx: &Context, reads: &LocalReads, role: &Role) -> Instant {
    match role.leading() {
        Some(leading) => leading.rounds.deadline(reads.has_waiting()),
        None => reads.requests.deadline(reads.has_waiting(), ctx.config()),
    }
}

/// Emits `ReadReady` for the reads that can now be served.
pub(crate) fn release(ctx: &mut Context, reads: &mut LocalReads, applier: &Applier) {
    for id in reads.take_ready(applier.applied()) {
        ctx.emit(Output::ReadReady { id });
    }
}

impl LeaderReads<'_> {
    /// Handles a follower's ReadIndex request. `term` is 0 unless the request is bound.
    pub(crate) fn on_read_index(&mut self, from: NodeId, term: u64, context: Bytes) {
        if self.replicator.replication.follower(from).is_none() {
            return self.replicator.ctx.explain(Decision::ProtocolViolation {
                from,
                what: "ReadIndex request from a non-member",
            });
        }

        let is_in_term = term != 0 && term == self.replicator.ctx.term();
        if is_in_term && let Some(index) = self.read_index() {
            if is_quorum_with(self.replicator.ctx, from) {
                return self.send_read_index(from, context, index);
            }
            self.send_read_index(from, poll_response_context(&context), index);
        }

        if let Err(QueueFull) = self.rounds.enqueue(from, context) {
            self.replicator.ctx.explain(Decision::ProtocolViolation {
                from,
                what: "too many pending ReadIndex requests",
            });
        }
    }

    /// Counts a heartbeat response toward its round and the earlier ones.
    pub(crate) fn on_context_echoed(&mut self, from: NodeId, context: &Bytes) {
        if self.rounds.on_ack(from, context) {
            self.complete_rounds();
        }
    }

    /// Starts a round for the waiting reads, if possible.
    pub(crate) fn start_round(&mut self) {
        let now = self.replicator.ctx.now();
        if !self.rounds.should_start(now, self.local.has_waiting()) {
            return;
        }
        let Some(index) = self.read_index() else { return };

        let context = self.local.unique_context();
        self.rounds.start(now, context, index, self.local.take_waiting());

        // A sole voter, or a leader with a lease, needs no heartbeat.
        self.complete_rounds();
        if self.rounds.context().is_some() {
            self.send_heartbeats();
        }
    }

    /// Broadcasts a heartbeat, with the context of the newest round if there is one.
    pub(crate) fn send_heartbeats(&mut self) {
        let ctx = &*self.replicator.ctx;
        let context = match self.rounds.context() {
            Some(context) => context.clone(),
            None if ctx.config().lease_reads => self.local.unique_context(),
            None => Bytes::new(),
        };
        if ctx.config().lease_reads {
            self.rounds.on_heartbeat_sent(&context, ctx.now(), ctx.config().election_timeout);
        }

        self.replicator.send_heartbeats(&context);
    }

    /// Completes the rounds that a quorum has acknowledged, or all rounds if the lease is valid.
    pub(crate) fn complete_rounds(&mut self) {
        while let Some(ReadBatch { index, reads, follower_requests }) = self.pop_confirmed_round() {
            self.local.confirm(index, reads);
            for (to, context) in follower_requests {
                self.send_read_index(to, context, index);
            }
        }
    }

    /// Requeues local reads for the next leader when leadership is lost. Followers retry their own
    /// requests.
    pub(crate) fn abandon_rounds(&mut self) {
        self.local.requeue(self.rounds.abandon());
    }

    /// Responds to a follower. Its reads also need the commit index, which would otherwise wait for
    /// the follower's disk.
    fn send_read_index(&mut self, to: NodeId, context: Bytes, index: u64) {
        if self
            .replicator
            .replication
            .follower(to)
            .is_some_and(|progress| progress.lacks_commit(index))
        {
            self.replicator.replicate(to, true);
        }
        self.replicator.ctx.send(to, Body::ReadIndexReady { context, index });
    }

    fn pop_confirmed_round(&mut self) -> Option<ReadBatch> {
        let ctx = &*self.replicator.ctx;
        let is_leased = lease::read_lease_until(ctx, self.replicator.replication, self.transfers)
            .is_some_and(|until| ctx.now() < until);
        self.rounds.pop_confirmed(|acks| {
            let has_acked = |member| member == ctx.id() || acks.contains(&member);
            is_leased || ctx.members().is_quorum(has_acked)
        })
    }

    /// This leader's commit index. It is current only after the leader has committed an entry in
    /// its term (thesis §6.4, step 1).
    fn read_index(&self) -> Option<u64> {
        let Replicator { ctx, log, .. } = &self.replicator;
        (log.term_at(log.committed()) == Some(ctx.term())).then_some(log.committed())
    }
}

impl FollowerReads<'_> {
    /// Handles a poll, or a ReadIndex request that was meant for the leader. `term` is 0 in the
    /// second case.
    pub(crate) fn on_read_index(&mut self, from: NodeId, term: u64, context: &Bytes) {
        if term == 0 {
            // The follower will retry.
            self.ctx.explain(Decision::NotLeader { from, what: "read" });
        } else if term == self.ctx.term() && !self.recovery.abstains() {
            self.ctx.send(
                from,
                Body::ReadIndexReady { context: poll_response_context(context), index: 0 },
            );
        }
    }

    /// Sends a ReadIndex request for the waiting reads, if possible.
    pub(crate) fn advance(&mut self, leader: Option<NodeId>) {
        // Responses of different terms must not add up to a quorum.
        let term = self.ctx.term();
        self.local.follow(leader.map(|leader| Leadership { term, leader }));
        let Some(leader) = leader else { return };

        self.complete_polls();
        if let Some(context) = self.local.next_request(self.ctx.now(), self.ctx.config()) {
            self.send_request(leader, context);
        }
    }

    /// Sends a request to the leader, and a poll to the other voters if they are needed for a
    /// quorum.
    fn send_request(&mut self, leader: NodeId, context: Bytes) {
        let id = self.ctx.id();
        let requests = &self.local.requests;
        let may_bind = requests.accepts_bound(leader) && !self.recovery.abstains();
        if may_bind && is_quorum_with(self.ctx, leader) {
            return self.ctx.send(leader, Body::ReadIndex { context });
        }

        let has_poll_quorum =
            self.ctx.members().is_quorum(|voter| voter == id || requests.accepts_bound(voter));
        if !may_bind || !has_poll_quorum || requests.is_leader_near(self.ctx.now()) {
            return self.ctx.send_without_term(leader, Body::ReadIndex { context });
        }

        let is_polled =
            |&voter: &NodeId| voter != id && voter != leader && requests.accepts_bound(voter);
        let polled: Vec<NodeId> =
            self.ctx.members().voters().into_iter().filter(is_polled).collect();
        for to in [leader].into_iter().chain(polled) {
            self.ctx.send(to, Body::ReadIndex { context: context.clone() });
        }
    }

    /// Confirms the requests whose poll has a read index and a quorum.
    fn complete_polls(&mut self) {
        let confirmed = self.local.requests.find_polled(|index, responders| {
            let has_responded = |voter| voter == self.ctx.id() || responders.contains(&voter);
            self.knows_membership_at(index) && self.ctx.members().is_quorum(has_responded)
        });
        if let Some(confirmation) = confirmed {
            self.local.confirm_requests(confirmation);
        }
    }

    /// Whether every membership change up to `index` is applied.
    fn knows_membership_at(&self, index: u64) -> bool {
        index <= self.log.committed()
            && !has_unapplied_change(self.log, self.applier)
            && !self.snapshots.is_installing()
    }
}

/// Whether this member and `peer` are a quorum.
fn is_quorum_with(ctx: &Context, peer: NodeId) -> bool {
    ctx.members().is_quorum(|voter| voter == ctx.id() || voter == peer)
}
