//! Command-line arguments.

use clap::Parser;
use cli::units::seconds;
use std::path::PathBuf;
use std::time::Duration;

/// Run, replay and explain simulated clusters by seed
#[derive(Parser)]
#[command(bin_name = "cargo xtask sim", max_term_width = 120)]
pub(crate) struct SimArgs {
    /// Consensus protocol: raft or zab [default: raft]
    #[arg(long)]
    pub(crate) protocol: Option<String>,
    /// State machine: map (a small key-value map), etcd (on raft; the real keyspace, data file,
    /// leases, watches and encoding), or zookeeper (on zab; the real data tree, sessions and
    /// encoding)
    #[arg(long, default_value = "map", value_parser = ["map", "etcd", "zookeeper"])]
    pub(crate) stack: String,
    /// Run an inclusive range of seeds, such as 1..2000; `random` starts at a random seed, and
    /// prints it
    #[arg(long, value_name = "FROM..TO", conflicts_with = "seed")]
    pub(crate) seeds: Option<String>,
    /// Stop starting new seeds after this many seconds; without --seeds, count up from seed 1
    #[arg(long = "for", value_name = "SECONDS", value_parser = seconds, conflicts_with = "seed")]
    pub(crate) time_limit: Option<Duration>,
    /// Fail unless every rare state, such as a pending membership change, was reached and hit by a
    /// fault
    #[arg(long, conflicts_with = "seed")]
    pub(crate) require_coverage: bool,
    /// Run a single seed
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Number of voting members
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=48))]
    pub(crate) members: u8,
    /// Number of additional observers (zab only)
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=16))]
    pub(crate) observers: u8,
    /// Duration of fault injection, in simulated seconds
    #[arg(long, default_value_t = 60)]
    pub(crate) seconds: u64,
    /// Print a human-readable trace; the output is deterministic for a given seed
    #[arg(long, requires = "seed")]
    pub(crate) trace: bool,
    /// Save the end of the run, up to the invariant violation if any, as a standalone HTML
    /// recording
    #[arg(long, requires = "seed", value_name = "FILE.html")]
    pub(crate) film: Option<PathBuf>,
    /// Run only one scenario: chaos (random, overlapping faults) or recovery (single faults, with
    /// bounds on the outage)
    #[arg(long)]
    pub(crate) scenario: Option<sim::Scenario>,
    /// Disable mechanisms to see the effect: prevote, check-quorum, lease, early-election,
    /// lease-reads, failure-detector; zab: early-finalize
    #[arg(long, value_delimiter = ',')]
    pub(crate) off: Vec<String>,
}
