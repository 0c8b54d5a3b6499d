//! Command-line arguments.

use clap::Args;
use etcd_client::TlsArgs;
use std::path::PathBuf;

#[derive(Args, Clone, Debug)]
pub struct WhyArgs {
    /// Member data directories, their parent directories, journal files, or URLs of running members [default: the endpoints, else
    /// the `quorate dev` directories]
    pub(crate) places: Vec<PathBuf>,
    /// Comma-separated etcd client endpoints, or ZooKeeper admin server addresses. Used if no place is given
    #[arg(long, alias = "servers", value_delimiter = ',', env = "ETCDCTL_ENDPOINTS")]
    pub(crate) endpoints: Vec<String>,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    /// Summarize every leader change instead of explaining only the last one
    #[arg(long)]
    pub(crate) all: bool,
}
