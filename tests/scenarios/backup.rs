//! Continuous backup of a mixed cluster under load, leader kills and an outage of the archive.
//! Twenty random points must restore to exactly what the clients have recorded, and the original
//! server must start from one of them.
//!
//! | module | subject |
//! |---|---|
//! | `timelines` | recoveries, replacements and copies of the cluster |
//! | `lost_disks` | members that start without the data that the archive has |
//! | `points` | repeated restores, and what a restore prints |
//! | `maintenance` | damage, purges and the operator's checks |
//! | `faults` | every fault of the harness |

mod faults;
mod lost_disks;
mod maintenance;
mod points;
mod timelines;

use crate::harness::checkers::backup;
use crate::harness::{
    ArchiveKind, Cluster, Fault, Keys, Load, Product, Route, Spec, Writer, Writers,
    for_both_products,
};
use crate::support::wait;
use consensus::Rng;
use serde_json::Value;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, thread};

const RESTORED_POINTS: usize = 20;

for_both_products! {
    directory_restores_any_point,
    #[ignore = "run by `cargo xtask prove backup`"]
    s3_restores_any_point,
}

fn with_directory(product: Product, size: usize) -> Spec<'static> {
    Spec { size, archive: Some(ArchiveKind::Directory), ..Spec::new(product) }
}

fn archive_dir(cluster: &Cluster) -> PathBuf {
    PathBuf::from(&cluster.archive.as_ref().unwrap().url)
}

fn mixed(product: Product, archive: ArchiveKind) -> Spec<'static> {
    Spec { originals: &[2], archive: Some(archive), ..Spec::new(product) }
}

fn directory_restores_any_point(product: Product) {
    mixed(product, ArchiveKind::Directory).run(|mut cluster| {
        restores_any_point(&mut cluster);

        let mut paths = vec![archive_dir(&cluster)];
        while let Some(path) = paths.pop() {
            assert_eq!(
                fs::metadata(&path).unwrap().permissions().mode() & 0o077,
                0,
                "{}",
                path.display()
            );
            paths.extend(
                fs::read_dir(&path).into_iter().flatten().map(|entry| entry.unwrap().path()),
            );
        }
    });
}

fn s3_restores_any_point(product: Product) {
    mixed(product, ArchiveKind::S3).run(|mut cluster| restores_any_point(&mut cluster));
}

fn restores_any_point(cluster: &mut Cluster) {
    let load = Load { route: Route::Roaming, ..Load::LIGHT };
    let noise =
        Writers::start(cluster, &[0, 0, 1, 1], Load { keys: Keys::Shared("/noise"), ..load });
    wait("the first base snapshot", || backup::query(cluster, "list")["ranges"][0].is_object());
    let mut writer = Writer::new(cluster, 0, load);
    write_through_faults(cluster, &mut writer);
    noise.finish();

    // The uploading member may apply a write later than the one that has acknowledged it.
    let pause = || thread::sleep(Duration::from_millis(1500));
    pause();
    let time = jiff::Timestamp::now();
    let version_at_time = cluster.ledger.last_version();
    pause();
    writer.write(1);

    backup::complete(cluster).unwrap();
    backup::wait_until_healthy(cluster);
    wait("a verified hash", || {
        let output = backup::run(cluster, "verify");
        assert!(output.status.success(), "{output:?}");
        let verified: Value = serde_json::from_slice(&output.stdout).unwrap();
        verified["ranges"].as_array().unwrap().iter().any(|range| range["hash_checked"] == true)
    });
    cluster.kill(&cluster.all());

    let mut writes = cluster.ledger.acknowledged();
    let mut rng = Rng::new(1);
    for number in 0..RESTORED_POINTS {
        let version = writes.swap_remove(rng.below(writes.len() as u64) as usize).version;
        backup::point(cluster, version, number == 0).unwrap();
    }
    let before_last_write = cluster.ledger.last_version() - 1;
    backup::restore(
        cluster,
        &format!("--to-time {time}"),
        version_at_time..=before_last_write,
        false,
    )
    .unwrap();
    let outside = backup::read(cluster, "--to-time 2020-01-01T00:00:00Z", false).unwrap_err();
    assert!(
        outside.subject.contains("outside the archive. The nearest restorable point is"),
        "{outside}"
    );
}

fn write_through_faults(cluster: &mut Cluster, writer: &mut Writer) {
    let mut replace_leader = |cluster: &mut Cluster| {
        writer.write(10);
        cluster.kill(&[cluster.leader()]);
        writer.write(5);
        cluster.start_all();
        writer.write(5);
    };
    replace_leader(cluster);
    replace_leader(cluster);

    let outage = Fault::ArchiveOutage.inject(cluster, &[0]);
    replace_leader(cluster);
    wait("the verdict to name the outage", || cluster.status(&[0, 1]).contains("backup_behind"));
    outage.repair(cluster);
    replace_leader(cluster);
}
