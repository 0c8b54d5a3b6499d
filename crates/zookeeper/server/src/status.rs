//! The status that both loops share, for clients' commands, the AdminServer and metrics.
//!
//! The protocol's loop updates its part before it sends the reports of a turn. So that part is never older than what the replica knows. No lock
//! here is held while another one is taken.

use super::engine::Protocol;
use super::links::LinkStates;
use super::metrics::MemberCounters;
use super::peer_infos::PeerImplementationTable;
use super::quorum::LinkReceivedAndUnsent;
use consensus::{Instant, NodeId, Position};
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use zab::LearnerStatus;
use znodes::EnsembleState;
use zookeeper_wire::config::Ensemble;

/// The status that both loops of a server share.
#[derive(Default)]
pub(crate) struct SharedStatus {
    pub(crate) protocol: Mutex<ProtocolStatus>,
    /// The list of servers in force.
    pub(crate) servers: Mutex<Arc<Ensemble>>,
    /// What a leader's tree needs to prepare a `reconfig`.
    pub(crate) ensemble: Mutex<Option<EnsembleState>>,
    pub(crate) metrics: Mutex<MemberCounters>,
    /// The latest decisions, oldest first.
    pub(crate) decisions: Mutex<VecDeque<LoggedDecision>>,
    /// What stands between this server and the others.
    pub(crate) links: LinkStates,
    /// What the other servers are.
    pub(crate) peer_infos: PeerImplementationTable,
    /// An operator's snapshot is on its way into force.
    pub(crate) is_restoring: AtomicBool,
}

impl SharedStatus {
    /// For a server that starts.
    pub(crate) fn new(servers: Ensemble, protocol: &Protocol) -> SharedStatus {
        let status = SharedStatus { servers: Mutex::new(Arc::new(servers)), ..SharedStatus::default() };
        lock(&status.protocol).update(protocol);
        status
    }

    /// A copy of the protocol's status.
    pub(crate) fn protocol(&self) -> ProtocolStatus {
        lock(&self.protocol).clone()
    }

    /// The current list of servers: the configured one, or the result of reconfigs in the log.
    pub(crate) fn servers(&self) -> Arc<Ensemble> {
        lock(&self.servers).clone()
    }
}

/// Locks a part of the status. A panic elsewhere ends the server, so it need not be noticed here.
pub(crate) fn lock<T>(part: &Mutex<T>) -> MutexGuard<'_, T> {
    part.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A decision, as human-readable text.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LoggedDecision {
    /// Milliseconds since 1970.
    pub(crate) wall_ms: u64,
    pub(crate) text: String,
}

/// The protocol at the end of its last turn. See [`zab::Zab`] for the methods of the same name.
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
    /// More than one list of servers counts.
    pub(crate) is_list_changing: bool,
    pub(crate) has_vote: bool,
    pub(crate) voters: BTreeSet<NodeId>,
    /// A leader's learners, or the observers that a follower serves.
    pub(crate) learners: Vec<(NodeId, LearnerStatus)>,
    pub(crate) traffic: Vec<LinkReceivedAndUnsent>,
}

impl ProtocolStatus {
    /// Takes all from the protocol, without allocating.
    pub(crate) fn update(&mut self, protocol: &Protocol) {
        let configuration = protocol.configuration();
        (self.leader, self.established) = (protocol.leader(), protocol.established());
        (self.accepted_epoch, self.current_epoch, self.round) =
            (protocol.accepted_epoch(), protocol.current_epoch(), protocol.round());
        (self.last, self.synced, self.writes_since) = (protocol.last(), protocol.synced(), protocol.writes_since());
        self.is_observer_master = protocol.is_observer_master();
        self.serves_read_only = protocol.serves_read_only();
        self.is_list_changing = protocol.memberships().count() > 1 || !protocol.earlier_lists().is_empty();
        self.has_vote = configuration.weight(protocol.id()) > 0;
        if self.voters != configuration.voters {
            self.voters = configuration.voters.clone();
        }
        self.learners.clear();
        self.learners.extend(protocol.learners().chain(protocol.observers()));
    }

    /// How many proposals of this leader come after `committed`.
    pub(crate) fn outstanding(&self, committed: Position) -> u64 {
        match self.established {
            Some(epoch) if self.last.epoch == epoch => {
                self.last.index.saturating_sub(committed.max(Position::new(epoch, 0)).index)
            }
            _ => 0,
        }
    }

    /// The link of the quorum port to a peer, if there is one.
    pub(crate) fn link(&self, peer: NodeId) -> Option<&LinkReceivedAndUnsent> {
        self.traffic.iter().find(|link| link.peer == peer)
    }
}
