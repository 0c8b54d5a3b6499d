//! The arguments of `quorate recover` and `quorate to-etcd`. Both work on the folder of one stopped member.

use clap::Args;
use std::path::PathBuf;

/// Goes on with one member of an etcd cluster that lost its majority for good. Says first what may be lost, and changes nothing without --yes
#[derive(Args, Clone, Debug)]
#[command(after_help = "Example: the machines of m2 and m3 are gone, m1 is stopped.
  quorate recover m1          tells what m1 has, and what may be lost
  quorate recover m1 --yes    makes m1 the only member; start it as before, and add new ones")]
pub struct RecoverArgs {
    /// The member's --data-dir. If the folders of several members are left, look at each, and take the one that has most
    pub(crate) data_dir: PathBuf,
    /// The member's --wal-dir, if it was started with one
    #[arg(long)]
    pub(crate) wal_dir: Option<PathBuf>,
    /// Do it
    #[arg(long)]
    pub(crate) yes: bool,
}

/// Gives the folder of a stopped member back to Go etcd 3.5, which goes on as that member when it is started with the same flags. Quorate's own files are
/// put aside in it
#[derive(Args, Clone, Debug)]
pub struct ToEtcdArgs {
    /// The member's --data-dir
    pub(crate) data_dir: PathBuf,
    /// The member's --wal-dir, if it was started with one
    #[arg(long)]
    pub(crate) wal_dir: Option<PathBuf>,
}
