//! A quorum without transactions does not replace the history of a voter that keeps no records:
//! Java, or Quorate up to 0.4.0.
//!
//! Such a voter cannot tell a wiped server that it has `forgotten`, but its messages show that an
//! epoch was established:
//!
//! ```text
//!   LEADING or FOLLOWING in epoch e     the notification has that epoch once it is established (ZOOKEEPER-1732)
//!   a vote or ACKEPOCH with a zxid of e only an established leader assigns one
//! ```
//!
//! Every quorum then has a member with that currentEpoch. So if a server without transactions
//! elects an empty leader of an earlier epoch, its quorum has forgotten, and it waits for all
//! voters. A late founder or a new server elects no such leader, and never waits. The voter's first
//! vote may also arrive after the election, so an empty leader checks again until it has a
//! transaction.

use crate::forgotten::UNKNOWN_HISTORY;
use crate::role::RoleState;
use crate::{
    Decision, DropLearnerReason, EPOCH_JUMP_MAX, EPOCH_MAX, Notification, Packet, State,
    StepDownReason, Vote, Zab,
};
use consensus::{NodeId, Position};

/// The latest history that a voter without records has shown.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShownHistory {
    /// A transaction, or the start of an established epoch.
    position: Position,
    /// The leader that the voter's notification has named.
    leader: Option<i64>,
}

impl ShownHistory {
    /// The currentEpoch and last transaction of a candidate that has this history.
    fn summary(self) -> (u64, Position) {
        (self.position.epoch, if self.position.index > 0 { self.position } else { Position::ZERO })
    }

    /// Whether a server without transactions lacks this history, if its currentEpoch is `current`.
    /// A standalone server writes in epoch 0.
    fn is_missing_from(self, current: u64) -> bool {
        self.position.epoch > current || current == 0 && self.position > Position::ZERO
    }
}

impl Zab {
    /// Records what a notification without a report shows.
    pub(crate) fn note_shown_history(&mut self, from: NodeId, notification: Notification) {
        let Notification { state, vote, .. } = notification;
        let Some(detector) = &mut self.loss_detector else { return };
        let position = match (state, u64::try_from(vote.epoch), u64::try_from(vote.zxid)) {
            (State::Looking, Ok(_), Ok(zxid)) if !vote.is_for_successor() => {
                Position::from_zxid(zxid)
            }
            (State::Leading | State::Following, Ok(epoch), _) => Position::new(epoch, 0),
            _ => return,
        };

        // A vote reaches its sender's own history, so it also shows that the sender has been wiped
        // since.
        let is_news = state == State::Looking
            || detector.shown.get(&from).is_none_or(|known| known.position < position);
        if is_news
            && position.epoch < EPOCH_MAX - EPOCH_JUMP_MAX
            && self.ensemble.lists.is_voter(from)
        {
            detector.shown.insert(from, ShownHistory { position, leader: Some(vote.leader) });
        }
    }

    /// Whether this server must not act on the winning `vote`. It has then forgotten.
    pub(crate) fn rejects_empty_winner(&mut self, vote: Vote) -> bool {
        let is_missing = |shown: ShownHistory| match u64::try_from(vote.epoch) {
            // The vote may predate this server's loss.
            _ if vote.leader == self.id().0 as i64 => shown.is_missing_from(self.log.current()),
            // The winner itself may have established that epoch meanwhile.
            Ok(epoch) => {
                vote.zxid == 0 && shown.leader != Some(vote.leader) && shown.is_missing_from(epoch)
            }
            Err(_) => false,
        };

        let rejects = self.may_have_been_wiped()
            && self.shown_histories().any(|(_, shown)| is_missing(shown));
        if rejects {
            self.await_voters();
        }
        rejects
    }

    /// Makes a leader without transactions step down for a voter that has shown a later history.
    pub(crate) fn yield_to_shown_history(&mut self) {
        let RoleState::Leading(leading) = &self.role else { return };
        if !self.may_have_been_wiped() {
            return;
        }

        // An epoch has one leader, and this one has proposed nothing.
        let mine = self.log.known_history();
        let is_foreign = |position: Position| {
            position.index > 0 && position.epoch == mine.0 && leading.epoch == Some(mine.0)
        };
        let ahead = self
            .shown_histories()
            .find(|(_, shown)| shown.is_missing_from(mine.0) || is_foreign(shown.position));
        if let Some((follower, shown)) = ahead {
            self.await_voters();
            self.stop_leading(StepDownReason::FollowerAhead {
                follower,
                theirs: shown.summary(),
                mine,
            });
        }
    }

    /// Disconnects a voter whose ACKEPOCH shows a history that an empty leader would replace.
    /// Returns whether it did.
    pub(crate) fn rejects_ack_epoch(&mut self, from: NodeId, packet: &Packet) -> bool {
        let &Packet::AckEpoch { last: Some(last), .. } = packet else { return false };
        let (RoleState::Leading(leading), Some(detector)) = (&self.role, &mut self.loss_detector)
        else {
            return false;
        };
        if leading.initial > Position::ZERO
            || detector.reporters.contains(&from)
            || self.ensemble.lists.weight(from) == 0
        {
            return false;
        }

        let shown = ShownHistory { position: last, leader: None };
        let start = leading.epoch_start();
        let is_own = (start..=self.log.last().max(start)).contains(&last);
        if is_own || last.epoch > start.epoch || !shown.is_missing_from(leading.summary.0) {
            return false;
        }

        detector.shown.insert(from, shown);
        self.host(|host| {
            host.drop_learner(from, DropLearnerReason::Ahead { theirs: shown.summary() })
        });
        true
    }

    /// The latest history that a voter without records has shown to a server without transactions.
    pub(crate) fn latest_shown_history(&self) -> Option<(u64, Position)> {
        if self.log.last() != Position::ZERO {
            return None;
        }
        self.shown_histories().map(|(_, shown)| shown.summary()).max()
    }

    fn shown_histories(&self) -> impl Iterator<Item = (NodeId, ShownHistory)> {
        let lists = &self.ensemble.lists;
        let shown = self
            .loss_detector
            .iter()
            .flat_map(|detector| detector.shown.iter())
            .map(|(&id, &shown)| (id, shown));
        shown.filter(|(id, _)| lists.weight(*id) > 0 && !lists.ignored.contains(id))
    }

    fn may_have_been_wiped(&self) -> bool {
        let is_empty = self.log.last() == Position::ZERO
            && !self.log.is_repairing()
            && self.ensemble.is_voter();
        is_empty && self.loss_detector.as_ref().is_some_and(|detector| !detector.is_loss_accepted)
    }

    fn await_voters(&mut self) {
        self.log.forgotten = Some(UNKNOWN_HISTORY);
        self.out.explain(Decision::Forgot { recorded: Position::ZERO, last: Position::ZERO });
    }
}
