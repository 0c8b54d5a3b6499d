//! Runs random episodes of faults. After each, the backup must become green and restorable again.
//!
//! `QUORATE_BACKUP_SEEDS` sets the number of seeds, and `QUORATE_BACKUP_FIRST_SEED` the first.
//!
//! The test runs the members' decisions on a model of the log and of the store, with clock steps,
//! lag, crashes, idle clusters, copies of the cluster, repeated recoveries, and slow, failed and
//! late requests. The archive is copied at any moment, fills up, or becomes unreadable.

mod episodes;
mod storage;

use crate::model::{Config, DAY, INTERVAL, MINUTE, START, World};
use archivist::{Event, Product, SegmentName};
use consensus::Rng;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

const SEEDS: u64 = 80;
const EPISODES: usize = 4;

/// Events that the seeds must reach, or the invariants would hold trivially.
const COVERED: [&str; 6] = ["Gap", "Recovery", "Shrank", "Lost", "Expired", "KeepsRetention"];

#[test]
fn backup_survives_random_faults() {
    let setting = |name, default: u64| {
        std::env::var(name).map_or(default, |value| value.parse().expect(name))
    };
    let first = setting("QUORATE_BACKUP_FIRST_SEED", 0);
    let seeds = setting("QUORATE_BACKUP_SEEDS", SEEDS);

    let mut covered = BTreeSet::new();
    let mut failed = Vec::new();
    for seed in first..first + seeds {
        match catch_unwind(|| format!("{:?}", simulate(seed))) {
            Ok(events) => {
                covered.extend(COVERED.into_iter().filter(|event| events.contains(event)))
            }
            Err(_) => failed.push(seed),
        }
    }
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    assert!(seeds < SEEDS || covered.len() == COVERED.len(), "{covered:?}");
}

/// These need exact interleavings: a takeover from a wrong clock, a lost update, the rival of a
/// deleted segment, slow members with finished base snapshots, and a late segment of a deleted
/// archive.
#[test]
fn seeds_that_have_found_a_bug_pass() {
    for seed in [
        155_250_977,
        155_251_663,
        155_251_782,
        155_252_927,
        155_252_521,
        448_770_687,
        1_725_621_722,
    ] {
        assert!(simulate(seed).contains(&Event::TookLease));
    }
}

fn simulate(seed: u64) -> Vec<Event> {
    let mut rng = Rng::new(seed);
    let mut config = Config {
        product: pick(&mut rng, &[Product::Etcd, Product::ZooKeeper]),
        members: pick(&mut rng, &[1, 2, 3, 3]),
        retention_ms: pick(&mut rng, &[2 * MINUTE, 4 * MINUTE]),
        read_entries_max: pick(&mut rng, &[16, 1000]),
        log_entries_max: pick(&mut rng, &[80, 1000]),
        has_conditional_writes: rng.one_in(2, 3),
        store_has_clock: rng.one_in(2, 3),
        clock_error_ms: 0,
    };
    if config.store_has_clock && config.members > 1 && rng.one_in(1, 4) {
        config.clock_error_ms = pick(&mut rng, &[-1, 1]) * DAY.cast_signed();
    }

    let mut world = World::new(config, rng.next_u64());
    world.trace(format_args!("{config:?}"));

    let mut episode = None;
    let result = catch_unwind(AssertUnwindSafe(|| {
        episodes::begin(&mut world);
        for _ in 0..EPISODES {
            episode.insert(pick(&mut rng, &episodes::ALL)).run(&mut world);
            world.converge();
            check_calm_stretch(&mut world);
        }
        if rng.one_in(1, 4) {
            check_garbage_is_deleted(&mut world);
        }
    }));
    if let Err(panic) = result {
        println!("seed {seed} fails at {} in {episode:?}", world.now_ms - START);
        resume_unwind(panic);
    }
    world.events
}

fn check_calm_stretch(world: &mut World) {
    let times = world.now_ms..=world.now_ms + INTERVAL;
    world.run(5 * INTERVAL / 2);

    let is_misread = world
        .oracle
        .misread
        .iter()
        .any(|it| it.start() <= times.end() && times.start() <= it.end());
    if !is_misread && !world.oracle.is_tampered && !world.wrong_clock_needs_lease() {
        assert_eq!(world.restorable_percent(times), 100, "a time without faults is not restorable");
    }
}

fn check_garbage_is_deleted(world: &mut World) {
    let names: Vec<String> = world.store.objects.keys().cloned().collect();
    world.run(2 * world.store.manifest.as_ref().unwrap().retention_ms() + 3 * MINUTE);

    // The first segment of a member that lost the race for a new archive cannot be told from
    // another cluster's.
    let archive = world.store.head().unwrap().archive;
    for name in names
        .iter()
        .filter(|name| SegmentName::parse(name).is_none_or(|segment| segment.archive == archive))
    {
        assert!(!world.store.objects.contains_key(name), "garbage remains: {name}");
    }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}
