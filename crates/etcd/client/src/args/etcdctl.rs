//! Arguments of the commands that only `etcdctl` has.

use super::kv::raw_bytes;
use super::options::ArgExt;
use bytes::Bytes;
use clap::{Args, Parser, Subcommand, ValueEnum};
use std::ffi::OsString;
use std::path::PathBuf;

#[derive(Parser)]
pub(crate) struct WatchCommandArgs {
    /// Key, and optionally the exclusive end of the range [default: ETCDCTL_WATCH_KEY and
    /// ETCDCTL_WATCH_RANGE_END]
    #[arg(value_name = "KEY", value_parser = raw_bytes())]
    pub(crate) range: Vec<Bytes>,
    /// Command to run for each event, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE,
    /// ETCD_WATCH_KEY and ETCD_WATCH_VALUE set
    #[arg(last = true)]
    pub(crate) command: Vec<OsString>,
    /// Read `watch ...` and `progress` requests from standard input
    #[arg(short, long)]
    pub(crate) interactive: bool,
    /// Select all keys with the prefix KEY
    #[arg(long)]
    pub(crate) prefix: bool,
    /// Revision to start at; 0 means the next one
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Also print the previous key-value pair
    #[arg(long)]
    pub(crate) prev_kv: bool,
    /// Request periodic progress notifications while there are no events
    #[arg(long)]
    pub(crate) progress_notify: bool,
}

#[derive(Args)]
pub(crate) struct LockArgs {
    /// Name of the lock
    #[arg(value_parser = raw_bytes())]
    pub(crate) name: Bytes,
    /// Command to run while holding the lock, with ETCD_LOCK_KEY and ETCD_LOCK_REV set; put --
    /// before a command with flags
    pub(crate) command: Vec<OsString>,
    /// Seconds after which the lock is released if this process fails. The command is stopped
    /// before then if the lease cannot be renewed
    #[arg(long, default_value_t = 10)]
    pub(crate) ttl: i64,
}

#[derive(Args)]
pub(crate) struct ElectArgs {
    /// Name of the election
    #[arg(value_parser = raw_bytes())]
    pub(crate) name: Bytes,
    /// Value to publish as the leader
    #[arg(value_parser = raw_bytes())]
    pub(crate) proposal: Option<Bytes>,
    /// Print each leader instead of campaigning
    #[arg(short, long)]
    pub(crate) listen: bool,
}

#[derive(Args)]
pub(crate) struct MirrorArgs {
    /// Comma-separated endpoints of the destination cluster, whose keys are overwritten
    pub(crate) destination: String,
    /// Mirror only the keys with this prefix
    #[arg(long, value_parser = raw_bytes())]
    pub(crate) prefix: Option<Bytes>,
    /// Replace the prefix with this one in the destination
    #[arg(long, value_name = "PREFIX", value_parser = raw_bytes(), conflicts_with = "no_dest_prefix")]
    pub(crate) dest_prefix: Option<Bytes>,
    /// Remove the prefix in the destination
    #[arg(long)]
    pub(crate) no_dest_prefix: bool,
    /// File that records which keys the mirror wrote, and may therefore delete [default: a file
    /// for these endpoints and prefixes in $XDG_STATE_HOME/quorate or ~/.local/state/quorate]
    #[arg(long, value_name = "FILE")]
    pub(crate) state_file: Option<PathBuf>,
    /// Continue an earlier copy with the changes from this revision on. Keys that have the source's
    /// values from before it count as written by the mirror
    #[arg(long, default_value_t = 0)]
    pub(crate) rev: i64,
    /// Maximum number of operations in a transaction on the destination; 0 means no limit
    #[arg(long, value_name = "COUNT", default_value_t = 128)]
    pub(crate) max_txn_ops: usize,
    /// CA bundle for verifying the destination's certificates
    #[arg(long, value_name = "FILE")]
    pub(crate) dest_cacert: Option<String>,
    /// Client certificate for the destination
    #[arg(long, value_name = "FILE")]
    pub(crate) dest_cert: Option<String>,
    /// Private key of --dest-cert
    #[arg(long, value_name = "FILE")]
    pub(crate) dest_key: Option<String>,
    /// Use http:// for a destination without a scheme, unless a certificate is given
    #[arg(long, optional_bool = "true")]
    pub(crate) dest_insecure_transport: bool,
    /// Authenticate to the destination as this user
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub(crate) dest_user: Option<String>,
    /// Password for --dest-user; prompted for if omitted
    #[arg(long, value_name = "PASSWORD")]
    pub(crate) dest_password: Option<String>,
}

#[derive(Subcommand)]
pub(crate) enum CheckCommand {
    /// Check throughput and latency by writing for 60 seconds
    #[command(mut_arg("prefix", |arg| arg.default_value("/etcdctl-check-perf/")))]
    Perf(CheckArgs),
    /// Measure the memory that the first endpoint needs for a number of keys
    #[command(mut_arg("prefix", |arg| arg.default_value("/etcdctl-check-datascale/")))]
    Datascale(CheckArgs),
}

#[derive(Args)]
pub(crate) struct CheckArgs {
    /// Size of the workload
    #[arg(long, default_value = "s")]
    pub(crate) load: Load,
    /// Prefix of the test keys; must be unused, and is deleted afterwards
    #[arg(long, required = false, value_parser = raw_bytes())]
    pub(crate) prefix: Bytes,
    /// Discard the history of all keys afterwards
    #[arg(long)]
    pub(crate) auto_compact: bool,
    /// Defragment the endpoints afterwards
    #[arg(long)]
    pub(crate) auto_defrag: bool,
}

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Load {
    #[value(alias = "small")]
    S,
    #[value(alias = "medium")]
    M,
    #[value(alias = "large")]
    L,
    #[value(alias = "xLarge")]
    Xl,
}

#[derive(Subcommand)]
pub(crate) enum DowngradeCommand {
    /// Check that the cluster can be downgraded
    Validate {
        /// Version to downgrade to, such as 3.5
        target_version: String,
    },
    /// Start a downgrade
    Enable {
        /// Version to downgrade to, such as 3.5
        target_version: String,
    },
    /// Cancel the downgrade in progress
    Cancel,
}
