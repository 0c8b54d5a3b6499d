//! The arguments of `quorate snapshot`: those of `etcdctl snapshot` and `etcdutl snapshot`.

use super::{ClientArgs, OutputForm, RestoreFromCopiesArgs};
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// What to do with a snapshot.
#[derive(Subcommand, Clone, Debug)]
pub enum SnapshotCommand {
    /// Save all that a running member has into a file, from which `snapshot restore`, here and in etcdutl, makes new members
    Save(SnapshotSaveArgs),
    /// What a snapshot file holds; finds damage, too
    Status(SnapshotStatusArgs),
    /// Make a member of a new cluster of a snapshot, ours or Go etcd's: the same as `quorate restore`
    Restore(RestoreFromCopiesArgs),
}

#[derive(Args, Clone, Debug)]
pub struct SnapshotSaveArgs {
    /// Where to put it. A file that is there is replaced once the new one is whole
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

#[derive(Args, Clone, Debug)]
pub struct SnapshotStatusArgs {
    /// The snapshot
    pub(crate) file: PathBuf,
    /// How to print
    #[arg(short = 'w', long = "write-out", default_value = "simple")]
    pub(crate) output: OutputForm,
}
