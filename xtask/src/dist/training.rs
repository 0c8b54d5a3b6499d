//! Profile-guided optimization: runs training workloads on an instrumented binary to collect a
//! profile.

use super::{Release, empty_dir, layout, product, tools};
use crate::shell::{read, root, run_quiet};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Arguments to `quorate bench`. Branches that no workload takes are treated as cold, so every
/// performance-critical path needs one.
const WORKLOADS: [&str; 24] = [
    "etcd put --clients 100 --total 60000",
    "etcd put --clients 1000 --total 40000 --tls",
    "etcd put --clients 1 --total 3000",
    "etcd range --clients 100 --total 60000 --keys 10000",
    "etcd range --clients 1000 --total 40000 --keys 10000 --tls",
    "etcd range --clients 1000 --total 40000 --keys 10000 --consistency serializable",
    "etcd txn --clients 100 --total 15000",
    "etcd kubernetes --total 10000 --compact-every 3000",
    "etcd kubernetes --total 5000 --tls",
    "etcd watch --watchers 1000 --streams 10 --clients 10 --total 4000",
    "etcd watch --keys 1 --clients 1 --total 1000 --threads 4",
    "etcd range --clients 100 --total 30000 --keys 10000 --threads 4",
    "etcd lease --leases 5000 --total 20000",
    "etcd lists --clients 10 --total 2000 --megabytes 30",
    "etcd startup --keys 100000",
    "etcd idle --seconds 2 --watchers 1000 --streams 10",
    "zookeeper set --total 100000",
    "zookeeper get --total 300000",
    "zookeeper create --total 100000",
    "zookeeper create --window 1 --total 30000",
    "zookeeper mixed --total 100000 --tls",
    "zookeeper mixed --total 100000 --threads 4",
    "failover --peer quorate --kills 3",
    "failover --peer quorate-zookeeper --kills 3",
];

/// Members start, elect a leader and wait. See [`layout`].
const IDLE_WORKLOAD: &str = "etcd idle --seconds 5 --watchers 0";

/// Magic bytes of an LLVM indexed profile.
const PROFDATA_MAGIC: &[u8] = b"\xfflprofi\x81";

/// Generates a profile for the release and returns its path.
pub(super) fn profile(release: &Release) -> Result<PathBuf> {
    let llvm_profdata = tools::llvm_profdata()?;
    let instrumented = product::instrumented(release)?;
    let merged = fresh_profile_path(release)?;
    write_layout(&instrumented, &llvm_profdata, &layout::script_path(&merged))?;
    // A sparse profile omits functions that never ran, so they are optimized normally rather than
    // for size.
    merge(&llvm_profdata, &train(&instrumented, &WORKLOADS)?, &["--sparse"], &merged)?;
    Ok(merged)
}

fn write_layout(instrumented: &Path, llvm_profdata: &Path, to: &Path) -> Result<()> {
    let raw = train(instrumented, &[IDLE_WORKLOAD])?;
    let merged = to.with_file_name("idle.profdata");
    let list = |flags: &[&str]| {
        merge(llvm_profdata, &raw, flags, &merged)?;
        read(Command::new(llvm_profdata).args(["show", "--all-functions"]).arg(&merged))
    };
    let script = layout::script(&list(&["--sparse"])?, &list(&[])?)
        .context("llvm-profdata lists no functions for the idle workload")?;
    fs::write(to, script).with_context(|| format!("cannot write {}", to.display()))
}

/// Runs `workloads` and returns the directory with their raw profiles.
fn train(instrumented: &Path, workloads: &[&str]) -> Result<PathBuf> {
    let raw = empty_dir("raw-profiles")?;
    for workload in workloads {
        eprintln!("xtask: training with `quorate bench {workload}`");
        run_workload(instrumented, workload, &raw)
            .with_context(|| format!("`quorate bench {workload}` failed"))?;
    }
    Ok(raw)
}

/// Merges raw profiles, skipping the truncated ones left by servers killed during startup.
fn merge(llvm_profdata: &Path, raw: &Path, flags: &[&str], to: &Path) -> Result<()> {
    run_quiet(
        Command::new(llvm_profdata)
            .args(["merge", "--failure-mode=all"])
            .args(flags)
            .arg("--output")
            .arg(to)
            .arg(raw),
    )
}

/// Validates a released profile, since the compiler would accept a wrong one. Returns a copy,
/// because the original may be in `target/dist`, which gets cleared.
pub(super) fn import(release: &Release, file: &Path) -> Result<PathBuf> {
    let context = || format!("cannot use --profdata {}", file.display());
    let bytes = fs::read(file).with_context(context)?;
    if !file.ends_with(release.profile()) || !bytes.starts_with(PROFDATA_MAGIC) {
        bail!(
            "{}: expected the file {} that was released with this commit",
            context(),
            release.profile()
        );
    }
    let script = fs::read(layout::script_path(file))
        .ok()
        .filter(|script| script.starts_with(layout::SCRIPT_HEAD.as_bytes()));
    let script = script.with_context(|| {
        format!(
            "{}: expected the released {} in the same directory",
            context(),
            layout::script_path(file).display()
        )
    })?;
    let copy = fresh_profile_path(release)?;
    for (to, bytes) in [(&copy, bytes), (&layout::script_path(&copy), script)] {
        fs::write(to, bytes).with_context(|| format!("cannot write {}", to.display()))?;
    }
    Ok(copy)
}

fn fresh_profile_path(release: &Release) -> Result<PathBuf> {
    Ok(empty_dir("profile")?.join(release.profile()))
}

/// Runs a workload and keeps only the servers' profiles in `raw`.
fn run_workload(instrumented: &Path, workload: &str, raw: &Path) -> Result<()> {
    let mut command = Command::new(instrumented);
    command
        .arg("bench")
        .args(workload.split(' '))
        .current_dir(root())
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    // Continuous mode (%c) keeps the counters in one file per process (%p). The benchmark kills its
    // servers, so they cannot write a profile at exit.
    let mut generator = command.env("LLVM_PROFILE_FILE", raw.join("%p%c.profraw")).spawn()?;
    let status = generator.wait()?;
    if !status.success() {
        bail!("{status}");
    }
    let generator_profile = raw.join(format!("{}.profraw", generator.id()));
    fs::remove_file(&generator_profile)
        .with_context(|| format!("cannot remove {}", generator_profile.display()))
}
