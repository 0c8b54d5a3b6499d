//! Archives of earlier releases restore completely, and continue through a rolling upgrade and a
//! rollback.

use super::unpack;
use crate::harness::checkers::backup::{self, BackupChecker};
use crate::harness::{
    ArchiveKind, Cluster, Fault, Load, Product, Route, Scenario, Spec, checkers, for_both_products,
};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, thread};

/// The duration of the load on each mix of versions: three backup intervals.
const STEP_DURATION: Duration = Duration::from_secs(3);
const RESTORED_POINTS: usize = 20;

for_both_products! {
    archive_of_0_2_0_restores,
    archive_of_0_3_0_restores,
    #[ignore = "run by `cargo xtask prove backup`"]
    rolling_upgrade_and_rollback_leave_no_gap,
}

fn prepare(product: Product) -> Cluster {
    Cluster::prepare(Spec { archive: Some(ArchiveKind::Directory), ..Spec::new(product) })
}

fn archive_of_0_2_0_restores(product: Product) {
    archive_restores(product, "75898aa7", ["2027-01-02T12:55:41.093Z", "2027-01-02T12:55:45.352Z"]);
}

fn archive_of_0_3_0_restores(product: Product) {
    archive_restores(product, "634dfebf", ["2027-01-04T18:42:49.838Z", "2027-01-04T18:42:53.939Z"]);
}

/// The expected values are those that the release reports. The `times` follow its first two writes.
fn archive_restores(product: Product, commit: &str, times: [&str; 2]) {
    let cluster = prepare(product);
    let fixture = format!("backup-{}-{commit}.tar.gz", product.select("etcd", "zookeeper"));
    unpack(&fixture, Path::new(&cluster.archive.as_ref().unwrap().url));

    let bounds: Vec<[u64; 2]> = backup::ranges(&cluster)
        .iter()
        .map(|range| ["from", "to"].map(|end| backup::version_of(&range[end])))
        .collect();
    assert_eq!(bounds, [product.select([1, 4], [3, 9])]);
    let verified = backup::query(&cluster, "verify");
    assert!(
        verified["intact"] == true && verified["ranges"][0]["hash_checked"] == true,
        "{verified}"
    );

    let names = ["first", "second", "third"];
    let versions: [u64; 3] = product.select([2, 3, 4], [3, 6, 9]);
    let second_version = backup::to_version(product, versions[1]);
    let [after_first, after_second] = times.map(|time| format!("--to-time {time}"));
    for (option, last) in [
        (after_first.as_str(), 0),
        (after_second.as_str(), 1),
        (second_version.as_str(), 1),
        ("--latest", 2),
    ] {
        let (version, contents) = backup::read(&cluster, option, false).unwrap();
        let expected: Vec<_> = names[..=last]
            .iter()
            .map(|name| (format!("/{name}"), (name.as_bytes().to_vec(), 1_usize)))
            .collect();
        assert_eq!(version, versions[last], "{option}");
        assert_eq!(contents.into_iter().collect::<Vec<_>>(), expected, "{option}");
    }
}

fn rolling_upgrade_and_rollback_leave_no_gap(product: Product) {
    let old_build = PathBuf::from(
        env::var_os("QUORATE_OTHER_BINARY").expect("QUORATE_OTHER_BINARY names an earlier release"),
    );
    let mut cluster = prepare(product);
    cluster
        .all()
        .into_iter()
        .for_each(|member| cluster.members.set_build(member, Some(old_build.clone())));
    cluster.start_all();
    let mut checker = BackupChecker::start(&cluster);
    let first_version = backup::wait_until_archived(&cluster);

    let mut scenario = Scenario::new(
        cluster,
        vec![Load { route: Route::Roaming, ..Load::LIGHT }.workload()],
        &[checkers::writes, checkers::hashes],
    );
    for build in [None, Some(old_build.as_path())] {
        let mut report = scenario.run_script(|cluster| restart_as(cluster, build));
        checker.check(&scenario.cluster, &[Fault::Restart], &mut report);
        report.assert_clean();
    }

    let cluster = &mut scenario.cluster;
    let mut writes = cluster.ledger.acknowledged();
    writes.retain(|write| write.version >= first_version);
    writes.sort_by_key(|write| write.version);
    for write in writes.iter().step_by(writes.len().div_ceil(RESTORED_POINTS)) {
        backup::point(cluster, write.version, false).unwrap();
    }

    cluster.archive.as_mut().unwrap().reader = old_build;
    backup::latest(cluster).unwrap();
}

fn restart_as(cluster: &mut Cluster, build: Option<&Path>) {
    for member in cluster.all() {
        thread::sleep(STEP_DURATION);
        cluster.members.set_build(member, build.map(Path::to_owned));
        // The earlier release cannot open etcd's data.
        if cluster.product == Product::Etcd && build.is_some() {
            cluster.replace(member);
        } else {
            cluster.stop(&[member]);
            cluster.start_all();
        }
    }
    thread::sleep(STEP_DURATION);
}
