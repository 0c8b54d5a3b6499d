//! The episodes in which the store is copied, fills up, or stops serving objects.

use super::episodes::run_up_to;
use crate::model::{INTERVAL, MINUTE, SECOND, Store, World};
use archivist::Event;

/// Copies the listed objects in a random order, while the members write. The manifest is read at
/// any time, or never.
pub fn copy_archive(world: &mut World) {
    let earlier_manifest = world.store.manifest.clone();
    run_up_to(world, MINUTE);
    let state = world.latest_state();
    let times = world.now_ms - 5 * INTERVAL..=world.now_ms - 4 * INTERVAL;
    let retains_times = world.store.manifest.as_ref().unwrap().retention_ms() >= 2 * MINUTE;
    let has_times = retains_times
        && !world.oracle.is_tampered
        && world.restorable_percent(times.clone()) == 100;

    let mut copy = Store::default();
    let mut names: Vec<String> = world.store.objects.keys().cloned().collect();
    while !names.is_empty() {
        let name = names.swap_remove(world.rng.below(names.len() as u64) as usize);
        copy.objects.extend(world.store.objects.get(&name).cloned().map(|object| (name, object)));
        run_up_to(world, SECOND / 2);
    }
    run_up_to(world, 3 * MINUTE);

    let Some(state) = state.filter(|_| !world.oracle.is_tampered) else { return };
    let last_written_ms = copy.catalog().unwrap().runs().last().unwrap().last().end.time_ms;
    for manifest in [earlier_manifest, world.store.manifest.clone(), None] {
        let previous = manifest.as_ref().and_then(|manifest| manifest.head());
        let copy = Store { manifest, ..copy.clone() };

        // The successor of a manifest's head does not count, because it may not be committed.
        let is_one_behind = previous
            .is_some_and(|head| copy.catalog().unwrap().runs().last().unwrap().last() == head);
        if !is_one_behind {
            let percent = world.check_copy(copy, state, times.clone());
            assert!(
                percent == 100 || !has_times || last_written_ms < *times.end(),
                "a copy lacks a time"
            );
        }
    }
}

/// The members restart while they delete from the full archive, perhaps with a shorter retention
/// that an operator applies. Every other archive rejects even notes. Only a correct clock then
/// shows that the deleted objects have expired.
pub fn fill(world: &mut World) {
    world.clusters[0].write_pause_ms = Some(SECOND);
    let events = world.events.len();
    let was_intact =
        !world.oracle.is_tampered && world.store.catalog().unwrap().missing_objects().is_empty();
    world.store.capacity = Some(world.store.objects.len());
    world.store.rejects_writes =
        world.store.objects.len().is_multiple_of(2) && world.config.clock_error_ms == 0;
    run_up_to(world, 5 * MINUTE);

    let is_complete = world.store.catalog().unwrap().missing_objects().is_empty();
    let must_record = was_intact && !world.store.rejects_writes;
    assert!(is_complete || !must_record || world.oracle.is_tampered, "deletions are not recorded");

    let is_shortened = world.rng.one_in(1, 2);
    for node in world.members() {
        world.set_retention(
            node,
            if is_shortened { 40 * SECOND } else { world.nodes[node].retention_ms },
        );
    }
    world.run(3 * MINUTE);
    world.shorten_retention();
    world.heal();
    world.run(2 * MINUTE);

    let is_reported = world.events[events..].iter().any(|event| matches!(event, Event::Lost(_)));
    assert!(
        !is_reported || !was_intact || world.oracle.is_tampered,
        "deletions are reported as damage"
    );
}

/// Every object becomes unreadable at once, as under a lifecycle rule.
pub fn move_to_cold_storage(world: &mut World) {
    let mut was_red = vec![false; world.config.members];
    for _ in 0..3 * MINUTE / SECOND {
        world.store.unreadable.extend(world.store.objects.keys().cloned());
        world.run(SECOND);
        world.members().for_each(|node| was_red[node] |= !world.is_green(node));
    }
    assert!(was_red.iter().all(|was_red| *was_red), "green but not readable: {was_red:?}");
}
