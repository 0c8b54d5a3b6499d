//! The servers of the ensemble, their quorums, and this server's place among them.
//!
//! The quorums come from `lists` during a rolling restart, or from `memberships` under dynamic
//! reconfiguration.

pub(crate) mod memberships;

use crate::lists::ServerLists;
use crate::log::Log;
use crate::role::RoleState;
use crate::{Config, Notification, ObserverConfig, State, Vote};
use alloc::vec::Vec;
use consensus::{Configuration, NodeId};
use memberships::Memberships;

/// This server's settings and its view of the ensemble. `config.configuration` and `lists` follow
/// `memberships`.
#[derive(Clone, Debug)]
pub(crate) struct Ensemble {
    pub(crate) config: Config,
    pub(crate) observer_config: ObserverConfig,
    pub(crate) lists: ServerLists,
    /// `Some` if dynamic reconfiguration is enabled.
    memberships: Option<Memberships>,
    /// Whether this server votes and may lead. Recomputed at the start of each election.
    is_voter: bool,
    /// Cached result of `joins_as_participant()`, updated together with `is_voter`.
    is_participant: bool,
    /// The next epoch that this server proposes must exceed this value. Raised when a peer cannot
    /// follow because it accepted a later epoch.
    epoch_floor: u64,
    /// The same for a restored history, until a leader has confirmed or replaced it.
    pub(crate) restore_floor: u64,
}

impl Ensemble {
    pub(crate) fn new(config: Config, memberships: Option<Memberships>, log: &Log) -> Ensemble {
        let lists = ServerLists::new(
            config.id,
            config.configuration.clone(),
            config.previous_configurations.clone(),
        );
        let mut ensemble = Ensemble {
            config,
            observer_config: ObserverConfig::default(),
            lists,
            memberships,
            is_voter: false,
            is_participant: false,
            epoch_floor: 0,
            restore_floor: 0,
        };

        ensemble.update_quorum_config(log);
        ensemble.update_voter_status();
        ensemble
    }

    pub(crate) fn id(&self) -> NodeId {
        self.config.id
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.is_voter
    }

    pub(crate) fn is_participant(&self) -> bool {
        self.is_participant
    }

    pub(crate) fn is_reconfigurable(&self) -> bool {
        self.memberships.is_some()
    }

    pub(crate) fn epoch_floor(&self) -> u64 {
        self.epoch_floor
    }

    pub(crate) fn raise_epoch_floor(&mut self, epoch: u64) {
        self.epoch_floor = self.epoch_floor.max(epoch);
    }

    pub(crate) fn voter_count(&self) -> usize {
        self.config.configuration.voters.len()
    }

    pub(crate) fn count_voters(&self, predicate: impl Fn(NodeId, bool) -> bool) -> usize {
        let me = self.id();
        self.config.configuration.voters.iter().filter(|&&id| predicate(id, id == me)).count()
    }

    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        self.lists.voters().filter(|&id| id != self.id()).collect()
    }

    pub(crate) fn can_succeed(&self, id: NodeId) -> bool {
        self.config.configuration.voters.contains(&id) && self.config.configuration.weight(id) > 0
    }

    /// Recomputes `is_voter` and `is_participant` from the server lists.
    pub(crate) fn update_voter_status(&mut self) {
        self.is_voter = self.lists.is_voter(self.id());
        self.is_participant = self.joins_as_participant();
    }

    /// `totalOrderPredicate`: compares epoch, then zxid, then id. A candidate with zero weight
    /// never wins.
    pub(crate) fn is_better(&self, new: Vote, current: Vote) -> bool {
        u64::try_from(new.leader).is_ok_and(|id| self.may_lead(NodeId(id)))
            && self.outranks(new, current)
    }

    pub(crate) fn record_peer_configurations(
        &mut self,
        log: &Log,
        server: NodeId,
        lists: &[Configuration],
    ) {
        if self.memberships.is_none() && server != self.id() {
            self.lists.record(server, lists, log.is_fresh());
        }
    }

    /// Pins the server lists in a connected follower's notification (see `lists`). Ignores peers
    /// that name this server as leader but are not connected.
    pub(crate) fn pin_follower_lists(
        &mut self,
        role: &RoleState,
        log: &Log,
        from: NodeId,
        notification: &Notification,
    ) {
        let follows = matches!(notification.state, State::Following | State::Observing);
        if follows && notification.vote.leader == self.id().0 as i64 && role.leads(from) {
            self.lists.pin(from, log.is_fresh());
        }
    }

    /// Unpins the server lists of disconnected followers, so that deferred reports take effect.
    pub(crate) fn unpin_disconnected_lists(&mut self, role: &RoleState, log: &Log) {
        let is_fresh = log.is_fresh();
        self.lists.unpin_disconnected(|id| role.leads(id), is_fresh);
    }
}
