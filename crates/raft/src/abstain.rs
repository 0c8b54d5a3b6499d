//! Lets a member rejoin under a leader after its disk has lost even its term and vote.
//! [`crate::forgetting`] detects such a loss, and ends the abstention if there is no leader. A
//! member that knows its term uses [`crate::lost_entries`].
//!
//! Such a member may have voted in the current or a later term, and entries may have been committed
//! on its acknowledgement. It therefore stays out of all quorums until it has recovered: it does
//! not vote or campaign, acknowledges only entries that were committed without it, and does not
//! echo heartbeat contexts.
//!
//! ```text
//!   start ──▶ requests a read index ──▶ syncs the log up to it ──▶ persists the hard state ──▶ votes again
//! ```
//!
//! The read index is confirmed after the restart by a quorum of *other* members, so it covers all
//! earlier commits and proves that there is no other leader. The member also waits two election
//! timeouts, so that every campaign in which it may have voted has ended. It then uses up its vote
//! for the current term, which the leader has already won.
//!
//! The leader, in turn, resets the member's [`crate::Progress`] when the link reports a new
//! incarnation.

use crate::Body;
use crate::context::Context;
use crate::log::Log;
use crate::read::{LocalReads, READ_INDEX_RETRY_HEARTBEATS, retry_context};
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
    Confirmed { term: u64, index: u64 },
    /// The log has caught up, and the hard state is being persisted.
    Persisting(Ticket),
}

impl Abstention {
    pub(crate) fn new(now: Instant) -> Abstention {
        Abstention { since: now, stage: AbstentionStage::NoLeader }
    }

    /// Advances to the next stage, if possible.
    pub(crate) fn advance(
        &mut self,
        ctx: &mut Context,
        log: &Log,
        reads: &mut LocalReads,
        leader: Option<NodeId>,
    ) {
        let now = ctx.now();
        match &mut self.stage {
            AbstentionStage::Persisting(_) => {}

            AbstentionStage::Confirmed { term, index } if *term == ctx.term() => {
                if has_outlasted_campaigns(ctx, self.since)
                    && *index <= log.committed().min(ctx.disk.synced())
                {
                    ctx.vote_for(ctx.vote().unwrap_or(ctx.id()));
                    self.stage = AbstentionStage::Persisting(ctx.disk.hard_state_ticket());
                }
            }

            AbstentionStage::Requested { leader: target, since, context }
                if leader == Some(*target) =>
            {
                if now.since(*since)
                    >= ctx.config().heartbeat_interval * READ_INDEX_RETRY_HEARTBEATS
                {
                    *since = now;
                    ctx.send_without_term(
                        *target,
                        Body::ReadIndex { context: retry_context(context, now) },
                    );
                }
            }

            // A request or a confirmation is void once the leader or the term has changed.
            AbstentionStage::NoLeader
            | AbstentionStage::Requested { .. }
            | AbstentionStage::Confirmed { .. } => {
                let Some(leader) = leader else {
                    self.stage = AbstentionStage::NoLeader;
                    return;
                };
                let context = reads.unique_context();
                self.stage =
                    AbstentionStage::Requested { leader, context: context.clone(), since: now };
                ctx.send_without_term(leader, Body::ReadIndex { context });
            }
        }
    }

    /// Records a read index that was confirmed in `term`, if it matches the request.
    pub(crate) fn on_read_index(&mut self, term: u64, confirmed: &Bytes, index: u64) {
        if let AbstentionStage::Requested { context, .. } = &self.stage
            && confirmed.starts_with(context)
        {
            self.stage = AbstentionStage::Confirmed { term, index };
        }
    }

    /// Whether only the missing entries keep the abstention from ending.
    pub(crate) fn is_confirmed(&self, ctx: &Context) -> bool {
        matches!(self.stage, AbstentionStage::Confirmed { .. })
            && has_outlasted_campaigns(ctx, self.since)
    }

    /// Whether no leader is about to end the abstention. `last_contact` is that with the current
    /// leader.
    pub(crate) fn lacks_leader(&self, ctx: &Context, last_contact: Option<Instant>) -> bool {
        match self.stage {
            AbstentionStage::NoLeader | AbstentionStage::Requested { .. } => {
                has_outlasted_campaigns(ctx, self.since)
            }
            AbstentionStage::Confirmed { .. } => {
                has_outlasted_campaigns(ctx, last_contact.unwrap_or(self.since))
            }
            AbstentionStage::Persisting(_) => false,
        }
    }

    /// Whether the hard state that ends the abstention is durable.
    pub(crate) fn is_complete(&self, ctx: &Context) -> bool {
        matches!(self.stage, AbstentionStage::Persisting(ticket) if ctx.disk.is_synced(ticket))
    }
}

/// Whether every campaign that was running at `since` has ended.
fn has_outlasted_campaigns(ctx: &Context, since: Instant) -> bool {
    ctx.now().since(since) >= ctx.config().election_timeout * 2
}
