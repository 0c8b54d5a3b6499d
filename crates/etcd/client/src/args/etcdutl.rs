//! The commands of `etcdutl`.

use super::ToolCommand;
use super::options::go_duration;
use super::snapshot::SnapshotFileCommand;
use crate::output::Format;
use clap::{Parser, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Parser)]
pub(crate) struct Etcdutl {
    #[command(subcommand)]
    pub(crate) command: EtcdutlCommand,
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "simple")]
    pub(crate) write_out: Format,
    /// Time to wait for a running member to release its files; 0 means no limit
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = go_duration)]
    pub(crate) timeout: Duration,
}

#[derive(Subcommand)]
pub(crate) enum EtcdutlCommand {
    /// Inspect and restore snapshots
    #[command(subcommand)]
    Snapshot(SnapshotFileCommand),
    /// Defragment the data of a stopped Go etcd member (Quorate members reclaim space
    /// automatically)
    Defrag {
        /// Data directory of the stopped member
        #[arg(long)]
        data_dir: PathBuf,
    },
    /// Print the hash of the key history in a file
    Hashkv {
        /// A snapshot, or member/snap/db of a stopped member
        file: PathBuf,
        /// Last revision to include; 0 means the latest
        #[arg(long, default_value_t = 0)]
        rev: i64,
    },
    /// Change the storage version of a stopped Go etcd member
    Migrate {
        /// Data directory of the stopped member
        #[arg(long)]
        data_dir: PathBuf,
        /// New storage version: 3.5, 3.6 or 3.7
        #[arg(long, value_name = "X.Y")]
        target_version: String,
        /// Set the version even if it, or the current one, is unknown; etcd may then misread the
        /// data
        #[arg(long)]
        force: bool,
    },
    #[command(flatten)]
    Tool(ToolCommand),
}
