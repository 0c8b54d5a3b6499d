//! The simulated I/O of the etcd server's [replica loop](etcd_member::iteration).

use super::{EtcdStack, EtcdWorld, startup, views};
use crate::driver::{ReplicaEffect, ReplicaEvent};
use crate::on_raft::Raft;
use crate::protocol_io::Exited;
use etcd_member::Publisher;
use etcd_member::iteration::{self, InputSource, ReplicaIo, SharedState};
use replica::{Effect, Event};

/// Handles one event and sends the responses.
pub(super) fn serve(
    world: &mut EtcdWorld,
    member: usize,
    event: ReplicaEvent<Raft<EtcdStack>>,
    effects: &mut Vec<ReplicaEffect<Raft<EtcdStack>>>,
) -> Result<(), Exited> {
    world.update_server(member);
    let now = world.members[member].clock.read(world.time.now());
    iteration::serve(&mut SimReplicaIo { world, member, event: Some(event), effects }, now)
}

/// Runs the housekeeping. More events may have been handled since the last call, like the inputs of
/// one batch.
pub(super) fn finish(world: &mut EtcdWorld, member: usize) -> Result<(), Exited> {
    iteration::finish(&mut SimReplicaIo { world, member, event: None, effects: &mut Vec::new() })
}

struct SimReplicaIo<'a> {
    world: &'a mut EtcdWorld,
    member: usize,
    event: Option<ReplicaEvent<Raft<EtcdStack>>>,
    effects: &'a mut Vec<ReplicaEffect<Raft<EtcdStack>>>,
}

fn source_of(event: &ReplicaEvent<Raft<EtcdStack>>) -> InputSource {
    match event {
        Event::Timeout => InputSource::Timer,
        Event::Report(_) | Event::Installed { .. } | Event::Durable(_) => InputSource::Protocol,
        _ => InputSource::Clients,
    }
}

impl ReplicaIo for SimReplicaIo<'_> {
    type Error = Exited;

    fn publisher(&mut self) -> &mut Publisher {
        &mut self.world.clients.servers[self.member].publisher
    }

    fn take_view_request(&mut self) -> bool {
        self.world.clients.rng.one_in(1, 30)
    }

    fn withdraw_view(&mut self) {
        self.world.clients.servers[self.member].view = None;
    }

    fn handle_inputs(&mut self, source: InputSource) -> Result<(), Exited> {
        if let Some(event) = self.event.take_if(|event| source_of(event) == source) {
            self.world.step_replica(self.member, event, self.effects);
            self.world.update_server(self.member);
        }
        Ok(())
    }

    fn check_readable(&mut self) -> Result<(), Exited> {
        self.world.check_machine(self.member).then_some(()).ok_or(Exited)
    }

    fn publish(&mut self, state: SharedState) {
        let EtcdWorld { clients, members, checker, .. } = &mut *self.world;
        match state {
            SharedState::View => views::publish_view(&mut clients.servers, members, self.member),
            SharedState::Readiness => {
                startup::advance_startup(&mut clients.servers, members, checker, self.member)
            }
            // The simulated clients read these from the replica.
            SharedState::Authentication | SharedState::Status => {}
        }
    }

    fn execute_effects(&mut self) -> Result<(), Exited> {
        self.world.execute_effects(
            self.member,
            self.effects.extract_if(.., |effect| !matches!(effect, Effect::Respond { .. })),
        )
    }

    fn respond(&mut self) {
        let _ = self.world.execute_effects(self.member, self.effects.drain(..));
    }

    fn run_housekeeping(&mut self) -> Result<(), Exited> {
        self.world.run_housekeeping_tasks(self.member)?;
        self.check_readable()
    }
}
