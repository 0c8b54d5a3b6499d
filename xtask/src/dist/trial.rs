//! The package, installed where etcd and ZooKeeper were. `packaging/trial.sh` tells the story; here are the machines on which it happens.
//!
//! Each is a folder with a Debian, and a layer above it that takes all changes and vanishes. Its processes have numbers and a network of their
//! own, so nothing here notices them, and they end with it.

use super::{Release, archive, copy, empty_folder, folder, package};
use crate::peers;
use crate::shell::{built, exists, is_ci, is_root, root, run};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// What a trial needs of the originals.
const REPLACED: [&str; 3] = ["etcd-server", "zookeeper", "zookeeperd"];

/// Mounts the layer, and runs the story in it. Arguments: the Debian below, a folder for the layer, what `/trial` shows, and the story's.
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

/// Debians of which people replace the packages.
const SUITES: [&str; 2] = ["bookworm", "trixie"];

/// A package around the tests' binary, on a copy of this machine.
pub(super) fn package_of_tests(release: &Release) -> Result<(), String> {
    if !is_root() && !is_ci() {
        eprintln!("xtask: the package is not tried: only root can install it");
        return Ok(());
    }
    let content = archive::lay_out(release, &built("quorate")?)?;
    let package = package::pack(release, &content, "none")?;
    let trial = prepare(&package)?;
    tell(Path::new("/"), &trial, "dpkg")
}

/// The release, on each Debian that has the originals.
pub(super) fn release(release: &Release) -> Result<(), String> {
    let package = folder().join(release.package());
    if !package.is_file() {
        return Err(format!("{} is missing: `cargo xtask dist` makes it", package.display()));
    }
    if !(is_root() && exists("mmdebstrap")) {
        return Err("root and mmdebstrap (a package of Debian) are needed to try the package".to_owned());
    }
    let trial = prepare(&package)?;
    SUITES.iter().try_for_each(|suite| tell(&debian(suite)?, &trial, "apt"))
}

/// What the story finds in `/trial`.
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
    eprintln!("xtask: trying the package in the place of Debian's above {}; {} has the details", below.display(), log.display());
    run(inside.stdout(output).stderr(errors).stdin(Stdio::null())).map_err(|_| {
        let text = fs::read(&log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let failed = text.lines().skip_while(|line| !line.starts_with("FAILED")).take(60).collect::<Vec<_>>();
        let last = text.lines().last().unwrap_or_default();
        format!(
            "the package failed above {}: {}",
            below.display(),
            if failed.is_empty() { last.to_owned() } else { failed.join("\n") }
        )
    })
}

/// A fresh Debian with the originals.
fn debian(suite: &str) -> Result<PathBuf, String> {
    let place = super::workshop().join(suite);
    if !place.join("usr/bin/etcd").exists() {
        let _ = fs::remove_dir_all(&place);
        let packages = format!("--include={},systemd", REPLACED.join(","));
        run(Command::new("mmdebstrap").args(["--variant=apt", &packages, suite]).arg(&place).arg(peers::mirror()?))?;
    }
    Ok(place)
}
