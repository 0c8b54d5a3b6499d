//! The faults. An episode calls an operator only where the manual requires one.

use super::{pick, storage};
use crate::model::{DAY, INTERVAL, Link, MINUTE, Role, SECOND, World};
use archivist::Failure;

#[derive(Clone, Copy, Debug)]
pub enum Episode {
    Faults,
    FastClock,
    Retention,
    Copy,
    EmptyCluster,
    Recovery,
    OnlineRestore,
    Replacement,
    DeletedObject,
    Vanished,
    RolledBack,
    SlowUploads,
    Idle,
    CopiedArchive,
    FullArchive,
    RepeatedRestores,
    ColdStorage,
}

pub const ALL: [Episode; 22] = {
    use Episode::*;
    [
        Faults,
        Faults,
        Faults,
        Faults,
        Faults,
        FastClock,
        Retention,
        Copy,
        Copy,
        EmptyCluster,
        Recovery,
        OnlineRestore,
        Replacement,
        DeletedObject,
        Vanished,
        RolledBack,
        SlowUploads,
        Idle,
        CopiedArchive,
        FullArchive,
        RepeatedRestores,
        ColdStorage,
    ]
};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Clock(i64),
    Lag(u64),
    Pause,
    Crash,
    Reboot,
    Stop,
    Resume,
    Link(Link),
    Election,
    QuorumLoss,
    Full,
    Writes(Option<u64>),
}

const WRITE_PAUSES: [Option<u64>; 4] = [None, Some(20 * SECOND), Some(SECOND), Some(SECOND / 2)];

/// The members race for the empty archive.
pub fn begin(world: &mut World) {
    world.heal();
    if world.rng.one_in(1, 4) {
        world.run(SECOND);
        world.clusters[0].write(world.rng.next_u64(), world.now_ms);
        inject_faults(world, 3);
    }
    world.converge();
}

impl Episode {
    pub fn run(self, world: &mut World) {
        let node = pick_node(world);
        world.clusters[0].write_pause_ms = pick(&mut world.rng, &WRITE_PAUSES);
        world.trace(format_args!(
            "== {self:?} m{node}, writes {:?}",
            world.clusters[0].write_pause_ms
        ));
        run_up_to(world, 2 * INTERVAL);

        match self {
            Episode::Faults => inject_faults(world, 10),
            Episode::FastClock => fast_clock(world, node),
            Episode::Retention => change_retention(world, node),
            Episode::Copy => copy(world, node),
            Episode::EmptyCluster => {
                let empty = world.add_cluster(Role::EmptyAtSameAddresses, node);
                world.crash_all();
                world.start_cluster(empty, Some(SECOND / 4));
                world.run(2 * MINUTE);
                world.stop_cluster(empty);
            }
            Episode::Recovery => {
                world.nodes[node].lag_ms = world.rng.below(MINUTE);
                run_up_to(world, MINUTE);
                world.recover_from(node);
                restart_with_faults(world);
            }
            Episode::OnlineRestore => {
                world.restore_online();
                restart_with_faults(world);
            }
            Episode::Replacement => {
                world.replace(node);
                restart_with_faults(world);
            }
            Episode::DeletedObject => delete_object(world),
            Episode::Vanished => vanish(world, node),
            Episode::RolledBack => roll_back(world, node),
            Episode::SlowUploads => slow_uploads(world),
            Episode::Idle => {
                world.clusters[0].write_pause_ms = None;
                run_up_to(world, 5 * MINUTE);
                if world.rng.one_in(1, 2) { copy(world, node) } else { inject_faults(world, 4) }
            }
            Episode::CopiedArchive => storage::copy_archive(world),
            Episode::FullArchive => storage::fill(world),
            Episode::RepeatedRestores => {
                for _ in 0..2 {
                    world.nodes[node].lag_ms = world.rng.below(MINUTE);
                    world.run(MINUTE);
                    world.recover_from(node);
                    world.heal();
                    run_up_to(world, 2 * MINUTE);
                }
            }
            Episode::ColdStorage => storage::move_to_cold_storage(world),
        }
    }
}

fn restart_with_faults(world: &mut World) {
    world.members().for_each(|node| world.start(node));
    run_up_to(world, MINUTE);
    let count = world.rng.below(4);
    inject_faults(world, count);
}

fn inject_faults(world: &mut World, count: u64) {
    // A step also shifts the labels since the last upload, which the earlier faults may have
    // delayed.
    let since_ms = world.now_ms;
    let mut clock_errors = Vec::new();
    for _ in 0..count {
        let fault = pick_fault(world);
        let node = pick_node(world);
        let nodes = if world.rng.one_in(1, 4) { world.members() } else { node..node + 1 };
        world.trace(format_args!("== {fault:?} on {nodes:?}"));
        nodes.for_each(|node| inject(world, node, fault));

        if let Fault::Clock(error_ms) = fault {
            clock_errors.push(error_ms);
            world.oracle.has_hidden_clock_error = !world.config.store_has_clock;
        }
        let pause_ms_max = pick(&mut world.rng, &[SECOND, INTERVAL, MINUTE]);
        run_up_to(world, pause_ms_max);
    }

    // A member that loses the lease or exits with a wrong clock never records the correction.
    for error_ms in clock_errors {
        record_clock_error(world, since_ms, error_ms, !world.config.store_has_clock);
    }
}

fn pick_fault(world: &mut World) -> Fault {
    let rng = &mut world.rng;
    match rng.below(19) {
        0 | 1 => Fault::Clock(
            pick(rng, &[5 * SECOND, MINUTE, 30 * DAY]).cast_signed() * pick(rng, &[-1, 1]),
        ),
        2 | 3 => Fault::Lag(pick(rng, &[SECOND / 2, 3 * SECOND, 20 * SECOND, 70 * SECOND])),
        4 => Fault::Pause,
        5 => Fault::Crash,
        6 => Fault::Reboot,
        7 => Fault::Stop,
        8 => Fault::Link(Link::Slow(pick(rng, &[2 * SECOND, 15 * SECOND]))),
        9 => Fault::Link(Link::Flaky),
        10 => Fault::Link(Link::Down),
        11 => Fault::Election,
        12 => Fault::QuorumLoss,
        13 => Fault::Full,
        14 => Fault::Writes(pick(rng, &WRITE_PAUSES)),
        _ => Fault::Resume,
    }
}

fn inject(world: &mut World, node: usize, fault: Fault) {
    match fault {
        Fault::Clock(error_ms) => world.nodes[node].clock_error_ms = error_ms,
        Fault::Lag(lag_ms) => world.nodes[node].lag_ms = lag_ms,
        Fault::Pause => world.nodes[node].is_paused = true,
        Fault::Crash => world.crash(node),
        Fault::Reboot => world.reboot(node),
        Fault::Stop => world.stop(node),
        Fault::Link(link) => world.nodes[node].link = link,
        Fault::Election => world.clusters[0].elect(world.now_ms),
        Fault::QuorumLoss => world.clusters[0].has_quorum = false,
        Fault::Full => world.store.capacity = Some(world.store.objects.len()),
        Fault::Writes(pause_ms) => world.clusters[0].write_pause_ms = pause_ms,
        Fault::Resume => {
            world.clusters[0].has_quorum = true;
            world.nodes[node].is_paused = false;
            world.nodes[node].link = Link::Working;
            world.start(node);
        }
    }
}

/// The member's own correction must suffice, even if the store has no clock.
fn fast_clock(world: &mut World, node: usize) {
    let since_ms = world.now_ms;
    let error_ms = pick(&mut world.rng, &[5 * SECOND, MINUTE, 30 * DAY]).cast_signed();
    world.trace(format_args!("== the clock steps by {error_ms}"));
    world.oracle.has_hidden_clock_error = !world.config.store_has_clock;
    world.nodes[node].clock_error_ms = error_ms;
    run_up_to(world, 2 * MINUTE);

    world.heal();
    world.run(INTERVAL);
    record_clock_error(world, since_ms, error_ms, false);
}

fn record_clock_error(world: &mut World, since_ms: u64, error_ms: i64, is_unknowable: bool) {
    // A step forward that is never corrected makes an earlier correction look like the error.
    if is_unknowable && error_ms > 0 {
        world.oracle.unknowable.extend_from_slice(&world.oracle.misread);
    }

    for shift_ms in [0, error_ms] {
        let times = (since_ms - INTERVAL).saturating_add_signed(shift_ms)
            ..=(world.now_ms + INTERVAL).saturating_add_signed(shift_ms);
        world.oracle.unknowable.extend(is_unknowable.then(|| times.clone()));
        world.oracle.misread.push(times);
    }

    // The jump from a slow clock to another member's looks like a pause of the cluster.
    world
        .oracle
        .unknowable
        .extend(is_unknowable.then(|| since_ms.saturating_add_signed(error_ms)..=since_ms));
    world.oracle.has_hidden_clock_error = false;
}

fn change_retention(world: &mut World, node: usize) {
    let retention_ms = pick(&mut world.rng, &[40 * SECOND, 40 * SECOND, 6 * MINUTE]);
    world.set_retention(node, retention_ms);
    if world.rng.one_in(1, 2) {
        world.members().filter(|other| *other != node).for_each(|other| world.stop(other));
    }
    run_up_to(world, 3 * MINUTE);
    if world.rng.one_in(1, 4) {
        world.shorten_retention();
    }
}

fn copy(world: &mut World, source: usize) {
    let role = pick(
        &mut world.rng,
        &[Role::CopyElsewhere, Role::CopyAtSameAddresses, Role::CopyAtSameAddresses],
    );
    let copy = world.add_cluster(role, source);
    let write_pause_ms = pick(&mut world.rng, &WRITE_PAUSES);
    let is_partitioned = world.rng.one_in(1, 2);
    run_up_to(world, 2 * INTERVAL);

    world.trace(format_args!(
        "== {role:?}, writes {write_pause_ms:?}, production is partitioned: {is_partitioned}"
    ));
    if is_partitioned {
        world.set_links(Link::Down);
    }
    world.start_cluster(copy, write_pause_ms);
    run_up_to(world, 100 * SECOND);
    world.set_links(Link::Working);
    run_up_to(world, MINUTE);
    world.converge();

    // The copy has seen its original run, so it leaves the archive alone from now on.
    if world.rng.one_in(1, 2) {
        world.crash_all();
        world.reboot(copy);
        world.start(copy);
        world.run(MINUTE);
        assert_ne!(
            world.holder, copy,
            "another cluster takes the archive after its original has stopped"
        );
    }
    world.stop_cluster(copy);
}

fn delete_object(world: &mut World) {
    let names: Vec<&String> = world.store.objects.keys().collect();
    let name = pick(&mut world.rng, &names).clone();
    world.trace(format_args!("== {name} is deleted"));
    world.store.objects.remove(&name);
    world.oracle.accept_loss();

    world.run(3 * MINUTE);
    if !world.store.catalog().unwrap().missing_objects().is_empty() {
        assert_eq!(world.failure(world.holder), Some(Failure::Damaged), "a loss is not reported");
    }
    world.repair(world.holder);
}

fn vanish(world: &mut World, node: usize) {
    wait_for_idle_store(world);
    let store = world.store.clone();
    world.oracle.is_tampered = true;
    world.store.manifest = None;
    if world.rng.one_in(1, 2) {
        world.store.objects.clear();
    }
    if world.rng.one_in(1, 2) {
        world.members().for_each(|node| world.reboot(node));
        world.heal();
    }

    world.run(MINUTE);
    assert_eq!(world.failure(node), Some(Failure::Vanished), "a loss is not reported");
    if world.rng.one_in(1, 2) {
        world.store = store;
    } else {
        world.oracle.accept_loss();
        world.repair(node);
    }
}

fn roll_back(world: &mut World, node: usize) {
    let store = world.store.clone();
    run_up_to(world, 3 * MINUTE);
    wait_for_idle_store(world);
    let has_objects = world.rng.one_in(1, 2);
    world.trace(format_args!("== rollback, with objects: {has_objects}"));
    world.store.manifest = store.manifest;
    if has_objects {
        world.store.objects = store.objects;
    }
    world.oracle.accept_loss();

    world.heal();
    for _ in 0..2 {
        world.run(MINUTE);
        world.repair(node);
    }
}

fn slow_uploads(world: &mut World) {
    // The uploads must keep up with the writes.
    world.clusters[0].write_pause_ms =
        world.clusters[0].write_pause_ms.map(|pause_ms| pause_ms.max(3 * SECOND));
    let before = world.counts;
    for node in world.members() {
        world.nodes[node].link =
            Link::Slow(pick(&mut world.rng, &[6 * SECOND, 12 * SECOND, 20 * SECOND]));
    }
    world.run(5 * MINUTE);

    let started = world.counts.bases_started - before.bases_started;
    let recorded = world.counts.bases_recorded - before.bases_recorded;
    assert!(
        recorded > 0 && started <= recorded + 2,
        "base snapshots are wasted: {recorded} of {started} are recorded"
    );
}

fn wait_for_idle_store(world: &mut World) {
    while !world.operations.is_empty() {
        world.run(SECOND);
    }
}

/// Prefers the holder.
fn pick_node(world: &mut World) -> usize {
    let any = world.rng.below(world.config.members as u64) as usize;
    pick(&mut world.rng, &[world.holder, any])
}

pub fn run_up_to(world: &mut World, duration_ms: u64) {
    let duration_ms = world.rng.below(duration_ms);
    world.run(duration_ms);
}
