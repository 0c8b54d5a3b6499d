//! Handles a pause of this member, for example when its machine was migrated, suspended or starved.
//!
//! After the pause its clock has jumped, and the peers seem silent. But they may have been sending all the time, or all may have paused together. So
//! a member whose timer expired long ago first reads its pending messages. Then it waits for one more heartbeat (a leader also for the answers,
//! however far away the peers are) before it treats the peers as failed:
//!
//! ```text
//!   follower  ──heard──────────────╳ stands still ╳──wakes──────heartbeat──▶ stands, if nothing was heard by now
//!   leader    ──heartbeat──────────╳ stands still ╳──heartbeat──answers────▶ steps down, if no quorum has answered by now
//! ```
//!
//! This happens only once per silence, so a machine that is always late still detects failures. Guarantees that depend on the clock are not extended:
//! a read lease expires on time.

use crate::mutant::Mutant;
use crate::role::Role;
use crate::{Decision, Raft};
use consensus::Instant;
use core::time::Duration;

impl Raft {
    /// Whether this member's timer ended so long ago that it cannot have run meanwhile.
    pub(crate) fn notice_absence(&mut self) {
        if self.is_alone() || self.config.is_bent(Mutant::BlamesOthersForAbsence) {
            return;
        }
        let heartbeat = self.config.heartbeat_interval;
        let is_late = |due| self.now.since(due) > heartbeat / 2;
        let (due, heard) = match &self.role {
            Role::Leader(leading) if is_late(leading.heartbeat_at) => {
                (leading.heartbeat_at, self.quorum_heard(leading).unwrap_or(leading.since))
            }
            Role::Follower(following) if following.leader.is_some() && is_late(following.election_at) => {
                (following.election_at, following.heard)
            }
            _ => return,
        };
        let lasted = self.now.since(due);
        if heard < self.returned {
            return;
        }
        self.returned = self.now;
        self.disk.forgive(self.now);
        self.explain(Decision::WasAway { lasted });
        let later = self.chance.between(self.journey(), self.journey() + heartbeat);
        if let Some(following) = self.role.following_mut() {
            following.election_at = self.now + later;
        }
    }

    /// The time until which this member does not treat a silent peer as failed.
    pub(crate) fn judges_from(&self) -> Instant {
        if self.returned == Instant::ZERO {
            return Instant::ZERO;
        }
        self.returned + self.journey() + self.config.heartbeat_interval
    }

    /// The longest that a word from the others takes, or, for a leader, an answer: a round trip of half an election timeout is the most with
    /// which a cluster works.
    fn journey(&self) -> Duration {
        self.config.election_timeout / if self.role.leading().is_some() { 2 } else { 4 }
    }
}
