//! The simulated I/O of the ZooKeeper server's [replica loop](zookeeper_member::replica_loop).

use super::checked_tree::{CheckedTree, ZooKeeperStack};
use super::client_ports::ClientPortEvent;
use super::{Zab, server_changes, session_safety, tree_settings};
use crate::driver::{ReplicaEffect, ReplicaEvent};
use crate::protocol_io::Exited;
use crate::world::World;
use consensus::Role;
use replica::Event;
use std::time::Duration;
use zookeeper_member::Connections;
use zookeeper_member::replica_loop::{self, InputSource, ReplicaIo};

type ZooKeeper = Zab<ZooKeeperStack>;

/// Handles the requests that the client port has queued, and `event`.
pub(super) fn apply(
    world: &mut World<ZooKeeper>,
    member: usize,
    event: Option<ReplicaEvent<ZooKeeper>>,
    effects: &mut Vec<ReplicaEffect<ZooKeeper>>,
) -> Result<(), Exited> {
    replica_loop::apply(&mut SimReplicaIo { world, member, event, effects })
}

/// Sends the results to the clients. Several events may have been handled since the last call, like
/// the inputs of one batch.
pub(super) fn finish(world: &mut World<ZooKeeper>, member: usize) {
    replica_loop::finish(&mut SimReplicaIo {
        world,
        member,
        event: None,
        effects: &mut Vec::new(),
    });
}

struct SimReplicaIo<'a> {
    world: &'a mut World<ZooKeeper>,
    member: usize,
    event: Option<ReplicaEvent<ZooKeeper>>,
    effects: &'a mut Vec<ReplicaEffect<ZooKeeper>>,
}

fn source_of(event: &ReplicaEvent<ZooKeeper>) -> InputSource {
    match event {
        Event::Timeout => InputSource::Timer,
        Event::Report(_) | Event::Installed { .. } | Event::SnapshotSaved(_) => {
            InputSource::Protocol
        }
        _ => InputSource::Clients,
    }
}

impl SimReplicaIo<'_> {
    fn handle(&mut self, event: ReplicaEvent<ZooKeeper>) {
        let world = &mut *self.world;
        let member = self.member;
        if matches!(event, Event::Installed { .. }) {
            session_safety::check_hold_ended(world, member);
        }
        let now = world.members[member].clock.read(world.time.now());
        replica_loop::handle(self, now, event);
    }
}

impl ReplicaIo for SimReplicaIo<'_> {
    type Machine = CheckedTree;
    type Error = Exited;

    fn role(&self) -> Role {
        self.world.members[self.member]
            .process
            .as_ref()
            .expect("process is running")
            .replica
            .status()
            .role
    }

    fn update_connections<T>(&mut self, update: impl FnOnce(&mut Connections) -> T) -> T {
        update(&mut self.world.port(self.member).connections)
    }

    fn count_relayed(&mut self) {
        self.world.port(self.member).count_relayed();
    }

    fn handle_inputs(&mut self, source: InputSource) -> Result<(), Exited> {
        if source == InputSource::Clients {
            self.world.port(self.member).take_requests().for_each(|event| self.handle(event));
        }
        if let Some(event) = self.event.take_if(|event| source_of(event) == source) {
            self.handle(event);
        }
        Ok(())
    }

    fn step(&mut self, event: ReplicaEvent<ZooKeeper>) {
        let world = &mut *self.world;
        let member = self.member;
        tree_settings::attach_tree(
            &world.clients.tree_history,
            &mut world.members,
            &world.plan,
            member,
        );
        server_changes::update_ensemble_state(
            &world.faults,
            &mut world.members,
            &world.plan,
            member,
        );
        world.step_replica(member, event, self.effects);
    }

    fn execute_effects(&mut self) -> Result<(), Exited> {
        self.world.execute_effects(self.member, self.effects.drain(..))
    }

    fn respond(&mut self) {
        self.world.with_view(self.member, Connections::finish_iteration);
    }

    fn pace_writes(&mut self) {
        self.world.process(self.member).protocol.consensus_mut().core_mut().pace_writes();
    }

    fn report_drained(&mut self) {
        let incarnation = self.world.members[self.member].incarnation;
        self.world.send_to_port(
            Duration::from_micros(50),
            self.member,
            incarnation,
            ClientPortEvent::Drained,
        );
    }
}
