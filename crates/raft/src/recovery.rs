//! Tracks which data this member has lost, and what it therefore must not do.
//!
//! | Lost | Votes | Campaigns | Applies | Module |
//! |---|---|---|---|---|
//! | term, vote and entries | no | no | yes | [`crate::abstain`] |
//! | entries | as if it had them | no | yes | [`crate::lost_entries`] |
//! | the state machine | yes | no | no | [`crate::repair`] |
//! | the cluster's history | no | no | its own | [`crate::divergence`] |

use crate::Decision;
use crate::abstain::Abstention;
use crate::context::Context;
use crate::log::Log;
use crate::lost_entries::LostEntries;
use crate::repair::Witness;
use consensus::{Instant, Position};

/// The recoveries in progress. They are independent of each other.
#[derive(Clone, Debug)]
pub(crate) struct Recovery {
    abstention: Option<Abstention>,
    lost: Option<LostEntries>,
    /// Bounds the entries that a former abstainer may have acknowledged.
    forgotten: Option<LostEntries>,
    witness: Option<Witness>,
    has_diverged: bool,
}

impl Recovery {
    pub(crate) fn new(ctx: &Context) -> Recovery {
        let abstention = ctx.config().abstains.then(|| Abstention::new(ctx.now()));
        Recovery { abstention, lost: None, forgotten: None, witness: None, has_diverged: false }
    }

    /// Whether this member may campaign: it is a voter in its own configuration and has lost no
    /// data.
    pub(crate) fn is_promotable(&self, ctx: &Context) -> bool {
        ctx.is_voter() && self.has_intact_log() && !self.is_witness()
    }

    /// Whether this member is a quorum on its own.
    pub(crate) fn is_sole_voter(&self, ctx: &Context) -> bool {
        ctx.members().is_sole_voter(ctx.id()) && self.has_intact_log()
    }

    pub(crate) fn abstains(&self) -> bool {
        self.abstention.is_some()
    }

    pub(crate) fn abstain(&mut self, now: Instant) {
        self.abstention = Some(Abstention::new(now));
    }

    pub(crate) fn abstention(&self) -> Option<&Abstention> {
        self.abstention.as_ref()
    }

    pub(crate) fn abstention_mut(&mut self) -> Option<&mut Abstention> {
        self.abstention.as_mut()
    }

    /// Ends the abstention once its hard state is durable. Returns true if it has just ended.
    pub(crate) fn try_end_abstention(&mut self, ctx: &mut Context, log: &Log) -> bool {
        let has_ended = self.abstention.take_if(|abstention| abstention.is_complete(ctx)).is_some();
        if has_ended {
            ctx.explain(Decision::VotesAgain { committed: log.committed() });
        }
        has_ended
    }

    /// Replaces the abstention, or the earlier bound, with a bound on the forgotten entries.
    pub(crate) fn bound_forgotten(&mut self, log: &Log, bound: Position) {
        self.abstention = None;
        self.forgotten = LostEntries::new(log, bound);
    }

    pub(crate) fn forgotten_bound(&self) -> Option<Position> {
        self.forgotten.map(LostEntries::bound)
    }

    /// Upper bound on the entries that the log has lost.
    pub(crate) fn lost_bound(&self) -> Option<Position> {
        self.lost.map(LostEntries::bound).max(self.forgotten_bound())
    }

    pub(crate) fn on_entries_lost(&mut self, lost: LostEntries) {
        self.lost = Some(lost);
    }

    /// Ends the recovery of lost entries once the synced log has reached their bound. Returns true
    /// if it has just ended.
    pub(crate) fn try_end_entry_recovery(&mut self, ctx: &mut Context, log: &Log) -> bool {
        let synced = ctx.disk.synced();
        let had_lost = self.lost_bound().is_some();
        for lost in [&mut self.lost, &mut self.forgotten] {
            lost.take_if(|lost| lost.is_recovered(log, synced));
        }

        let has_ended = had_lost && self.lost_bound().is_none();
        if has_ended {
            ctx.explain(Decision::VotesAgain { committed: log.committed().min(synced) });
        }
        has_ended
    }

    pub(crate) fn is_witness(&self) -> bool {
        self.witness.is_some()
    }

    pub(crate) fn become_witness(&mut self) {
        self.witness = Some(Witness::default());
    }

    pub(crate) fn witness_mut(&mut self) -> Option<&mut Witness> {
        self.witness.as_mut()
    }

    pub(crate) fn has_diverged(&self) -> bool {
        self.has_diverged
    }

    pub(crate) fn on_diverged(&mut self) {
        self.has_diverged = true;
    }

    fn has_intact_log(&self) -> bool {
        self.lost_bound().is_none() && !self.abstains() && !self.has_diverged
    }
}
