//! The state that a leader keeps for each learner, and a follower for each of its observers.

use crate::lead::Leading;
use crate::read::{PendingSync, ProbeProgress};
use crate::role::RoleState;
use crate::{DropLearnerReason, Notification, State, Zab};
use alloc::collections::VecDeque;
use consensus::{Instant, NodeId, Position, SmallMap};

/// A learner that is connected on the quorum link and has introduced itself.
#[derive(Clone, Debug)]
pub(crate) struct Learner {
    /// It follows and does not only observe, as it says itself: it is sent proposals, and its word counts wherever a list has it.
    pub(crate) counts: bool,
    /// Which connection this is.
    pub(crate) connection: u64,
    pub(crate) stage: Stage,
    /// When it was last heard, or when it was its turn to speak.
    pub(crate) heard: Instant,
    /// The last position that it has acknowledged over this connection, and so will keep; an observer: that it is known to have
    /// received. What it acknowledged over an earlier one it may have been told to cut since.
    pub(crate) acked: Position,
    /// When it acknowledged NEWLEADER.
    pub(crate) acked_since: Instant,
    /// The bytes of the history up to there.
    pub(crate) acked_bytes: u64,
    /// The size of the history at which its credit for forwarded writes is used up: see `pacing`.
    pub(crate) credit_until: u64,
    /// What it must be told once it is committed: the SYNCs that it waits for.
    pub(crate) syncs: VecDeque<PendingSync>,
    pub(crate) probe: ProbeProgress,
}

/// The stage of a connected learner.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// It has introduced itself and waits for the epoch.
    Epoch,
    /// It was told the epoch.
    AckEpoch,
    /// It has accepted the epoch, and waits for a quorum to do so.
    Elected {
        /// What it has.
        last: Option<Position>,
    },
    /// The log on disk is asked whether it holds what the learner has.
    Choosing {
        /// What it has.
        last: Position,
    },
    /// It is sent a snapshot.
    Snapshot {
        /// What that stands for.
        position: Position,
        /// Whether it is on its way already: an earlier one may have to end first.
        sent: bool,
    },
    /// It is sent the history after this.
    Feeding {
        /// The last transaction sent.
        sent: Position,
    },
    /// It was sent all and NEWLEADER: new proposals go to it as they come.
    Synchronized,
    /// It has acknowledged NEWLEADER.
    Acked,
    /// It was told to serve.
    Serving,
}

impl Stage {
    /// New proposals and commits go to this learner.
    pub(crate) fn is_forwarding(self) -> bool {
        matches!(self, Stage::Synchronized | Stage::Acked | Stage::Serving)
    }

    /// It has acknowledged NEWLEADER.
    pub(crate) fn has_acked(self) -> bool {
        matches!(self, Stage::Acked | Stage::Serving)
    }

    /// It has accepted the epoch.
    pub(crate) fn has_accepted(self) -> bool {
        !matches!(self, Stage::Epoch | Stage::AckEpoch)
    }

    /// It is this learner's turn to speak.
    pub(crate) fn is_awaited(self) -> bool {
        matches!(self, Stage::AckEpoch) || self.is_forwarding()
    }
}

impl Learner {
    pub(crate) fn new(now: Instant, connection: u64, counts: bool) -> Learner {
        Learner {
            counts,
            connection,
            stage: Stage::Epoch,
            heard: now,
            acked: Position::ZERO,
            acked_since: Instant::NEVER,
            acked_bytes: 0,
            credit_until: 0,
            syncs: VecDeque::new(),
            probe: ProbeProgress::default(),
        }
    }

    /// What others may know of it.
    pub(crate) fn status(&self) -> crate::LearnerStatus {
        let (synced, pending_syncs) = (self.stage.has_acked(), self.syncs.len());
        crate::LearnerStatus { observer: !self.counts, synced, acked: self.acked, pending_syncs }
    }
}

impl RoleState {
    /// A learner of this leader, or an observer of this follower.
    pub(crate) fn learner(&self, id: NodeId) -> Option<&Learner> {
        match self {
            RoleState::Leading(leading) => leading.learners.get(&id),
            RoleState::Following(following) => following.hosted.observers.get(&id),
            RoleState::Looking(_) => None,
        }
    }

    /// All of them.
    pub(crate) fn learners_mut(&mut self) -> Option<&mut SmallMap<NodeId, Learner>> {
        match self {
            RoleState::Leading(leading) => Some(&mut leading.learners),
            RoleState::Following(following) => Some(&mut following.hosted.observers),
            RoleState::Looking(_) => None,
        }
    }

    pub(crate) fn forget_learner(&mut self, id: NodeId) {
        if let Some(learners) = self.learners_mut() {
            learners.remove(&id);
        }
    }
}

impl Leading {
    /// Whether a learner, an observer or not, has acknowledged the history with which the epoch begins.
    pub(crate) fn has_history(&self, id: NodeId) -> bool {
        self.learners.get(&id).is_some_and(|learner| learner.stage.has_acked())
    }

    /// What a voter has acknowledged.
    pub(crate) fn acked(&self, id: NodeId) -> Position {
        self.learners.get(&id).filter(|learner| learner.counts).map_or(Position::ZERO, |learner| learner.acked)
    }
}

impl Zab {
    /// Closes a learner's link.
    pub(crate) fn dismiss(&mut self, learner: NodeId, because: DropLearnerReason) {
        self.is.forget_learner(learner);
        self.disk.forget(learner);
        self.turn_away(learner, because);
    }

    /// Records the lists in a follower's notification as that follower's own (see `lists`). A peer that only believes that this server leads has no
    /// link, and is ignored.
    pub(crate) fn consider_followers_lists(&mut self, from: NodeId, notification: &Notification) {
        let follows = matches!(notification.state, State::Following | State::Observing);
        if follows && notification.vote.leader == self.id().0 as i64 && has_link(&self.is, from) {
            self.lists.hold(from, self.is_blank());
        }
    }

    /// What was said in the name of a follower counts once its link is gone.
    pub(crate) fn release_lists_of_lost(&mut self) {
        let blank = self.is_blank();
        self.lists.release_lost(|id| has_link(&self.is, id), blank);
    }

    /// What others may know of the learners.
    pub(crate) fn learners_seen(&self) -> impl Iterator<Item = (NodeId, crate::LearnerStatus)> {
        let leading = if let RoleState::Leading(leading) = &self.is { Some(leading) } else { None };
        leading.into_iter().flat_map(|leading| &leading.learners).map(|(&id, learner)| (id, learner.status()))
    }
}

/// Whether a learner of this leader has a link that stands.
fn has_link(is: &RoleState, learner: NodeId) -> bool {
    matches!(is, RoleState::Leading(leading) if leading.learners.contains_key(&learner))
}
