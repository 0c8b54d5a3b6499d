//! Tests installing the package over etcd and ZooKeeper. `packaging/trial.sh` contains the test;
//! this module sets up its sandboxes.
//!
//! Each sandbox is a Debian root with a temporary overlay. Separate PID and network namespaces
//! isolate its processes from the host and kill them on exit.

use super::{Release, archive, copy, dist_dir, empty_dir, package};
use crate::peers;
use crate::release::Architecture;
use crate::shell::{is_ci, is_root, root, run};
use anyhow::{Context, Result, anyhow, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The Debian packages that Quorate replaces.
const REPLACED: [&str; 3] = ["etcd-server", "zookeeper", "zookeeperd"];

/// Mounts the overlay and runs the test in it. Arguments: the base root, a directory for the
/// overlay, the directory to mount at `/trial`, and the test's arguments.
const SANDBOX_SCRIPT: &str = r#"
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

/// Tests a package built from `binary`, on an overlay of the host.
pub(super) fn check_test_package(release: &Release, binary: &Path) -> Result<()> {
    if !is_root() && !is_ci() {
        eprintln!("xtask: skipped the package installation test: it requires root");
        return Ok(());
    }
    let content = archive::stage(release, binary)?;
    let package = package::pack(release, &content, "none", &empty_dir("test-package")?)?;
    let test_dir = prepare(&package)?;
    run_in_sandbox(Path::new("/"), &test_dir, "dpkg")
}

/// Tests the release package on each of [`SUITES`].
pub(super) fn release(release: &Release) -> Result<()> {
    let package = dist_dir().join(release.package());
    if !package.is_file() {
        bail!("{} is missing: run `cargo xtask dist` first", package.display());
    }
    let test_dir = prepare(&package)?;
    SUITES.iter().try_for_each(|suite| run_in_sandbox(&bootstrap_debian(suite)?, &test_dir, "apt"))
}

/// Populates the directory that is mounted at `/trial`.
fn prepare(package: &Path) -> Result<PathBuf> {
    let test_dir = empty_dir("trial")?;
    copy(package, &test_dir.join("quorate.deb"))?;
    copy(&root().join("packaging/trial.sh"), &test_dir)?;
    super::create_dir(&test_dir.join("peers"))?;
    super::create_dir(&test_dir.join("originals"))?;
    peers::download("trixie", Architecture::host()?, &REPLACED, &test_dir.join("originals"))?;
    Ok(test_dir)
}

fn run_in_sandbox(base: &Path, test_dir: &Path, installer: &str) -> Result<()> {
    let mut sandbox = Command::new("unshare");
    sandbox.args([
        "--mount",
        "--net",
        "--pid",
        "--uts",
        "--fork",
        "--kill-child",
        "--propagation",
        "private",
    ]);
    sandbox
        .args(["sh", "-c", SANDBOX_SCRIPT, "sh"])
        .arg(base)
        .arg(empty_dir("layer")?)
        .arg(test_dir)
        .arg(installer);
    let log = super::work_dir().join("trial.log");
    let output =
        fs::File::create(&log).with_context(|| format!("cannot create {}", log.display()))?;
    let errors = output.try_clone()?;
    eprintln!(
        "xtask: testing the replacement of Debian's packages on an overlay of {}; see {} for \
         details",
        base.display(),
        log.display()
    );
    run(sandbox.stdout(output).stderr(errors).stdin(Stdio::null())).map_err(|_| {
        let text = fs::read(&log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let failed = text
            .lines()
            .skip_while(|line| !line.starts_with("FAILED"))
            .take(60)
            .collect::<Vec<_>>();
        let last = text.lines().last().unwrap_or_default();
        anyhow!(
            "the package test failed on an overlay of {}: {}",
            base.display(),
            if failed.is_empty() { last.to_owned() } else { failed.join("\n") }
        )
    })
}

/// Bootstraps a Debian root with etcd and ZooKeeper installed.
fn bootstrap_debian(suite: &str) -> Result<PathBuf> {
    let rootfs = super::work_dir().join(suite);
    if !rootfs.join("usr/bin/etcd").exists() {
        let _ = fs::remove_dir_all(&rootfs);
        let packages = format!("--include={},systemd", REPLACED.join(","));
        run(Command::new("mmdebstrap")
            .args(["--variant=apt", &packages, suite])
            .arg(&rootfs)
            .arg(peers::mirror()?))?;
    }
    Ok(rootfs)
}
