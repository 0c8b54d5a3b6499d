//! Two random faults at once, on a cluster with everything: real file systems, a memory limit, a
//! continuous backup, client libraries, clients with short timeouts and clients behind a balancer.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `QUORATE_FAULTS_SEED` | seed of the schedule | 1 |
//! | `QUORATE_FAULTS_SECONDS` | time after which no new round starts | 600 |
//! | `QUORATE_FAULTS_ONLY` | comma-separated parts of the names of the rounds to run | all |
//!
//! Each round injects a random pair of faults, on the leader, a follower or both, under all
//! workloads. The members have ext4, XFS and btrfs, 256 MiB of memory and a backup to S3, which
//! must pass its checks. A session, lease or watch may end only if its member is impaired, a link
//! between two members is cut, or no healthy majority remains.

use super::faults::schedule;
use crate::harness::checkers::backup::BackupChecker;
use crate::harness::checkers::{self, Checker};
use crate::harness::report::{FAULTY_MEMBER, Finding, Outcome, Report};
use crate::harness::{
    ArchiveKind, Cluster, Cut, Disk, Fault, FileSystem, Keys, Load, Network, Product, Round,
    SAMPLE_TIMEOUTS, Scenario, Spec, Target, for_both_products, workload,
};

const FAULTS: [Fault; 18] = [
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
    Fault::Drop(Cut::InboundLoss),
    Fault::Drop(Cut::OutboundLoss),
    Fault::Drop(Cut::OneLink),
    Fault::DroppedPeerPort,
    Fault::SlowLink,
    Fault::Lag,
    Fault::ArchiveOutage,
];

const CHECKERS: &[Checker] = &[checkers::writes, checkers::hashes];

/// Nothing compacts the history, so a cluster is replaced before it fills its disks.
const ROUNDS_PER_CLUSTER: usize = 8;

for_both_products! {
    clock_step_during_a_partition_loses_nothing,
    #[ignore = "run by `cargo xtask prove combined`"]
    random_pairs_of_faults,
}

fn clock_step_during_a_partition_loses_nothing(product: Product) {
    let spec = Spec {
        network: Network::Proxy,
        has_shim: true,
        archive: Some(ArchiveKind::Directory),
        ..Spec::new(product)
    };
    let round = Round::new(Fault::Drop(Cut::Partition), Target::Leader, 3)
        .and(Fault::ClockStep(600), Target::Follower);
    let mut scenario = start(spec);
    let mut backup = BackupChecker::start(&scenario.cluster);
    run(&mut scenario, &mut backup, round).assert_clean();
}

fn random_pairs_of_faults(product: Product) {
    let spec = Spec {
        flags: &["--snapshot-count=500", "--experimental-snapshot-catchup-entries=200"],
        settings: &[SAMPLE_TIMEOUTS, &["snapCount=1000"]].concat(),
        disk: Disk::Volumes { file_systems: FileSystem::REAL, mebibytes: 1_024 },
        has_shim: true,
        memory_mebibytes: Some(256),
        archive: Some(ArchiveKind::S3),
        ..Spec::on_hosts(product)
    };
    if !product.has_original() {
        return;
    }

    spec.enter(|| {
        let rounds = pairs();
        let mut schedule =
            schedule::from_environment(&rounds, 600).map(|index| rounds[index]).peekable();
        let mut failures = Vec::new();
        while schedule.peek().is_some() {
            let mut scenario = start(spec);
            let mut backup = BackupChecker::start(&scenario.cluster);
            scenario.workloads.push(workload::libraries(&scenario.cluster));

            for round in schedule.by_ref().take(ROUNDS_PER_CLUSTER) {
                println!("{round}, led by {}", scenario.cluster.name(scenario.cluster.leader()));
                // These clients outrun a lagging member, and use up the reserve of a full disk.
                let value_bytes = if round.has(Fault::FullDisk) { 80_000 } else { 10_000 };
                scenario
                    .workloads
                    .push(Load { keys: Keys::One, value_bytes, ..Load::BALANCED }.workload());
                let report = run(&mut scenario, &mut backup, round);
                scenario.workloads.pop();

                println!("    {report}");
                if !report.findings.keys().all(|finding| is_due(round, finding)) {
                    println!("{}{}", report.client_log, scenario.cluster.log_tails(&[0, 1, 2], 60));
                    failures.push(format!("{round}: {report}"));
                }
            }
            failures.extend(backup.finish().err().map(|finding| finding.to_string()));
            checkers::files(&mut scenario.cluster).unwrap();

            // The other fault of a pair may have kept the member with the slow disk from syncing.
            scenario.cluster.allow_ineffective_sync_delays();
        }
        assert!(failures.is_empty(), "{}", failures.join("\n"));
    });
}

fn start(spec: Spec<'_>) -> Scenario {
    let mut workloads = vec![Load::IMPATIENT.workload(), Load::BALANCED.workload()];
    workloads.extend(workload::guarantees(spec.product));
    Scenario::new(Cluster::start(spec), workloads, CHECKERS)
}

fn run(scenario: &mut Scenario, backup: &mut BackupChecker, round: Round) -> Report {
    let mut report = scenario.run(round);
    let faults: Vec<Fault> =
        [round.fault].into_iter().chain(round.second.map(|(fault, _)| fault)).collect();
    backup.check(&scenario.cluster, &faults, &mut report);
    report
}

fn pairs() -> Vec<Round> {
    let singles = || {
        FAULTS.into_iter().flat_map(|fault| [(fault, Target::Leader), (fault, Target::Follower)])
    };
    let mut rounds = Vec::new();
    for (first, target) in singles() {
        // A paused process would not exit on SIGTERM.
        for (second, second_target) in
            singles().filter(|&(second, _)| second != first && second != Fault::Restart)
        {
            rounds.push(Round::new(first, target, 15).and(second, second_target));
        }
    }
    rounds
}

/// The faults outlast sessions and leases. A client loses them if it reaches no member that has a
/// quorum.
fn is_due(round: Round, finding: &Finding) -> bool {
    // Either end of a cut link may be left out.
    matches!(finding.outcome, Outcome::Expiry | Outcome::EndedWatch)
        && (finding.subject.ends_with(FAULTY_MEMBER)
            || !round.spares_majority()
            || round.has(Fault::Drop(Cut::OneLink)))
}
