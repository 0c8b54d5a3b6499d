//! Data directories, snapshots and clusters that are shared with the build in
//! `QUORATE_OTHER_BINARY`: an earlier release, or this one for another architecture.
//! `cargo xtask prove upgrades architectures` provides them, and sets `QUORATE_OTHER_IS_SAME_RELEASE`
//! for the latter.
//!
//! The scenarios move a cluster of each product from that build to this one: all at once after a
//! kill, one member at a time, and by snapshot. They also run in reverse, where 0.4.0 must refuse
//! an etcd directory without changing its data. Another scenario follows the documented rollback.
//! Releases before 0.4.0 run only the upgrade after a kill. Every member must serve the same data
//! and metadata as before.

mod etcd;
mod zookeeper;

use crate::harness::{Cluster, Fault, Product, Spec, damage, for_both_products};
use crate::support::wait;
use std::hash::{BuildHasher, RandomState};
use std::path::PathBuf;
use std::time::Duration;

/// `None` is the binary under test.
type Build = Option<PathBuf>;

for_both_products! {
    #[ignore = "run by `cargo xtask prove upgrades`"]
    after_a_full_stop,
    #[ignore = "run by `cargo xtask prove upgrades`"]
    from_the_other_build,
    #[ignore = "run by `cargo xtask prove upgrades`"]
    to_the_other_build,
    #[ignore = "run by `cargo xtask prove upgrades`"]
    documented_rollback_undoes_an_upgrade,
}

/// The only direct upgrade from a release older than 0.4.0.
fn after_a_full_stop(product: Product) {
    data_opens_whole_after_a_kill(&mut prepare(product), &other_build(), &None);
}

fn from_the_other_build(product: Product) {
    mixed_cluster_keeps_all_state(product, &other_build(), &None);
}

fn to_the_other_build(product: Product) {
    let other = &other_build();
    if opens_our_data(product) {
        data_opens_whole_after_a_kill(&mut prepare(product), &None, other);
        mixed_cluster_keeps_all_state(product, &None, other);
    } else {
        data_is_refused_unchanged(&mut prepare(product), other);
        a_late_member_installs_a_snapshot(&mut prepare(product), &None, other);
    }
}

/// Whether the other build opens a data directory of this one.
fn opens_our_data(product: Product) -> bool {
    product == Product::ZooKeeper || std::env::var_os("QUORATE_OTHER_IS_SAME_RELEASE").is_some()
}

fn other_build() -> Build {
    Some(
        std::env::var_os("QUORATE_OTHER_BINARY")
            .expect("QUORATE_OTHER_BINARY names another build")
            .into(),
    )
}

fn mixed_cluster_keeps_all_state(product: Product, from: &Build, to: &Build) {
    for scenario in [members_are_replaced_one_at_a_time, a_late_member_installs_a_snapshot] {
        scenario(&mut prepare(product), from, to);
    }
}

fn prepare(product: Product) -> Cluster {
    let flags = &["--snapshot-count=20", "--experimental-snapshot-catchup-entries=10"];
    let spec = Spec {
        flags,
        settings: &["snapCount=100", "autopurge.purgeInterval=1"],
        ..Spec::new(product)
    };
    let cluster = Cluster::prepare(spec);
    if product == Product::ZooKeeper {
        zookeeper::remove_threads_setting(&cluster);
    }
    cluster
}

/// No member of the first build is left to supply the data.
fn data_opens_whole_after_a_kill(cluster: &mut Cluster, from: &Build, to: &Build) {
    start(cluster, &[0, 1, 2], from);
    write(cluster, 0, 0);
    let written = dump(cluster, 0);
    assert_all_serve(cluster, &written);

    cluster.kill(&[0, 1, 2]);
    start(cluster, &[0, 1, 2], to);
    assert_all_serve(cluster, &written);
    write(cluster, 1, 1);
    assert_ne!(dump(cluster, 2), written);
}

fn data_is_refused_unchanged(cluster: &mut Cluster, old: &Build) {
    start(cluster, &[0, 1, 2], &None);
    write(cluster, 0, 0);
    let written = dump(cluster, 0);
    cluster.kill(&[0]);
    let hasher = RandomState::new();
    // The journal records the failed start.
    let contents = |cluster: &Cluster| -> Vec<_> {
        let paths = damage::files(&cluster.members.dir(0)).into_iter();
        let paths = paths.filter(|path| !path.ends_with("journal"));
        paths.map(|path| (hasher.hash_one(std::fs::read(&path).unwrap()), path)).collect()
    };
    let before = contents(cluster);

    cluster.members.set_build(0, old.clone());
    cluster.spawn(&[0]);
    cluster.wait_for_exit(&[0]);
    assert!(cluster.log(0).contains("but this release supports formats up to"));
    assert_eq!(contents(cluster), before);

    start(cluster, &[0], &None);
    assert_all_serve(cluster, &written);
}

fn members_are_replaced_one_at_a_time(cluster: &mut Cluster, from: &Build, to: &Build) {
    start(cluster, &[0, 1, 2], from);
    write(cluster, 0, 3);
    for member in 0..3 {
        let written = dump(cluster, member);
        cluster.members.set_build(member, to.clone());
        Fault::Restart.endure(cluster, &[member], Duration::ZERO);
        cluster.wait_until_serving();
        assert_all_serve(cluster, &written);
        write(cluster, member, member);
    }
    assert_all_serve(cluster, &dump(cluster, 0));
}

fn a_late_member_installs_a_snapshot(cluster: &mut Cluster, from: &Build, to: &Build) {
    start(cluster, &[0, 1], from);
    write(cluster, 0, 0);
    if cluster.product == Product::ZooKeeper {
        zookeeper::trim_logs(cluster);
    }
    let written = dump(cluster, 0);

    start(cluster, &[2], to);
    assert_all_serve(cluster, &written);
    assert!(cluster.log(2).contains(
        cluster.product.select("installed a snapshot", "installed the leader's snapshot")
    ));
}

/// Follows the manual's "Roll back". The second upgrade finds files that the old build has not kept
/// up to date.
fn documented_rollback_undoes_an_upgrade(product: Product) {
    let cluster = &mut prepare(product);
    let old = &other_build();
    start(cluster, &[0, 1, 2], old);
    for (round, build) in [&None, old, &None].into_iter().enumerate() {
        write(cluster, round, round);
        let written = dump(cluster, round);
        for member in 0..3 {
            if build.is_none() {
                cluster.stop(&[member]);
            } else if opens_our_data(product) {
                stop_and_prepare_rollback(cluster, member);
            } else {
                cluster.members.set_build(member, build.clone());
                cluster.replace(member);
            }
            start(cluster, &[member], build);
        }
        assert_all_serve(cluster, &written);
    }
}

fn stop_and_prepare_rollback(cluster: &mut Cluster, member: usize) {
    let reserve = cluster
        .members
        .dir(member)
        .join(cluster.product.select("member/quorate.reserve", "quorate.reserve"));
    wait("the member to create its reserve", || reserve.is_dir());
    cluster.stop(&[member]);
    std::fs::remove_dir_all(reserve).expect("delete the reserve");
}

fn start(cluster: &mut Cluster, members: &[usize], build: &Build) {
    members.iter().for_each(|&member| cluster.members.set_build(member, build.clone()));
    cluster.spawn(members);
    cluster.wait_until_serving();
}

/// Writes every kind of state through one member, in more transactions than the members keep after
/// a snapshot.
fn write(cluster: &Cluster, member: usize, round: usize) {
    cluster.product.select::<fn(&str, usize)>(etcd::write, zookeeper::write)(
        &cluster.addresses[member],
        round,
    );
}

/// Returns all state that one member serves.
fn dump(cluster: &Cluster, member: usize) -> String {
    cluster.product.select::<fn(&str) -> String>(etcd::dump, zookeeper::dump)(
        &cluster.addresses[member],
    )
}

fn assert_all_serve(cluster: &Cluster, expected: &str) {
    (0..3).for_each(|member| assert_eq!(dump(cluster, member), expected, "member {member}"));
}
