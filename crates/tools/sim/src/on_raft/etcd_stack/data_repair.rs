//! Corrupts data files, and fetches the snapshots that repair them as the etcd server does.

use super::keyspace_checker::SharedKeyspaceChecker;
use super::server::EtcdEvent;
use super::{EtcdStack, EtcdWorld};
use crate::chaos::Phase;
use crate::fault::Fault;
use crate::members::Members;
use crate::network::Network;
use crate::on_raft::machine_storage::{MachineStorage, OutgoingSnapshot};
use crate::on_raft::snapshot_transfer::TRANSFER_MILLIS_MAX;
use crate::on_raft::{Raft, store};
use crate::world::{id, member_index};
use crate::{chaos, liveness, log_thread, topology};
use checker::{Invariant, RaftRules, SharedChecker};
use consensus::{Configuration, Input, NodeId, Snapshot};
use etcd_member::{SearchAction, SnapshotSearch};
use etcd_storage::SealedData;
use std::time::Duration;
use storage::repair::{self, Component, Damage, State};

const FILE: &str = "data/keyspace.data";
const MANIFEST: &str = "data/keyspace.data/manifest";
const SET_ASIDE: &str = "data/keyspace.data/corrupt-1-manifest.bad";
/// Maximum time, in election timeouts, for all members of a healed core to be repaired.
const REPAIR_TIMEOUTS_MAX: u32 = 100;

/// The next step of a witness.
pub(super) enum RepairStep {
    /// Requests a snapshot from a peer.
    Request,
    /// Runs a round in which no peer supports that request.
    Solicit(SnapshotSearch),
    /// Receives a peer's snapshot.
    Receive(usize, OutgoingSnapshot),
}

/// Crashes a member, and corrupts or removes its data file. Unless `is_reported`, only a read can
/// reveal the corruption.
pub(super) fn corrupt_data_file(world: &mut EtcdWorld, member: usize, is_reported: bool) {
    world.crash(member, true);
    world.members[member].disk.clear_faults();
    let disk = world.members[member].disk.disk();
    let _ = repair::remove_set_aside(&disk, FILE);
    let is_removed = world.rng.one_in(1, 5);
    if !(if is_removed {
        disk.rename(MANIFEST, SET_ASIDE).is_ok()
    } else {
        world.members[member].disk.corrupt_in(FILE)
    }) {
        return;
    }
    // Any finished repair in the history will be the one of this fault.
    let _ = disk.remove(repair::FILE);
    disk.sync_dir("").and_then(|()| disk.sync_dir(FILE)).expect("no disk fault is pending");
    world.fault(Fault::CorruptDataFile, || {
        format!("m{}{}", member + 1, if is_removed { ", removed" } else { "" })
    });
    world.members[member].silently_corrupt = true;
    if is_reported {
        report_corruption(&world.members, member, "found by the scrub");
    }
}

/// If the disk fails, the member finds the corruption again.
pub(super) fn report_corruption(members: &Members<Raft<EtcdStack>>, member: usize, detail: &str) {
    let damage = Damage::new(Component::DataFile, FILE, detail);
    let _ = repair::report(&members[member].disk.disk(), &damage, Duration::ZERO);
}

/// Lets a corrupt member start on an older state, and notices when it has been repaired.
pub(super) fn on_data_file_opened(
    keyspace_checker: &SharedKeyspaceChecker,
    members: &mut Members<Raft<EtcdStack>>,
    checker: &SharedChecker<RaftRules>,
    member: usize,
) {
    // If the WAL has lost its first segments, the data file is outdated and is replaced too.
    let node = &mut members[member];
    node.silently_corrupt |=
        node.corrupt && etcd_storage::ensure_no_data_repair(&node.disk.disk()).is_err();
    if !node.silently_corrupt {
        return;
    }
    checker.borrow_mut().on_snapshot_lost(member);
    let disk = members[member].disk.disk();
    if members[member].space.has_discarded {
        let is_missing = disk.open(MANIFEST).is_err();
        members[member].space.has_discarded = is_missing;
        members[member].silently_corrupt = is_missing;
        return;
    }
    let last = repair::history(&disk)
        .into_iter()
        .rfind(|record| record.damage.component == Component::DataFile);
    if last.is_some_and(|record| record.state == State::Repaired) && disk.open(SET_ASIDE).is_ok() {
        members[member].silently_corrupt = false;
        keyspace_checker.borrow_mut().count("data files repaired");
    }
}

pub(super) fn begin_snapshot_search(world: &mut EtcdWorld, member: usize) {
    let step = if world.rng.one_in(1, 3) {
        RepairStep::Solicit(SnapshotSearch::default())
    } else {
        RepairStep::Request
    };
    schedule_repair_step(world, member, step);
}

fn schedule_repair_step(world: &mut EtcdWorld, member: usize, step: RepairStep) {
    let delay = world.rng.between(
        Duration::from_millis(1),
        SnapshotSearch::interval(world.plan.config.election_timeout) * 2,
    );
    world.clients.schedule(
        &mut world.time,
        delay,
        EtcdEvent::Repair {
            member,
            incarnation: world.members[member].incarnation,
            step: Box::new(step),
        },
    );
}

pub(super) fn on_repair_step(world: &mut EtcdWorld, member: usize, step: RepairStep) {
    let next = match step {
        RepairStep::Request => request_snapshot(world, member),
        RepairStep::Solicit(search) => solicit_snapshot(world, member, search),
        RepairStep::Receive(from, OutgoingSnapshot { meta, chunks }) => {
            let snapshot =
                Snapshot { position: meta.position, configuration: Configuration::default() };
            match world.process(member).store.machine_storage.receive(id(from), snapshot, &chunks) {
                Ok(sealed) => drop(repair_with(world, member, sealed)),
                Err(failure) => store::storage_failed(world, member, &failure),
            }
            None
        }
    };
    schedule_repair_step(world, member, next.unwrap_or(RepairStep::Request));
}

/// The reachable peers that have a data file.
fn snapshot_sources(
    members: &Members<Raft<EtcdStack>>,
    network: &Network,
    member: usize,
) -> Vec<NodeId> {
    let is_source = |&peer: &usize| {
        let has_file = members[peer]
            .process
            .as_ref()
            .is_some_and(|process| process.store.machine_storage.awaited.is_none());
        has_file
            && !members[peer].paused
            && network.can_send(member, peer)
            && network.can_send(peer, member)
    };
    (0..members.len()).filter(is_source).map(id).collect()
}

/// Any peer may respond, even with a snapshot that is too old.
fn request_snapshot(world: &mut EtcdWorld, member: usize) -> Option<RepairStep> {
    let sources = snapshot_sources(&world.members, &world.network, member);
    let source = member_index(*sources.get(world.rng.below(sources.len().max(1) as u64) as usize)?);
    let newest = world.process(source).store.machine_storage.newest();
    let snapshot =
        newest.map_err(|failure| store::storage_failed(world, source, &failure)).ok()??;
    Some(RepairStep::Receive(source, snapshot))
}

/// Returns `None` once an operator would have upgraded a peer.
fn solicit_snapshot(
    world: &mut EtcdWorld,
    member: usize,
    mut search: SnapshotSearch,
) -> Option<RepairStep> {
    let leader = world.process(member).protocol.consensus().core().leader();
    let action = search.end_round(
        &world.checker.borrow().protocol.newest().voters,
        &snapshot_sources(&world.members, &world.network, member),
        leader,
    );
    let action = if world.faults.is_active() { action } else { SearchAction::GiveUp };
    world
        .process(member)
        .protocol
        .consensus_mut()
        .core_mut()
        .solicit_snapshot(matches!(action, SearchAction::Solicit { .. }));
    if let SearchAction::Solicit { transfer_to: to @ Some(_) } = action {
        world.step(member, Input::TransferLeadership { to });
    }
    (action != SearchAction::GiveUp).then_some(RepairStep::Solicit(search))
}

/// Restarts a witness on a snapshot. Returns the snapshot if the member is not a witness.
pub(super) fn repair_with(
    world: &mut EtcdWorld,
    member: usize,
    sealed: SealedData,
) -> Option<SealedData> {
    let Some(awaited) = world.process(member).store.machine_storage.awaited.clone() else {
        return Some(sealed);
    };
    let position = sealed.position();
    if world.faults.is_active() && world.rng.one_in(1, 4) {
        world.members[member].disk.crash_after(1 + world.rng.below(8));
    }
    match awaited.install(sealed) {
        Ok(false) => return None,
        Ok(true) => {
            world.trace.record(world.time.now(), 28, || {
                format!("m{} replaced its data file with the snapshot at {position}", member + 1)
            });
            world.clients.keyspace_checker.borrow_mut().count("data files fetched");
            world.crash(member, false);
        }
        Err(error) => log_thread::disk_failed(world, member, &error),
    }
    world.checker.borrow_mut().on_snapshot_replaced(member, position.index);
    None
}

/// Corrupts all data files of the healed core but one, whose member has fallen behind and cannot be
/// elected.
pub(super) fn check_repair_from_one_copy(world: &mut EtcdWorld) {
    let Phase::Calm { core } = world.faults.phase.clone() else { return };
    let Some(leader) = world.members.agreed_leader(&world.checker, &core) else { return };
    let voters = world.checker.borrow().protocol.newest().voters.clone();
    let Some(&intact) =
        core.iter().find(|&&member| member != leader && voters.contains(&id(member)))
    else {
        return;
    };
    let paths = topology::matching(world.members.len(), |from, to| from == leader && to == intact);
    chaos::block(world, &paths);
    let calls = world.workload.probe(world.time.now());
    world.workload.call(&world.members, &mut world.rng, &mut world.time, leader, calls);
    if !world.run_until(world.time.now() + Duration::from_millis(100)) {
        return;
    }
    for &member in core.iter().filter(|&&member| member != intact) {
        let base = world.process(member).protocol.consensus().core().base();
        if base <= world.process(intact).protocol.consensus().core().last() {
            corrupt_data_file(world, member, true);
        }
    }
    chaos::unblock(&mut world.network, &mut world.trace, world.time.now(), &paths);
    for _ in 0..REPAIR_TIMEOUTS_MAX {
        if !world.run_until(world.time.now() + world.plan.liveness_timeout()) {
            return;
        }
        core.iter().for_each(|&member| world.update_corrupt(member));
        if core.iter().all(|&member| world.members[member].is_healthy())
            && world.members.agreed_leader(&world.checker, &core).is_some()
        {
            // A member may need the new leader's snapshot, and shows no progress while that is in
            // transit.
            if world.run_until(world.time.now() + Duration::from_millis(TRANSFER_MILLIS_MAX)) {
                liveness::await_convergence(world, &core);
            }
            return;
        }
    }
    let roles: Vec<String> = core.iter().map(|&member| world.checker.describe(member)).collect();
    world.violate(
        Invariant::Liveness,
        format!("m{} did not repair the other members: {}", intact + 1, roles.join("; ")),
    );
}
