//! The arguments of `quorate restore`. They have etcdutl's names where the meaning is the same.

use clap::Args;
use std::path::PathBuf;

/// Makes a member of a new cluster of what the stopped members of another one left, or of a snapshot. Those stay as they are.
#[derive(Args, Clone, Debug)]
#[command(after_help = "Example, on each machine with its own name, folder and URL, and the same copies:
  quorate restore backup/m1 backup/m2 backup/m3 --data-dir new/m1 --name m1 \\
    --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380 \\
    --initial-advertise-peer-urls http://10.0.0.1:2380")]
pub struct RestoreFromCopiesArgs {
    /// Folders of stopped members of one cluster, or copies of them: of a majority, so that nothing is missing. The one whose log goes
    /// furthest is taken. Of members that were started with --wal-dir, that folder, too, copied together with the other. Or one file that
    /// `snapshot save` wrote, here or in etcdctl
    #[arg(required = true)]
    pub(crate) copies: Vec<PathBuf>,
    /// Take also copies of members whose --wal-dir is lost. What such a member had not yet written into its data file is missing: of a crash
    /// the last seconds, of a stop nothing
    #[arg(long)]
    pub(crate) without_logs: bool,
    /// Take also a snapshot file without a checksum, such as a copy of `member/snap/db` of a stopped Go etcd member
    #[arg(long)]
    pub(crate) skip_hash_check: bool,
    /// The new member's folder, which does not exist yet or is empty [default: NAME.etcd]
    #[arg(long)]
    pub(crate) data_dir: Option<PathBuf>,
    /// Where the new member is to keep its log, if apart from its data. The log moves there at the first start, which has to be given the
    /// same --wal-dir: a folder that does not exist yet or is empty
    #[arg(long)]
    pub(crate) wal_dir: Option<PathBuf>,
    /// The new member's name
    #[arg(long, default_value = "default")]
    pub(crate) name: String,
    /// All members of the new cluster: name=URL, apart by commas
    #[arg(long, default_value = "default=http://localhost:2380")]
    pub(crate) initial_cluster: String,
    /// A word that goes into the new cluster's ids
    #[arg(long, default_value = "etcd-cluster")]
    pub(crate) initial_cluster_token: String,
    /// Where the other members find the new one, apart by commas
    #[arg(long, value_delimiter = ',', default_value = "http://localhost:2380")]
    pub(crate) initial_advertise_peer_urls: Vec<String>,
    /// By how much to raise the revision: by more than the old cluster wrote after the copies were made, so that clients which saw that
    /// notice that it is gone
    #[arg(long, value_name = "REVISIONS", default_value_t = 0, value_parser = clap::value_parser!(i64).range(0..), requires = "mark_compacted")]
    pub(crate) bump_revision: i64,
    /// Compact at the raised revision: watches from before are told to begin anew
    #[arg(long, requires = "bump_revision")]
    pub(crate) mark_compacted: bool,
}
