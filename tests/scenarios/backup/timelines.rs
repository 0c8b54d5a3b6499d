//! A cluster keeps its archive through recoveries and replacements. Any other cluster needs an
//! operator's `adopt`.

use super::{archive_dir, mixed, with_directory};
use crate::harness::checkers::backup;
use crate::harness::{
    ArchiveKind, Cluster, Load, Product, Spec, Writer, damage, for_both_products,
};
use crate::support::zookeeper::succeeded;
use crate::support::{copy_dir, run_as, wait};
use std::path::PathBuf;
use std::{fs, mem};
use tempfile::NamedTempFile;

for_both_products! {
    replacement_of_the_only_quorate_member_continues,
    copy_writes_nothing,
    cluster_at_other_addresses_is_rejected_until_adopted,
    emptied_archive_is_a_failure_until_adopted,
}

#[test]
fn etcd_recovery_from_a_lagging_survivor_continues() {
    let mut cluster = Cluster::start(with_directory(Product::Etcd, 3));
    let shared = backup::write(&cluster, 5);
    cluster.stop(&[0]);
    recover_first_member(cluster, shared);
}

#[test]
fn etcd_recovery_from_a_survivor_that_never_read_the_archive_continues() {
    let mut cluster = Cluster::prepare(with_directory(Product::Etcd, 3));
    let file = NamedTempFile::new().unwrap();
    cluster.members.configure(0, "--backup-url", file.path().join("unreachable").to_str().unwrap());
    cluster.start_all();
    let shared = backup::write(&cluster, 5);
    cluster.stop(&[0]);

    let url = archive_dir(&cluster);
    cluster.members.configure(0, "--backup-url", url.to_str().unwrap());
    recover_first_member(cluster, shared);
}

/// The first member has stopped at the revision `shared`. The others archive more writes, and are
/// then lost.
fn recover_first_member(mut cluster: Cluster, shared: u64) {
    let surviving_ledger = cluster.ledger.fork();
    let lost = backup::write(&cluster, 5);
    let old_timeline = newest_timeline(&cluster);
    cluster.kill(&[1, 2]);

    run_as("quorate", &["recover", cluster.members.dir(0).to_str().unwrap(), "--yes"], "");
    let old_ledger = mem::replace(&mut cluster.ledger, surviving_ledger);
    cluster.spawn(&[0]);
    cluster.wait_until_serving();
    Writer::new(&cluster, 0, Load::LIGHT).write(1);
    wait("a new timeline", || newest_timeline(&cluster) > old_timeline);
    assert_continues(&cluster);
    point_on(&cluster, old_timeline, shared);

    // Only the old timeline has this revision.
    cluster.ledger = old_ledger;
    backup::point(&cluster, lost, false).unwrap();
}

fn point_on(cluster: &Cluster, timeline: u64, revision: u64) {
    backup::restore(
        cluster,
        &format!("--to-revision {revision} --timeline {timeline}"),
        revision..=revision,
        false,
    )
    .unwrap();
}

#[test]
fn zookeeper_online_restore_continues() {
    let spec = Spec {
        settings: &["admin.rateLimiterIntervalInMS=0"],
        ..with_directory(Product::ZooKeeper, 3)
    };
    let mut cluster = Cluster::start(spec);
    let shared = backup::write(&cluster, 5);
    let snapshot = cluster.members.zookeeper().servers[0].snapshot();
    let restored_ledger = cluster.ledger.fork();
    let overwritten = backup::write(&cluster, 5);
    let old_timeline = newest_timeline(&cluster);

    cluster.members.zookeeper().servers[0].restore(&snapshot);
    let old_ledger = mem::replace(&mut cluster.ledger, restored_ledger);
    cluster.wait_until_serving();
    assert_continues(&cluster);
    assert!(newest_timeline(&cluster) > old_timeline);

    cluster.ledger = old_ledger;
    backup::point(&cluster, shared, false).unwrap();
    backup::point(&cluster, overwritten, false).unwrap();
}

fn replacement_of_the_only_quorate_member_continues(product: Product) {
    let spec = Spec {
        originals: &[1, 2],
        flags: &["--strict-reconfig-check=false"],
        ..mixed(product, ArchiveKind::Directory)
    };
    spec.run(|mut cluster| {
        let earlier = backup::write(&cluster, 5);
        let etcd_id = (product == Product::Etcd)
            .then(|| cluster.members.etcd().members[0].status().unwrap().id);
        let dir = cluster.members.dir(0);
        cluster.kill(&[0]);
        fs::remove_dir_all(&dir).unwrap();
        Writer::new(&cluster, 1, Load::LIGHT).write(5);

        if let Some(id) = etcd_id {
            cluster.run(1, &format!("member remove {id:x}"));
            cluster.run(
                1,
                &format!("member add m1 --peer-urls={}", cluster.members.etcd().members[0].peer),
            );
            cluster.members.configure(0, "--initial-cluster-state", "existing");
            // The new member may request the membership from either peer, so both must have applied
            // it.
            Writer::new(&cluster, 2, Load::LIGHT).write(1);
        } else {
            fs::create_dir(&dir).unwrap();
            fs::write(dir.join("myid"), "1").unwrap();
        }
        cluster.start_all();

        assert_continues(&cluster);
        backup::point(&cluster, earlier, false).unwrap();
    });
}

/// The original is stopped, so the copy's log continues the archive, and the lease expires.
fn copy_writes_nothing(product: Product) {
    // A copied etcd member would connect to the peers of its original.
    let size = product.select(1, 3);
    let mut original = Cluster::start(with_directory(product, size));
    backup::write(&original, 5);
    original.stop(&original.all());
    let before = objects(&original);

    let mut copy = Cluster::prepare(Spec { size, ..Spec::new(product) });
    copy.back_up_to(original.archive.as_ref().unwrap());
    for member in copy.all() {
        let dir = copy.members.dir(member);
        copy_dir(&original.members.dir(member), &dir);
        if product == Product::ZooKeeper {
            fs::remove_file(dir.join("version-2/quorate.servers")).unwrap();
        }
    }
    copy.start_all();
    wait_for_rejection(&copy);
    copy.stop(&copy.all());
    assert!(objects(&original) == before, "the copy has changed the archive");

    copy.start_all();
    original.start_all();
    wait_for_rejection(&copy);
    assert_continues(&original);
    assert_eq!(backup::ranges(&original).len(), 1);
}

fn cluster_at_other_addresses_is_rejected_until_adopted(product: Product) {
    let mut lost = Cluster::start(with_directory(product, 3));
    let earlier = backup::write(&lost, 5);
    lost.kill(&lost.all());
    let before = objects(&lost);

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("snapshot");
    succeeded(
        "restore",
        &backup::run(&lost, &format!("restore --latest --output {}", file.display())),
    );
    let mut cluster = Cluster::prepare(Spec::new(product));
    cluster.all().into_iter().for_each(|member| backup::install(&cluster, member, &file));
    cluster.back_up_to(lost.archive.as_ref().unwrap());
    cluster.archive = lost.archive.take();
    cluster.ledger = lost.ledger.fork();

    cluster.start_all();
    wait_for_rejection(&cluster);
    assert!(objects(&cluster) == before, "a rejected cluster has changed the archive");

    adopt(&cluster);
    assert_continues(&cluster);
    backup::point(&cluster, earlier, false).unwrap();
}

fn emptied_archive_is_a_failure_until_adopted(product: Product) {
    let mut cluster = Cluster::start(with_directory(product, 1));
    backup::write(&cluster, 5);

    // Unlike a deletion, a rename cannot race with an upload.
    let dir = archive_dir(&cluster);
    fs::rename(&dir, dir.with_extension("old")).unwrap();
    fs::create_dir_all(&dir).unwrap();
    wait_for_rejection(&cluster);

    cluster.kill(&[0]);
    // The id in the log ends with its process.
    fs::remove_file(&cluster.members.process(0).log).unwrap();
    cluster.start_all();
    wait_for_rejection(&cluster);
    assert!(!dir.join("manifest").exists());
    backup::verify(&cluster).unwrap_err();

    adopt(&cluster);
    assert_continues(&cluster);
}

fn assert_continues(cluster: &Cluster) {
    // The first write may be in a base snapshot, but the others are in segments.
    backup::write(cluster, 1);
    backup::write(cluster, 10);

    backup::latest(cluster).unwrap();
    backup::verify(cluster).unwrap();
    backup::wait_until_healthy(cluster);
}

fn wait_for_rejection(cluster: &Cluster) {
    Writer::new(cluster, 0, Load::LIGHT).write(5);
    wait("the verdict to name the failure", || {
        cluster.status(&cluster.all()).contains("backup_failing")
    });
}

/// Follows the advice in the first member's log.
fn adopt(cluster: &Cluster) {
    const OPTION: &str = "--member ";
    wait("the member to log its id", || cluster.log(0).contains(OPTION));
    let id: String = cluster
        .log(0)
        .rsplit(OPTION)
        .next()
        .unwrap()
        .chars()
        .take_while(char::is_ascii_hexdigit)
        .collect();
    succeeded("adopt", &backup::run(cluster, &format!("adopt {OPTION}{id}")));
}

fn newest_timeline(cluster: &Cluster) -> u64 {
    backup::ranges(cluster).last().unwrap()["timeline"].as_u64().unwrap()
}

fn objects(cluster: &Cluster) -> Vec<(PathBuf, Vec<u8>)> {
    let dir = archive_dir(cluster);
    let paths = [
        vec![dir.join("manifest")],
        damage::files(&dir.join("segments")),
        damage::files(&dir.join("snapshots")),
    ];
    paths.iter().flatten().map(|path| (path.clone(), fs::read(path).unwrap())).collect()
}
