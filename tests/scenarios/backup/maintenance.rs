//! A corrupt archive, ZooKeeper's purge, and the operator's checks.

use super::{archive_dir, with_directory};
use crate::harness::checkers::{self, backup};
use crate::harness::{Cluster, Fault, Load, Product, Spec, Writer, damage, for_both_products};
use crate::support::zookeeper::succeeded;
use crate::support::{run_as, wait};
use std::time::Duration;
use std::{fs, thread};

for_both_products! {
    snapshot_makes_latest_restorable_after_a_corrupt_segment,
    verify_rejects_an_archive_above_the_maximum_age,
    check_shows_the_settings,
    idle_cluster_confirms_a_recent_time,
    stopped_cluster_is_pruned_and_checked_without_a_replay,
}

fn snapshot_makes_latest_restorable_after_a_corrupt_segment(product: Product) {
    let cluster = Cluster::start(with_directory(product, 1));
    let segments = || damage::files(&archive_dir(&cluster).join("segments"));
    let intact = backup::write(&cluster, 1);
    let earlier_segments = segments();
    backup::write(&cluster, 10);

    // The largest new segment has writes. A temporary file may vanish.
    let added = segments().into_iter().filter(|path| !earlier_segments.contains(path));
    let path =
        added.max_by_key(|path| path.metadata().map_or(0, |metadata| metadata.len())).unwrap();
    let mut bytes = fs::read(&path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0xff;
    fs::write(&path, bytes).unwrap();

    let finding = backup::latest(&cluster).unwrap_err();
    assert!(finding.subject.contains("nearest restorable point"), "{finding}");
    assert_eq!(backup::run(&cluster, "verify").status.code(), Some(1));

    succeeded("snapshot", &backup::run(&cluster, "snapshot"));
    backup::latest(&cluster).unwrap();
    backup::write(&cluster, 5);
    backup::latest(&cluster).unwrap();
    backup::point(&cluster, intact, false).unwrap();
    backup::wait_until_healthy(&cluster);
}

fn verify_rejects_an_archive_above_the_maximum_age(product: Product) {
    let mut cluster = Cluster::start(with_directory(product, 1));
    backup::write(&cluster, 1);
    cluster.kill(&[0]);

    wait("the archive to be too old", || {
        backup::run(&cluster, "verify --max-age 1s").status.code() == Some(1)
    });
    succeeded("verify", &backup::run(&cluster, "verify --max-age 1h"));
    backup::verify(&cluster).unwrap();
}

fn idle_cluster_confirms_a_recent_time(product: Product) {
    let cluster = Cluster::start(with_directory(product, 1));
    let version = backup::write(&cluster, 1);
    // The cluster then pauses between its renewals.
    thread::sleep(Duration::from_secs(11));

    backup::restore(
        &cluster,
        &format!("--to-time {}", jiff::Timestamp::now()),
        version..=u64::MAX,
        false,
    )
    .unwrap();
}

fn stopped_cluster_is_pruned_and_checked_without_a_replay(product: Product) {
    let mut cluster = Cluster::start(with_directory(product, 1));
    let first = backup::write(&cluster, 1);
    backup::write(&cluster, 1);
    succeeded("snapshot", &backup::run(&cluster, "snapshot"));
    backup::write(&cluster, 1);
    cluster.stop(&[0]);

    assert_eq!(backup::query(&cluster, "prune --retention 1ms")["applied"], false);
    backup::point(&cluster, first, false).unwrap();
    assert!(backup::query(&cluster, "prune --retention 1ms --yes")["deleted"].as_u64() > Some(0));
    assert!(backup::point(&cluster, first, false).is_err());
    backup::complete(&cluster).unwrap();

    succeeded("verify", &backup::run(&cluster, "verify --no-replay --max-age 1h"));
    fs::remove_dir_all(archive_dir(&cluster).join("snapshots")).unwrap();
    assert_eq!(backup::run(&cluster, "verify --no-replay").status.code(), Some(1));
}

#[test]
fn restored_zookeeper_is_archived_without_a_client() {
    let original = Cluster::start(with_directory(Product::ZooKeeper, 1));
    let version = backup::write(&original, 3);
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("snapshot");
    succeeded(
        "restore",
        &backup::run(&original, &format!("restore --latest --output {}", file.display())),
    );

    let mut restored = Cluster::prepare(with_directory(Product::ZooKeeper, 3));
    restored.all().into_iter().for_each(|member| backup::install(&restored, member, &file));
    restored.spawn(&restored.all());
    wait("a restorable range", || !backup::ranges(&restored).is_empty());
    original
        .ledger
        .check(&backup::read(&restored, "--latest", false).unwrap().1, version..=version)
        .unwrap();
}

/// An empty server logs an empty write for its archive to begin at. That sync outlasts several of
/// the uploader's rounds.
#[test]
fn empty_zookeeper_with_a_slow_disk_starts_its_archive() {
    let mut cluster =
        Cluster::prepare(Spec { has_shim: true, ..with_directory(Product::ZooKeeper, 1) });
    let fault = Fault::SlowDisk(1_500).inject(&mut cluster, &[0]);
    cluster.start_all();

    let server = &cluster.members.zookeeper().servers[0];
    wait("the empty write", || {
        assert!(!server.log().contains("panicked"), "{}", server.log());
        server
            .four_letter_word("srvr")
            .is_some_and(|text| text.contains("Zxid: 0x") && !text.contains("Zxid: 0x0\n"))
    });
    fault.repair(&mut cluster);
    wait("a restorable range", || !backup::ranges(&cluster).is_empty());
}

fn check_shows_the_settings(product: Product) {
    let mut cluster = Cluster::prepare(with_directory(product, 1));
    let prefix = product.select("--backup-", "quorate.backup.");
    cluster.members.configure(0, &format!("{prefix}interval"), "17s");
    cluster.members.configure(0, &format!("{prefix}retention"), "19h");

    let mut arguments = vec!["check"];
    if product == Product::Etcd {
        arguments.push("--");
        arguments.extend(cluster.members.etcd().members[0].flags().iter().map(String::as_str));
    } else {
        arguments.push(cluster.members.zookeeper().servers[0].config.to_str().unwrap());
    }
    let report = run_as("quorate", &arguments, "");

    let dir = archive_dir(&cluster);
    assert!(
        report.contains(&format!("{}, interval 17s, retention 19h", dir.display())),
        "{report}"
    );
    assert!(!dir.exists(), "check must not create the archive");
}

#[test]
fn zookeeper_autopurge_during_an_outage_leaves_no_gap() {
    purge_during_an_outage(|cluster| {
        cluster.kill(&[0]);
        cluster.members.configure(0, "autopurge.purgeInterval", "1");
        cluster.start_all();
    });
}

#[test]
fn zookeeper_cleanup_script_during_an_outage_leaves_no_gap() {
    purge_during_an_outage(|cluster| {
        let dir = cluster.members.dir(0).display().to_string();
        run_as("zkCleanup.sh", &[&dir, &dir, "-n", "3"], "");
    });
}

fn purge_during_an_outage(purge: impl FnOnce(&mut Cluster)) {
    let mut cluster = Cluster::start(Spec {
        settings: &["snapCount=10"],
        ..with_directory(Product::ZooKeeper, 1)
    });
    let dir = cluster.members.dir(0);
    let snapshots = || {
        damage::files(&dir)
            .iter()
            .filter(|path| path.file_stem().is_some_and(|stem| stem == "snapshot"))
            .count()
    };
    backup::write(&cluster, 1);

    let outage = Fault::ArchiveOutage.inject(&mut cluster, &[0]);
    let mut writer = Writer::new(&cluster, 0, Load::LIGHT);
    writer.write(1);
    let first_unarchived = cluster.ledger.last_version();
    wait("ten snapshots", || {
        writer.write(5);
        snapshots() >= 10
    });

    purge(&mut cluster);
    wait("the purge", || snapshots() <= 5);
    checkers::files(&mut cluster).unwrap();
    cluster.wait_until_serving();
    outage.repair(&mut cluster);

    backup::complete(&cluster).unwrap();
    backup::point(&cluster, first_unarchived, false).unwrap();
    backup::wait_until_healthy(&cluster);
}
