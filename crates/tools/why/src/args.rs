//! Command-line arguments.

use clap::Args;
use etcd_client::TlsArgs;
use std::path::PathBuf;

#[derive(Args, Clone, Debug)]
pub struct WhyArgs {
    /// Members' data folders, folders of these, copies of journals, or URLs of running members [default: the folders of `quorate dev`]
    pub(crate) places: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    /// Every change of the leader, each in short, and not the last one alone
    #[arg(long)]
    pub(crate) all: bool,
}
