//! Command-line arguments.

use clap::Args;
use etcd_client::OutputArgs;
use std::path::PathBuf;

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
