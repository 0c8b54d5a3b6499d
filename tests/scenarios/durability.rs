//! Every acknowledged write must survive a simultaneous failure of all members.
//!
//! After a crash, the page cache outlives the process. The lossy test disk keeps unsynced writes in
//! the process, so a kill loses them. A power cut loses the write cache of the disk under a real
//! file system.
//!
//! A power cut keeps what was flushed, and a random part of the other 4 KiB blocks. It hits all
//! members at once: under load, during a catch-up, a recovery, an election, a shutdown or a
//! compaction, or with full disks. They must start unaided with every acknowledged write. The
//! trials run on three members with ext4, XFS and btrfs, and on a single member with each, which no
//! peer can repair. As a control, ext4 with `nobarrier` must lose writes.

use crate::harness::checkers::{self, Checker};
use crate::harness::report::Outcome;
use crate::harness::{
    Cluster, Disk, Fault, FileSystem, Keys, Load, Product, Scenario, Spec, Writer, Writers,
    for_both_products, workload,
};
use crate::support::count;
use consensus::Rng;
use rustix::process::Signal;
use std::thread::sleep;
use std::time::{Duration, Instant};

const LOSSY: &[(&str, &str)] = &[("QUORATE_TEST_DISK", "lossy")];

/// Flushes etcd's data file every few entries, so that the failure interrupts a flush.
const FREQUENT_FLUSHES: &[&str] =
    &["--snapshot-count=20", "--experimental-snapshot-catchup-entries=10"];

/// What the cluster does when the power fails.
#[derive(Clone, Copy, Debug)]
enum Moment {
    Load,
    CatchUp,
    Recovery,
    Election,
    Shutdown,
    /// etcd frees the space of large values. ZooKeeper has only written them.
    Compaction,
    FullDisks,
}

const MOMENTS: [Moment; 7] = [
    Moment::Load,
    Moment::CatchUp,
    Moment::Recovery,
    Moment::Election,
    Moment::Shutdown,
    Moment::Compaction,
    Moment::FullDisks,
];

for_both_products! {
    writes_survive_a_crash,
    writes_survive_on_a_lossy_disk,
    writes_survive_on_a_lossy_disk_during_a_flush,
    #[ignore = "run by `cargo xtask prove disks`"]
    writes_survive_power_cuts_on_real_file_systems,
    #[ignore = "run by `cargo xtask prove disks`"]
    control_without_barriers_loses_writes_on_real_file_systems,
}

fn writes_survive_a_crash(product: Product) {
    Spec::new(product).run(survive_kills);
}

fn writes_survive_on_a_lossy_disk(product: Product) {
    Spec { environment: LOSSY, ..Spec::new(product) }.run(survive_kills);
}

fn writes_survive_on_a_lossy_disk_during_a_flush(product: Product) {
    Spec {
        environment: LOSSY,
        flags: FREQUENT_FLUSHES,
        settings: &["snapCount=100"],
        ..Spec::new(product)
    }
    .run(survive_kills);
}

fn survive_kills(mut cluster: Cluster) {
    for round in 0..count("QUORATE_KILLS", 3) {
        let writers = Writers::start(
            &cluster,
            &[0, 1, 2].repeat(3),
            Load { interval: Duration::ZERO, value_bytes: 0, ..Load::LIGHT },
        );
        writers.wait_for_writes(1);
        // Vary the time of the crash between rounds.
        sleep(Duration::from_millis(u64::from(round) * 137 % 700));
        cluster.kill(&cluster.all());
        writers.finish();

        cluster.start_all();
        checkers::writes(&mut cluster).unwrap();
    }
}

fn on_volumes(product: Product, file_systems: &[FileSystem]) -> Spec<'_> {
    Spec {
        size: file_systems.len(),
        flags: FREQUENT_FLUSHES,
        settings: &["snapCount=100", "autopurge.purgeInterval=1"],
        disk: Disk::Volumes { file_systems, mebibytes: 1_024 },
        ..Spec::on_hosts(product)
    }
}

/// Runs for `QUORATE_FAULTS_SECONDS`, and at least once on each layout. No peer can repair a single
/// member's disk.
fn writes_survive_power_cuts_on_real_file_systems(product: Product) {
    const CHECKERS: &[Checker] = &[checkers::writes, checkers::hashes];
    on_volumes(product, FileSystem::REAL).enter(|| {
        let end = Instant::now() + Duration::from_secs(count("QUORATE_FAULTS_SECONDS", 0).into());
        let mut rng = Rng::new(count("QUORATE_FAULTS_SEED", 1).into());
        let layouts = [FileSystem::REAL].into_iter().chain(FileSystem::REAL.chunks(1));

        for file_systems in
            layouts.clone().chain(layouts.cycle().take_while(|_| Instant::now() < end))
        {
            let small =
                Load { interval: Duration::from_millis(20), value_bytes: 300, ..Load::LIGHT };
            let large = Load { keys: Keys::One, value_bytes: 100_000, ..Load::LIGHT };
            let cluster = Cluster::start(on_volumes(product, file_systems));
            let mut scenario =
                Scenario::new(cluster, vec![small.workload(), large.workload()], CHECKERS);
            scenario.workloads.extend(workload::guarantees(product));
            for moment in MOMENTS {
                let report = scenario.run_script(|cluster| cut_power(cluster, moment, &mut rng));
                println!("{file_systems:?}, {moment:?}: {report}");
                report.assert_clean();
            }
            checkers::files(&mut scenario.cluster).unwrap();
        }
    });
}

fn cut_power(cluster: &mut Cluster, moment: Moment, rng: &mut Rng) {
    let all = cluster.all();
    let mut full_disks = None;
    let delay_max = match moment {
        Moment::Load => 1.5,
        Moment::CatchUp => {
            Fault::Kill.endure(
                cluster,
                &[rng.below(all.len() as u64) as usize],
                Duration::from_secs(3),
            );
            1.0
        }
        Moment::Recovery => {
            Fault::PowerCut.endure(cluster, &all, Duration::ZERO);
            0.5
        }
        Moment::Election => {
            cluster.kill(&[cluster.leader()]);
            0.2
        }
        Moment::Shutdown => {
            cluster.signal(&all, Signal::TERM);
            0.2
        }
        Moment::Compaction => {
            Writer::new(cluster, 0, Load { keys: Keys::One, value_bytes: 900_000, ..Load::LIGHT })
                .write(20);
            cluster.compact(0);
            5.0
        }
        Moment::FullDisks => {
            full_disks = Some(Fault::FullDisk.inject(cluster, &all));
            3.0
        }
    };
    sleep(rng.between(Duration::ZERO, Duration::from_secs_f64(delay_max)));

    Fault::PowerCut.endure(cluster, &all, Duration::ZERO);
    if let Some(fault) = full_disks {
        // The members recover while the disks are still full.
        sleep(Duration::from_secs(2));
        fault.repair(cluster);
    }
    if matches!(moment, Moment::Shutdown) {
        cluster.exits.clear();
    }
}

fn control_without_barriers_loses_writes_on_real_file_systems(product: Product) {
    on_volumes(product, &[FileSystem::Ext4WithoutBarriers]).run(|mut cluster| {
        Writer::new(&cluster, 0, Load::LIGHT).write(20);
        Fault::PowerCut.endure(&mut cluster, &[0], Duration::ZERO);
        assert_eq!(checkers::writes(&mut cluster).unwrap_err().outcome, Outcome::LostWrite);
    });
}
