//! Fetches the programs for `prove` that Debian does not package. They come from conda-forge.

use super::{commit_staging, peer_dir, staging_dir};
use crate::shell::{exists, run_quiet};
use std::process::Command;

pub(crate) fn fetch_kubernetes() -> Result<(), String> {
    let programs = "kubeadm, kubectl, kube-apiserver and kube-controller-manager";
    fetch("kubernetes", "1.34.3", &["kubernetes-server", "kubernetes-client"], programs)
}

pub(crate) fn fetch_helm() -> Result<(), String> {
    fetch("helm", "4.2.0", &["kubernetes-helm"], "helm")
}

pub(crate) fn fetch_helm_3() -> Result<(), String> {
    fetch("helm", "3.19.0", &["kubernetes-helm"], "helm")
}

/// An S3 server.
pub(crate) fn fetch_seaweedfs() -> Result<(), String> {
    fetch("seaweedfs", "4.18", &["seaweedfs"], "weed")
}

/// Installs `packages` into `target/peers/<product>-<version>/env`.
fn fetch(product: &str, version: &str, packages: &[&str], programs: &str) -> Result<(), String> {
    let name = format!("{product}-{version}");
    let bin_dir = peer_dir(&name).join("env/bin");
    if !bin_dir.is_dir() {
        if !exists("micromamba") {
            return Err(format!(
                "peers: cannot fetch {name} from conda-forge: micromamba is not on PATH; install it, or put {programs} into {}",
                bin_dir.display()
            ));
        }
        println!("peers: fetching {name} from conda-forge");
        run_quiet(
            Command::new("micromamba")
                .args(["create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge", "--prefix"])
                .arg(staging_dir(&name)?.join("env"))
                .args(packages.iter().map(|package| format!("{package}={version}"))),
        )?;
        commit_staging(&name)?;
    }
    println!("peers: {name} is ready at {}", bin_dir.display());
    Ok(())
}
