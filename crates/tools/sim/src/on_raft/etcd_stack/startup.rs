//! Runs a member's [`Startup`] as the etcd server does, and checks that the member serves only after applying everything
//! committed before it started.

use super::server::EtcdEvent;
use super::{EtcdWorld, Requester};
use crate::invariant::Invariant;
use crate::world::id;
use consensus::StateMachine;
use etcd_member::{Options, Startup, StartupState};
use keyspace::{Command, KeyspaceResult};
use replica::RequestResult;
use std::time::Duration;

/// Interval between attempts to announce a member.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The startup of one process.
pub(super) struct SimStartup {
    machine: Startup,
    /// The cluster's commit index when the process started.
    committed_before: u64,
}

impl EtcdWorld {
    pub(super) fn begin_startup(&mut self, member: usize, options: &Options) {
        if self.process(member).store.machine_storage.awaited.is_some() {
            self.clients.servers[member].startup =
                Some(SimStartup { machine: Startup::repairing(id(member)), committed_before: u64::MAX });
            return self.begin_snapshot_search(member);
        }
        let machine = Startup::new(id(member), self.process(member).replica.status().committed.index, options);
        let committed_before = self.checker.borrow().committed.len() as u64;
        self.clients.servers[member].startup = Some(SimStartup { machine, committed_before });
        self.schedule(Duration::ZERO, EtcdEvent::Announce { member, incarnation: self.members[member].incarnation });
    }

    pub(super) fn announce(&mut self, member: usize) {
        let command = Command::MemberAttributes { id: id(member).0, name: format!("m{}", member + 1), client_urls: Vec::new() };
        self.send_command(member, Requester::Startup, command);
    }

    pub(super) fn on_announce_response(&mut self, member: usize, response: &RequestResult<KeyspaceResult>) {
        match (response, &mut self.clients.servers[member].startup) {
            (RequestResult::Applied(..), Some(startup)) => startup.machine.on_announced(),
            _ => self.schedule(RETRY_INTERVAL, EtcdEvent::Announce { member, incarnation: self.members[member].incarnation }),
        }
    }

    pub(super) fn advance_startup(&mut self, member: usize) {
        let (Some(startup), Some(process)) = (&mut self.clients.servers[member].startup, &self.members[member].process) else {
            return;
        };
        let keyspace = &process.replica.machine().inner;
        let (applied, committed) = (keyspace.applied().index, startup.committed_before);
        if startup.machine.advance(keyspace) == StartupState::Serving && applied < committed {
            let detail =
                format!("member {} serves at index {applied}, but {committed} was committed before it started", member + 1);
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }

    pub(super) fn serves_clients(&self, member: usize) -> bool {
        let server = &self.clients.servers[member];
        self.is_running(member, server.incarnation)
            && server.startup.as_ref().is_some_and(|startup| startup.machine.state() == StartupState::Serving)
    }
}
