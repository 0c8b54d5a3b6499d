//! Fetches Kubernetes for `prove`. Debian does not package its servers, so it comes from conda-forge.

use super::{commit_staging, peer_dir, staging_dir};
use crate::shell::{exists, run_quiet};
use std::process::Command;

const VERSION: &str = "1.34.3";

/// Installs Kubernetes into `target/peers/kubernetes-<version>/env`.
pub(crate) fn fetch() -> Result<(), String> {
    let name = format!("kubernetes-{VERSION}");
    let bin_dir = peer_dir(&name).join("env/bin");
    if !bin_dir.is_dir() {
        if !exists("micromamba") {
            return Err(format!(
                "peers: cannot fetch Kubernetes {VERSION} from conda-forge: micromamba is not on PATH; install it, or put kubeadm, \
                 kubectl, kube-apiserver and kube-controller-manager into {}",
                bin_dir.display()
            ));
        }
        println!("peers: fetching Kubernetes {VERSION} from conda-forge");
        run_quiet(
            Command::new("micromamba")
                .args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"])
                .arg(staging_dir(&name)?.join("env"))
                .args(["server", "client"].map(|part| format!("kubernetes-{part}={VERSION}"))),
        )?;
        commit_staging(&name)?;
    }
    println!("peers: Kubernetes {VERSION} is ready at {}", bin_dir.display());
    Ok(())
}
