//! `reconfig` requests from session clients, which add and remove servers and switch them between
//! voter and observer.

use super::Zab;
use super::checked_tree::ZooKeeperStack;
use super::rollout::VOTERS_MIN;
use crate::chaos::FaultInjector;
use crate::members::Members;
use crate::plan::Plan;
use consensus::{Configuration, NodeId, Rng};
use znodes::{ErrorCode, Reconfig};
use zookeeper_wire::config::{
    Ensemble, HostPort, QuorumAndElectionAddress, Server, ensemble_state,
};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct RequestedReconfig {
    leaves: Option<NodeId>,
    /// The server that joins or changes role, and whether it becomes an observer.
    joins: Option<(NodeId, bool)>,
}

impl RequestedReconfig {
    pub(super) fn random(rng: &mut Rng, members: usize) -> RequestedReconfig {
        let mut any = || NodeId(1 + rng.below(members as u64));
        let one = any();
        let other = any();
        let joins = (other, rng.one_in(1, 3));
        match rng.below(4) {
            0 => RequestedReconfig { leaves: Some(one), joins: None },
            1 => RequestedReconfig { leaves: Some(one), joins: Some(joins) },
            _ => RequestedReconfig { leaves: None, joins: Some(joins) },
        }
    }

    /// Builds the client request.
    pub(super) fn request(self) -> Reconfig {
        let joining =
            self.joins.map(|(id, observer)| format!("server.{id}={}", server(id, observer)));
        Reconfig {
            joining,
            leaving: self.leaves.map(|id| id.to_string()),
            members: None,
            from_version: -1,
        }
    }
}

/// Whether `code` is a legitimate rejection of a reconfig.
pub(super) fn is_rejection(code: i32) -> bool {
    [ErrorCode::ReconfigInProgress, ErrorCode::NewConfigNoQuorum, ErrorCode::BadArguments]
        .map(ErrorCode::number)
        .contains(&code)
}

fn server(id: NodeId, observer: bool) -> Server {
    let host = format!("m{id}");
    let client = Some(HostPort { host: host.clone(), port: 2181 });
    Server {
        addresses: vec![QuorumAndElectionAddress { host, quorum_port: 2888, election_port: 3888 }],
        observer,
        client,
        secure_client: None,
    }
}

/// Converts a configuration to ZooKeeper's representation.
pub(super) fn ensemble(configuration: &Configuration) -> Ensemble {
    let voters = configuration.voters.iter().map(|&id| (id, server(id, false)));
    let observers = configuration.learners.iter().map(|&id| (id, server(id, true)));
    Ensemble { servers: voters.chain(observers).collect(), ..Ensemble::default() }
}

/// Provides the ensemble state to the leader's tree, as the server does before each event. Blocks
/// further reconfigs after the chaos phase.
pub(super) fn update_ensemble_state(
    faults: &FaultInjector,
    members: &mut Members<Zab<ZooKeeperStack>>,
    plan: &Plan<Zab<ZooKeeperStack>>,
    member: usize,
) {
    let is_calm = !faults.is_active();
    let Some(process) = members[member].process.as_mut() else {
        return;
    };
    if !plan.config.reconfigures {
        return;
    }
    let mut servers = ensemble_state(process.protocol.consensus().core(), VOTERS_MIN);
    if let Some(servers) = &mut servers {
        servers.is_changing |= is_calm;
    }
    process.replica.machine_mut().set_ensemble_state(servers);
}
