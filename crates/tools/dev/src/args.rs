//! Command-line arguments.

use clap::Parser;
use std::path::PathBuf;

#[derive(Parser, Clone, Debug)]
pub struct DevArgs {
    /// Run a ZooKeeper ensemble instead of an etcd cluster
    #[arg(long)]
    pub(crate) zookeeper: bool,
    /// Enable TLS, with certificates generated in the cluster directory
    #[arg(long, conflicts_with = "zookeeper")]
    pub(crate) tls: bool,
    /// Number of voting members
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) members: u16,
    /// Number of additional observers
    #[arg(long, default_value_t = 0, requires = "zookeeper", value_parser = clap::value_parser!(u16).range(0..=9))]
    pub(crate) observers: u16,
    /// Client port of the first member; each further member adds 100. Other ports are offsets from
    /// the client port. etcd: peer port +1. ZooKeeper: quorum port +707, election port +1707 (2888
    /// and 3888 for 2181), AdminServer port +1 [default: 2379, or 2181]
    #[arg(long)]
    pub(crate) base_port: Option<u16>,
    /// Directory for the cluster's data [default: quorate-dev, or quorate-dev-zookeeper]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Delete all data of the previous dev cluster in the directory and start an empty cluster
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Do not restart members that exit
    #[arg(long)]
    pub(crate) no_restart: bool,
    /// Print one JSON line when the cluster is ready and one per role change
    #[arg(long)]
    pub(crate) json: bool,
}
