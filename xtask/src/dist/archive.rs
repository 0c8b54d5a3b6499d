//! The archive, which is for every distribution.

use super::{Release, copy, empty_folder, folder, papers};
use crate::shell::run;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The names of the originals, under which the binary does what they do.
const LINKS: [&str; 6] = ["etcd", "etcdctl", "etcdutl", "zookeeper", "zkCli.sh", "zkServer.sh"];

/// What people read, with all that it leads to, and settings to begin with.
const PAGES: [&str; 10] = [
    "LICENSE",
    "README.md",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "SECURITY.md",
    "COMPATIBILITY.md",
    "CONTRIBUTING.md",
    "STYLE.md",
    "docs",
    "packaging/settings",
];

/// Puts everything into the one folder that the archive has, but what is known of the libraries.
pub(super) fn lay_out(release: &Release, binary: &Path) -> Result<PathBuf, String> {
    let content = empty_folder("archive")?.join(release.archive());
    super::make_folder(&content)?;
    copy(binary, &content.join("quorate"))?;
    for name in LINKS {
        symlink("quorate", content.join(name)).map_err(|error| format!("cannot link {name}: {error}"))?;
    }
    papers::of_binary(&content)?;
    PAGES.iter().try_for_each(|page| copy(&release.tree.join(page), &content))?;
    units(release, &content, "/usr/local/bin")?;
    Ok(content)
}

/// The units, for a binary in `place`.
pub(super) fn units(release: &Release, content: &Path, place: &str) -> Result<(), String> {
    let (from, to) = (release.tree.join("packaging/systemd"), content.join("systemd"));
    super::make_folder(&to)?;
    for name in ["etcd.service", "zookeeper.service"] {
        let text = fs::read_to_string(from.join(name)).map_err(|error| format!("cannot read {name}: {error}"))?;
        fs::write(to.join(name), text.replace("/usr/bin", place)).map_err(|error| format!("cannot write {name}: {error}"))?;
    }
    Ok(())
}

/// Writes the archive: in the order of names, nobody's, and as old as the commit.
pub(super) fn pack(release: &Release, content: &Path) -> Result<(), String> {
    let parent = content.parent().ok_or("the root folder is no archive")?;
    let archive = folder().join(format!("{}.tar.gz", release.archive()));
    let mut tar = Command::new("tar");
    tar.args(["--create", "--sort=name", "--format=ustar", "--owner=root:0", "--group=root:0", "--mode=u+rw,go=rX"]);
    tar.args([&format!("--mtime=@{}", release.time), "--use-compress-program=gzip --best --no-name", "--file"]);
    run(tar.arg(archive).arg("--directory").arg(parent).arg(release.archive()).env("LC_ALL", "C"))
}
