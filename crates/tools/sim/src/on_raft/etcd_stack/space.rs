//! Runs [`SpaceView`] and [`Availability`] on [disks of limited size](crate::disk_space), as the
//! etcd server does.

use super::server::{EtcdEvent, SimEtcdServer};
use super::{EtcdWorld, Requester, send_command, send_query};
use crate::disk_space::{DATA_SCALE, SAMPLE_INTERVAL};
use crate::feature::Feature;
use crate::log_thread;
use crate::on_raft::operator;
use crate::world::{id, member_index};
use consensus::{Input, NodeId, Role};
use etcd_member::{
    ImpairmentDetector, SpaceAction, SpaceView, StartupState, StorageCondition, Symptoms,
};
use keyspace::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, Query, RangeRequest};
use replica::{Availability, PeerAbility};

/// The space decisions of one process.
#[derive(Default)]
pub(super) struct SimSpace {
    /// What the peers see, until the next sample.
    pub(super) condition: StorageCondition,
    pub(super) has_read: bool,
    detector: ImpairmentDetector,
    availability: Option<Availability>,
}

pub(super) fn schedule_space_sample(world: &mut EtcdWorld, member: usize) {
    if world.plan.uses(Feature::DiskSizes) {
        let incarnation = world.members[member].incarnation;
        world.clients.schedule(
            &mut world.time,
            SAMPLE_INTERVAL,
            EtcdEvent::SampleSpace { member, incarnation },
        );
    }
}

pub(super) fn on_space_sample(world: &mut EtcdWorld, member: usize) {
    schedule_space_sample(world, member);
    let process = world.process(member);
    let raft = process.protocol.consensus().core();
    let voters = raft.configuration().voters.clone();
    let leader = raft.leader().filter(|&leader| leader != id(member));
    let is_repairing = raft.is_witness() || raft.lost_entries().is_some();
    let is_leader = process.protocol.role() == Role::Leader;
    let data_bytes = process.replica.machine().inner.bytes() * DATA_SCALE;

    let disk = &mut world.members[member].space;
    let (limits, available_bytes) =
        disk.sample(&mut world.clients.rng, data_bytes, world.faults.is_active());
    let previous = world.clients.servers[member].space.condition;
    let own = StorageCondition {
        space: disk.level,
        data_bytes: Some(data_bytes),
        is_repairing,
        ..previous
    };
    let others = voters.iter().filter(|&&voter| voter != id(member));
    let other_voters: Vec<_> = others.map(|&voter| condition_of(world, member, voter)).collect();
    let view = SpaceView {
        own,
        spare_bytes: available_bytes.saturating_sub(limits.reserve_bytes),
        shortfall_bytes: limits.shortfall(available_bytes),
        has_failed_transfer: false,
        is_voter: voters.contains(&id(member)),
        other_voters: &other_voters,
        is_absence_recent: false,
        leader: leader.and_then(|leader| condition_of(world, member, leader)),
    };

    let action = view.decide();
    let is_suspended = action == SpaceAction::Suspend && !is_leader;
    world.members[member].space.is_suspended = is_suspended;
    world.clients.servers[member].space.condition = StorageCondition { is_suspended, ..own };
    update_availability(world, member, &view);
    let condition = world.clients.servers[member].space.condition;
    if condition != (StorageCondition { data_bytes: condition.data_bytes, ..previous }) {
        world
            .trace
            .record(world.time.now(), 50, || format!("m{}'s storage is {condition}", member + 1));
    }

    // Each of these steps may end the process.
    match action {
        SpaceAction::Suspend if is_leader => {
            world.step(member, Input::TransferLeadership { to: None })
        }
        SpaceAction::Suspend if view.should_discard_data() => discard_data_file(world, member),
        SpaceAction::Suspend => {}
        _ if world.clients.servers[member].space.detector.needs_read() && !is_repairing => {
            let request = RangeRequest { key: "\0".into(), ..RangeRequest::default() };
            send_query(world, member, Requester::Availability, Query::Range(request), false);
        }
        SpaceAction::RaiseAlarm if !condition.is_impaired => raise_alarm(world, member),
        SpaceAction::RaiseAlarm | SpaceAction::Proceed => {}
    }
}

/// Excludes a member that is still starting, because it may wait for a promotion, and none follows
/// after the faults.
pub(super) fn has_yet_to_return(server: &SimEtcdServer) -> bool {
    let has_started = server
        .startup
        .as_ref()
        .is_some_and(|startup| startup.machine.state() == StartupState::Serving);
    has_started && server.space.condition.is_withdrawn
}

/// `None` if the peer is not connected.
fn condition_of(world: &EtcdWorld, member: usize, peer: NodeId) -> Option<StorageCondition> {
    let peer = member_index(peer);
    world
        .links
        .end(peer, member)
        .link
        .is_up()
        .then_some(world.clients.servers[peer].space.condition)
}

fn update_availability(world: &mut EtcdWorld, member: usize, view: &SpaceView<'_>) {
    let server = &mut world.clients.servers[member];
    let Some(startup) = &server.startup else { return };
    let state = &mut server.space;
    let impairment = state.detector.sample(Symptoms {
        phase: startup.machine.state(),
        is_removed: false,
        is_suspended: state.condition.is_suspended,
        has_failed_transfer: view.has_failed_transfer,
        has_read: std::mem::take(&mut state.has_read),
    });
    let peers = PeerAbility {
        voters: view.other_voters.len() + usize::from(view.is_voter),
        able_other_voters: view
            .other_voters
            .iter()
            .flatten()
            .filter(|peer| peer.can_serve())
            .count(),
        has_able_leader: view.leader.is_some_and(StorageCondition::can_serve),
    };

    let now = world.members[member].clock.read(world.time.now());
    let grace = ImpairmentDetector::grace(world.plan.config.election_timeout);
    let withdrawal = state
        .availability
        .get_or_insert_with(|| Availability::new(grace))
        .decide(now, impairment, peers);
    state.condition.is_impaired =
        impairment.is_some() || startup.machine.state() != StartupState::Serving;
    state.condition.is_withdrawn = withdrawal.is_some();
    if withdrawal.is_some() && !view.own.is_withdrawn {
        world.clients.keyspace_checker.borrow_mut().count("withdrawals");
    }
}

/// The [alarm client](super::alarms) disarms it.
fn raise_alarm(world: &mut EtcdWorld, member: usize) {
    let own = Alarm { alarm: AlarmKind::NoSpace, member: id(member).0 };
    if world.process(member).replica.machine().inner.alarms().all(|alarm| *alarm != own) {
        world.clients.keyspace_checker.borrow_mut().count("disk alarms");
        let request =
            AlarmRequest { action: AlarmAction::Activate, member: own.member, alarm: own.alarm };
        send_command(world, member, Requester::Stateless, Command::Alarm(request));
    }
}

/// The loss of the file counts toward the data loss that a run may inject.
fn discard_data_file(world: &mut EtcdWorld, member: usize) {
    if !world.members[member].is_healthy() || !operator::can_lose_one(world, member) {
        return;
    }
    world.trace.record(world.time.now(), 51, || format!("m{} discards its data file", member + 1));
    world.clients.keyspace_checker.borrow_mut().count("data files discarded");

    let node = &mut world.members[member];
    node.silently_corrupt = true;
    node.space.has_discarded = true;
    match etcd_storage::discard_data_file(&node.disk.disk()) {
        Ok(()) => world.crash(member, false),
        Err(error) => log_thread::disk_failed(world, member, &error),
    }
}
