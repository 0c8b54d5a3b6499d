//! Arguments of `quorate cluster-version`.

use clap::Subcommand;
use etcd_wire::version::Version;

#[derive(Subcommand)]
pub(crate) enum ClusterVersionCommand {
    /// Show the cluster version at each endpoint
    Show,
    /// Raise the cluster version; rolling back to an older etcd then requires a downgrade
    Upgrade {
        /// New cluster version: 3.6 or 3.7
        #[arg(value_name = "VERSION", value_parser = cluster_version)]
        target: Version,
    },
    /// Lower the cluster version by one release, so that an older etcd can replace the members
    Downgrade {
        /// New cluster version: 3.5 or 3.6
        #[arg(value_name = "VERSION", value_parser = cluster_version)]
        target: Version,
    },
    /// Cancel a downgrade, and restore the previous version if all members support it
    CancelDowngrade,
}

fn cluster_version(text: &str) -> Result<Version, &'static str> {
    Version::parse_cluster(text.trim_start_matches('v'))
        .ok_or("expected an etcd version, such as 3.6")
}
