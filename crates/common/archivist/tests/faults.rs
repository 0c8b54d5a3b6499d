//! One fault at a time. The model's invariants apply in addition to the assertions.

use crate::model::{Config, DAY, INTERVAL, Link, MINUTE, Role, SECOND, World};
use archivist::{Event, Failure, Origin, Product, Segment, SegmentName, SegmentReader, TimeError};
use consensus::Entry;

fn origins(world: &World) -> Vec<Origin> {
    world.store.catalog().unwrap().ranges().iter().map(|range| range.origin.unwrap()).collect()
}

#[test]
fn lagging_holder_reports_its_lag_and_loses_the_lease() {
    let mut world = World::running(Config::default());
    let start_ms = world.now_ms;
    let lagging = world.holder;
    world.nodes[lagging].lag_ms = 68 * SECOND;
    world.run(MINUTE);

    assert_ne!(world.holder, lagging);
    assert!(world.lag_ms(lagging) > 50 * SECOND);
    assert_eq!(world.restorable_percent(start_ms..=world.now_ms - INTERVAL), 100);
}

#[test]
fn write_under_a_fast_clock_does_not_affect_other_times() {
    for (store_has_clock, restarts) in [(true, false), (true, true), (false, false), (false, true)]
    {
        let mut world = World::running(Config { members: 1, store_has_clock, ..Config::default() });
        let step_ms = world.now_ms;
        world.oracle.has_hidden_clock_error = true;
        world.nodes[0].clock_error_ms = DAY.cast_signed();
        if restarts {
            world.crash(0);
            world.start(0);
        }
        world.run(2 * INTERVAL);
        world.converge();

        assert_eq!(world.restorable_percent(step_ms - 2 * INTERVAL..=step_ms - INTERVAL), 100);
        assert_eq!(world.restorable_percent(step_ms + 3 * INTERVAL..=world.now_ms - INTERVAL), 100);
    }
}

#[test]
fn takeover_from_a_slow_clock_claims_no_earlier_time() {
    let mut world = World::running(Config { store_has_clock: false, ..Config::default() });
    let step_ms = world.now_ms;
    world.nodes[world.holder].clock_error_ms = -DAY.cast_signed();
    world.run(2 * INTERVAL);
    world.crash(world.holder);
    world.converge();

    // The step back may have been a correction, so the operator has to confirm the only candidate.
    let result = world.store.restore_time(&world.store.catalog().unwrap(), step_ms - INTERVAL);
    assert!(
        matches!(&result, Err(TimeError::Ambiguous(states)) if states.len() == 1),
        "{result:?}"
    );
}

#[test]
fn wrong_clock_is_reported_and_deletes_nothing() {
    let mut world = World::running(Config { members: 1, ..Config::default() });
    let start_ms = world.now_ms;
    world.nodes[0].clock_error_ms = 30 * DAY.cast_signed();
    world.run(4 * MINUTE);

    assert!(matches!(world.failure(0), Some(Failure::ClockSkew(_))));
    assert!(world.has_states(start_ms..=world.now_ms - INTERVAL));
}

#[test]
fn shorter_retention_waits_for_an_operator_and_its_deletions_are_reported() {
    let mut world = World::running(Config { retention_ms: 10 * MINUTE, ..Config::default() });
    let times = world.now_ms..=world.now_ms + INTERVAL;
    world.crash_all();
    world.set_retention(0, MINUTE);
    world.run(5 * MINUTE);
    assert!(world.has_states(times.clone()));
    assert!(world.events.contains(&Event::KeepsRetention { retention_ms: 10 * MINUTE }));

    world.shorten_retention();
    world.run(MINUTE);
    assert!(!world.has_states(times));
    assert!(
        world
            .events
            .iter()
            .any(|event| matches!(event, Event::Expired { retention_ms: MINUTE, .. }))
    );
}

#[test]
fn rehearsal_leaves_the_archive_of_an_idle_original_alone() {
    for role in [Role::CopyElsewhere, Role::CopyAtSameAddresses] {
        let mut world = World::running(Config::default());
        world.clusters[0].write_pause_ms = None;
        let copy = world.add_cluster(role, 0);
        world.start_cluster(copy, Some(SECOND));
        world.run(MINUTE);
        world.crash_all();
        world.run(5 * MINUTE);

        assert_eq!(world.failure(copy), Some(Failure::OtherHistory));
        assert_eq!(world.latest_state(), Some(world.clusters[0].last().state));
    }
}

/// An idle copy writes no entry by which the original could recognize it. An old one is behind the
/// original's log.
#[test]
fn original_takes_the_archive_back_from_a_copy() {
    for product in [Product::Etcd, Product::ZooKeeper] {
        for (age_ms, write_pause_ms) in [(0, None), (2 * MINUTE, None), (0, Some(SECOND))] {
            let mut world = World::running(Config { product, ..Config::default() });
            let copy = world.add_cluster(Role::CopyAtSameAddresses, 0);
            world.run(age_ms);
            let partitioned_ms = world.now_ms;
            world.set_links(Link::Down);
            world.start_cluster(copy, write_pause_ms);
            world.run(2 * MINUTE);
            assert_eq!(world.holder, copy);

            world.converge();
            assert_ne!(world.holder, copy);
            assert!(world.restorable_percent(partitioned_ms..=world.now_ms) > 0);
        }
    }
}

#[test]
fn idle_original_takes_the_lease_back_from_an_idle_copy() {
    let mut world = World::running(Config { retention_ms: DAY, ..Config::default() });
    world.clusters[0].write_pause_ms = None;
    world.run(INTERVAL);
    let copy = world.add_cluster(Role::CopyAtSameAddresses, 0);
    world.set_links(Link::Down);
    world.start_cluster(copy, None);
    world.run(MINUTE);
    assert_eq!(world.holder, copy);

    world.set_links(Link::Working);
    world.run(INTERVAL);
    assert_ne!(world.holder, copy);
}

#[test]
fn lag_continues_until_a_new_timeline_has_a_base_snapshot() {
    let mut world = World::running(Config { members: 1, ..Config::default() });
    world.restore_online();
    world.set_links(Link::Slow(2 * SECOND));
    while world.store.head().unwrap().timeline == 1 {
        world.run(SECOND);
    }

    assert!(!world.is_green(0));
}

#[test]
fn empty_cluster_is_rejected_even_if_it_overtakes_the_archive_between_two_reads() {
    let mut world = World::running(Config::default());
    let empty = world.add_cluster(Role::EmptyAtSameAddresses, 0);
    world.crash_all();
    world.start_cluster(empty, Some(SECOND / 10));
    world.run(MINUTE);

    assert_eq!(world.failure(empty), Some(Failure::OtherHistory));
}

#[test]
fn empty_cluster_stays_rejected_after_it_has_replaced_its_member() {
    let mut world = World::running(Config::default());
    let empty = world.add_cluster(Role::EmptyAtSameAddresses, 0);
    world.crash_all();
    world.start_cluster(empty, Some(SECOND / 10));
    world.run(2 * MINUTE);

    world.replace(empty);
    world.start(empty);
    world.run(2 * MINUTE);
    assert_eq!(world.failure(empty), Some(Failure::OtherHistory));
}

#[test]
fn empty_cluster_is_rejected_even_if_it_restarts_before_it_reaches_the_archive() {
    let mut world = World::running(Config::default());
    let empty = world.add_cluster(Role::EmptyAtSameAddresses, 0);
    world.crash_all();
    world.start_cluster(empty, Some(SECOND));
    world.run(3 * SECOND);

    world.crash(empty);
    world.start(empty);
    world.run(2 * MINUTE);
    assert_eq!(world.failure(empty), Some(Failure::OtherHistory));
}

#[test]
fn restarted_member_repeats_its_base_snapshot_at_once() {
    let mut world = World::running(Config { members: 1, ..Config::default() });
    let started = world.counts.bases_started;
    let generation = world.request_base();
    while world.counts.bases_started == started {
        world.run(SECOND / 10);
    }

    world.crash(0);
    world.start(0);
    world.run(2 * INTERVAL);
    assert!(world.store.manifest.as_ref().unwrap().base_since(generation).is_some());
}

#[test]
fn member_takes_over_as_soon_as_an_election_has_ended() {
    let mut world = World::running(Config::default());
    world.clusters[0].write_pause_ms = Some(SECOND / 10);
    let head = world.store.head();
    while world.store.head() == head {
        world.run(SECOND / 10);
    }

    let failed = world.holder;
    world.crash(failed);
    world.run(6 * SECOND);
    world.clusters[0].has_quorum = false;
    world.run(5 * SECOND);
    world.clusters[0].has_quorum = true;
    world.run(2 * SECOND);
    assert_ne!(world.holder, failed);
}

#[test]
fn cluster_restored_from_an_older_snapshot_continues_at_the_same_addresses() {
    let mut world = World::running(Config::default());
    world.crash(0);
    world.run(MINUTE);
    world.recover_from(0);
    world.reboot(0);
    world.nodes[0].memory.clear();
    world.converge();

    assert_eq!(origins(&world), [Origin::Start, Origin::Recovery]);
}

#[test]
fn member_without_a_leader_reports_the_writes_that_it_may_miss() {
    let mut world = World::running(Config { members: 1, ..Config::default() });
    world.clusters[0].has_quorum = false;
    world.run(MINUTE);

    assert!(world.lag_ms(0) >= MINUTE - SECOND);
}

#[test]
fn time_is_rejected_if_the_next_leader_dates_its_first_write_earlier() {
    struct Dated<R>(R, u64);

    impl<R: SegmentReader> SegmentReader for Dated<R> {
        type Error = R::Error;

        fn read(&mut self, name: &SegmentName) -> Result<Segment, R::Error> {
            self.0.read(name)
        }

        fn now_ms(&self) -> u64 {
            self.0.now_ms()
        }

        fn time_ms(&self, _: &Entry) -> Option<u64> {
            Some(self.1)
        }
    }

    let mut world = World::running(Config { product: Product::ZooKeeper, ..Config::default() });
    world.clusters[0].write_pause_ms = None;
    world.run(INTERVAL);
    let elected_ms = world.now_ms;
    world.clusters[0].elect(elected_ms);
    world.converge();

    let catalog = world.store.catalog().unwrap();
    let select = |written_ms| {
        catalog.select_time(elected_ms - 2 * SECOND, &mut Dated(&world.store, written_ms))
    };
    assert!(select(elected_ms).is_ok());
    assert!(matches!(select(elected_ms - 5 * SECOND), Err(TimeError::Unknown(..))));
}

#[test]
fn member_from_before_a_reboot_keeps_the_times_of_its_peers() {
    let mut world = World::running(Config { members: 2, ..Config::default() });
    world.crash(0);
    world.reboot(1);
    world.start(1);
    world.run(2 * MINUTE);
    let times = world.now_ms - MINUTE..=world.now_ms - INTERVAL;

    world.crash(1);
    world.start(0);
    world.run(MINUTE);
    assert_eq!(world.restorable_percent(times), 100);
}

#[test]
fn recovery_continues_on_a_new_timeline_and_keeps_the_lost_writes() {
    let mut world = World::running(Config::default());
    let lost = world.now_ms..=world.now_ms + 3 * INTERVAL;
    world.crash(0);
    world.run(MINUTE);
    world.recover_from(0);
    world.converge();

    assert_eq!(origins(&world), [Origin::Start, Origin::Recovery]);
    assert!(world.has_states(lost));
}

#[test]
fn recovery_from_a_survivor_that_never_read_the_archive_continues() {
    for product in [Product::Etcd, Product::ZooKeeper] {
        let mut world = World::running(Config { product, ..Config::default() });
        world.replace(0);
        world.nodes[0].link = Link::Down;
        world.start(0);
        world.run(INTERVAL);
        world.crash(0);
        world.run(MINUTE);
        world.recover_from(0);
        // A member whose writes are all in its log starts with an empty state machine.
        world.nodes[0].is_joining = true;
        world.converge();

        assert_eq!(origins(&world), [Origin::Start, Origin::Recovery]);
    }
}

#[test]
fn online_restore_and_replacement_of_the_only_member_continue_on_new_timelines() {
    let mut world = World::running(Config { members: 1, ..Config::default() });
    world.restore_online();
    world.converge();
    world.crash(0);
    world.run(INTERVAL);
    world.replace(0);
    world.converge();

    assert_eq!(origins(&world), [Origin::Start, Origin::Gap, Origin::Gap]);
}

#[test]
fn slow_uploads_waste_no_base_snapshot() {
    for seed in 0..10 {
        let mut world = World::new(Config { retention_ms: DAY, ..Config::default() }, seed);
        world.heal();
        world.set_links(Link::Slow(2 * INTERVAL));
        world.run(5 * MINUTE);

        assert_eq!(origins(&world), [Origin::Start]);
        assert_eq!(world.counts.bases_started, 1);
    }
}

#[test]
fn slow_uploads_of_the_past_do_not_extend_a_lease() {
    let mut world = World::running(Config { members: 2, retention_ms: DAY, ..Config::default() });
    let slow = world.holder;
    world.nodes[slow].link = Link::Slow(2 * INTERVAL);
    world.run(2 * MINUTE);
    world.converge();

    world.crash(1 - slow);
    world.run(2 * INTERVAL);
    assert_eq!(world.holder, slow);
    assert!(world.store.manifest.unwrap().lease_ms() <= INTERVAL);
}

#[test]
fn renewals_of_an_idle_cluster_do_not_starve_a_slow_base_snapshot() {
    let mut world = World::running(Config { retention_ms: DAY, ..Config::default() });
    world.clusters[0].write_pause_ms = None;
    world.run(MINUTE);
    world.set_links(Link::Slow(3 * INTERVAL));
    world.request_base();
    world.run(6 * MINUTE);

    assert_eq!((world.counts.bases_started, world.counts.bases_recorded), (2, 2));
}

#[test]
fn stopping_cluster_archives_its_last_write() {
    let mut world = World::running(Config::default());
    world.clusters[0].write_pause_ms = None;
    world.clusters[0].write(7, world.now_ms);
    world.run(SECOND / 10);
    world.members().for_each(|node| world.stop(node));
    world.run(INTERVAL);

    assert_eq!(world.latest_state(), Some(7));
}

#[test]
fn full_archive_resumes_once_objects_expire() {
    let mut world = World::running(Config::default());
    world.run(4 * MINUTE);
    let head = world.store.head();
    world.store.capacity = Some(world.store.objects.len());
    world.run(8 * MINUTE);

    assert!(world.store.head() > head);
}

#[test]
fn deletions_without_a_record_are_no_damage_after_a_restart() {
    for (members, retention_ms) in [(1, 5 * MINUTE), (3, 5 * MINUTE), (1, DAY)] {
        let mut world = World::running(Config { members, ..Config::default() });
        world.run(6 * MINUTE);
        world.store.rejects_writes = true;
        world.run(8 * MINUTE);
        assert!(!world.store.catalog().unwrap().missing_objects().is_empty());

        world.members().for_each(|node| world.set_retention(node, retention_ms));
        world.run(INTERVAL);
        world.converge();

        assert!(
            !world.events.iter().any(|event| matches!(event, Event::Lost(_))),
            "{:?}",
            world.events
        );
        assert_eq!(world.store.catalog().unwrap().missing_objects(), []);
    }
}

#[test]
fn loss_of_the_oldest_base_snapshot_within_the_retention_is_damage_after_a_restart() {
    let mut world = World::running(Config { retention_ms: DAY, ..Config::default() });
    let catalog = world.store.catalog().unwrap();
    let oldest: Vec<String> =
        catalog.parts_of(&catalog.runs()[0].bases[0]).iter().map(ToString::to_string).collect();
    world.request_base();
    world.run(MINUTE);

    world.crash_all();
    world.store.delete(&oldest);
    world.oracle.accept_loss();
    world.heal();
    world.run(2 * MINUTE);
    assert_eq!(world.failure(0), Some(Failure::Damaged));
}

#[test]
fn requested_base_snapshot_is_taken_within_two_intervals() {
    let mut world = World::running(Config { retention_ms: DAY, ..Config::default() });
    let generation = world.request_base();
    assert_eq!(world.store.manifest.as_ref().unwrap().base_since(generation), None);

    world.run(2 * INTERVAL);
    assert!(world.store.manifest.unwrap().base_since(generation).is_some());
}

#[test]
fn restored_zookeeper_without_writes_is_archived() {
    let mut world = World::new(Config { product: Product::ZooKeeper, ..Config::default() }, 1);
    world.clusters[0].write_pause_ms = None;
    world.clusters[0].restore(7, world.now_ms);
    world.members().for_each(|node| world.start(node));
    world.run(MINUTE);

    assert_eq!(world.latest_state(), Some(world.clusters[0].last().state));
}

#[test]
fn first_write_after_the_failure_of_an_idle_holder_is_archived_in_time() {
    let mut world = World::running(Config { retention_ms: DAY, ..Config::default() });
    world.clusters[0].write_pause_ms = None;
    world.run(10 * MINUTE);

    world.crash(world.holder);
    world.clusters[0].write(7, world.now_ms);
    world.run(INTERVAL + SECOND);
    assert_eq!(world.latest_state(), Some(7));
}

#[test]
fn rebooted_cluster_does_not_wait_for_the_pause_of_an_idle_holder() {
    let mut world = World::running(Config { retention_ms: DAY, ..Config::default() });
    world.clusters[0].write_pause_ms = None;
    world.run(10 * MINUTE);

    world.members().for_each(|node| world.reboot(node));
    world.members().for_each(|node| world.start(node));
    world.clusters[0].write(7, world.now_ms);
    world.run(3 * INTERVAL);
    assert_eq!(world.latest_state(), Some(7));
}

#[test]
fn full_archive_is_pruned_to_a_retention_that_the_members_could_not_record() {
    let mut world = World::running(Config { retention_ms: 60 * MINUTE, ..Config::default() });
    world.run(20 * MINUTE);
    world.store.capacity = Some(world.store.objects.len());
    for node in world.members() {
        world.set_retention(node, 4 * MINUTE);
        world.run(3 * MINUTE);
        let mut manifest = world.store.manifest.as_deref().unwrap().clone();
        manifest.apply_notes(&world.store.listing());
        assert_eq!(manifest.pending_retention_ms(), (node == 2).then_some(4 * MINUTE));
    }
    let head = world.store.head();

    world.shorten_retention();
    world.run(MINUTE);
    assert!(world.store.head() > head);
}

/// Without the store's clock, the last setting of the member's clock counts as right.
#[test]
fn repeated_error_of_a_clock_hides_the_first() {
    let mut world =
        World::running(Config { members: 1, store_has_clock: false, ..Config::default() });
    world.oracle.has_hidden_clock_error = true;
    let time_ms = world.now_ms + 2 * INTERVAL;
    let is_accepted = [5000, 0, 5000].map(|error_ms| {
        world.nodes[0].clock_error_ms = error_ms;
        world.run(4 * INTERVAL);
        world.store.restore_time(&world.store.catalog().unwrap(), time_ms).is_ok()
    });

    assert_eq!(is_accepted, [true, false, true]);
}
