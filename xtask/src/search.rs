//! Runs the simulator for a fixed time.

use crate::shell::{built, run};
use std::hash::{BuildHasher, RandomState};
use std::process::Command;

/// Test durations and iteration counts. Simulation is limited by time rather than seed count, so it takes equally long on any
/// machine.
pub(crate) struct Effort {
    /// Time spent simulating each cluster configuration.
    cluster_seconds: u32,
    /// Whether a fault must hit each of the simulator's rare states.
    requires_coverage: bool,
    /// Whether to start at a random seed. Otherwise every search repeats the same ones.
    has_random_start: bool,
    /// Environment variables that raise the tests' effort above the defaults.
    pub(crate) variables: [(&'static str, &'static str); 6],
}

impl Effort {
    pub(crate) const CI: Effort = Effort {
        cluster_seconds: 30,
        requires_coverage: false,
        has_random_start: false,
        variables: [
            ("QUORATE_NOISE_SECONDS", "1"),
            ("QUORATE_KILLS", "3"),
            ("QUORATE_FULL_DISKS", "2"),
            ("QUORATE_CHAOS_OPERATIONS", "6000"),
            ("QUORATE_CHAOS_KILLS", "3"),
            ("QUORATE_CHAOS_PARTITIONS", "2"),
        ],
    };

    /// The effort for release qualification.
    pub(crate) const RELEASE: Effort = Effort {
        cluster_seconds: 600,
        requires_coverage: true,
        has_random_start: true,
        variables: [
            ("QUORATE_NOISE_SECONDS", "60"),
            ("QUORATE_KILLS", "20"),
            ("QUORATE_FULL_DISKS", "10"),
            ("QUORATE_CHAOS_OPERATIONS", "1000000"),
            ("QUORATE_CHAOS_KILLS", "50"),
            ("QUORATE_CHAOS_PARTITIONS", "20"),
        ],
    };
}

/// The simulated configurations: Raft and Zab alone, the etcd stack (keyspace, leases, watches) and the ZooKeeper stack (tree,
/// sessions).
const CLUSTERS: [&[&str]; 6] = [
    &["--protocol", "raft", "--members", "5"],
    &["--protocol", "zab", "--members", "5"],
    &["--protocol", "zab", "--members", "3", "--observers", "2"],
    &["--stack", "etcd", "--members", "5"],
    &["--stack", "zookeeper", "--members", "5"],
    &["--stack", "zookeeper", "--members", "3", "--observers", "2"],
];

/// Runs the simulator from the test build. Each summary line reports the number of seeds completed.
pub(crate) fn search(effort: &Effort) -> Result<(), String> {
    let quorate = built("quorate")?;
    let seconds = effort.cluster_seconds.to_string();
    let coverage = effort.requires_coverage.then_some("--require-coverage");
    let first_seed = if effort.has_random_start { RandomState::new().hash_one(()) >> 24 } else { 1 };
    let seeds = format!("{first_seed}..{}", first_seed + u64::from(u32::MAX));

    // Run at low priority, so as not to disturb the leaders of the real clusters in concurrent tests.
    let runs = CLUSTERS.iter().map(|cluster| {
        run(Command::new("nice").arg(&quorate).args(["sim", "--for", &seconds, "--seeds", &seeds]).args(*cluster).args(coverage))
    });
    let failed: Vec<String> = runs.filter_map(Result::err).collect();
    if failed.is_empty() { Ok(()) } else { Err(failed.join("\n    ")) }
}
