//! Read-only accessors of a server, for status pages and tests.

use crate::mutant::Mutant;
use crate::role::RoleState;
use crate::{Config, State, Vote, Zab};
use consensus::{Configuration, Instant, NodeId, Position, Role};

/// The status of one learner, as its leader sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LearnerStatus {
    /// Whether it is an observer.
    pub observer: bool,
    /// Whether it holds the history with which the leader's epoch began: it has acknowledged NEWLEADER.
    pub synced: bool,
    /// The last transaction that it has acknowledged. An observer acknowledges nothing: there, the last one that it is known to have received.
    pub acked: Position,
    /// How many of its SYNC requests wait for a commit, or for a quorum to confirm the leader.
    pub pending_syncs: usize,
}

impl Zab {
    /// This server's id.
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// This server's settings.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// All servers of the ensemble.
    pub fn configuration(&self) -> &Configuration {
        &self.config.configuration
    }

    /// Tells this server which lists of servers another one uses, its present list first. While the servers' lists differ, a quorum must be a
    /// quorum of all lists that its members use. This has an effect from the next step on.
    ///
    /// Only needed if the list of servers may change. A driver sends [`configuration`](Zab::configuration) and
    /// [`earlier_lists`](Zab::earlier_lists) along with notifications. If the log may change the list, this has no effect.
    pub fn hear_lists(&mut self, server: NodeId, lists: &[Configuration]) {
        if self.memberships.is_none() && server != self.id() && !self.config.is_bent(Mutant::OnlyOneListCounts) {
            self.lists.hear(server, lists, self.is_blank());
        }
    }

    /// Whether this server has nothing that was ever committed.
    pub(crate) fn is_blank(&self) -> bool {
        self.history.last() == Position::ZERO && self.current == 0
    }

    /// The lists of servers that this server used before and that still count. The driver keeps them on disk, gives them back after a restart
    /// ([`Config::earlier`]), and tells them to the other servers ([`hear_lists`](Zab::hear_lists)).
    pub fn earlier_lists(&self) -> &[Configuration] {
        self.lists.earlier()
    }

    /// This server's role.
    pub fn role(&self) -> Role {
        self.public_role()
    }

    /// This server's role in ZooKeeper's words, as in notifications.
    pub fn state(&self) -> State {
        self.public_state()
    }

    /// The leader, as far as this server knows. That is not its [`observer_master`](Zab::observer_master).
    pub fn leader(&self) -> Option<NodeId> {
        if let RoleState::Following(following) = &self.is { Some(following.elected) } else { self.role().leader(self.id()) }
    }

    /// The round of the election that this server is in, or was in last (its logical clock).
    pub fn round(&self) -> i64 {
        self.round
    }

    /// This server's vote in this election, or in the last one. Afterwards the vote's epoch is set to the leader's.
    pub fn vote(&self) -> Vote {
        self.vote
    }

    /// Whether this server trusts its data. False for an empty database that may have lost its data ([`Recovered::trusted`](crate::Recovered)),
    /// until a leader has brought it up to date.
    pub fn is_trusted(&self) -> bool {
        self.trusted
    }

    /// acceptedEpoch: the last epoch that this server has promised to follow or to lead.
    pub fn accepted_epoch(&self) -> u64 {
        self.accepted
    }

    /// currentEpoch: the last epoch whose leader's history this server has taken over.
    pub fn current_epoch(&self) -> u64 {
        self.current
    }

    /// The last transaction of this server's history, whether it is synced or not.
    pub fn last(&self) -> Position {
        self.history.last()
    }

    /// The last transaction that is synced.
    pub fn synced(&self) -> Position {
        self.disk.synced()
    }

    /// When the oldest write that is still open began; `None` if everything is synced.
    pub fn writes_since(&self) -> Option<Instant> {
        self.disk.open_since()
    }

    /// The last transaction that was applied, as the driver reported with `Input::Applied` or `Input::Installed`.
    pub fn applied(&self) -> Position {
        self.applied
    }

    /// The epoch that this server leads, once a quorum holds its history; `None` otherwise.
    pub fn established(&self) -> Option<u64> {
        match &self.is {
            RoleState::Leading(leading) if leading.is_established() => leading.epoch,
            _ => None,
        }
    }

    /// What this leader knows of each learner, in order of id. Empty if this server does not lead.
    pub fn learners(&self) -> impl Iterator<Item = (NodeId, LearnerStatus)> + '_ {
        self.learners_seen()
    }

    /// How many of this leader's proposals are not committed yet. 0 if this server does not lead.
    pub fn outstanding(&self) -> usize {
        match &self.is {
            RoleState::Leading(leading) if leading.is_established() => {
                self.history.between(self.committed, self.history.last()).count()
            }
            _ => 0,
        }
    }
}
