//! Command-line arguments.

use clap::Args;
use etcd_client::{OutputArgs, TlsArgs, UserArgs};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Args, Clone, Debug)]
#[command(mut_arg("user", |arg| arg.hide(true)), mut_arg("password", |arg| arg.hide(true)))]
pub struct WhyArgs {
    /// Member data directories, their parent directories, journal files, or URLs of running members
    /// [default: the endpoints, else the `quorate dev` directories]
    pub(crate) places: Vec<PathBuf>,
    /// Comma-separated etcd client endpoints, or ZooKeeper admin server addresses. [default without
    /// places: ETCDCTL_ENDPOINTS]
    #[arg(long, alias = "servers", value_delimiter = ',')]
    pub(crate) endpoints: Vec<String>,
    /// Timeout for each request to a member
    #[arg(long, alias = "command-timeout", value_name = "SECONDS", default_value = "3", value_parser = cli::units::seconds)]
    pub(crate) timeout: Duration,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    pub(crate) user: UserArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    /// Summarize every leader change instead of explaining only the last one
    #[arg(long)]
    pub(crate) all: bool,
}
