//! Command-line arguments.

use clap::Args;
use etcd_client::OutputArgs;
use std::path::PathBuf;

/// The text below the options of `quorate verify`.
pub const VERIFY_HELP: &str = "\
A write that a crash interrupted is not corruption. Corruption in a redundant
etcd metadata file, or in ZooKeeper data that a later snapshot replaces, is only
a warning. A copy that was made while the member was running may be reported as
lacking its last writes. A running Java server is detected only while it has a
log file open, and only by its own user or root.

-w json prints product, data_dir, intact, damage (each with component, file and
detail) and warnings. For ZooKeeper, it adds current_epoch and last_zxid, both
in decimal.

Exit status: 0 if the data is intact, 1 if it is corrupt, 2 if it could not be
checked.";

/// The text below the options of `quorate salvage`.
pub const SALVAGE_HELP: &str = "\
etcd loses nothing to a flipped bit, or to a corrupt index, metadata file or WAL
entry that the data file covers. If a value has no verifiable copy, the history
is compacted past it, or its key is dropped. If a later WAL entry is lost, all
keys written before it are uncertain, and later conditional writes are skipped.

ZooKeeper's transactions are applied even after a gap. With
--include-unverified, a missing ancestor becomes an empty node that only the
super user can access.

-w json prints the report of `quorate verify` with the object salvage, and
salvage-report.json in the output has the same. That object has these fields:

  keys, revision  Number of keys or nodes in the output; its revision or zxid
  lost_keys       Keys or paths that are missing. An earlier value never takes
                  their place
  lost_revisions  etcd: revision and key of each lost value, current or not
  lost_writes     Ranges (unit, first, last) of writes whose content is unknown.
                  They may have created keys that no list names
  uncertain_keys  Keys or paths that a lost write may have changed or deleted
  lost_leases     etcd: leases whose TTL is lost. They keep their keys, and get
                  a TTL of one hour
  auth_uncertain  Whether changes to users, roles or ACLs may be lost

Backslashes, control characters and invalid UTF-8 in keys are written as \\xNN.

Exit status: 0 if nothing was lost, 1 if the output lacks some data, 2 if
nothing was written.";

/// The arguments of `quorate verify`.
#[derive(Args, Debug)]
pub struct VerifyArgs {
    /// Data directory of a stopped etcd member or ZooKeeper server; it is not modified
    pub(crate) data_dir: PathBuf,
    /// The member's --wal-dir or dataLogDir, if it has one. If that directory is lost, pass an
    /// empty one
    #[arg(long, visible_alias = "data-log-dir", value_name = "DIR")]
    pub(crate) wal_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) format: OutputArgs,
}

/// The arguments of `quorate salvage`.
#[derive(Args, Debug)]
pub struct SalvageArgs {
    #[command(flatten)]
    pub(crate) source: VerifyArgs,
    /// Data directory of the new member; must be empty or absent
    #[arg(short, long, value_name = "DIR")]
    pub(crate) output: PathBuf,
    /// Continue even if changes to users, roles or ACLs may be lost. The result may grant access
    /// that was revoked
    #[arg(long)]
    pub(crate) allow_auth_loss: bool,
    /// etcd: comma-separated peer URLs of the new member [default: those of the old member]
    #[arg(long, value_delimiter = ',', value_name = "URLS")]
    pub(crate) initial_advertise_peer_urls: Vec<String>,
    /// ZooKeeper: use a corrupt snapshot if no other file has its nodes. Their data and ACLs may be
    /// wrong
    #[arg(long, requires = "allow_auth_loss")]
    pub(crate) include_unverified: bool,
}

impl VerifyArgs {
    pub(crate) fn dirs(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.data_dir).chain(&self.wal_dir)
    }
}
