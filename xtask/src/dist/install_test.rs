//! Tests installing the package over etcd and ZooKeeper. `packaging/trial.sh` contains the test; this module sets up its
//! sandboxes.
//!
//! Each sandbox is a Debian root with a temporary overlay. Separate PID and network namespaces isolate its processes from the
//! host and kill them on exit.

use super::{Release, archive, copy, empty_folder, folder, package};
use crate::peers;
use crate::shell::{built, exists, is_ci, is_root, root, run};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The Debian packages that Quorate replaces.
const REPLACED: [&str; 3] = ["etcd-server", "zookeeper", "zookeeperd"];

/// Mounts the overlay and runs the test in it. Arguments: the base root, a directory for the overlay, the directory to mount at
/// `/trial`, and the test's arguments.
const INSIDE: &str = r#"
set -e
below=$1 layer=$2 trial=$3
shift 3
ip link set lo up
mount -t tmpfs tmpfs "$layer"
cd "$layer"
mkdir up work root
# Below, others may install packages meanwhile.
cp -a "$below/var/lib/dpkg" packages
mount -t overlay -o "lowerdir=$below,upperdir=up,workdir=work" overlay root
cd root
mount -t proc proc proc
mount -t tmpfs tmpfs run
mount -t tmpfs tmpfs tmp
mount --bind ../packages var/lib/dpkg
mount --rbind /dev dev
echo "127.0.0.1 localhost $(hostname)" >etc/hosts
mkdir -p trial/peers
mount --rbind "$trial" trial
mount --rbind "$trial/../../peers" trial/peers
exec chroot . sh /trial/trial.sh "$@"
"#;

/// The Debian releases to test on.
const SUITES: [&str; 2] = ["bookworm", "trixie"];

/// Tests a package built from the test binary, on an overlay of the host.
pub(super) fn package_of_tests(release: &Release) -> Result<(), String> {
    if !is_root() && !is_ci() {
        eprintln!("xtask: skipped the package installation test: it requires root");
        return Ok(());
    }
    let content = archive::lay_out(release, &built("quorate")?)?;
    let package = package::pack(release, &content, "none")?;
    let trial = prepare(&package)?;
    tell(Path::new("/"), &trial, "dpkg")
}

/// Tests the release package on each of [`SUITES`].
pub(super) fn release(release: &Release) -> Result<(), String> {
    let package = folder().join(release.package());
    if !package.is_file() {
        return Err(format!("{} is missing: run `cargo xtask dist` first", package.display()));
    }
    if !(is_root() && exists("mmdebstrap")) {
        return Err("the package installation test requires root and the Debian package mmdebstrap".to_owned());
    }
    let trial = prepare(&package)?;
    SUITES.iter().try_for_each(|suite| tell(&debian(suite)?, &trial, "apt"))
}

/// Populates the directory that is mounted at `/trial`.
fn prepare(package: &Path) -> Result<PathBuf, String> {
    let trial = empty_folder("trial")?;
    copy(package, &trial.join("quorate.deb"))?;
    copy(&root().join("packaging/trial.sh"), &trial)?;
    super::make_folder(&trial.join("peers"))?;
    super::make_folder(&trial.join("originals"))?;
    peers::download("trixie", &REPLACED, &trial.join("originals"))?;
    Ok(trial)
}

fn tell(below: &Path, trial: &Path, how: &str) -> Result<(), String> {
    let mut inside = Command::new("unshare");
    inside.args(["--mount", "--net", "--pid", "--uts", "--fork", "--kill-child", "--propagation", "private"]);
    inside.args(["sh", "-c", INSIDE, "sh"]).arg(below).arg(empty_folder("layer")?).arg(trial).arg(how);
    let log = super::workshop().join("trial.log");
    let output = fs::File::create(&log).map_err(|error| format!("cannot create {}: {error}", log.display()))?;
    let errors = output.try_clone().map_err(|error| error.to_string())?;
    eprintln!("xtask: testing the replacement of Debian's packages on an overlay of {}; see {} for details", below.display(), log.display());
    run(inside.stdout(output).stderr(errors).stdin(Stdio::null())).map_err(|_| {
        let text = fs::read(&log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let failed = text.lines().skip_while(|line| !line.starts_with("FAILED")).take(60).collect::<Vec<_>>();
        let last = text.lines().last().unwrap_or_default();
        format!(
            "the package test failed on an overlay of {}: {}",
            below.display(),
            if failed.is_empty() { last.to_owned() } else { failed.join("\n") }
        )
    })
}

/// Bootstraps a Debian root with etcd and ZooKeeper installed.
fn debian(suite: &str) -> Result<PathBuf, String> {
    let place = super::workshop().join(suite);
    if !place.join("usr/bin/etcd").exists() {
        let _ = fs::remove_dir_all(&place);
        let packages = format!("--include={},systemd", REPLACED.join(","));
        run(Command::new("mmdebstrap").args(["--variant=apt", &packages, suite]).arg(&place).arg(peers::mirror()?))?;
    }
    Ok(place)
}
