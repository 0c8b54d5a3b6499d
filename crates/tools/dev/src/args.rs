//! Command-line arguments.

use clap::Parser;
use std::path::PathBuf;

#[derive(Parser, Clone, Debug)]
pub struct DevArgs {
    /// A ZooKeeper ensemble instead of an etcd cluster
    #[arg(long)]
    pub(crate) zookeeper: bool,
    /// With TLS, and certificates of its own in its folder
    #[arg(long, conflicts_with = "zookeeper")]
    pub(crate) tls: bool,
    /// How many members
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) members: u16,
    /// How many observers besides
    #[arg(long, default_value_t = 0, requires = "zookeeper", value_parser = clap::value_parser!(u16).range(0..=9))]
    pub(crate) observers: u16,
    /// The first member's client port; the next member's is 100 higher. etcd: each peer port is one above the client port. ZooKeeper:
    /// the quorum port is 707 above it and the election port 1707, so that 2181 goes with 2888 and 3888, and the AdminServer's port is
    /// one above it [default: 2379, or 2181]
    #[arg(long)]
    pub(crate) base_port: Option<u16>,
    /// Where the members keep their data [default: quorate-dev, or quorate-dev-zookeeper]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Delete what an earlier dev left there and start anew
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Leave a dead member dead
    #[arg(long)]
    pub(crate) no_restart: bool,
    /// One line of JSON when ready, and one for each change of role
    #[arg(long)]
    pub(crate) json: bool,
}
