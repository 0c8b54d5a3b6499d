//! Command-line arguments.

use clap::Parser;
use cli::units::seconds;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Parser, Clone, Debug)]
pub struct LabArgs {
    /// Where the page is; 0 takes any that is free [default: 2300, or one that is free]
    #[arg(long)]
    pub(crate) port: Option<u16>,
}

#[derive(Parser, Clone, Debug)]
pub struct SimArgs {
    /// Which protocol: raft or zab [default: raft]
    #[arg(long)]
    pub(crate) protocol: Option<String>,
    /// What runs above it: map (a small map), etcd (raft; etcd's own keyspace in its data file, leases, watches and bytes), or zookeeper
    /// (zab; ZooKeeper's own tree, sessions and bytes)
    #[arg(long, default_value = "map", value_parser = ["map", "etcd", "zookeeper"])]
    pub(crate) stack: String,
    /// Many seeds: 1..2000 has both ends
    #[arg(long, value_name = "FROM..TO", conflicts_with = "seed")]
    pub(crate) seeds: Option<String>,
    /// Begin no further seed after so many seconds; without --seeds from 1 on, as far as it gets
    #[arg(long = "for", value_name = "SECONDS", value_parser = seconds, conflicts_with = "seed")]
    pub(crate) patience: Option<Duration>,
    /// One seed
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// How many members that vote
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=48))]
    pub(crate) members: u8,
    /// How many more that only follow (zab)
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=16))]
    pub(crate) observers: u8,
    /// How long the chaos lasts, in simulated seconds
    #[arg(long, default_value_t = 60)]
    pub(crate) seconds: u64,
    /// Print the run in plain words; the same seed prints the same
    #[arg(long, requires = "seed")]
    pub(crate) trace: bool,
    /// Write the run's last moments into a page that plays anywhere: up to the violated rule, if there is one
    #[arg(long, requires = "seed", value_name = "FILE.html")]
    pub(crate) film: Option<PathBuf>,
    /// Switch mechanisms off, to see the harm: prevote, check-quorum, lease, early-election, lease-reads; zab: early-finalize
    #[arg(long, value_delimiter = ',')]
    pub(crate) off: Vec<String>,
}
