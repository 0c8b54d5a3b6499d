//! Incidents in clusters that include Go etcd or Java ZooKeeper servers. Those servers keep no
//! journal, so their failures are inferred from the Quorate members' journals.

use super::why::Cause;
use super::{check, lasting, proxied, quick, vary};
use crate::harness::{Cut, Fault, Product, Spec, for_both_products};

for_both_products! {
    #[ignore = "run by `cargo xtask prove incidents`"]
    original_leader_killed,
}

#[test]
fn etcd_original_leader_paused() {
    original_leader_paused(Product::Etcd);
}

#[test]
#[ignore = "its syncLimit needs an idle machine: run by `cargo xtask prove incidents`"]
fn zookeeper_original_leader_paused() {
    original_leader_paused(Product::ZooKeeper);
}

fn led_by_original(product: Product) -> Spec<'static> {
    Spec { originals: &[2], ..quick(product) }
}

fn with_go_followers() -> Spec<'static> {
    Spec { originals: &[0, 1], ..Spec::new(Product::Etcd) }
}

fn original_leader_paused(product: Product) {
    check(led_by_original(product), &[Cause::Paused], lasting(Fault::Pause, 6));
}

fn original_leader_killed(product: Product) {
    check(led_by_original(product), &[Cause::Disconnected], |cluster, leader| {
        cluster.kill(&[leader])
    });
}

#[test]
#[ignore = "run by `cargo xtask prove incidents`"]
fn go_leader_stopped() {
    let causes = [Cause::LeadershipTransferred];
    check(led_by_original(Product::Etcd), &causes, |cluster, leader| {
        drop(Fault::Restart.inject(cluster, &[leader]))
    });
}

/// Only the killed leader keeps a journal, so the explanation appears after it restarts.
#[test]
#[ignore = "run by `cargo xtask prove incidents`"]
fn leader_with_go_followers_killed() {
    check(with_go_followers(), &[Cause::Killed], |cluster, leader| {
        Fault::Kill.endure(cluster, &[leader], vary(3));
        cluster.wait_until_serving();
    });
}

#[test]
#[ignore = "run by `cargo xtask prove incidents`"]
fn leader_with_go_followers_partitioned() {
    check(
        Spec { originals: &[0, 1], ..proxied(Product::Etcd) },
        &[Cause::Partitioned],
        lasting(Fault::Drop(Cut::Partition), 5),
    );
}

#[test]
#[ignore = "run by `cargo xtask prove incidents`"]
fn go_majority_lost() {
    check(with_go_followers(), &[Cause::LostQuorum], |cluster, _| {
        Fault::Kill.endure(cluster, &[0, 1], vary(4));
        cluster.wait_until_serving();
    });
}
