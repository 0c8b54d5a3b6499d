//! Archives of version 0.2.0, whose uploader is modeled here: it continues the newest segment in
//! `log/`, and ignores the manifest.

use crate::model::{Config, DAY, INTERVAL, LOCATION, MINUTE, Object, SECOND, START, World};
use archivist::{
    BaseName, Mark, Moment, Origin, PartName, Segment, SegmentFormat, SegmentName, TimeError,
};

const ARCHIVE: u64 = 0xa7c;
const ROUND_MS: u64 = 4 * SECOND;
/// A time after the first base snapshot.
const RESTORABLE_MS: u64 = START + 2 * INTERVAL;

#[test]
fn legacy_archive_restores_whole() {
    assert_complete(&legacy_world());
}

#[test]
fn upgrade_leaves_no_gap() {
    let mut world = legacy_world();
    world.converge();

    assert_complete(&world);
    assert_eq!(world.store.catalog().unwrap().ranges().len(), 1);
}

#[test]
fn both_versions_upload_side_by_side() {
    let mut world = legacy_world();
    for node in [0, 1] {
        world.start(node);
        for _ in 0..10 {
            run_legacy(&mut world, ROUND_MS, 0);
            assert_complete(&world);
        }
    }

    world.converge();
    assert_complete(&world);
    assert_eq!(world.store.catalog().unwrap().ranges().len(), 1);
}

#[test]
fn rollback_and_second_upgrade_lose_nothing() {
    for is_compacted in [false, true] {
        let mut world = legacy_world();
        world.converge();
        world.crash_all();
        run_legacy(&mut world, 2 * MINUTE, 0);
        assert_complete(&world);
        assert_eq!(world.latest_state(), Some(world.clusters[0].last().state));

        let upgraded_ms = world.now_ms;
        for node in world.nodes.iter_mut().filter(|_| is_compacted) {
            node.compacted = node.applied - 1;
        }
        world.converge();
        assert!(world.has_states(RESTORABLE_MS..=upgraded_ms));
        assert_eq!(world.restorable_percent(upgraded_ms - MINUTE..=upgraded_ms), 100);
        assert!(is_compacted || world.has_states(upgraded_ms..=world.now_ms - INTERVAL));
    }
}

#[test]
fn legacy_objects_expire_after_the_retention() {
    let mut world = legacy_world();
    world.converge();
    world.run(world.config.retention_ms - MINUTE);
    assert_complete(&world);

    world.run(world.config.retention_ms);
    assert!(
        world
            .store
            .objects
            .keys()
            .all(|name| !name.starts_with("log/") && !name.starts_with("base/"))
    );
    assert_eq!(world.store.catalog().unwrap().missing_objects(), []);
}

#[test]
fn late_legacy_segment_after_retention_is_no_gap() {
    let mut world = legacy_world();
    let late = SegmentName { id: 1, ..segments(&world)[3] };
    let head = segments(&world).pop().unwrap().to_string();
    world.store.objects.retain(|name, _| *name == head);
    world.oracle.accept_loss();
    upload(&mut world, 0, true);
    run_legacy(&mut world, MINUTE, 0);
    world.store.objects.insert(late.to_string(), Object::Segment(Segment::default()));

    let catalog = world.store.catalog().unwrap();
    assert_eq!(catalog.missing_objects(), []);
    assert_eq!(
        catalog.ranges().iter().map(|range| range.origin).collect::<Vec<_>>(),
        [Some(Origin::Start)]
    );
}

#[test]
fn legacy_fast_clock_fails_a_restore_by_time_until_the_upgrade() {
    let mut world = legacy_world();
    let step_ms = world.now_ms;
    world.oracle.has_hidden_clock_error = true;
    run_legacy(&mut world, ROUND_MS, DAY);
    run_legacy(&mut world, MINUTE, 0);
    let result = world.store.restore_time(&world.store.catalog().unwrap(), step_ms + MINUTE / 2);
    assert!(matches!(result, Err(TimeError::Unknown(..))), "{result:?}");

    let upgraded_ms = world.now_ms;
    world.oracle.has_hidden_clock_error = false;
    world.converge();
    assert!(world.has_states(RESTORABLE_MS..=world.now_ms - INTERVAL));
    assert_eq!(world.restorable_percent(upgraded_ms + SECOND..=world.now_ms - INTERVAL), 100);
}

#[test]
fn legacy_segment_from_the_future_fails_a_restore_by_time() {
    let mut world = legacy_world();
    let step_ms = world.now_ms;
    world.oracle.has_hidden_clock_error = true;
    run_legacy(&mut world, ROUND_MS, DAY);

    let result = world.store.restore_time(&world.store.catalog().unwrap(), step_ms + ROUND_MS);
    assert!(matches!(result, Err(TimeError::Unknown(..))), "{result:?}");
}

#[track_caller]
fn assert_complete(world: &World) {
    let times = RESTORABLE_MS..=world.now_ms - INTERVAL;
    assert!(world.has_states(times.clone()));
    assert_eq!(world.restorable_percent(times), 100);
    assert_eq!(world.store.catalog().unwrap().missing_objects(), []);
}

fn legacy_world() -> World {
    let mut world = World::new(Config { retention_ms: 10 * MINUTE, ..Config::default() }, 1);
    world.run(INTERVAL);
    upload(&mut world, 0, false);
    upload(&mut world, 0, true);
    run_legacy(&mut world, MINUTE, 0);
    world
}

/// The members without a process run the earlier version.
fn run_legacy(world: &mut World, duration_ms: u64, ahead_ms: u64) {
    for _ in 0..duration_ms / ROUND_MS {
        world.run(ROUND_MS);
        upload(world, ahead_ms, false);
    }
    for node in world.members().filter(|node| world.processes[*node].is_none()) {
        world.nodes[node].memory = format!("{LOCATION:x} {ARCHIVE:x} 0\n");
        world.nodes[node].applied = world.clusters[0].log.len() - 1;
    }
}

fn upload(world: &mut World, ahead_ms: u64, has_base: bool) {
    let head = segments(world).pop();
    let label = |time_ms: u64| head.map_or(0, |head| head.end.time_ms).max(time_ms + ahead_ms);
    let last = world.clusters[0].last();
    let end = Moment { time_ms: label(world.now_ms), point: last.point };
    if has_base {
        let base = BaseName {
            id: end.time_ms,
            moment: end,
            position: last.entry.position,
            is_legacy: true,
        };
        world.store.objects.insert(
            PartName { base, number: 0, is_last: true }.to_string(),
            Object::Part(last.state),
        );
    }

    let mut segment = Segment::default();
    for commit in world.clusters[0]
        .log
        .iter()
        .filter(|commit| head.is_some_and(|head| commit.entry.position > head.last))
    {
        let moment = Moment { time_ms: label(commit.time_ms), point: commit.point };
        segment.marks.push(Mark {
            position: commit.entry.position,
            moment,
            earliest_ms: moment.time_ms,
        });
        segment.entries.push(commit.entry.clone());
    }

    let name = SegmentName {
        sequence: head.map_or(0, |head| head.sequence + 1),
        last: last.entry.position,
        last_checksum: crc32c::crc32c(&last.entry.data),
        id: world.rng.next_u64(),
        parent: head.map_or(0, |head| head.id),
        archive: ARCHIVE,
        timeline: 0,
        end,
        written_ms: label(last.time_ms),
        base_id: if has_base { end.time_ms } else { head.map_or(0, |head| head.base_id) },
        has_hash: false,
        product: world.config.product,
        format: SegmentFormat::Legacy { bytes_until_base: 1 << 30 },
    };
    world.store.objects.insert(name.to_string(), Object::Segment(segment));
}

fn segments(world: &World) -> Vec<SegmentName> {
    world
        .store
        .objects
        .keys()
        .filter_map(|name| SegmentName::parse(name))
        .filter(SegmentName::is_legacy)
        .collect()
}
