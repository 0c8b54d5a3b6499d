//! Clients of ZooKeeper change the list of servers (`reconfig`): servers come and go, and change between voter and observer.

use super::Zab;
use super::checked_tree::ZooKeeperStack;
use super::lists::VOTERS_MIN;
use crate::world::{Phase, World};
use consensus::{Chance, Configuration, NodeId};
use znodes::{ErrorCode, Reconfig};
use zookeeper_wire::config::{Ensemble, HostPort, QuorumAndElectionAddress, Server, servers};

/// A change of the server list that a client requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RequestedReconfig {
    leaves: Option<NodeId>,
    /// Who comes, or gets another part, and whether it only observes.
    joins: Option<(NodeId, bool)>,
}

impl RequestedReconfig {
    pub(super) fn draw(chance: &mut Chance, members: usize) -> RequestedReconfig {
        let mut any = || NodeId(1 + chance.below(members as u64));
        let (one, other) = (any(), any());
        let joins = (other, chance.one_in(1, 3));
        match chance.below(4) {
            0 => RequestedReconfig { leaves: Some(one), joins: None },
            1 => RequestedReconfig { leaves: Some(one), joins: Some(joins) },
            _ => RequestedReconfig { leaves: None, joins: Some(joins) },
        }
    }

    /// As the client says it.
    pub(super) fn request(self) -> Reconfig {
        let joining = self.joins.map(|(id, observer)| format!("server.{id}={}", server(id, observer)));
        Reconfig { joining, leaving: self.leaves.map(|id| id.to_string()), members: None, from_version: -1 }
    }
}

/// Whether this is a reason to refuse a list, and no fault.
pub(super) fn is_refusal(code: i32) -> bool {
    [ErrorCode::ReconfigInProgress, ErrorCode::NewConfigNoQuorum, ErrorCode::BadArguments].map(ErrorCode::number).contains(&code)
}

fn server(id: NodeId, observer: bool) -> Server {
    let host = format!("m{id}");
    let client = Some(HostPort { host: host.clone(), port: 2181 });
    Server { addresses: vec![QuorumAndElectionAddress { host, quorum_port: 2888, election_port: 3888 }], observer, client }
}

/// A list as ZooKeeper has it.
pub(super) fn ensemble(configuration: &Configuration) -> Ensemble {
    let voters = configuration.voters.iter().map(|&id| (id, server(id, false)));
    let observers = configuration.learners.iter().map(|&id| (id, server(id, true)));
    Ensemble { servers: voters.chain(observers).collect(), ..Ensemble::default() }
}

impl World<Zab<ZooKeeperStack>> {
    /// Shows a leader's tree the ensemble, as the server does before each event. After the chaos nobody changes it any more.
    pub(super) fn show_servers(&mut self, member: usize) {
        let is_calm = self.phase != Phase::Chaos;
        let Some(process) = self.members[member].process.as_mut().filter(|_| self.plan.config.reconfigures) else { return };
        let mut servers = servers(process.protocol.consensus().core(), VOTERS_MIN);
        if let Some(servers) = &mut servers {
            servers.is_changing |= is_calm;
        }
        process.replica.machine_mut().show_servers(servers);
    }
}
