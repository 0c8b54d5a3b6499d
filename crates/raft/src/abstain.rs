//! Lets a member rejoin after its disk has lost even its term and vote. This relies on a time limit for campaigns, so Quorate's
//! servers refuse to start instead (DESIGN 11). A member that knows its term uses [`crate::lost_entries`].
//!
//! Such a member may have voted in the current or a later term, and entries may have been committed on its acknowledgement. It
//! therefore stays out of all quorums until it has recovered: it does not vote or campaign, acknowledges only entries that were
//! committed without it, and does not echo heartbeat contexts.
//!
//! ```text
//!   start ──▶ requests a read index ──▶ syncs the log up to it ──▶ persists the hard state ──▶ votes again
//! ```
//!
//! The read index is confirmed after the restart by a quorum of *other* members, so it covers all earlier commits and proves that
//! there is no other leader. The member also waits two election timeouts, so that every campaign in which it may have voted has
//! ended. Its vote for the current term goes to the leader, which has already won that term.
//!
//! The leader, in turn, resets the member's [`crate::Progress`] when the link reports a new incarnation.

use crate::read::{READ_INDEX_RETRY_HEARTBEATS, retry_context};
use crate::{Body, Decision, Raft};
use bytes::Bytes;
use consensus::{Instant, NodeId, Ticket};

/// The state of a member that does not vote yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Abstention {
    since: Instant,
    stage: AbstentionStage,
}

/// The stage of an abstention.
#[derive(Clone, PartialEq, Eq, Debug)]
enum AbstentionStage {
    /// No leader is known.
    NoLeader,
    /// A ReadIndex request is in flight.
    Requested { leader: NodeId, context: Bytes, since: Instant },
    /// The leader of `term` confirmed that `index` covers all committed entries.
    Confirmed { leader: NodeId, term: u64, index: u64 },
    /// The log has caught up, and the hard state is being persisted.
    Persisting(Ticket),
}

impl Abstention {
    pub(crate) fn new(now: Instant) -> Abstention {
        Abstention { since: now, stage: AbstentionStage::NoLeader }
    }
}

impl Raft {
    /// Whether this member must not vote, because its disk has lost data: see [`Config::abstains`](crate::Config::abstains).
    pub fn abstains(&self) -> bool {
        self.abstention.is_some()
    }

    /// Advances the abstention to its next stage, if possible.
    pub(crate) fn advance_abstention(&mut self) {
        let Some(abstention) = &self.abstention else { return };
        let leader = self.leader();
        let retry_interval = self.config.heartbeat_interval * READ_INDEX_RETRY_HEARTBEATS;
        match &abstention.stage {
            AbstentionStage::Persisting(_) => {}
            AbstentionStage::Confirmed { leader, term, index } if *term == self.term => {
                let campaigns_expired = self.now.since(abstention.since) >= self.config.election_timeout * 2;
                if campaigns_expired && *index <= self.log.committed().min(self.disk.synced()) {
                    self.vote = self.vote.or(Some(*leader));
                    self.disk.on_hard_state_changed(self.term);
                    self.set_stage(AbstentionStage::Persisting(self.disk.hard_state_ticket()));
                }
            }
            AbstentionStage::Requested { leader: target, since, context } if leader == Some(*target) => {
                if self.now.since(*since) >= retry_interval {
                    let leader = *target;
                    let retry = Body::ReadIndex { context: retry_context(context, self.now) };
                    self.set_stage(AbstentionStage::Requested { leader, context: context.clone(), since: self.now });
                    self.send_without_term(leader, retry);
                }
            }
            AbstentionStage::NoLeader | AbstentionStage::Requested { .. } | AbstentionStage::Confirmed { .. } => {
                let Some(leader) = leader else { return self.set_stage(AbstentionStage::NoLeader) };
                let context = self.reads.unique_context();
                self.set_stage(AbstentionStage::Requested { leader, context: context.clone(), since: self.now });
                self.send_without_term(leader, Body::ReadIndex { context });
            }
        }
    }

    /// Records a confirmed read index if it matches the abstention's request.
    pub(crate) fn on_commit_confirmed(&mut self, confirmed: &Bytes, index: u64) {
        let Some(Abstention { stage: AbstentionStage::Requested { leader, context, .. }, .. }) = &self.abstention else { return };
        if confirmed.starts_with(context) {
            let stage = AbstentionStage::Confirmed { leader: *leader, term: self.term, index };
            self.set_stage(stage);
        }
    }

    /// Ends the abstention once its hard state is durable.
    pub(crate) fn end_abstention(&mut self) {
        match &self.abstention {
            Some(Abstention { stage: AbstentionStage::Persisting(ticket), .. }) if self.disk.is_synced(*ticket) => {
                self.abstention = None;
                self.explain(Decision::VotesAgain { committed: self.log.committed() });
                self.restart_election_timer();
            }
            _ => {}
        }
    }

    fn set_stage(&mut self, stage: AbstentionStage) {
        if let Some(abstention) = &mut self.abstention {
            abstention.stage = stage;
        }
    }
}
