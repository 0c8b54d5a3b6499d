//! The status shared by both loops, for client commands, the AdminServer and metrics.
//!
//! The protocol loop updates its part before it sends an iteration's reports, so that part is never
//! older than the replica's state. These locks are never nested.

mod health_state;
mod links;
mod mutex;
mod peer_infos;

pub(crate) use health_state::HealthState;
pub(crate) use mutex::lock;

use crate::disk::RewriteQueue;
use crate::engine::Protocol;
use crate::error::RestoreObstacle;
use crate::metrics::MemberCounters;
use crate::peer::election::ReportExchange;
use crate::peer::quorum::LinkStats;
use consensus::{Configuration, Instant, NodeId, Position, SmallMap};
use health::Recorders;
use journal::StatusEvent;
use links::LinkStates;
use logfile::Timeline;
use peer_infos::PeerImplementationTable;
use runtime::integrity::Integrity;
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use zab::LearnerStatus;
use znodes::EnsembleState;
use zookeeper_wire::config::Ensemble;

#[derive(Default)]
pub(crate) struct SharedStatus {
    pub(crate) protocol: Mutex<ProtocolStatus>,
    /// The active membership.
    pub(crate) servers: Mutex<Arc<Ensemble>>,
    /// The state that the leader's tree needs to prepare a `reconfig`.
    pub(crate) ensemble: Mutex<Option<EnsembleState>>,
    pub(crate) metrics: Mutex<MemberCounters>,
    /// The latest decisions, oldest first.
    pub(crate) decisions: Mutex<VecDeque<StatusEvent>>,
    pub(crate) links: LinkStates,
    pub(crate) peer_infos: PeerImplementationTable,
    /// Whether a restore is in progress.
    pub(crate) is_restoring: AtomicBool,
    pub(crate) rewrites: RewriteQueue,
    pub(crate) recorders: Recorders,
    pub(crate) timeline: Arc<Timeline>,
    pub(crate) reports: Arc<ReportExchange>,
    integrity: Integrity,
}

impl SharedStatus {
    pub(crate) fn new(servers: Ensemble, protocol: &Protocol) -> SharedStatus {
        let status =
            SharedStatus { servers: Mutex::new(Arc::new(servers)), ..SharedStatus::default() };
        lock(&status.protocol).update(protocol);
        status
    }

    pub(crate) fn integrity(&self) -> &Integrity {
        &self.integrity
    }

    /// A copy of the protocol's status.
    pub(crate) fn protocol(&self) -> ProtocolStatus {
        lock(&self.protocol).clone()
    }

    /// The current membership: the configured one, or the result of reconfigs in the log.
    pub(crate) fn servers(&self) -> Arc<Ensemble> {
        lock(&self.servers).clone()
    }
}

/// The protocol's status as of its last iteration. The fields mirror the methods of [`zab::Zab`].
#[derive(Clone, Default)]
pub(crate) struct ProtocolStatus {
    pub(crate) leader: Option<NodeId>,
    pub(crate) established: Option<u64>,
    pub(crate) accepted_epoch: u64,
    pub(crate) current_epoch: u64,
    pub(crate) round: i64,
    pub(crate) last: Position,
    pub(crate) synced: Position,
    pub(crate) writes_since: Option<Instant>,
    pub(crate) is_observer_master: bool,
    pub(crate) serves_read_only: bool,
    /// Whether more than one membership counts toward quorums.
    pub(crate) is_membership_changing: bool,
    pub(crate) has_vote: bool,
    pub(crate) has_forgotten: bool,
    pub(crate) awaited_voters: Vec<NodeId>,
    pub(crate) has_diverged: bool,
    pub(crate) is_repairing: bool,
    pub(crate) voters: BTreeSet<NodeId>,
    pub(crate) previous_configurations: Vec<Configuration>,
    /// Whether this server has continued without a removed majority that did not respond.
    pub(crate) has_unconfirmed_removal: bool,
    /// The servers that were rejected although they list this one, with the time of the latest
    /// rejection.
    pub(crate) split_peers: SmallMap<NodeId, std::time::Instant>,
    /// A leader's learners, or the observers that a follower serves.
    pub(crate) learners: Vec<(NodeId, LearnerStatus)>,
    pub(crate) traffic: Vec<LinkStats>,
}

impl ProtocolStatus {
    /// Copies the protocol's state, reusing allocations.
    pub(crate) fn update(&mut self, protocol: &Protocol) {
        let configuration = protocol.configuration();
        self.leader = protocol.leader();
        self.established = protocol.established();
        self.accepted_epoch = protocol.accepted_epoch();
        self.current_epoch = protocol.current_epoch();
        self.round = protocol.round();
        self.last = protocol.last();
        self.synced = protocol.synced();
        self.writes_since = protocol.write_pending_since();
        self.is_observer_master = protocol.is_observer_master();
        self.serves_read_only = protocol.serves_read_only();
        self.is_membership_changing =
            protocol.memberships().count() > 1 || !protocol.previous_configurations().is_empty();
        self.has_vote = configuration.weight(protocol.id()) > 0;
        self.has_forgotten = protocol.has_forgotten();
        self.has_diverged = protocol.has_diverged();
        self.is_repairing = protocol.is_repairing();
        self.awaited_voters.clear();
        self.awaited_voters.extend(protocol.awaited_voters());
        if self.voters != configuration.voters {
            self.voters = configuration.voters.clone();
        }
        if self.previous_configurations != protocol.previous_configurations() {
            self.previous_configurations = protocol.previous_configurations().to_vec();
        }
        self.learners.clear();
        self.learners.extend(protocol.learners().chain(protocol.observers()));
    }

    /// Number of this leader's proposals after `committed`.
    pub(crate) fn outstanding(&self, committed: Position) -> u64 {
        match self.established {
            Some(epoch) if self.last.epoch == epoch => {
                self.last.index.saturating_sub(committed.max(Position::new(epoch, 0)).index)
            }
            _ => 0,
        }
    }

    /// Statistics of the quorum link to `peer`, if connected.
    pub(crate) fn link(&self, peer: NodeId) -> Option<&LinkStats> {
        self.traffic.iter().find(|link| link.peer == peer)
    }
}

impl SharedStatus {
    /// All other members, plus this leader's learners.
    pub(crate) fn peers(&self, me: NodeId) -> Vec<NodeId> {
        let servers = self.servers();
        let protocol = self.protocol();
        let learners: &[_] = if protocol.is_observer_master { &[] } else { &protocol.learners };
        let learners = learners.iter().map(|&(id, _)| id);
        servers.servers.keys().copied().chain(learners).filter(|&id| id != me).collect()
    }

    /// Fails if anything known so far rules out a restore on this server. The error includes the
    /// remedy.
    pub(crate) fn check_restore_preconditions(&self, me: NodeId) -> Result<(), RestoreObstacle> {
        if let Some(id) =
            self.peers(me).into_iter().find(|&id| self.peer_infos.is_quorate(id) == Some(false))
        {
            return Err(RestoreObstacle::JavaServer(id.0));
        }
        let protocol = self.protocol();
        if protocol.is_membership_changing {
            return Err(RestoreObstacle::MembershipChanging);
        }
        if !protocol.has_vote {
            return Err(RestoreObstacle::NotVoter);
        }
        Ok(())
    }

    /// Also requires every peer to be known to run Quorate. A leader receives notifications from
    /// all running servers.
    pub(crate) fn check_restore_allowed(&self, me: NodeId) -> Result<(), RestoreObstacle> {
        self.check_restore_preconditions(me)?;
        match self.peers(me).into_iter().find(|&id| self.peer_infos.is_quorate(id).is_none()) {
            Some(NodeId(id)) => Err(RestoreObstacle::UnseenServer(id)),
            None => Ok(()),
        }
    }
}
