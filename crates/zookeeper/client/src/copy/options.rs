//! The command line of `quorate zk copy`.

use crate::connect_string::ConnectString;
use clap::{Args, ValueEnum};

#[derive(Args, Clone, Debug)]
pub struct CopyArgs {
    /// The tree to copy: servers of an ensemble, and a node if it is not all: HOST:PORT[,HOST:PORT...][/PATH]
    #[arg(value_parser = ConnectString::parse)]
    pub from: ConnectString,
    /// Where it goes, likewise
    #[arg(value_parser = ConnectString::parse)]
    pub to: ConnectString,
    /// Replace nodes that are there already and differ
    #[arg(long)]
    pub(crate) overwrite: bool,
    /// Delete nodes that are only there
    #[arg(long)]
    pub delete: bool,
    /// Go on copying what changes until Ctrl-C
    #[arg(long, conflicts_with = "dry_run")]
    pub follow: bool,
    /// Copy the nodes' quotas, too
    #[arg(long)]
    pub(crate) quotas: bool,
    /// Let sequential names count anew, and not from where they are
    #[arg(long)]
    pub(crate) no_counters: bool,
    /// Print what would be done, and write nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Speak no TLS to this side, only to the other one
    #[arg(long, value_name = "SIDE", help_heading = "TLS")]
    pub plain: Option<CopySide>,
}

/// One of the two ensembles.
#[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
pub enum CopySide {
    From,
    To,
}
