//! Fetches the container runtime and the network plugins for the chart's Kubernetes node.

use super::apt::Apt;
use super::{commit_staging, peer_dir, staging_dir};
use anyhow::Result;

const VERSION: &str = "1.6.20";

/// Unpacks Debian's containerd, runc and CNI plugins into `target/peers/containerd-<version>`.
pub(crate) fn fetch() -> Result<()> {
    let name = format!("containerd-{VERSION}");
    let dir = peer_dir(&name);
    if !dir.is_dir() {
        println!("peers: fetching containerd {VERSION} from Debian bookworm");
        Apt::open("bookworm")?.unpack(
            VERSION,
            &["containerd", "runc", "containernetworking-plugins"],
            &staging_dir(&name)?,
        )?;
        commit_staging(&name)?;
    }

    println!("peers: containerd {VERSION} is ready at {}", dir.display());
    Ok(())
}
