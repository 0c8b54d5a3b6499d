//! The backup under every fault of the harness. A fault of one member affects each in turn, and so
//! also the uploader and the leader. `QUORATE_FAULTS_ONLY` selects faults by comma-separated parts
//! of their names.
//!
//! Both products archive their writes to a directory and to SeaweedFS. After each fault:
//!
//! - The archive has no gap, `verify` passes, and the verdict has no backup problem.
//! - `--latest` and two random points restore to exactly the clients' records.
//! - A restore by time is right to within 1 s, or 3 s under a clock fault, or fails and names the
//!   nearest points. Most must succeed.
//!
//! The same checks follow a rolling upgrade from 0.4.0 and its rollback, under load. The originals
//! must also start from a restored point.

use crate::harness::checkers::backup::BackupChecker;
use crate::harness::damage::Files;
use crate::harness::{
    ArchiveKind, Cluster, Cut, Disk, Fault, FileSystem, Keys, Load, Network, Product, Route,
    Scenario, Spec, Writer, Writers, for_both_products,
};
use std::time::Duration;
use std::{env, thread};

/// The duration of a fault, which is three backup intervals, and of the load after its repair.
const FAULT_DURATION: Duration = Duration::from_secs(3);
const RECOVERY_DURATION: Duration = Duration::from_secs(1);

const LOAD: Load = Load {
    route: Route::Roaming,
    value_bytes: 200,
    interval: Duration::from_millis(200),
    ..Load::LIGHT
};
/// Three such clients outrun a member with [`Fault::Lag`].
const BULK_LOAD: Load = Load { keys: Keys::Shared("/bulk"), value_bytes: 40_000, ..LOAD };

const HOST_FAULTS: &[Fault] = &[
    Fault::Kill,
    Fault::Restart,
    Fault::Pause,
    Fault::DeadHost,
    Fault::PowerCut,
    Fault::SlowDisk(300),
    Fault::HungDisk,
    Fault::FullDisk,
    Fault::ClockStep(3_600),
    Fault::ClockStep(-3_600),
    Fault::Drop(Cut::Partition),
    Fault::Drop(Cut::Isolation),
    Fault::Drop(Cut::InboundLoss),
    Fault::Drop(Cut::OutboundLoss),
    Fault::Drop(Cut::OneLink),
    Fault::PacketLoss(10),
    Fault::DroppedPeerPort,
    Fault::DroppedClientPort,
    Fault::ArchiveOutage,
    Fault::SlowLink,
    Fault::Lag,
    Fault::Corruption(Files::Data, 1),
];
const PROXY_FAULTS: &[Fault] = &[
    Fault::Hold(Cut::Partition),
    Fault::Hold(Cut::InboundLoss),
    Fault::Close(Cut::Partition),
    Fault::Delay(300),
];

for_both_products! {
    #[ignore = "run by `cargo xtask prove backup`"]
    directory_survives_host_faults,
    #[ignore = "run by `cargo xtask prove backup`"]
    directory_survives_proxy_faults,
    #[ignore = "run by `cargo xtask prove backup`"]
    s3_survives_host_faults,
    #[ignore = "run by `cargo xtask prove backup`"]
    s3_survives_proxy_faults,
}

fn directory_survives_host_faults(product: Product) {
    on_hosts(product, ArchiveKind::Directory);
}

fn directory_survives_proxy_faults(product: Product) {
    behind_proxy(product, ArchiveKind::Directory);
}

fn s3_survives_host_faults(product: Product) {
    on_hosts(product, ArchiveKind::S3);
}

fn s3_survives_proxy_faults(product: Product) {
    behind_proxy(product, ArchiveKind::S3);
}

fn on_hosts(product: Product, archive: ArchiveKind) {
    let plain = with_short_logs(product, Network::Hosts, archive);
    let disk = Disk::Volumes { file_systems: &[FileSystem::Ext4; 3], mebibytes: 1_024 };
    let with_volumes = Spec { disk, has_shim: true, ..plain };
    with_volumes.enter(|| {
        run(with_volumes, HOST_FAULTS);
        run(Spec { is_secure: true, ..plain }, &[Fault::CertificateRotation]);
    });
}

fn behind_proxy(product: Product, archive: ArchiveKind) {
    run(with_short_logs(product, Network::Proxy, archive), PROXY_FAULTS);
}

fn with_short_logs(product: Product, network: Network, archive: ArchiveKind) -> Spec<'static> {
    Spec {
        flags: &["--snapshot-count=50", "--experimental-snapshot-catchup-entries=10"],
        settings: &["snapCount=100", "autopurge.purgeInterval=1"],
        network,
        archive: Some(archive),
        ..Spec::new(product)
    }
}

fn run(spec: Spec<'_>, faults: &[Fault]) {
    let only = env::var("QUORATE_FAULTS_ONLY").unwrap_or_default();
    let mut scenario = Scenario::new(Cluster::start(spec), vec![LOAD.workload()], &[]);
    let mut backup = BackupChecker::start(&scenario.cluster);

    for &fault in
        faults.iter().filter(|fault| only.split(',').any(|part| fault.to_string().contains(part)))
    {
        println!("{fault}");
        let mut report = scenario.run_script(|cluster| endure(cluster, fault));
        backup.check(&scenario.cluster, &[fault], &mut report);
        report.assert_clean();
    }
    backup.finish().unwrap();
}

fn endure(cluster: &mut Cluster, fault: Fault) {
    let _bulk = (fault == Fault::Lag).then(|| Writers::start(cluster, &cluster.all(), BULK_LOAD));
    let groups = match fault {
        Fault::PacketLoss(_) | Fault::CertificateRotation | Fault::ArchiveOutage => {
            vec![cluster.all()]
        }
        Fault::Corruption(..) => vec![vec![cluster.leader()]],
        Fault::Kill | Fault::PowerCut => vec![vec![0], vec![1], vec![2], cluster.all()],
        _ => vec![vec![0], vec![1], vec![2]],
    };

    for members in groups {
        // The caches of a running member would hide the damage.
        if matches!(fault, Fault::Corruption(..)) {
            cluster.kill(&members);
        }
        fault.endure(cluster, &members, FAULT_DURATION);

        cluster.start_all();
        Writer::new(cluster, members[0], Load::LIGHT).write(1);
        thread::sleep(RECOVERY_DURATION);
    }
}
