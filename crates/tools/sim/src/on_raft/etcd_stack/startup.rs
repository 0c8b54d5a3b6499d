//! Runs a member's [`Startup`] as the etcd server does, and checks that the member serves only
//! after applying everything committed before it started.

use super::server::{EtcdEvent, SimEtcdServer};
use super::{EtcdStack, EtcdWorld, Requester, data_repair, send_command};
use crate::members::Members;
use crate::on_raft::Raft;
use crate::world::id;
use checker::{Invariant, RaftRules, SharedChecker};
use consensus::StateMachine;
use etcd_member::{Startup, StartupState};
use keyspace::{Command, KeyspaceResult};
use replica::RequestResult;
use std::time::Duration;

/// Interval between attempts to announce a member.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The startup of one process.
pub(super) struct SimStartup {
    pub(super) machine: Startup,
    /// The cluster's commit index when the process started.
    committed_before: u64,
}

pub(super) fn begin_startup(world: &mut EtcdWorld, member: usize) {
    if world.process(member).store.machine_storage.awaited.is_some() {
        world.clients.servers[member].startup = Some(SimStartup {
            machine: Startup::repairing(id(member)),
            committed_before: u64::MAX,
        });
        return data_repair::begin_snapshot_search(world, member);
    }
    let machine = Startup::new(id(member), world.process(member).replica.status().committed.index);
    let committed_before = world.checker.borrow().committed.len() as u64;
    world.clients.servers[member].startup = Some(SimStartup { machine, committed_before });
    world.clients.schedule(
        &mut world.time,
        Duration::ZERO,
        EtcdEvent::Announce { member, incarnation: world.members[member].incarnation },
    );
}

pub(super) fn announce(world: &mut EtcdWorld, member: usize) {
    let command = Command::MemberAttributes {
        id: id(member).0,
        name: format!("m{}", member + 1),
        client_urls: Vec::new(),
    };
    send_command(world, member, Requester::Startup, command);
}

pub(super) fn on_announce_response(
    world: &mut EtcdWorld,
    member: usize,
    response: &RequestResult<KeyspaceResult>,
) {
    match (response, &mut world.clients.servers[member].startup) {
        (RequestResult::Applied(..), Some(startup)) => startup.machine.on_announced(),
        _ => world.clients.schedule(
            &mut world.time,
            RETRY_INTERVAL,
            EtcdEvent::Announce { member, incarnation: world.members[member].incarnation },
        ),
    }
}

pub(super) fn advance_startup(
    servers: &mut [SimEtcdServer],
    members: &Members<Raft<EtcdStack>>,
    checker: &SharedChecker<RaftRules>,
    member: usize,
) {
    let (Some(startup), Some(process)) = (&mut servers[member].startup, &members[member].process)
    else {
        return;
    };
    let keyspace = &process.replica.machine().inner;
    let applied = keyspace.applied().index;
    let committed = startup.committed_before;
    if startup.machine.advance(keyspace) == StartupState::Serving && applied < committed {
        let detail = format!(
            "member {} serves at index {applied}, but {committed} was committed before it started",
            member + 1
        );
        checker.violate(Invariant::ReadsAreFresh, detail);
    }
}

pub(super) fn serves_clients(
    servers: &[SimEtcdServer],
    members: &Members<Raft<EtcdStack>>,
    member: usize,
) -> bool {
    let server = &servers[member];
    members.is_running(member, server.incarnation)
        && !server.space.condition.is_withdrawn
        && server
            .startup
            .as_ref()
            .is_some_and(|startup| startup.machine.state() == StartupState::Serving)
}
