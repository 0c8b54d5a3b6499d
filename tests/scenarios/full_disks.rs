//! Clusters whose disks fill up. Each member has a small file system of its own.
//!
//! Three members have a 128 MiB tmpfs each, which needs root. A trial fills one disk or all under
//! load. With one, writes through a balancer must continue, and its member must refuse connections.
//! All members are then killed and must start on the full disks. Once the space is freed, writes
//! must resume without a loss. The `disks` stage repeats this on real file systems, and the
//! simulator also fills disks.
//!
//! `QUORATE_FULL_DISKS` sets the number of trials.

use crate::harness::{
    Cluster, Disk, Fault, FileSystem, Keys, Load, Product, Spec, Writer, Writers, checkers,
    for_both_products,
};
use crate::support::{count, quorate_binary, run_as, stderr_text, wait};
use consensus::Rng;
use serde_json::Value;
use std::net::TcpStream;
use std::process::Command;
use std::thread;
use std::time::Duration;

const SMALL_DISKS: Disk<'_> =
    Disk::Volumes { file_systems: &[FileSystem::Tmpfs; 3], mebibytes: 128 };

const LOAD: Load = Load {
    keys: Keys::One,
    value_bytes: 100_000,
    interval: Duration::from_millis(10),
    ..Load::BALANCED
};

for_both_products! {
    cluster_survives_disks_that_another_program_fills,
    #[ignore = "run by `cargo xtask prove disks`"]
    cluster_survives_full_disks_on_real_file_systems,
}

fn cluster_survives_disks_that_another_program_fills(product: Product) {
    let spec = Spec { disk: SMALL_DISKS, ..Spec::on_hosts(product) };
    spec.enter(|| {
        (0..count("QUORATE_FULL_DISKS", 2)).for_each(|trial| run_trial(Cluster::start(spec), trial))
    });
}

fn cluster_survives_full_disks_on_real_file_systems(product: Product) {
    let spec = Spec {
        disk: Disk::Volumes { file_systems: FileSystem::REAL, mebibytes: 512 },
        ..Spec::on_hosts(product)
    };
    spec.enter(|| {
        (0..count("QUORATE_FULL_DISKS", 6)).for_each(|trial| run_trial(Cluster::start(spec), trial))
    });
}

/// Fills one disk or all under load, restarts all members on the full disks, and frees the space.
fn run_trial(mut cluster: Cluster, trial: u32) {
    let mut rng = Rng::new(trial.into());
    let full = if trial.is_multiple_of(2) { cluster.all() } else { vec![trial as usize % 3] };
    println!("trial {trial}: the disks {full:?} are full");
    let writers = Writers::start(&cluster, &cluster.all(), LOAD);
    writers.wait_for_writes(1 + rng.below(7) as usize);

    let fault = Fault::FullDisk.inject(&mut cluster, &full);
    if let [member] = full[..] {
        wait("a closed port", || TcpStream::connect(&cluster.addresses[member]).is_err());
        // Together, more than the full member's reserve.
        writers.wait_for_writes(34);
        writers.finish();
        wait("the reason", || {
            cluster.status(&[(member + 1) % 3]).contains("takes no entries and serves no clients")
        });
    } else {
        thread::sleep(Duration::from_millis(rng.below(4_000)));
        writers.finish();
    }

    restart(&mut cluster);
    fault.repair(&mut cluster);
    // The members must return without the help of a write, which the checker makes in ZooKeeper.
    cluster.wait_until_serving();
    checkers::writes(&mut cluster).unwrap();
    assert_writes_resume(&mut cluster);
}

/// A member with a full disk may have closed its client port, so only the verdict shows that it has
/// started.
fn restart(cluster: &mut Cluster) {
    Fault::Kill.endure(cluster, &[0, 1, 2], Duration::ZERO);
    assert!(cluster.exits.is_empty(), "the members {:?} exited", cluster.exits);
    wait("a start", || {
        let output = Command::new(quorate_binary())
            .args(["status", "-w", "json", "--endpoints", &cluster.addresses.join(",")])
            .output()
            .unwrap();
        let status = serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default();
        let members = status[0][cluster.product.select("Verdict", "verdict")]["members"].as_array();
        members.is_some_and(|members| {
            members.iter().filter(|member| member["disk_free_bytes"].is_u64()).count() == 3
        })
    });
}

fn assert_writes_resume(cluster: &mut Cluster) {
    Writer::new(cluster, 0, LOAD).write(1);
    checkers::writes(cluster).unwrap();
}

#[test]
fn history_that_fills_all_disks_stops_only_writes_until_a_compaction() {
    Spec { disk: SMALL_DISKS, ..Spec::on_hosts(Product::Etcd) }.run(|mut cluster| {
        let mut writer = Writer::new(&cluster, 0, LOAD);
        let is_rejected = || {
            stderr_text(&cluster.try_run(&cluster.all(), "put other value"))
                .contains("space exceeded")
        };
        assert!((0..2_000).any(|_| writer.try_write().is_none() && is_rejected()));
        wait("the verdict", || cluster.status(&cluster.all()).contains("compact the history"));
        let [a, b, c] = [0, 1, 2].map(|member| cluster.members.dir(member).display().to_string());
        wait("the explanation", || {
            run_as("quorate", &["why", &a, &b, &c], "").contains("been full since")
        });

        restart(&mut cluster);
        checkers::writes(&mut cluster).unwrap();
        cluster.compact(0);
        assert_writes_resume(&mut cluster);
    });
}

#[test]
fn suspended_member_returns_after_a_compaction_whose_snapshot_does_not_fit_beside_its_data() {
    let disk = Disk::Volumes { file_systems: &[FileSystem::Tmpfs], mebibytes: 128 };
    Spec { disk, ..Spec::on_hosts(Product::Etcd) }.run(|mut cluster| {
        Writer::new(&cluster, 1, Load { keys: Keys::New, ..LOAD }).write(80);
        let mut writer = Writer::new(&cluster, 1, LOAD);
        assert!(
            (0..3_000)
                .map(|_| writer.try_write())
                .any(|_| TcpStream::connect(&cluster.addresses[0]).is_err())
        );

        cluster.compact(1);
        checkers::writes(&mut cluster).unwrap();
    });
}
