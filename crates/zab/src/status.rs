//! Read-only accessors of a server, for status pages and tests.

use crate::learner::Stage;
use crate::role::RoleState;
use crate::{Config, Membership, Message, Notification, ReconfigInfo, State, Vote, Zab, follow};
use consensus::{Configuration, Instant, NodeId, Position, Role};

/// The status of one learner, as its leader sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LearnerStatus {
    /// Whether the learner is an observer.
    pub observer: bool,
    /// Whether the learner has acknowledged NEWLEADER, and thus has the epoch's initial history.
    pub synced: bool,
    /// The last acknowledged transaction. For an observer, which sends no ACKs, the last one known
    /// to be received.
    pub acked: Position,
    /// The number of sync requests that await a commit or leadership confirmation.
    pub pending_syncs: usize,
}

impl Zab {
    /// This server's id.
    pub fn id(&self) -> NodeId {
        self.ensemble.config.id
    }

    /// This server's settings.
    pub fn config(&self) -> &Config {
        &self.ensemble.config
    }

    /// All servers of the ensemble.
    pub fn configuration(&self) -> &Configuration {
        &self.ensemble.config.configuration
    }

    /// Previous server lists that still apply to quorums. The driver must persist them, restore
    /// them after a restart ([`Config::previous_configurations`]) and send them to peers
    /// ([`record_peer_configurations`](Zab::record_peer_configurations)).
    pub fn previous_configurations(&self) -> &[Configuration] {
        self.ensemble.lists.previous()
    }

    /// This server's role.
    pub fn role(&self) -> Role {
        match &self.role {
            RoleState::Looking(_) => Role::Candidate,
            RoleState::Leading(_) => Role::Leader,
            RoleState::Following(following) => following.public_role(&self.ensemble),
        }
    }

    /// This server's ZooKeeper state, as reported in notifications.
    pub fn state(&self) -> State {
        match &self.role {
            RoleState::Looking(_) => State::Looking,
            RoleState::Leading(_) => State::Leading,
            RoleState::Following(_) if self.ensemble.is_participant() => State::Following,
            RoleState::Following(_) => State::Observing,
        }
    }

    /// The elected leader, if known; never the [`observer_master`](Zab::observer_master).
    pub fn leader(&self) -> Option<NodeId> {
        if let RoleState::Following(following) = &self.role {
            Some(following.elected)
        } else {
            self.role().leader(self.id())
        }
    }

    /// The time of the last packet from the leader or observer master. `None` unless this server is
    /// a serving learner.
    pub fn last_leader_contact(&self) -> Option<Instant> {
        let RoleState::Following(following) = &self.role else { return None };
        self.role.is_serving(self.applier.applied()).then_some(following.last_contact)
    }

    /// The current or most recent election round (logical clock).
    pub fn round(&self) -> i64 {
        self.election_state.round
    }

    /// This server's vote in this election, or in the last one. Afterwards the vote's epoch is set
    /// to the leader's.
    pub fn vote(&self) -> Vote {
        self.election_state.vote
    }

    /// False if the database is empty and may have lost data
    /// ([`Recovered::trusted`](crate::Recovered)), until this server has synchronized with a
    /// leader. Also false while it [has forgotten](Zab::has_forgotten).
    pub fn is_trusted(&self) -> bool {
        self.log.is_trusted()
    }

    /// acceptedEpoch: the last epoch that this server has promised to follow or to lead.
    pub fn accepted_epoch(&self) -> u64 {
        self.log.accepted()
    }

    /// currentEpoch: the epoch of the last leader whose history this server adopted.
    pub fn current_epoch(&self) -> u64 {
        self.log.current()
    }

    /// The last transaction of this server's history, whether it is synced or not.
    pub fn last(&self) -> Position {
        self.log.last()
    }

    /// The last transaction that is synced.
    pub fn synced(&self) -> Position {
        self.log.disk.synced()
    }

    /// Start time of the oldest pending write; `None` if all writes are durable.
    pub fn write_pending_since(&self) -> Option<Instant> {
        self.log.disk.pending_since()
    }

    /// The last transaction that was applied, as the driver reported with `Input::Applied` or
    /// `Input::Installed`.
    pub fn applied(&self) -> Position {
        self.applier.applied()
    }

    /// The status of each learner, in id order. Empty unless this server is the leader.
    pub fn learners(&self) -> impl Iterator<Item = (NodeId, LearnerStatus)> + '_ {
        let leading =
            if let RoleState::Leading(leading) = &self.role { Some(leading) } else { None };
        leading
            .into_iter()
            .flat_map(|leading| &leading.learners)
            .map(|(&id, learner)| (id, learner.status()))
    }

    /// The synchronized followers that a new membership can rely on. A follower that has just
    /// become an observer is about to reconnect, and then acknowledges nothing. Java counts it
    /// (`Leader.isQuorumSynced`), and the reconfig never commits.
    pub fn synced_followers(&self) -> impl Iterator<Item = NodeId> + '_ {
        let synced = self.learners().filter(|(_, learner)| learner.synced && !learner.observer);
        synced.map(|(id, _)| id).filter(|id| !self.configuration().learners.contains(id))
    }

    /// The serving followers that may lead, each with the last zxid that it is known to have and
    /// the time of its last packet. These are the possible targets of a leadership transfer. Empty
    /// on other servers and during a transfer.
    pub fn successors(&self) -> impl Iterator<Item = (NodeId, u64, Instant)> + '_ {
        let leading =
            if let RoleState::Leading(leading) = &self.role { Some(leading) } else { None };
        let leading = leading.filter(|leading| leading.transfer.is_none());
        leading.into_iter().flat_map(|leading| &leading.learners).filter_map(|(&id, learner)| {
            let may_lead =
                self.configuration().voters.contains(&id) && self.configuration().weight(id) > 0;
            // The ACK of NEWLEADER covers the synchronized history without naming its last zxid.
            let is_level = learner.acked.index == 0
                && learner.acked_bytes >= self.log.history().bytes_upto(self.log.committed());
            let acked = if is_level { self.log.committed() } else { learner.acked };
            (may_lead && learner.is_participant && learner.stage == Stage::Serving)
                .then(|| (id, acked.zxid(), learner.last_contact))
        })
    }

    /// The number of uncommitted proposals. 0 unless this server is the leader.
    pub fn outstanding(&self) -> usize {
        match &self.role {
            RoleState::Leading(leading) if leading.is_established() => {
                self.log.history().between(self.log.committed(), self.log.last()).count()
            }
            _ => 0,
        }
    }

    /// The notification with which this server replies to a vote. `None` until its election round
    /// has begun.
    pub fn notification(&self) -> Option<Notification> {
        match &self.role {
            RoleState::Looking(looking) => looking.notification(&self.election_state),
            RoleState::Following(following) => {
                Some(following.notification(&self.ensemble, &self.election_state))
            }
            RoleState::Leading(_) => Some(Notification {
                state: State::Leading,
                vote: self.election_state.vote,
                round: self.election_state.vote_round,
            }),
        }
    }

    /// This observer's master, if any. The driver must open the quorum link to that server's
    /// observer master port. [`role`](Zab::role) reports the master as the leader, because it
    /// handles requests like one.
    pub fn observer_master(&self) -> Option<NodeId> {
        match &self.role {
            RoleState::Following(following) if following.leader != following.elected => {
                Some(following.leader)
            }
            _ => None,
        }
    }

    /// Whether this server accepts observers: it is a serving follower and
    /// [`ObserverConfig::masters`](crate::ObserverConfig::masters) is set. While this is true, the
    /// driver must listen for observers (`Follower.followLeader`) and report their connections as
    /// quorum links.
    pub fn is_observer_master(&self) -> bool {
        self.ensemble.observer_config.masters
            && self.ensemble.is_participant()
            && matches!(self.role, RoleState::Following(_))
            && self.role.is_serving(self.applier.applied())
    }

    /// The status of this follower's observers, in id order. A leader lists its observers in
    /// [`learners`](Zab::learners).
    pub fn observers(&self) -> impl Iterator<Item = (NodeId, LearnerStatus)> + '_ {
        let following =
            if let RoleState::Following(following) = &self.role { Some(following) } else { None };
        following
            .into_iter()
            .flat_map(|following| &following.hosted.observers)
            .map(|(&id, observer)| (id, observer.status()))
    }

    /// Whether read-only clients may be served: there is no leader, and the state machine holds
    /// everything that this server has ever served.
    pub fn serves_read_only(&self) -> bool {
        self.read_only.wants_read_only(&self.role, &self.log, self.now)
            && self.log.installing().is_none()
            && self.applier.applied() >= self.read_only.apply_limit(&self.role, &self.log, self.now)
    }

    /// Whether this server was created by [`Zab::repairing`], and does not have a leader's history
    /// yet.
    pub fn is_repairing(&self) -> bool {
        self.log.repair_bound().is_some()
    }

    /// Whether a leader's history lacks a transaction that this server has committed. It then
    /// neither votes nor follows. Detected only with
    /// [`enable_peer_records`](Zab::enable_peer_records).
    pub fn has_diverged(&self) -> bool {
        self.log.has_diverged
    }

    /// Whether the driver must stop reading from its peers until a write has completed, to bound
    /// memory use.
    pub fn needs_backpressure(&self) -> bool {
        matches!(&self.role, RoleState::Following(following) if following.stage == follow::Stage::CatchingUp)
            && self.log.is_backlogged(&self.ensemble.config)
    }

    /// The active membership, followed by the pending ones. Empty unless dynamic reconfiguration is
    /// enabled ([`Config::reconfiguration`](crate::Config)).
    ///
    /// If a step changes them, the driver must persist them before it executes the step's outputs.
    pub fn memberships(&self) -> impl Iterator<Item = &Membership> + Clone {
        self.ensemble.memberships()
    }

    /// The metadata to send with `message`, which this server has just emitted. Empty unless
    /// dynamic reconfiguration is enabled.
    pub fn reconfig_info(&self, message: &Message) -> ReconfigInfo {
        self.ensemble
            .reconfig_info(message, self.established().is_some() || self.is_observer_master())
    }

    /// The epoch that this server leads, once a quorum holds its history; `None` otherwise.
    pub fn established(&self) -> Option<u64> {
        self.role.established()
    }
}
