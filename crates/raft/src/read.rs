//! Linearizable reads (Raft thesis §6.4).
//!
//! ```text
//!   read ──▶ waiting ──▶ in flight (one request at a time) ──▶ confirmed at an index ──▶ applied ──▶ ReadReady
//! ```
//!
//! The leader records its commit index and sends a heartbeat with a unique context. Once a quorum echoes the context, there
//! cannot have been another leader when the read arrived, so the index covers everything committed by then. The leader must first
//! commit an entry in its own term, or its commit index could lag behind those of earlier leaders. Reads that arrive during a
//! round wait for the next one.
//!
//! A follower sends a ReadIndex request to the leader, and a new request if the leader changes. Retries reuse the context, so a
//! response to any attempt is accepted, regardless of latency.
//!
//! Lease reads skip the round while a quorum is known to reject votes: see [`crate::lease`].

mod local;
mod rounds;

pub(crate) use local::{LocalReads, READ_INDEX_RETRY_HEARTBEATS};
pub(crate) use rounds::ReadIndexRounds;

use crate::{Body, Decision, Raft};
use bytes::Bytes;
use consensus::{DropReason, Dropped, NodeId, Output, ReadId};
use rounds::{ReadBatch, RequestRejection};

impl Raft {
    /// Handles a local read request.
    pub(crate) fn on_read(&mut self, id: ReadId) {
        if self.reads.is_full() || self.is_witness() {
            self.drop_request(Dropped::Read(id), DropReason::Busy);
            return;
        }
        self.reads.push(id);
    }

    /// Queues a follower's ReadIndex request.
    pub(crate) fn on_read_index(&mut self, from: NodeId, context: Bytes) {
        let Some(leading) = self.role.leading_mut() else {
            // The follower will retry.
            self.explain(Decision::NotLeader { from, what: "read" });
            return;
        };
        if leading.replication.follower(from).is_none() {
            self.explain(Decision::Nonsense { from, what: "ReadIndex request from a non-member" });
            return;
        }

        if let Err(rejection) = leading.rounds.enqueue(from, context) {
            let what = match rejection {
                RequestRejection::ContextTooLong => "ReadIndex context is too long",
                RequestRejection::QueueFull => "too many pending ReadIndex requests",
            };
            self.explain(Decision::Nonsense { from, what });
        }
    }

    /// Counts a heartbeat response toward its round.
    pub(crate) fn on_context_echoed(&mut self, from: NodeId, context: &Bytes) {
        let Some(leading) = self.role.leading_mut() else { return };
        if leading.rounds.on_ack(from, context) {
            self.complete_rounds();
        }
    }

    /// Starts a round or sends a ReadIndex request for the waiting reads, if possible.
    pub(crate) fn advance_reads(&mut self) {
        if self.role.leading().is_some() {
            self.start_round();
        } else {
            self.request_read_index();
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
                self.send(to, Body::ReadIndexReady { context, index });
            }
        }
    }

    fn request_read_index(&mut self) {
        let Some(leader) = self.leader() else { return self.reads.cancel_request() };
        if let Some(context) = self.reads.next_request(leader, self.now, &self.config) {
            self.send_without_term(leader, Body::ReadIndex { context });
        }
    }

    fn start_round(&mut self) {
        let Some(leading) = self.role.leading_mut() else { return };
        if !leading.rounds.should_start(self.reads.has_waiting()) {
            return;
        }
        // The commit index is current only after the leader has committed an entry in its term (thesis §6.4, step 1).
        let index = self.log.committed();
        if self.log.term_at(index) != Some(self.term) {
            return;
        }

        let context = self.reads.unique_context();
        leading.rounds.start(context, index, self.reads.take_waiting());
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
}
