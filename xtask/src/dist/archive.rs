//! The distribution-independent tarball.

use super::{Release, copy, dist_dir, docs, empty_dir};
use crate::shell::run;
use anyhow::{Context, Result};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Symlink names under which the binary acts as the corresponding etcd or ZooKeeper tool.
const LINKS: [&str; 8] = [
    "etcd",
    "etcdctl",
    "etcdutl",
    "zookeeper",
    "zkCli.sh",
    "zkServer.sh",
    "zkCleanup.sh",
    "zkServer-initialize.sh",
];

/// The documentation, example configurations and the chart.
const DOCUMENTS: [&str; 11] = [
    "LICENSE",
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "COMPATIBILITY.md",
    "CONTRIBUTING.md",
    "STYLE.md",
    "docs",
    "packaging/helm",
    "packaging/settings",
];

/// The other files that the documentation links to. They keep their paths.
const LINKED: [&str; 5] = [
    "crates/raft-node/README.md",
    "packaging/helm/quorate/values.yaml",
    "tests/README.md",
    "tests/chart/README.md",
    "xtask/results",
];

/// Stages the archive's contents, except for third-party licenses and the SBOM.
pub(super) fn stage(release: &Release, binary: &Path) -> Result<PathBuf> {
    let content = empty_dir("archive")?.join(release.directory());
    super::create_dir(&content)?;
    copy(binary, &content.join("quorate"))?;
    for name in LINKS {
        symlink("quorate", content.join(name)).with_context(|| format!("cannot link {name}"))?;
    }
    docs::write_man_and_completions(release, &content)?;
    // The links in docs/prometheus point into the Helm chart.
    run(Command::new("cp")
        .args(["-a", "--dereference"])
        .args(DOCUMENTS)
        .arg(&content)
        .current_dir(&release.tree))?;
    run(Command::new("cp")
        .args(["-a", "--parents"])
        .args(LINKED)
        .arg(&content)
        .current_dir(&release.tree))?;
    write_units(release, &content, "/usr/local/bin")?;
    Ok(content)
}

/// Writes the systemd units for a binary installed in `bin_dir`.
pub(super) fn write_units(release: &Release, content: &Path, bin_dir: &str) -> Result<()> {
    let from = release.tree.join("packaging/systemd");
    let to = content.join("systemd");
    super::create_dir(&to)?;
    for name in ["etcd.service", "zookeeper.service"] {
        let text =
            fs::read_to_string(from.join(name)).with_context(|| format!("cannot read {name}"))?;
        fs::write(to.join(name), text.replace("/usr/bin", bin_dir))
            .with_context(|| format!("cannot write {name}"))?;
    }
    Ok(())
}

/// Writes a reproducible archive: sorted by name, owned by root, with the commit's timestamp.
pub(super) fn pack(release: &Release, content: &Path) -> Result<()> {
    let parent = content.parent().context("cannot archive the root directory")?;
    let archive = dist_dir().join(release.archive());
    let mut tar = Command::new("tar");
    tar.args([
        "--create",
        "--sort=name",
        "--format=ustar",
        "--owner=root:0",
        "--group=root:0",
        "--mode=u+rw,go=rX",
    ]);
    tar.args([
        &format!("--mtime=@{}", release.time),
        "--use-compress-program=gzip --best --no-name",
        "--file",
    ]);
    run(tar.arg(archive).arg("--directory").arg(parent).arg(release.directory()).env("LC_ALL", "C"))
}
