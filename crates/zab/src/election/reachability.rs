//! Detects that other voters cannot connect to this server's quorum port, although its election
//! port works.
//!
//! Such a server keeps the best vote, and Java elects it again and again. Here it withdraws (see
//! `withdrawal`) after a leadership to which no quorum connected in time, or after two that the
//! voters abandoned. It campaigns again unless the others elect a leader meanwhile.
//!
//! A Java winner does not withdraw. Its voters give up connecting a little later, and elect another
//! while it still waits for them.
//!
//! Connections can also be slow everywhere, as when the first name server is down. So only the
//! first attempt after a period of service has a short timeout. A server that has since seen a
//! connection fail waits for initLimit, as Java does.

use crate::ensemble::Ensemble;
use crate::follow::{Following, Stage};
use crate::lead::Leading;
use crate::poll::Polls;
use crate::{EpochPhase, LeaveReason, State, StepDownReason};
use consensus::{Instant, NodeId, SmallSet};

/// Number of polls for which the first leader waits for connections from voters that report
/// following it.
pub(crate) const CONNECT_POLLS: u32 = 8;
/// Number of polls that the other voters have to elect a leader.
const WITHDRAWN_POLLS: u32 = 8;

/// The failures of quorum connections since this server last served clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reachability {
    /// Whether this server has failed to connect to a leader.
    has_failed_to_connect: bool,
    /// Whether a leadership of this server has ended before a quorum connected.
    was_unreached: bool,
    /// Whether this server has withdrawn for that reason.
    has_withdrawn: bool,
    /// The voters that followed this server without connecting, in the second half of its first
    /// attempt to lead.
    stalled_voters: SmallSet<NodeId>,
    /// Number of polls until this server campaigns again.
    withdrawn_polls: u32,
    /// When the voters that still try to connect must have given up.
    connects_end_at: Instant,
}

impl Reachability {
    pub(crate) fn is_unreachable(&self) -> bool {
        self.withdrawn_polls > 0
    }

    pub(crate) fn on_left_leader(&mut self, following: &Following, reason: LeaveReason) {
        // A failed leader counts as a poll. Those whose history is behind this server's can fail
        // faster than the poll interval.
        self.withdrawn_polls = self.withdrawn_polls.saturating_sub(1);
        self.has_failed_to_connect |= match reason {
            LeaveReason::Unreachable { .. } => true,
            // Only a proxy had accepted the connection when the leader gave up.
            LeaveReason::Silence { .. } => {
                following.stage == Stage::Discovery && following.leader_seems_gone
            }
            _ => false,
        };
    }

    /// Whether a voter stops connecting to a winner that replies to its polls.
    pub(crate) fn gives_up_connecting(&self, polls: &Polls) -> bool {
        self.is_first_attempt() && polls.count > CONNECT_POLLS
    }

    fn is_first_attempt(&self) -> bool {
        !self.has_failed_to_connect && !self.was_unreached
    }

    /// Steps down if a quorum follows this new leader, but does not connect.
    pub(crate) fn check_connections(
        &mut self,
        leading: &Leading,
        ensemble: &Ensemble,
        polls: &Polls,
        now: Instant,
    ) -> Result<(), StepDownReason> {
        // A leadership that ended in a split vote has not tested the port, so it does not use up
        // the short timeout.
        let has_seen_failure = self.has_failed_to_connect || self.has_withdrawn;
        if has_seen_failure
            || leading.phase != Some(EpochPhase::Epoch)
            || polls.count < CONNECT_POLLS / 2
        {
            return Ok(());
        }

        let me = ensemble.id();
        if !ensemble.lists.is_quorum(|id| id == me || follows(polls, id, me)) {
            return Ok(());
        }

        for voter in ensemble
            .lists
            .voters()
            .filter(|&id| follows(polls, id, me) && !leading.learners.contains_key(&id))
        {
            self.stalled_voters.insert(voter);
        }

        if polls.count < CONNECT_POLLS {
            return Ok(());
        }
        let came = ensemble.count_voters(|id, is_me| is_me || leading.learners.contains_key(&id));
        let of = ensemble.voter_count();
        let waited = now.since(leading.since);
        Err(StepDownReason::QuorumTimeout { step: EpochPhase::Epoch, came, of, waited })
    }

    pub(crate) fn on_step_down(
        &mut self,
        leading: &Leading,
        ensemble: &Ensemble,
        reason: &StepDownReason,
        now: Instant,
    ) {
        let stalled_voters = core::mem::take(&mut self.stalled_voters);
        let withdraws = match reason {
            _ if leading.phase != Some(EpochPhase::Epoch) => return,
            StepDownReason::QuorumTimeout { .. } => true,
            // The first time, a voter may just have preferred another candidate, or have timed out
            // before this leader.
            StepDownReason::VoterLooksElsewhere { voter, .. } => {
                self.was_unreached || stalled_voters.contains(voter)
            }
            _ => return,
        };

        if !self.has_withdrawn {
            self.stalled_voters = stalled_voters;
        }
        self.was_unreached = true;
        if withdraws {
            self.has_withdrawn = true;
            self.withdrawn_polls = WITHDRAWN_POLLS;
            self.connects_end_at = now + ensemble.config.init_timeout();
        }
    }

    /// Counts a poll of this LOOKING server. The other voters' time starts once none of them tries
    /// to connect to it.
    pub(crate) fn on_poll(&mut self, ensemble: &Ensemble, polls: &Polls, now: Instant) {
        if self.is_unreachable() {
            let is_followed = now < self.connects_end_at
                && ensemble.lists.voters().any(|id| follows(polls, id, ensemble.id()));
            let waits = is_followed && !self.has_untried_quorum(ensemble, polls);
            self.withdrawn_polls = if waits { WITHDRAWN_POLLS } else { self.withdrawn_polls - 1 };
        }
    }

    /// Whether LOOKING voters that did not fail in the first attempt could elect this server. Only
    /// the others' paths may be blocked.
    fn has_untried_quorum(&self, ensemble: &Ensemble, polls: &Polls) -> bool {
        let is_looking = |id| polls.latest(id).is_some_and(|reply| reply.state == State::Looking);
        !self.stalled_voters.is_empty()
            && ensemble.lists.is_quorum(|id| {
                id == ensemble.id() || is_looking(id) && !self.stalled_voters.contains(&id)
            })
    }
}

fn follows(polls: &Polls, voter: NodeId, leader: NodeId) -> bool {
    polls.latest(voter).is_some_and(|reply| {
        reply.state == State::Following && reply.vote.leader == leader.0 as i64
    })
}
