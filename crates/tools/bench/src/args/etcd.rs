//! The arguments of `quorate bench etcd`.

use super::ROUND_TRIP_MS;
use clap::{Args, Subcommand, ValueEnum};
use etcd_client::{OutputArgs, TlsArgs, UserArgs};
use std::path::PathBuf;

/// The etcd workloads.
#[derive(Subcommand)]
pub enum WorkloadCommand {
    /// Write keys
    #[command(after_help = "Example: quorate bench etcd put --clients 1000 --peer go")]
    Put(KeyWorkloadArgs),
    /// Read one key per request
    #[command(after_help = "Example: quorate bench etcd range --consistency serializable")]
    Range {
        #[command(flatten)]
        requests: KeyWorkloadArgs,
        /// Read consistency
        #[arg(long, default_value = "linearizable")]
        consistency: Consistency,
    },
    /// Run compare-and-swap transactions against each client's last write
    #[command(after_help = "Example: quorate bench etcd txn --clients 10")]
    Txn(KeyWorkloadArgs),
    /// Write watched keys and measure event latency
    #[command(
        after_help = "Examples:\n  quorate bench etcd watch --watchers 10000 --streams 100\n  quorate bench \
             etcd watch --never-read     compare puts with and without a stalled watcher"
    )]
    Watch(WatchArgs),
    /// Compare puts with and without concurrent large range reads
    #[command(after_help = "Example: quorate bench etcd lists --megabytes 1000 --clients 10")]
    Lists(ListArgs),
    /// Grant leases and send keep-alives
    #[command(after_help = "Example: quorate bench etcd lease --leases 100000 --total 500000")]
    Lease(LeaseArgs),
    /// Simulate Kubernetes: conditional writes of 1 to 30 KB, paginated lists, prefix watches,
    /// leases and compactions
    #[command(after_help = "Example: quorate bench etcd kubernetes --objects 10000 --peer go")]
    Kubernetes(KubernetesArgs),
    /// Measure idle resource usage, optionally with watchers that receive no events
    #[command(after_help = "Example: quorate bench etcd idle --watchers 10000 --streams 100")]
    Idle(IdleArgs),
    /// Measure memory usage with a large keyspace
    #[command(after_help = "Example: quorate bench etcd memory --keys 10000000")]
    Memory(FillArgs),
    /// Measure the size of the data file and of a snapshot
    #[command(
        after_help = "Example: quorate bench etcd space --value-size 6000 --keys 10000 --batch 50"
    )]
    Space(FillArgs),
    /// Measure startup time with a large keyspace
    #[command(
        after_help = "Example, with a keyspace of 1 GiB: quorate bench etcd startup --keys 3835000"
    )]
    Startup(FillArgs),
    /// Measure how long the replacement of a member takes to catch up
    #[command(
        after_help = "Go etcd sends its log instead of a snapshot until it has 10,000 entries. Choose \
             --batch accordingly."
    )]
    Replace(FillArgs),
}

/// Selects the cluster to benchmark.
#[derive(Args, Clone, Debug)]
pub struct ServerArgs {
    /// Comma-separated endpoints of a running cluster [default: start a local cluster]
    #[arg(long, alias = "servers", value_delimiter = ',', conflicts_with_all = ["peer", "members", "dir", "binary"])]
    pub(crate) endpoints: Vec<String>,
    /// Server implementation to start
    #[arg(long, default_value = "quorate")]
    pub(crate) peer: EtcdServerKind,
    /// Path of a different server binary to benchmark
    #[arg(long)]
    pub(crate) binary: Option<PathBuf>,
    /// Number of members to start [default: 3; 1 for memory, space and startup]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9))]
    pub(crate) members: Option<u16>,
    /// Round-trip time to add between the members, in milliseconds [default: none]
    #[arg(long, value_name = "MS", conflicts_with = "endpoints", value_parser = clap::value_parser!(u64).range(ROUND_TRIP_MS))]
    pub(crate) round_trip: Option<u64>,
    /// Number of threads of each Quorate member [default: the member's default]
    #[arg(long, conflicts_with = "endpoints", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(crate) threads: Option<u16>,
    /// Parent directory for the members' data [default: the system temporary directory]
    #[arg(long)]
    pub(crate) dir: Option<PathBuf>,
    /// Limit each member's writes to 50 MB/s and 3,000 operations per second. Needs root
    #[arg(long, conflicts_with = "endpoints")]
    pub(crate) cloud_disk: bool,
    /// Use TLS for all connections, with generated certificates
    #[arg(long, conflicts_with = "endpoints")]
    pub(crate) tls: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) user: UserArgs,
    #[command(flatten)]
    pub(crate) client_tls: TlsArgs,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum EtcdServerKind {
    /// Quorate (this binary)
    Quorate,
    /// Go etcd 3.5.16, fetched by `cargo xtask peers`
    #[value(alias = "etcd")]
    Go,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Consistency {
    /// Up to date, confirmed by a quorum
    #[value(alias = "l")]
    Linearizable,
    /// Served from the member's local state, possibly stale
    #[value(alias = "s")]
    Serializable,
}

/// Client concurrency and key sizes.
#[derive(Args, Clone, Debug)]
pub struct ClientArgs {
    /// Number of clients, each with one request in flight
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) clients: u32,
    /// Number of connections, spread across the members [default: one per client, at most 100]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) connections: Option<u32>,
    /// Value size in bytes
    #[arg(long, default_value_t = 256)]
    pub(crate) value_size: usize,
    /// Key size in bytes
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u16).range(24..=4096))]
    pub(crate) key_size: u16,
    /// Do not delete the keys afterwards
    #[arg(long)]
    pub(crate) keep: bool,
}

#[derive(Args, Clone, Debug)]
pub struct KeyWorkloadArgs {
    #[command(flatten)]
    pub(crate) clients: ClientArgs,
    /// Total number of requests
    #[arg(long, default_value_t = 100_000)]
    pub(crate) total: u64,
    /// Number of distinct keys
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..=9_999_999_999))]
    pub(crate) keys: u64,
    /// Number of keys to write in transactions immediately before the measurement; `range` writes
    /// at least --keys
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(0..=9_999_999_999))]
    pub(crate) fill: u64,
    /// Fill half of each measured write's value with random bytes, so that it compresses to about
    /// half its size
    #[arg(long)]
    pub(crate) random_values: bool,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}

#[derive(Args, Clone, Debug)]
pub struct WatchArgs {
    /// Number of watchers, each watching one key
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(crate) watchers: u32,
    /// Number of watch streams shared by the watchers
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) streams: u32,
    /// Total number of puts
    #[arg(long, default_value_t = 20_000)]
    pub(crate) total: u64,
    /// Number of distinct keys to write and watch
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=9_999_999_999))]
    pub(crate) keys: u64,
    /// Target puts per second; delayed puts catch up, and the delay counts as put latency [default:
    /// unlimited]
    #[arg(long, conflicts_with = "never_read", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: Option<u32>,
    /// Instead of event latency, compare puts with and without stalled watchers: one per member,
    /// which watches all keys and never reads
    #[arg(long)]
    pub(crate) never_read: bool,
    #[command(flatten)]
    pub(crate) clients: ClientArgs,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}

#[derive(Args, Clone, Debug)]
pub struct ListArgs {
    /// Number of listing clients, spread across the members
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub(crate) lists: u16,
    /// Size of each list in MB, made up of 1000-byte values
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u16).range(1..=2000))]
    pub(crate) megabytes: u16,
    /// Target puts per second. Without it, faster puts leave less CPU time for the lists [default:
    /// unlimited]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: Option<u32>,
    /// Number of baseline puts. With concurrent lists, they are repeated for at least 8 seconds
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..=9_999_999_999))]
    pub(crate) total: u64,
    #[command(flatten)]
    pub(crate) clients: ClientArgs,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}

#[derive(Args, Clone, Debug)]
pub struct LeaseArgs {
    /// Number of leases to grant
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub(crate) leases: u32,
    /// Total number of keep-alives
    #[arg(long, default_value_t = 100_000)]
    pub(crate) total: u64,
    /// Number of clients, each with one request in flight and one keep-alive stream
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) clients: u32,
    /// Number of connections, spread across the members [default: one per client, at most 100]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) connections: Option<u32>,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}

#[derive(Args, Clone, Debug)]
pub struct KubernetesArgs {
    /// Number of apiservers, each with one connection and a watch on all objects
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(crate) apiservers: u32,
    /// Total number of clients, each with one request in flight
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) clients: u32,
    /// Number of objects
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub(crate) objects: u32,
    /// Total number of requests
    #[arg(long, default_value_t = 30_000, value_parser = clap::value_parser!(u64).range(1..=9_999_999_999))]
    pub(crate) total: u64,
    /// Target requests per second; delayed requests catch up, and the delay counts as latency
    /// [default: unlimited]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rate: Option<u32>,
    /// Seconds between compactions; two intervals of history must fit into the quota. Ignored with
    /// --endpoints [default with --rate: 300, as in Kubernetes]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..), conflicts_with = "compact_every")]
    pub(crate) compact_seconds: Option<u64>,
    /// Number of requests between compactions. Ignored with --endpoints [default without --rate:
    /// 10000]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1000..))]
    pub(crate) compact_every: Option<u64>,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}

#[derive(Args, Clone, Debug)]
pub struct IdleArgs {
    /// Measurement duration in seconds
    #[arg(long, default_value_t = 10)]
    pub(crate) seconds: u64,
    /// Number of watchers, each watching a key that is never written
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(0..=10_000_000))]
    pub(crate) watchers: u32,
    /// Number of watch streams shared by the watchers
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) streams: u32,
    /// Number of connections shared by the streams, spread across the members
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) connections: u32,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}

#[derive(Args, Clone, Debug)]
pub struct FillArgs {
    /// Number of keys
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=9_999_999_999))]
    pub(crate) keys: u64,
    /// Value size in bytes
    #[arg(long, default_value_t = 256)]
    pub(crate) value_size: usize,
    /// Distribute the value sizes log-uniformly between --value-size and this size
    #[arg(long)]
    pub(crate) value_size_max: Option<usize>,
    /// Key size in bytes
    #[arg(long, default_value_t = 24, value_parser = clap::value_parser!(u16).range(24..=4096))]
    pub(crate) key_size: u16,
    /// Number of keys per transaction
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) batch: u16,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}
