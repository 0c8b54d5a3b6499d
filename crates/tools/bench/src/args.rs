//! The arguments of `quorate bench`.

pub mod etcd;
pub(crate) mod hosts;
pub mod latency;

use clap::{Args, Subcommand, ValueEnum};
use etcd_client::{OutputArgs, UserArgs};
use std::ops::RangeInclusive;
use std::path::PathBuf;

/// Valid values of `--round-trip`. The maximum is a fifth of etcd's default election timeout.
const ROUND_TRIP_MS: RangeInclusive<u64> = 1..=200;

#[derive(Subcommand)]
pub enum BenchCommand {
    /// Measure how long writes are unavailable after the leader fails
    Failover(FailoverArgs),
    /// Measure the throughput, latency and resource usage of ZooKeeper servers
    Zookeeper(ZooKeeperBenchArgs),
    /// Measure the throughput, latency and resource usage of etcd members
    Etcd {
        #[command(subcommand)]
        load: etcd::WorkloadCommand,
    },
    /// Measure the latency at the leader and at a follower, with a delay between members
    Latency(latency::LatencyArgs),
    /// Measure the latency of a quiet client, alone and beside a misbehaving one
    Fairness(latency::FairnessArgs),
}

/// The request mix of a ZooKeeper benchmark.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum ZooKeeperWorkload {
    /// getData, on one znode per connection
    Get,
    /// setData, on one znode per connection
    Set,
    /// create, with a new znode per request
    Create,
    /// 70% getData, 30% setData
    Mixed,
}

/// The ZooKeeper implementation to benchmark.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum ZooKeeperServerKind {
    /// Quorate (this binary)
    #[value(alias = "quorate-zookeeper")]
    Quorate,
    /// Java ZooKeeper 3.9.3, fetched by `cargo xtask peers`
    #[value(alias = "zookeeper")]
    Java,
}

#[derive(Args, Clone, Debug)]
pub struct ZooKeeperBenchArgs {
    /// Workload to run
    pub(crate) load: ZooKeeperWorkload,
    /// Comma-separated addresses of running servers [default: start three local servers]
    #[arg(long, visible_alias = "endpoints", value_delimiter = ',', conflicts_with_all = ["peer", "members", "dir"])]
    pub(crate) servers: Vec<String>,
    /// Server implementation to start
    #[arg(long, default_value = "quorate")]
    pub(crate) peer: ZooKeeperServerKind,
    /// Path of a different Quorate binary to benchmark
    #[arg(long, conflicts_with_all = ["servers", "peer"])]
    pub(crate) binary: Option<PathBuf>,
    /// Number of servers to start
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) members: u16,
    /// Round-trip time to add between the servers, in milliseconds [default: none]
    #[arg(long, value_name = "MS", conflicts_with = "servers", value_parser = clap::value_parser!(u64).range(ROUND_TRIP_MS))]
    pub(crate) round_trip: Option<u64>,
    /// Number of threads of each Quorate server [default: the server's default]
    #[arg(long, conflicts_with = "servers", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(crate) threads: Option<u16>,
    /// Parent directory for the servers' data [default: the system temporary directory]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Limit each server's writes to 50 MB/s and 3,000 operations per second. Needs root
    #[arg(long, conflicts_with = "servers")]
    pub(crate) cloud_disk: bool,
    /// Use TLS for all connections, with generated certificates unless --servers is given
    #[arg(long)]
    pub(crate) tls: bool,
    /// CA bundle for verifying the certificates of --servers [default: the system trust store]
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    pub(crate) cacert: Option<String>,
    /// Client certificate for --servers
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    pub(crate) cert: Option<String>,
    /// Private key of the client certificate
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    pub(crate) key: Option<String>,
    /// Number of client connections, spread across the servers
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) connections: u32,
    /// Number of in-flight requests per connection
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) window: u32,
    /// Total number of requests
    #[arg(long, default_value_t = 500_000)]
    pub(crate) total: u64,
    /// Number of unmeasured requests to send first, about 1000 at a time, so that a JVM compiles
    /// its code. Not for `create`
    #[arg(long, default_value_t = 0)]
    pub(crate) warm_up: u64,
    /// Also report the latency of a separate client that sends one setData at a time during the
    /// workload
    #[arg(long)]
    pub(crate) writer: bool,
    /// Fill half of each measured write's value with random bytes, so that it compresses to about
    /// half its size
    #[arg(long)]
    pub(crate) random_values: bool,
    /// Data size per znode, in bytes
    #[arg(long, default_value_t = 256)]
    pub(crate) value_size: usize,
    /// Do not delete the znodes afterwards
    #[arg(long)]
    pub(crate) keep: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) user: UserArgs,
}

#[derive(Args, Clone, Debug)]
pub struct FailoverArgs {
    /// Server implementation to start [default: quorate]. With --hosts, a comma-separated list
    /// [default: all]
    #[arg(long, value_delimiter = ',')]
    pub(crate) peer: Vec<FailoverServerKind>,
    /// Path of a different server binary to benchmark
    #[arg(long)]
    pub(crate) binary: Option<PathBuf>,
    /// Number of leader failures to measure
    #[arg(long, default_value_t = 20)]
    pub(crate) kills: u32,
    /// Pause the leader (SIGSTOP) instead of killing it (SIGKILL)
    #[arg(long)]
    pub(crate) hang: bool,
    /// Number of members
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(3..=9))]
    pub(crate) members: u16,
    /// Parent directory for the members' data [default: the system temporary directory]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// etcd members' --heartbeat-interval, in milliseconds
    #[arg(long, default_value_t = 100)]
    pub(crate) heartbeat_interval: u64,
    /// etcd members' --election-timeout, in milliseconds
    #[arg(long, default_value_t = 1000)]
    pub(crate) election_timeout: u64,
    /// ZooKeeper servers' tickTime, in milliseconds
    #[arg(long, default_value_t = 2000)]
    pub(crate) tick_time: u64,
    /// ZooKeeper servers' syncLimit, in ticks
    #[arg(long, default_value_t = 5)]
    pub(crate) sync_limit: u64,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) hosts: hosts::HostsArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum FailoverServerKind {
    /// Quorate (this binary) in etcd mode
    Quorate,
    /// Go etcd, fetched by `cargo xtask peers`
    #[value(alias = "go")]
    Etcd,
    /// Quorate (this binary) in ZooKeeper mode
    QuorateZookeeper,
    /// Java ZooKeeper 3.9.3, fetched by `cargo xtask peers`
    #[value(alias = "java")]
    Zookeeper,
}

impl FailoverServerKind {
    pub(crate) fn is_quorate(self) -> bool {
        matches!(self, FailoverServerKind::Quorate | FailoverServerKind::QuorateZookeeper)
    }

    pub(crate) fn shares_binary_with(self, other: FailoverServerKind) -> bool {
        self == other || self.is_quorate() && other.is_quorate()
    }
}

/// The error for `--threads` with Go etcd or Java ZooKeeper.
pub(crate) const THREADS_NEED_QUORATE: &str =
    "--threads applies only to Quorate; omit it, or use --peer quorate";

/// The error for user options with a cluster that the benchmark starts.
pub(crate) const USER_NEEDS_ENDPOINTS: &str =
    "--user and --password apply only to a running cluster; add --endpoints";

/// The error for certificate options with a cluster that the benchmark starts.
pub(crate) const TLS_NEEDS_ENDPOINTS: &str = "certificate options apply only to a running cluster; add --endpoints, or use only --tls to \
     generate certificates";

/// The spelling of a value on the command line.
pub(crate) fn value_name(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no variant is skipped").get_name().to_owned()
}
