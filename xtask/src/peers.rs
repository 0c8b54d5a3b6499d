//! Fetches the upstream servers and clients that the tests use into `target/peers`.
//!
//! Servers come from the host's Debian mirror, using Debian's tools and signature checks. Nothing
//! is installed, and a private apt state leaves the system's package lists untouched. Packages are
//! unpacked into:
//!
//! ```text
//!   target/peers/etcd-3.5.16/etcd        target/peers/etcdctl-3.5.16/etcdctl
//!   target/peers/etcd-3.4.23/etcd        target/peers/etcdctl-3.4.23/etcdctl
//!   target/peers/zookeeper-3.9.3/        target/peers/zookeeper-3.8.0/              target/peers/curator-5.7.1/
//!   target/peers/java/                   target/peers/kazoo/                   target/peers/python-etcd3/
//!   target/peers/python-aetcd/           target/peers/node-etcd3/                 target/peers/prometheus-2.42.0/
//!   target/peers/patroni/                  target/peers/postgresql-15/              target/peers/node-typescript/
//!   target/peers/node-playwright/          target/peers/chromium (a link to the browser of this machine)
//!   target/peers/docker-compose/           target/peers/kubernetes-validate/     target/peers/kerberos/
//!   target/peers/zookeeper-c-3.9.3/        target/peers/go-1.24/
//! ```
//!
//! Each Java program's directory has a `classpath` file with one relative jar path per line. Small
//! [`drivers`] for client libraries are also built here, and those for the Rust crates etcd-client
//! and zookeeper-client only for `prove`. Only `prove` fetches [`clickhouse`], [`containerd`],
//! [`flink`], [`suites`], and the programs of [`conda`] other than Helm.

mod apt;
mod archive;
mod chromium;
pub(crate) mod clickhouse;
pub(crate) mod client;
pub(crate) mod conda;
pub(crate) mod containerd;
mod drivers;
mod etcd;
pub(crate) mod flink;
pub(crate) mod go;
mod java;
mod kerberos;
pub(crate) mod node;
mod patroni;
mod prometheus;
pub(crate) mod python;
pub(crate) mod qemu;
mod sources;
pub(crate) mod suites;
mod zookeeper;
pub(crate) mod zookeeper_c;

use crate::release::Architecture;
use crate::shell::root;
use anyhow::{Context, Result, anyhow};
use std::fs;
use std::path::{Path, PathBuf};

/// Fetches one test dependency.
pub(crate) type Fetcher = fn() -> Result<()>;

/// Fetches all missing dependencies, continuing after failures.
pub(crate) fn fetch() -> Result<()> {
    let fetchers: [Fetcher; 14] = [
        etcd::fetch,
        prometheus::fetch,
        zookeeper::fetch,
        java::fetch,
        archive::write,
        zookeeper_c::fetch,
        go::fetch,
        drivers::build,
        kerberos::fetch,
        python::fetch,
        node::fetch,
        chromium::fetch,
        patroni::fetch,
        conda::fetch_helm,
    ];
    join_failures(fetchers.iter().map(|fetcher| fetcher()))
}

/// Consumes all results, and fails with one line per error.
fn join_failures(results: impl Iterator<Item = Result<()>>) -> Result<()> {
    let failed: Vec<String> =
        results.filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    if failed.is_empty() { Ok(()) } else { Err(anyhow!(failed.join("\n"))) }
}

/// Downloads packages from a Debian release without unpacking them.
pub(crate) fn download(
    suite: &'static str,
    architecture: Architecture,
    packages: &[&str],
    into: &Path,
) -> Result<()> {
    let packages: Vec<String> = packages.iter().map(|package| (*package).to_owned()).collect();
    apt::Apt::open_for(suite, (!architecture.is_host()).then_some(architecture))?
        .download(&packages, into)
        .map(|_| ())
}

/// Returns the URI of the host's Debian mirror.
pub(crate) fn mirror() -> Result<String> {
    sources::debian_mirror().map(|mirror| mirror.uri)
}

/// Returns the directory in which the tests expect `name`.
pub(crate) fn peer_dir(name: &str) -> PathBuf {
    root().join("target/peers").join(name)
}

/// Creates an empty staging directory for `name`. It is renamed into place at the end, so an
/// interrupted run leaves nothing that looks complete.
fn staging_dir(name: &str) -> Result<PathBuf> {
    let staging_dir = peer_dir(&format!(".{name}"));
    let _ = fs::remove_dir_all(&staging_dir);
    create_dir(&staging_dir)?;
    Ok(staging_dir)
}

/// Renames the [`staging_dir`] of `name` into place.
fn commit_staging(name: &str) -> Result<()> {
    let target = peer_dir(name);
    let _ = fs::remove_dir_all(&target);
    fs::rename(peer_dir(&format!(".{name}")), &target)
        .with_context(|| format!("cannot rename to {}", target.display()))
}

fn create_dir(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}
