//! Arguments of the backup and recovery commands.

use clap::{Args, Subcommand, value_parser};
use std::path::PathBuf;

#[derive(Subcommand)]
pub(crate) enum SnapshotCommand {
    /// Save a snapshot of a running member, in etcd's format
    Save {
        /// Output file; an existing file is replaced only after the snapshot is complete
        file: PathBuf,
        /// Linearizable (l), or serializable (s): the member's own data, which needs no quorum and
        /// may lack acknowledged writes
        #[arg(long, default_value = "l", value_parser = ["l", "s"])]
        consistency: String,
    },
    #[command(flatten)]
    File(SnapshotFileCommand),
}

#[derive(Subcommand)]
pub(crate) enum SnapshotFileCommand {
    /// Verify a snapshot and print its hash, revision and size
    Status {
        /// Snapshot file
        file: PathBuf,
    },
    /// Restore a member of a new cluster from a Quorate or Go etcd snapshot
    Restore(Box<RestoreArgs>),
}

#[derive(Args)]
#[command(
    after_help = "Example (run on each machine with the same copies and its own name, directory and URL):
  quorate restore backup/m1 backup/m2 backup/m3 --data-dir new/m1 --name m1 \\
    --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380 \\
    --initial-advertise-peer-urls http://10.0.0.1:2380"
)]
pub(crate) struct RestoreArgs {
    /// One snapshot file, or the data directories of stopped members of one cluster; they are not
    /// modified. The directory with the most recent log is used, so pass a majority to avoid losing
    /// writes. For members that use --wal-dir, also pass that directory, copied at the same time
    #[arg(required = true)]
    pub(crate) copies: Vec<PathBuf>,
    /// Accept members whose --wal-dir is lost. If such a member crashed, its last seconds of writes
    /// are missing
    #[arg(long)]
    pub(crate) without_logs: bool,
    /// Accept a snapshot without a checksum, such as `member/snap/db` of a stopped Go etcd member
    #[arg(long)]
    pub(crate) skip_hash_check: bool,
    /// Data directory of the new member; must be empty or absent [default: NAME.etcd]
    #[arg(long)]
    pub(crate) data_dir: Option<PathBuf>,
    /// Separate WAL directory; must be empty or absent. The WAL moves there when the member starts
    /// with the same --wal-dir
    #[arg(long)]
    pub(crate) wal_dir: Option<PathBuf>,
    /// Name of the new member
    #[arg(long, default_value = "default")]
    pub(crate) name: String,
    /// Members of the new cluster, as comma-separated name=URL pairs
    #[arg(long, default_value = "default=http://localhost:2380")]
    pub(crate) initial_cluster: String,
    /// Token from which the new cluster and member IDs are derived
    #[arg(long, default_value = "etcd-cluster")]
    pub(crate) initial_cluster_token: String,
    /// Comma-separated peer URLs of the new member
    #[arg(long, value_delimiter = ',', default_value = "http://localhost:2380")]
    pub(crate) initial_advertise_peer_urls: Vec<String>,
    /// Amount to add to the revision, the same on every member. By default, the cluster continues
    /// at a revision derived from the clock, above all that clients can have seen, and keeps its
    /// history
    #[arg(long, value_name = "REVISIONS", default_value_t = 0, requires = "mark_compacted")]
    #[arg(value_parser = value_parser!(i64).range(0..))]
    pub(crate) bump_revision: i64,
    /// Mark the bumped revision as compacted, which forces watchers to resynchronize
    #[arg(long, requires = "bump_revision")]
    pub(crate) mark_compacted: bool,
}

#[derive(Args)]
pub(crate) struct DataDirArgs {
    /// Data directory of the stopped member
    pub(crate) data_dir: PathBuf,
    /// The member's --wal-dir, if it has one
    #[arg(long)]
    pub(crate) wal_dir: Option<PathBuf>,
}

#[derive(Args)]
#[command(
    after_help = "If several data directories survive, inspect each and recover the one with the most recent log.

Example: m2 and m3 are permanently lost, and m1 is stopped.
  quorate recover m1          shows the state of m1 and which writes may be lost
  quorate recover m1 --yes    makes m1 the only member; start it as before, then add new members"
)]
pub(crate) struct RecoverArgs {
    #[command(flatten)]
    pub(crate) member: DataDirArgs,
    /// Remove all other members. Without this flag, only print the plan
    #[arg(long)]
    pub(crate) yes: bool,
}
