//! Builds the Debian package with debhelper, which also generates the scripts that start and stop
//! the systemd units.

use super::{Release, archive, copy, empty_dir, glibc};
use crate::shell::{exists, is_ci, is_root, read, root, run};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Packages the staged archive contents and places the result in `dir`.
pub(super) fn pack(
    release: &Release,
    content: &Path,
    compression: &str,
    dir: &Path,
) -> Result<PathBuf> {
    install_tools()?;
    let source = empty_dir("package")?.join("quorate");
    copy(content, &source)?;
    archive::write_units(release, &source, "/usr/bin")?;
    copy(&release.tree.join("packaging/debian"), &source)?;
    for name in ["etcd", "zookeeper"] {
        copy(
            &source.join(format!("systemd/{name}.service")),
            &source.join(format!("debian/quorate.{name}.service")),
        )?;
    }
    let date = release.date("--rfc-email")?;
    // Use the committer of the release commit as the maintainer.
    let committer = read(
        Command::new("git")
            .args(["log", "-1", "--format=%cn <%ce>", &release.commit])
            .current_dir(root()),
    )?;
    let maintainer = committer.trim();
    let control =
        fs::read_to_string(source.join("debian/control")).context("cannot read control")?;
    let control = control.replacen("\n", &format!("\nMaintainer: {maintainer}\n"), 1);
    let depends =
        format!("\nDepends: libc6 (>= {}), ", glibc::required_version(&source.join("quorate"))?);
    let control = control.replacen("\nDepends: ", &depends, 1);
    fs::write(source.join("debian/control"), control).context("cannot write control")?;
    let changes = format!(
        "quorate ({}) unstable; urgency=medium\n\n  * See CHANGELOG.md.\n\n -- {maintainer}  \
         {date}\n",
        release.version
    );
    fs::write(source.join("debian/changelog"), changes).context("cannot write changelog")?;
    let mut build = Command::new("dpkg-buildpackage");
    build
        .args(["--build=binary", "--no-sign", "--no-pre-clean", "--no-check-builddeps"])
        .env("COMPRESSION", compression);
    build.args(["--host-arch", release.architecture.name()]);
    run(build.env("SOURCE_DATE_EPOCH", &release.time).env("LC_ALL", "C").current_dir(&source))?;
    let package = dir.join(release.package());
    let built = source.with_file_name(release.package());
    fs::rename(&built, &package).with_context(|| format!("cannot move {}", built.display()))?;
    Ok(package)
}

/// Installs debhelper in CI. Elsewhere, fails with instructions if it is missing.
fn install_tools() -> Result<()> {
    if exists("dh") && exists("dpkg-buildpackage") {
        return Ok(());
    }
    if !(is_ci() && is_root() && exists("apt-get")) {
        bail!("cannot build the Debian package: install debhelper and dpkg-dev");
    }
    let packages = ["debhelper", "dpkg-dev"];
    run(Command::new("apt-get").args(["-qq", "update"]))?;
    run(Command::new("apt-get")
        .args(["-qq", "--yes", "--no-install-recommends", "install"])
        .args(packages))
}
