//! The arguments of `quorate bench latency` and `quorate bench fairness`.

use super::{FailoverServerKind, ROUND_TRIP_MS};
use crate::latency::Noise;
use clap::{Args, value_parser};
use etcd_client::OutputArgs;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args, Clone, Debug)]
pub(crate) struct ServerArgs {
    /// Comma-separated server implementations to start
    #[arg(long, value_delimiter = ',', default_value = "quorate,etcd,quorate-zookeeper,zookeeper")]
    pub(crate) peer: Vec<FailoverServerKind>,
    /// Path of a different Quorate binary to benchmark
    #[arg(long)]
    pub(crate) binary: Option<PathBuf>,
    /// Path of a different Go etcd binary to benchmark
    #[arg(long, value_name = "BINARY")]
    pub(crate) go_binary: Option<PathBuf>,
    /// Parent directory for the members' data [default: the system temporary directory]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

#[derive(Args, Clone, Debug)]
pub struct LatencyArgs {
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
    /// Comma-separated round-trip times between members, in milliseconds
    #[arg(long, value_name = "MS", value_delimiter = ',', default_value = "2,60")]
    #[arg(value_parser = value_parser!(u64).range(ROUND_TRIP_MS))]
    pub(crate) round_trip: Vec<u64>,
    /// Comma-separated numbers of members
    #[arg(long, value_delimiter = ',', default_value = "3,5", value_parser = value_parser!(u16).range(2..=9))]
    pub(crate) members: Vec<u16>,
    /// Number of clients, each of which pauses for a random time before each operation
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u32).range(1..=100))]
    pub(crate) clients: u32,
    /// Seconds to measure each operation at each member, per round
    #[arg(long, default_value = "1.5", value_parser = cli::units::seconds)]
    pub(crate) seconds: Duration,
    /// Number of rounds, each with new clusters. The medians cover the samples of all rounds
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=1000))]
    pub(crate) rounds: u32,
}

#[derive(Args, Clone, Debug)]
pub struct FairnessArgs {
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
    /// Comma-separated behaviors of the other client, measured one at a time
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "slow-upload,frozen,small-reads,large-reads,small-writes,large-writes"
    )]
    pub(crate) beside: Vec<Noise>,
    /// Number of members. Both clients connect to the leader
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u16).range(2..=9))]
    pub(crate) members: u16,
    /// Seconds to measure the quiet client alone, and beside each behavior
    #[arg(long, default_value = "10", value_parser = cli::units::seconds)]
    pub(crate) seconds: Duration,
    /// Use TLS for all connections, with generated certificates
    #[arg(long)]
    pub(crate) tls: bool,
}
