//! The status that both loops share, for clients' commands, the AdminServer and metrics.
//!
//! The protocol's loop updates its part before it sends the reports of a turn. So that part is never older than what the replica knows. No lock
//! here is held while another one is taken.

mod links;
mod mutex;
mod peer_infos;

pub(crate) use mutex::lock;

use crate::engine::Protocol;
use crate::metrics::MemberCounters;
use crate::peer::quorum::LinkReceivedAndUnsent;
use consensus::{Instant, NodeId, Position};
use journal::StatusEvent;
use links::LinkStates;
use peer_infos::PeerImplementationTable;
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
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
    pub(crate) decisions: Mutex<VecDeque<StatusEvent>>,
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

impl SharedStatus {
    /// All other servers: those on the list, and any other learners of this server.
    pub(crate) fn others(&self, me: NodeId) -> Vec<NodeId> {
        let (servers, protocol) = (self.servers(), self.protocol());
        let learners = protocol.learners.iter().filter(|_| !protocol.is_observer_master).map(|&(id, _)| id);
        servers.servers.keys().copied().chain(learners).filter(|&id| id != me).collect()
    }

    /// Whether nothing is known that forbids a restore here. Otherwise: what to do.
    pub(crate) fn may_begin_restore(&self, me: NodeId) -> Result<(), String> {
        if let Some(id) = self.others(me).into_iter().find(|&id| self.peer_infos.is_quorate(id) == Some(false)) {
            return Err(format!(
                "server {} is a Java server or an older Quorate, and beside those a restore could leave servers with different trees: replace \
                 it first, or stop all servers and give each a copy of one data folder",
                id.0
            ));
        }
        let protocol = self.protocol();
        if protocol.is_list_changing {
            return Err("the list of servers is being changed: finish that first".to_owned());
        }
        if !protocol.has_vote {
            return Err("this server has no vote: restore at one that has, and this one gets the data from there".to_owned());
        }
        Ok(())
    }

    /// Whether all is known that allows it. A leader hears of every server that runs.
    pub(crate) fn may_restore(&self, me: NodeId) -> Result<(), String> {
        self.may_begin_restore(me)?;
        match self.others(me).into_iter().find(|&id| self.peer_infos.is_quorate(id).is_none()) {
            Some(NodeId(id)) => Err(format!(
                "server {id} was not heard since this one started, and may be a Java server: start it, or take it off the list of servers"
            )),
            None => Ok(()),
        }
    }
}
