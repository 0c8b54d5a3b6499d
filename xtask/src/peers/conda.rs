//! Fetches the programs for `prove` and `dist` that Debian does not package. They come from
//! conda-forge.

use super::{commit_staging, peer_dir, staging_dir};
use crate::shell::{exists, run_quiet};
use anyhow::{Result, bail};
use std::path::PathBuf;
use std::process::Command;

const KUBERNETES_VERSION: &str = "1.34.3";

pub(crate) fn fetch_kubernetes() -> Result<()> {
    let programs = "kubeadm, kubectl, kube-apiserver and kube-controller-manager";
    fetch("kubernetes", KUBERNETES_VERSION, &["kubernetes-server", "kubernetes-client"], programs)
        .map(drop)
}

pub(crate) fn fetch_kubernetes_node() -> Result<()> {
    fetch("kubernetes-node", KUBERNETES_VERSION, &["kubernetes-node"], "kubelet and kube-proxy")
        .map(drop)
}

pub(crate) fn fetch_coredns() -> Result<()> {
    fetch("coredns", "1.8.4", &["coredns"], "coredns").map(drop)
}

pub(crate) fn fetch_helm() -> Result<()> {
    helm().map(drop)
}

/// Returns the path of Helm 4.
pub(crate) fn helm() -> Result<PathBuf> {
    Ok(fetch("helm", "4.2.0", &["kubernetes-helm"], "helm")?.join("helm"))
}

pub(crate) fn fetch_helm_3() -> Result<()> {
    fetch("helm", "3.19.0", &["kubernetes-helm"], "helm").map(drop)
}

/// An S3 server.
pub(crate) fn fetch_seaweedfs() -> Result<()> {
    fetch("seaweedfs", "4.18", &["seaweedfs"], "weed").map(drop)
}

/// Returns the `bin` directory of a toolchain that compiles for `target`.
pub(crate) fn fetch_rust(target: &str) -> Result<PathBuf> {
    fetch("rust", "1.94.0", &["rust", &format!("rust-std-{target}")], "cargo and rustc")
}

/// Installs `packages` into `target/peers/<product>-<version>/env`, and returns its `bin`
/// directory.
fn fetch(product: &str, version: &str, packages: &[&str], programs: &str) -> Result<PathBuf> {
    let name = format!("{product}-{version}");
    let bin_dir = peer_dir(&name).join("env/bin");
    if !bin_dir.is_dir() {
        if !exists("micromamba") {
            bail!(
                "peers: cannot fetch {name} from conda-forge: micromamba is not on PATH; install \
                 it, or put {programs} into {}",
                bin_dir.display()
            );
        }
        println!("peers: fetching {name} from conda-forge");
        run_quiet(
            Command::new("micromamba")
                .args([
                    "create",
                    "--yes",
                    "--quiet",
                    "--override-channels",
                    "--channel",
                    "conda-forge",
                    "--prefix",
                ])
                .arg(staging_dir(&name)?.join("env"))
                .args(packages.iter().map(|package| format!("{package}={version}"))),
        )?;
        commit_staging(&name)?;
    }
    println!("peers: {name} is ready at {}", bin_dir.display());
    Ok(bin_dir)
}
