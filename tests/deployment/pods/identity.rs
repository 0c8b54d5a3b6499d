//! Old volumes never serve clients beside the current cluster.

use super::stateful_set::{HOSTS, Product, StatefulSet};
use crate::support::{network, wait};

const SUPERSEDED: &str = "the cluster was recovered without this pod";

#[test]
fn old_snapshot_of_an_etcd_pod_serves_no_client() {
    network::run(&HOSTS, || old_snapshot_serves_no_client(Product::Etcd));
}

#[test]
fn old_snapshot_of_a_zookeeper_pod_serves_no_client() {
    network::run(&HOSTS, || old_snapshot_serves_no_client(Product::ZooKeeper));
}

fn old_snapshot_serves_no_client(product: Product) {
    let mut set = StatefulSet::ready(product, 1);
    set.snapshot_volume(0);
    set.start(0);
    set.wait_ready(1);
    set.set_size(3);
    set.start(1);
    set.start(2);
    set.wait_ready(3);

    // According to the snapshot, pod 0 alone is a quorum.
    set.restore_volume(0);
    let key = first_acknowledged_key(&set, 1);
    set.start(0);
    assert_no_write_until(&set, 0, "this volume is an old copy");
    assert!(!set.command(0, &["status"]).status.success());

    set.lose_volume(0);
    set.start(0);
    set.wait_ready(3);
    set.assert_has(&[&key]);
}

#[test]
fn etcd_volumes_that_return_after_a_recovery_acknowledge_no_write() {
    network::run(&HOSTS, || returning_volumes_acknowledge_no_write(Product::Etcd));
}

#[test]
fn zookeeper_volumes_that_return_after_a_recovery_acknowledge_no_write() {
    network::run(&HOSTS, || returning_volumes_acknowledge_no_write(Product::ZooKeeper));
}

fn returning_volumes_acknowledge_no_write(product: Product) {
    let mut set = StatefulSet::ready(product, 3);
    set.snapshot_volume(0);
    set.snapshot_volume(1);
    wait("the recovery", || {
        set.command(2, &["recover", "--lost", "pod-0", "--lost", "pod-1", "--yes"]).status.success()
    });

    // The recovered pod leads, so the former majority sets its data aside and joins.
    set.start(0);
    set.start(1);
    let key = first_acknowledged_key(&set, 0);
    set.wait_ready(3);
    set.assert_has(&[&key]);

    // Now the former majority is the only quorum. It starts unaware of the recovery, and must stop
    // when pod 2 reports it.
    set.kill(2);
    set.restore_volume(0);
    set.restore_volume(1);
    set.start(0);
    set.start(1);
    set.wait_for_status("leader of 3 voters");
    set.start(2);
    for ordinal in [0, 1] {
        set.wait_for_status(&format!("pod-{ordinal}  not ready: {SUPERSEDED}"));
        assert!(!set.try_write(ordinal, "lost"));
    }

    // With that report available from the start, no write is ever acknowledged.
    set.restore_volume(0);
    set.restore_volume(1);
    set.start(0);
    set.start(1);
    assert_no_write_until(&set, 0, SUPERSEDED);
    assert_no_write_until(&set, 1, SUPERSEDED);
}

/// Each attempt has its own key, because a failed one may still be applied.
fn first_acknowledged_key(set: &StatefulSet, ordinal: usize) -> String {
    let mut attempt = 0;
    wait("an acknowledged write", || {
        attempt += 1;
        set.try_write(ordinal, &format!("key{attempt}"))
    });
    format!("key{attempt}")
}

/// The last write follows the pod's report of `problem`.
fn assert_no_write_until(set: &StatefulSet, ordinal: usize, problem: &str) {
    wait(problem, || {
        let is_reported = set.status().contains(&format!("pod-{ordinal}  not ready: {problem}"));
        assert!(
            !set.try_write(ordinal, "lost"),
            "pod {ordinal} acknowledged a write on its old volume"
        );
        is_reported
    });
}
