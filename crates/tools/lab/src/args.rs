//! Command-line arguments.

use clap::Parser;

#[derive(Parser, Clone, Debug)]
pub struct LabArgs {
    /// Port of the web UI; 0 selects a free port [default: 2300, or a free port]
    #[arg(long)]
    pub(crate) port: Option<u16>,
}
