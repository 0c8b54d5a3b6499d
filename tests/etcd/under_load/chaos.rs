//! Injects crashes, partitions and pauses into three members, under the harness's workloads at full
//! speed.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `QUORATE_CHAOS_OPERATIONS` | number of client operations | 10,000 |
//! | `QUORATE_CHAOS_KILLS` | number of SIGKILL faults | 2 |
//! | `QUORATE_CHAOS_PARTITIONS` | number of partitions | 1 |
//! | `QUORATE_CHAOS_SEED` | seed of the fault schedule and the workload | random |
//!
//! `cargo xtask prove chaos` also runs the test on mixed clusters. A shorter run on Go etcd
//! confirms that the checks require no more than etcd guarantees.

use crate::etcd::under_load::LoadPermit;
use crate::harness::workload::Workload;
use crate::harness::workload::locks::Locks;
use crate::harness::workload::transactions::{Intensity, Transactions};
use crate::harness::{Cluster, Cut, Fault, Load, Network, Product, Scenario, Spec, checkers};
use crate::support::{count, wait};
use consensus::Rng;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const CUTS: [Cut; 5] =
    [Cut::Partition, Cut::Isolation, Cut::OutboundLoss, Cut::InboundLoss, Cut::OneLink];

#[derive(Clone, Copy, Debug)]
struct Effort {
    operations: u64,
    kills: u32,
    partitions: u32,
}

#[test]
fn guarantees_hold_under_faults() {
    chaos(&[], Effort::from_environment());
}

#[test]
#[ignore = "run by `cargo xtask prove chaos`"]
fn guarantees_hold_beside_go_members() {
    chaos(&[0], Effort::from_environment());
    chaos(&[0, 1], Effort::from_environment());
}

#[test]
#[ignore = "run by `cargo xtask prove chaos`"]
fn go_etcd_passes_checkers() {
    chaos(&[0, 1, 2], Effort { operations: 4_000, kills: 1, partitions: 1 });
}

impl Effort {
    fn from_environment() -> Effort {
        Effort {
            operations: count("QUORATE_CHAOS_OPERATIONS", 10_000).into(),
            kills: count("QUORATE_CHAOS_KILLS", 2),
            partitions: count("QUORATE_CHAOS_PARTITIONS", 1),
        }
    }
}

fn chaos(originals: &[usize], effort: Effort) {
    let _permit = LoadPermit::acquire();
    let default_seed = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("clock is after the Unix epoch")
        .subsec_nanos();
    let seed = u64::from(count("QUORATE_CHAOS_SEED", default_seed));
    eprintln!("chaos: Go {originals:?}, {effort:?}, QUORATE_CHAOS_SEED={seed}");

    let spec = Spec {
        originals,
        network: Network::Proxy,
        // With the lossy disk, a kill discards unsynced writes. Only the test build has it.
        environment: if std::env::var_os("QUORATE_TEST_BINARY").is_some() {
            &[]
        } else {
            &[("QUORATE_TEST_DISK", "lossy")]
        },
        ..Spec::new(Product::Etcd)
    };
    spec.run(|cluster| {
        let intensity = Intensity {
            seed,
            clients: 32,
            holders: 24,
            pause: None,
            operations: effort.operations,
            compacts: true,
        };
        let transactions = Transactions::new(intensity);
        let invoked = transactions.invoked.clone();
        // The writers finish last, so the revision of the hashes is not compacted.
        let workloads: Vec<Box<dyn Workload>> =
            vec![Box::new(transactions), Box::new(Locks::default()), Load::LIGHT.workload()];
        let mut scenario = Scenario::new(cluster, workloads, &[checkers::writes, checkers::hashes]);
        scenario
            .run_script(|cluster| inject(cluster, effort, Rng::new(seed), &invoked))
            .assert_clean();
    });
}

/// Injects the kills and partitions, plus some pauses and delays, evenly spaced over the
/// operations.
fn inject(cluster: &mut Cluster, effort: Effort, mut rng: Rng, invoked: &AtomicU64) {
    let Effort { operations, kills, partitions } = effort;
    // Each fault has its number of members and its duration in milliseconds.
    let mut plan = Vec::new();
    plan.extend(
        (0..kills as usize)
            .map(|kill| (Fault::Kill, [1, 1, 2, 1, 3][kill % 5], 50 + rng.below(1_500))),
    );
    plan.extend((0..kills.div_ceil(3)).map(|_| (Fault::Pause, 1, 500 + rng.below(4_000))));
    plan.extend((0..partitions).map(|_| (partition(&mut rng), 1, 1_500 + rng.below(4_000))));
    plan.extend(
        (0..partitions.div_ceil(3))
            .map(|_| (Fault::Delay(1 + rng.below(30)), 3, 1_000 + rng.below(2_000))),
    );
    plan.sort_by_cached_key(|_| rng.below(u64::MAX));

    let interval = operations / (plan.len() as u64 + 1);
    for (number, (fault, count, milliseconds)) in (1..).zip(plan) {
        wait_for_operations(invoked, interval * number);
        let first = cluster.leader() + usize::from(rng.one_in(1, 3));
        let members: Vec<usize> = (first..first + count).map(|member| member % 3).collect();
        // After a pause, a deposed Go leader can revoke leases that its successor has renewed
        // (etcd#15247).
        let fault = if matches!(fault, Fault::Pause) && cluster.originals.contains(&members[0]) {
            Fault::Kill
        } else {
            fault
        };
        eprintln!("chaos: {fault} of the members {members:?} for {milliseconds} ms");
        fault.endure(cluster, &members, Duration::from_millis(milliseconds));
        cluster.wait_until_serving();
    }
    wait_for_operations(invoked, operations);
}

fn wait_for_operations(invoked: &AtomicU64, operations: u64) {
    let invoked = || invoked.load(Ordering::Relaxed);
    while let Some(before) = Some(invoked()).filter(|&before| before < operations) {
        wait("the clients to make progress", || invoked() > before);
    }
}

fn partition(rng: &mut Rng) -> Fault {
    let cut = CUTS[rng.below(CUTS.len() as u64) as usize];
    // A closed connection would affect both directions.
    if matches!(cut, Cut::OutboundLoss | Cut::InboundLoss) || rng.one_in(1, 2) {
        Fault::Hold(cut)
    } else {
        Fault::Close(cut)
    }
}
