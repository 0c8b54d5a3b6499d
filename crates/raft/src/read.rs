//! Linearizable reads (Raft thesis §6.4).
//!
//! ```text
//!   read ──▶ waiting ──▶ in flight ──▶ confirmed at an index ──▶ applied ──▶ ReadReady
//! ```
//!
//! A read needs two facts about a term, both observed after the read arrived, in any order:
//!
//! 1. The commit index of the term's leader. The leader must have committed an entry of its own, or the index could lag behind
//!    those of earlier leaders.
//! 2. A quorum of voters that have not left the term. Then no later leader was elected before the read arrived, so the index
//!    covers everything committed by then. A member that [abstains](crate::abstain) does not count: it may have forgotten a term.
//!
//! There are three ways to learn them, and none uses a clock:
//!
//! | | The quorum consists of | Round trips |
//! |---|---|---|
//! | Round | the leader and the voters that echo its heartbeat's context | 1 at the leader, 2 at a follower |
//! | Bound request | the leader and the follower whose ReadIndex request carries the term | 1 |
//! | Poll | that follower and the voters that respond to copies of its request | 1 |
//!
//! A bound request is evidence only for the sender's reads, because it may have been sent before any other read arrived. If the
//! two members are no quorum, the leader responds to the poll and also starts a round. The first to finish serves the read, so a
//! follower that reaches only the leader loses no time.
//!
//! Rounds and requests overlap ([`consensus::RoundPacer`]). The evidence for one is also evidence for the earlier ones, but never
//! for a later one. Lease reads skip the round while a quorum is known to reject votes: see [`crate::lease`].
//!
//! # Membership changes
//!
//! The first leader of a later term is elected in the latest committed configuration, or in the one before it
//! ([`crate::change`]). The current leader uses one of these two as well, so its quorums intersect that election's. A follower
//! can be any number of changes behind. It therefore counts a poll only once it has applied every change up to the read index.

mod local;
mod requests;
mod rounds;

pub(crate) use local::LocalReads;
pub(crate) use requests::{READ_INDEX_RETRY_HEARTBEATS, retry_context};
pub(crate) use rounds::ReadIndexRounds;

use crate::{Body, Decision, Raft};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Dropped, Instant, NodeId, Output, ReadId};
use requests::{Leadership, poll_response_context};
use rounds::{QueueFull, ReadBatch};

/// Maximum size of a ReadIndex context. etcd uses 8 bytes.
const CONTEXT_BYTES_MAX: usize = 1 << 10;

impl Raft {
    /// Declares whether a peer understands a [`Body::ReadIndex`] with a term. Among such members, a read at a follower takes one
    /// round trip instead of two.
    pub fn set_accepts_bound_reads(&mut self, peer: NodeId, accepts: bool) {
        self.reads.requests.set_accepts_bound(peer, accepts);
    }

    /// Handles a local read request.
    pub(crate) fn on_read(&mut self, id: ReadId) {
        if self.reads.is_full() || self.is_witness() {
            self.drop_request(Dropped::Read(id), DropReason::Busy);
            return;
        }
        self.reads.push(id);
    }

    /// Handles a follower's ReadIndex request. `term` is 0 unless the request is bound.
    pub(crate) fn on_read_index(&mut self, from: NodeId, term: u64, context: Bytes) {
        if context.len() > CONTEXT_BYTES_MAX {
            return self.explain(Decision::Nonsense { from, what: "ReadIndex context is too long" });
        }

        let is_in_term = term != 0 && term == self.term;
        let Some(leading) = self.role.leading() else {
            if is_in_term && !self.abstains() {
                self.send(from, Body::ReadIndexReady { context: poll_response_context(&context), index: 0 });
            } else if term == 0 {
                // The follower will retry.
                self.explain(Decision::NotLeader { from, what: "read" });
            }
            return;
        };
        if leading.replication.follower(from).is_none() {
            return self.explain(Decision::Nonsense { from, what: "ReadIndex request from a non-member" });
        }

        if is_in_term && let Some(index) = self.read_index() {
            if self.is_quorum_with(from) {
                return self.send_read_index(from, context, index);
            }
            self.send_read_index(from, poll_response_context(&context), index);
        }
        self.enqueue_for_round(from, context);
    }

    /// Counts a heartbeat response toward its round and the earlier ones.
    pub(crate) fn on_context_echoed(&mut self, from: NodeId, context: &Bytes) {
        let Some(leading) = self.role.leading_mut() else { return };
        if leading.rounds.on_ack(from, context) {
            self.complete_rounds();
        }
    }

    /// Starts a round or sends a ReadIndex request for the waiting reads, if possible.
    pub(crate) fn advance_reads(&mut self) {
        if self.role.leading().is_some() {
            return self.start_round();
        }

        // Responses of different terms must not add up to a quorum.
        let leadership = self.leader().map(|leader| Leadership { term: self.term, leader });
        self.reads.follow(leadership);
        let Some(Leadership { leader, .. }) = leadership else { return };

        self.complete_polls();
        if let Some(context) = self.reads.next_request(self.now, &self.config) {
            self.send_read_index_request(leader, context);
        }
    }

    /// The time at which `advance_reads` has a delayed round, a delayed request or a retry to send.
    pub(crate) fn read_deadline(&self) -> Instant {
        match self.role.leading() {
            Some(leading) => leading.rounds.deadline(self.reads.has_waiting()),
            None => self.reads.requests.deadline(self.reads.has_waiting(), &self.config),
        }
    }

    /// Emits `ReadReady` for the reads that can now be served.
    pub(crate) fn release_reads(&mut self) {
        for id in self.reads.take_ready(self.applied) {
            self.out.push(Output::ReadReady { id });
        }
    }

    /// Requeues local reads for the next leader when leadership is lost. Followers retry their own requests.
    pub(crate) fn abandon_rounds(&mut self) {
        let Some(leading) = self.role.leading_mut() else { return };
        self.reads.requeue(leading.rounds.abandon());
    }

    /// Completes the rounds that a quorum has acknowledged, or all rounds if the lease is valid.
    pub(crate) fn complete_rounds(&mut self) {
        while let Some(ReadBatch { index, reads, follower_requests }) = self.pop_confirmed_round() {
            self.reads.confirm(index, reads);
            for (to, context) in follower_requests {
                self.send_read_index(to, context, index);
            }
        }
    }

    /// Responds to a follower. Its reads also need the commit index, which would otherwise wait for the follower's disk.
    fn send_read_index(&mut self, to: NodeId, context: Bytes, index: u64) {
        if self.follower(to).is_some_and(|progress| progress.lacks_commit(index)) {
            self.replicate(to, true);
        }
        self.send(to, Body::ReadIndexReady { context, index });
    }

    /// Sends a request to the leader, and a poll to the other voters if they are needed for a quorum.
    fn send_read_index_request(&mut self, leader: NodeId, context: Bytes) {
        let requests = &self.reads.requests;
        let may_bind = requests.accepts_bound(leader) && !self.abstains();
        if may_bind && self.is_quorum_with(leader) {
            return self.send(leader, Body::ReadIndex { context });
        }

        let has_poll_quorum = self.members.is_quorum(|voter| voter == self.id() || requests.accepts_bound(voter));
        if !may_bind || !has_poll_quorum || requests.is_leader_near(self.now) {
            return self.send_without_term(leader, Body::ReadIndex { context });
        }

        let is_polled = |&voter: &NodeId| voter != self.id() && voter != leader && requests.accepts_bound(voter);
        let polled: Vec<NodeId> = self.members.voters().into_iter().filter(is_polled).collect();
        for to in [leader].into_iter().chain(polled) {
            self.send(to, Body::ReadIndex { context: context.clone() });
        }
    }

    /// Confirms the requests whose poll has a read index and a quorum.
    fn complete_polls(&mut self) {
        let confirmed = self.reads.requests.find_polled(|index, responders| {
            let knows_membership = index <= self.log.committed() && !self.has_unapplied_change() && self.installing.is_none();
            knows_membership && self.members.is_quorum(|voter| voter == self.id() || responders.contains(&voter))
        });
        if let Some(confirmation) = confirmed {
            self.reads.confirm_requests(confirmation);
        }
    }

    fn enqueue_for_round(&mut self, from: NodeId, context: Bytes) {
        let Some(leading) = self.role.leading_mut() else { return };
        if let Err(QueueFull) = leading.rounds.enqueue(from, context) {
            self.explain(Decision::Nonsense { from, what: "too many pending ReadIndex requests" });
        }
    }

    fn start_round(&mut self) {
        if !self.role.leading().is_some_and(|leading| leading.rounds.should_start(self.now, self.reads.has_waiting())) {
            return;
        }
        let Some(index) = self.read_index() else { return };
        let Some(leading) = self.role.leading_mut() else { return };

        let context = self.reads.unique_context();
        leading.rounds.start(self.now, context, index, self.reads.take_waiting());
        self.complete_rounds();
        if self.role.leading().is_some_and(|leading| leading.rounds.context().is_some()) {
            self.send_heartbeats();
        }
    }

    fn pop_confirmed_round(&mut self) -> Option<ReadBatch> {
        let leased = self.lease_until().is_some_and(|until| self.now < until);
        let id = self.id();
        self.role.leading_mut()?.rounds.pop_confirmed(|acks| {
            let has_acked = |member| member == id || acks.contains(&member);
            leased || self.members.is_quorum(has_acked)
        })
    }

    /// This leader's commit index. It is current only after the leader has committed an entry in its term (thesis §6.4, step 1).
    fn read_index(&self) -> Option<u64> {
        let index = self.log.committed();
        (self.log.term_at(index) == Some(self.term)).then_some(index)
    }

    /// Whether this member and `peer` are a quorum.
    fn is_quorum_with(&self, peer: NodeId) -> bool {
        self.members.is_quorum(|voter| voter == self.id() || voter == peer)
    }
}
