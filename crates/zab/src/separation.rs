//! Applies the rules of `lists::split` to a server's notifications and to its role.

use crate::role::RoleState;
use crate::{Decision, DropLearnerReason, LeaveReason, Notification, State, StepDownReason, Zab};
use alloc::vec::Vec;
use consensus::{Consensus as _, NodeId};
use core::fmt;

/// A decision about server lists that have no quorum of voters in common.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SplitDecision {
    /// This server ignores the votes of a peer that is configured as a separate ensemble.
    IgnoresPeer {
        /// The peer.
        peer: NodeId,
        /// Whether this server has no history. It adopts the peer's list if the other new voters
        /// turn out to have none either.
        is_empty: bool,
    },
    /// This server forms no quorum, because some of its voters have taken the data into a separate
    /// ensemble.
    Superseded {
        /// One of these voters.
        peer: NodeId,
    },
    /// This server also requires a quorum of a list that keeps a minority of its voters.
    Fenced {
        /// The number of voters in that list.
        voters: usize,
    },
    /// This server no longer requires the voters that its list omits.
    Separated {
        /// The number of voters in its list.
        voters: usize,
        /// False if they are merely unreachable, and may have writes that the remaining voters
        /// lack.
        is_confirmed: bool,
    },
}

impl Zab {
    /// Whether a notification comes from another ensemble, and must be ignored.
    pub(crate) fn is_from_other_ensemble(
        &mut self,
        from: NodeId,
        notification: &Notification,
    ) -> bool {
        let is_empty = self.log.is_fresh();
        let was_superseded = self.ensemble.lists.is_superseded();
        let has_split_off = if self.ensemble.is_reconfigurable() {
            self.ensemble.has_sender_split_off()
        } else {
            self.ensemble.lists.note_vote(
                from,
                notification,
                is_empty,
                self.polls.may_be_java(from),
            );
            self.ensemble.lists.has_split_off(from)
        };

        if !has_split_off && !self.lacks_standalone_history(notification) {
            self.ensemble.lists.ignored.remove(&from);
            return false;
        }

        if self.ensemble.lists.ignored.insert(from) {
            self.out.explain(Decision::Split(SplitDecision::IgnoresPeer { peer: from, is_empty }));
        }
        if !was_superseded && !is_empty && self.ensemble.lists.is_superseded() {
            self.out.explain(Decision::Split(SplitDecision::Superseded { peer: from }));
        }
        true
    }

    /// Whether the vote is for a leader that was elected without the data that this server wrote as
    /// a standalone server. That leader has a later epoch, and would overwrite the data.
    fn lacks_standalone_history(&self, notification: &Notification) -> bool {
        let was_elected = notification.state != State::Looking || notification.vote.epoch > 0;
        let is_behind = (0..self.log.last().zxid() as i64).contains(&notification.vote.zxid);
        self.log.current() == 0 && was_elected && is_behind && self.ensemble.lists.is_required()
    }

    /// Takes the next step of a change to a list that keeps a minority of the voters.
    pub(crate) fn advance_separation(&mut self) {
        if self.serving() {
            self.ensemble.lists.note_serving();
        }
        if self.ensemble.is_reconfigurable() || self.ensemble.lists.is_uniform() {
            return;
        }

        if let Some(list) = self.ensemble.lists.fence() {
            self.out.explain(Decision::Split(SplitDecision::Fenced { voters: list.voters.len() }));
            // The notification carries the lists, and so confirms the fence.
            if let Some(notification) = self.notification() {
                list.voters.iter().for_each(|&voter| self.out.notify(voter, notification));
            }
        }

        let is_absent = |id| self.polls.has_refused(id) || self.polls.is_silent(id);
        // Only a peer that has identified itself counts, because a proxy also accepts connections
        // for a stopped server.
        let is_connected = |id| !self.polls.may_be_java(id);
        let timeout = self.ensemble.config.sync_timeout();
        if let Some(is_confirmed) =
            self.ensemble.lists.separate(self.now, timeout, is_absent, is_connected)
        {
            self.out.explain(Decision::Split(SplitDecision::Separated {
                voters: self.ensemble.voter_count(),
                is_confirmed,
            }));
            // The current epoch is shared with the omitted servers.
            match self.role {
                RoleState::Looking(_) => self.become_looking(self.now),
                RoleState::Following(_) => self.try_follow(|_| Err(LeaveReason::Separated)),
                RoleState::Leading(_) => self.stop_leading(StepDownReason::Separated),
            }
        }

        self.disconnect_other_ensemble();
    }

    /// Ends the quorum links that a vote from before the split has opened.
    fn disconnect_other_ensemble(&mut self) {
        let lists = &self.ensemble.lists;
        match &self.role {
            RoleState::Following(following) if lists.has_split_off(following.elected) => {
                self.try_follow(|_| Err(LeaveReason::Separated))
            }
            RoleState::Leading(leading) => {
                let strays: Vec<NodeId> = leading
                    .learners
                    .keys()
                    .copied()
                    .filter(|&id| lists.is_stray_learner(id))
                    .collect();
                for learner in strays {
                    self.host(|host| host.drop_learner(learner, DropLearnerReason::DoesNotLead));
                }
            }
            _ => {}
        }
    }
}

impl fmt::Display for SplitDecision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            SplitDecision::IgnoresPeer { peer: NodeId(peer), is_empty: true } => write!(
                f,
                "not following server {peer}, whose membership omits this empty server. If the \
                 ensemble grows, start the other new servers, or restart server {peer} with the \
                 new lines. If it has split off, delete its line"
            ),
            SplitDecision::IgnoresPeer { peer: NodeId(peer), is_empty: false } => {
                write!(
                    f,
                    "ignoring the votes of server {peer}, which belongs to a separate ensemble. \
                     Delete its line here, or empty its data directory so that it joins"
                )
            }
            SplitDecision::Superseded { peer: NodeId(peer) } => write!(
                f,
                "electing no leader, because server {peer} continues this ensemble under a \
                 membership that omits this server. Stop this server, or delete the lines of that \
                 membership's servers here to run a separate ensemble"
            ),
            SplitDecision::Fenced { voters } => {
                write!(
                    f,
                    "the ensemble is changing to a membership of {voters} voters: writes now also \
                     need a quorum of them"
                )
            }
            SplitDecision::Separated { is_confirmed: true, .. } => f.write_str(
                "continuing without the omitted voters, which have stopped or no longer list \
                     this server",
            ),
            SplitDecision::Separated { is_confirmed: false, .. } => f.write_str(
                "continuing without the omitted voters, which do not respond. They were a quorum, \
                 and may have writes that the remaining servers lack: keep their data until you \
                 have checked",
            ),
        }
    }
}
