//! Blocks the log of a server whose [disk](crate::disk_space) is full, and runs [`Availability`] as
//! the ZooKeeper server does.

use super::ZooKeeperStack;
use crate::disk_space::{DATA_SCALE, SAMPLE_INTERVAL};
use crate::feature::Feature;
use crate::on_zab::connections::LinkOrClientEvent;
use crate::on_zab::{Zab, replica_loop};
use crate::world::{SimEvent, World, member_index};
use checker::Invariant;
use consensus::Input;
use replica::{Availability, PeerAbility, SpaceLevel};
use std::time::Duration;
use zookeeper_member::{Connections, disk_impairment};

type ZooKeeperWorld = World<Zab<ZooKeeperStack>>;

/// The client number of the events that sample the disks.
pub(super) const SAMPLER: usize = usize::MAX;

pub(super) fn schedule_space_sample(world: &mut ZooKeeperWorld) {
    if world.plan.uses(Feature::DiskSizes) {
        world.schedule_after(
            SAMPLE_INTERVAL,
            SimEvent::Link(LinkOrClientEvent::ClientActs { client: SAMPLER }),
        );
    }
}

pub(super) fn on_space_sample(world: &mut ZooKeeperWorld) {
    schedule_space_sample(world);
    for member in 0..world.members.len() {
        let node = &mut world.members[member];
        let Some(process) = node
            .process
            .as_mut()
            .filter(|_| !node.paused && world.plan.config.java_server != Some(member))
        else {
            continue;
        };
        let used_bytes = process.replica.machine().tree.approximate_data_size() * DATA_SCALE;
        node.space.sample(&mut world.rng, used_bytes, world.faults.is_active());
        node.space.blocks_log = node.space.level == SpaceLevel::Exhausted;

        if node.space.blocks_log {
            process.protocol.consensus_mut().core_mut().report_blocked_disk();
            world.trace.record(world.time.now(), 50, || format!("m{}'s disk is full", member + 1));
            world.step(member, Input::Timeout);
        }
        update_availability(world, member);
    }
}

fn update_availability(world: &mut ZooKeeperWorld, member: usize) {
    let node = &world.members[member];
    let Some(process) = node.process.as_ref() else { return };
    if node.paused {
        return;
    }
    let now = node.clock.read(world.time.now());
    let zab = process.protocol.consensus().core();
    let sync_age = zab.write_pending_since().map_or(Duration::ZERO, |since| now.since(since));
    let impairment = disk_impairment(process.replica.serving(), node.space.level);

    let voters = &zab.configuration().voters;
    let is_able = |&peer: &usize| {
        let node = &world.members[peer];
        peer != member
            && node.process.is_some()
            && !node.space.blocks_log
            && world.network.can_send(peer, member)
    };
    let able_other_voters = voters.iter().map(|&voter| member_index(voter)).filter(is_able).count();
    let peers = PeerAbility { voters: voters.len(), able_other_voters, ..PeerAbility::default() };
    // Without a grace period, the decision does not depend on earlier ones.
    let withdrawal = Availability::new(Duration::ZERO).decide(now, impairment, peers);
    let ends_hold = peers.has_quorum() && world.port(member).connections.is_hold_stalled(sync_age);
    if withdrawal.is_none() && !ends_hold {
        return;
    }

    if !world.port(member).connections.is_iteration_finished() {
        replica_loop::finish(world, member);
    }
    *world.clients.check_counts.get_or_default("samples while withdrawn") += 1;
    world.with_view(member, Connections::withdraw);
    if world.port(member).connections.is_holding() {
        world.violate(
            Invariant::Liveness,
            format!("m{} has withdrawn, but still holds its clients", member + 1),
        );
    }
}
