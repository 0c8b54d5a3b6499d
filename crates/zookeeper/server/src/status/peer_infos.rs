//! Tracks which other servers run Quorate. A restore is safe only if all of them do.
//!
//! A Java server that gets its leader's snapshot keeps its old log. When it leads later, it brings others up to date from that log
//! (`LearnerHandler.syncFollower`), in which nothing tells of a restore. A server that missed the restore would go on with the old tree.

use super::status::{SharedStatus, lock};
use consensus::{NodeId, SmallMap};
use std::sync::Mutex;
use zookeeper_wire::config::Ensemble;

/// The latest information that each peer sent about itself. It is kept when the peer disconnects.
#[derive(Default)]
pub(crate) struct PeerImplementationTable(Mutex<SmallMap<NodeId, PeerImplementationAndLists>>);

struct PeerImplementationAndLists {
    is_quorate: bool,
    lists: Vec<Ensemble>,
}

impl PeerImplementationTable {
    /// Records what a peer's notification said.
    pub(crate) fn hear(&self, peer: NodeId, is_quorate: bool, lists: Vec<Ensemble>) {
        lock(&self.0).insert(peer, PeerImplementationAndLists { is_quorate, lists });
    }

    /// By which lists of servers it goes.
    pub(crate) fn lists_of(&self, peer: NodeId) -> Vec<Ensemble> {
        lock(&self.0).get(&peer).map(|said| said.lists.clone()).unwrap_or_default()
    }

    fn is_quorate(&self, peer: NodeId) -> Option<bool> {
        lock(&self.0).get(&peer).map(|said| said.is_quorate)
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
