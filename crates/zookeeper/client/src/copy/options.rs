//! The command line of `quorate zk copy`.

use crate::connect_string::ConnectString;
use clap::{Args, ValueEnum};

#[derive(Args, Clone, Debug)]
pub struct CopyArgs {
    /// Source ensemble and optional subtree: HOST:PORT[,HOST:PORT...][/PATH]
    #[arg(value_parser = ConnectString::parse)]
    pub from: ConnectString,
    /// Target ensemble and optional subtree, in the same format
    #[arg(value_parser = ConnectString::parse)]
    pub to: ConnectString,
    /// Overwrite the data and ACLs of target nodes that differ from the source
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// Permanently delete target nodes that do not exist on the source, except ephemeral nodes and their ancestors
    #[arg(long)]
    pub delete: bool,
    /// Keep copying changes until Ctrl-C
    #[arg(long, conflicts_with = "dry_run")]
    pub follow: bool,
    /// Also copy quotas
    #[arg(long)]
    pub(crate) quotas: bool,
    /// Do not raise the target's sequence counters to the source's values
    #[arg(long)]
    pub(crate) no_counters: bool,
    /// Print the changes without writing anything
    #[arg(long)]
    pub dry_run: bool,
    /// Connect to this side without TLS
    #[arg(long, value_name = "SIDE", help_heading = "TLS")]
    pub plain: Option<CopySide>,
}

/// One of the two ensembles.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopySide {
    From,
    To,
}
