//! The requests of three members at an interval of 10 s, without deletions. `--nocapture` prints
//! the rates.

use crate::model::{Config, DAY, Link, MINUTE, Role, SECOND, World};

const MINUTES: u64 = 10;

fn check_rate(state: &str, per_minute_max: u64, enter: fn(&mut World)) {
    let mut world = World::running(Config { retention_ms: 7 * DAY, ..Config::default() });
    world.clusters[0].write_pause_ms = Some(SECOND / 10);
    enter(&mut world);
    world.run(MINUTE);

    let before = world.counts.requests;
    world.run(MINUTES * MINUTE);
    let requests = world.counts.requests - before;
    println!("{state}: {:.1} requests per minute", requests as f64 / MINUTES as f64);
    assert!(requests <= per_minute_max * MINUTES, "{state}");
}

#[test]
fn three_writing_members_send_at_most_32_requests_per_minute() {
    check_rate("writing", 32, |_| {});
    check_rate("one member lags", 32, |world| world.nodes[world.holder].lag_ms = MINUTE);
    check_rate("one wrong clock", 32, |world| world.nodes[world.holder].clock_error_ms = 60_000);
    check_rate("the longest retention has a wrong clock", 32, |world| {
        world.set_retention(0, 8 * DAY);
        world.nodes[0].clock_error_ms = 60_000;
    });
    check_rate("different retentions", 32, |world| world.set_retention(world.holder, DAY));
}

#[test]
fn request_rate_is_bounded_in_every_state() {
    check_rate("idle", 25, |world| world.clusters[0].write_pause_ms = None);
    check_rate("no quorum", 25, |world| world.clusters[0].has_quorum = false);
    check_rate("unreachable", 25, |world| world.set_links(Link::Down));
    check_rate("slow", 30, |world| world.set_links(Link::Slow(15 * SECOND)));
    check_rate("no conditional writes", 40, |world| world.config.has_conditional_writes = false);
    check_rate("a third of the requests fail", 80, |world| world.set_links(Link::Flaky));
    check_rate("full", 80, |world| world.store.capacity = Some(0));
    check_rate("with a rejected copy", 40, |world| {
        let copy = world.add_cluster(Role::CopyElsewhere, 0);
        world.start_cluster(copy, None);
    });
    check_rate("vanished", 130, |world| {
        world.oracle.accept_loss();
        world.store = Default::default();
    });
}

#[test]
fn idle_cluster_writes_the_manifest_at_most_400_times_a_day() {
    for has_rebooted_member in [false, true] {
        let mut world = World::running(Config { retention_ms: 7 * DAY, ..Config::default() });
        world.clusters[0].write_pause_ms = None;
        world.run(MINUTE);
        if has_rebooted_member {
            let node = (world.holder + 1) % 3;
            world.reboot(node);
            world.start(node);
        }
        world.run(MINUTES * MINUTE);

        let before = world.counts.manifests;
        world.run(DAY / 24);
        let per_day = 24 * (world.counts.manifests - before);
        assert!((300..=400).contains(&per_day), "{per_day}");
    }
}
