//! The tests and the other pre-merge checks.

use crate::search::search;
use crate::shell::{built, cargo, exists, is_ci, is_root, run};
use crate::stages::Stages;
use crate::test_run::{REQUIRED, TestRun};
use crate::{compiler, deny, dist, lint, messages, mutants, peers, release_config, script_lint, standalone, tidy};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// Always select the whole workspace: a subset resolves features differently and triggers a rebuild.
const ALL_TESTS: [&str; 2] = ["--workspace", "--tests"];

/// Filter for the tests that need upstream servers and clients.
const ORIGINALS: &str = "originals::";

/// Filter for the tests that must run serially.
pub(crate) const UNDER_LOAD: &str = "under_load::";

const ALL_FLAG: &str = "--all";

pub(crate) const PROCESSES: [&str; 3] = ["--workspace", "--test", "processes"];

const PROCESS_MODULES: [&str; 5] = ["deployment::", "etcd::", "scenarios::", "tools::", "zookeeper::"];

/// Iteration counts of the process tests.
pub(crate) const SHORT_EFFORT: &[(&str, &str)] = &[
    ("QUORATE_NOISE_SECONDS", "1"),
    ("QUORATE_KILLS", "3"),
    ("QUORATE_FULL_DISKS", "2"),
    ("QUORATE_CHAOS_OPERATIONS", "6000"),
    ("QUORATE_CHAOS_KILLS", "3"),
    ("QUORATE_CHAOS_PARTITIONS", "2"),
];

pub(crate) const LONG_EFFORT: &[(&str, &str)] = &[
    ("QUORATE_KILLS", "20"),
    ("QUORATE_FULL_DISKS", "10"),
    ("QUORATE_CHAOS_OPERATIONS", "1000000"),
    ("QUORATE_CHAOS_KILLS", "50"),
    ("QUORATE_CHAOS_PARTITIONS", "20"),
];

/// Programs for the tests that need root or the originals, and their Debian packages.
const ROOT_TOOLS: &[(&str, &str)] =
    &[("ip", "iproute2"), ("nsenter", "util-linux"), ("mount", "mount"), ("curl", "curl"), ("openssl", "openssl")];

/// Programs for the faults that only `prove` injects.
pub(crate) const FAULT_TOOLS: &[(&str, &str)] = &[("ip", "iproute2"), ("nft", "nftables"), ("strace", "strace")];

/// Programs that create real file systems.
pub(crate) const DISK_TOOLS: &[(&str, &str)] =
    &[("mkfs.ext4", "e2fsprogs"), ("mkfs.xfs", "xfsprogs"), ("mkfs.btrfs", "btrfs-progs")];

/// The duration of CI's simulation, which always starts at seed 1.
const SEARCH_DURATION: Duration = Duration::from_secs(120);

/// Runs the tests that need only Rust and a C compiler, optionally filtered by `names`. With `--all`, runs all pre-merge checks.
pub(crate) fn test(names: &[String]) -> Result<(), String> {
    install_compiler()?;
    if names == [ALL_FLAG] {
        if may_install() {
            install_tools(ROOT_TOOLS)?;
        }
        return checks(true).report();
    }
    if let Some(flag) = names.iter().find(|name| name.starts_with('-')) {
        return Err(format!(
            "unexpected option {flag}: expected either {ALL_FLAG} alone or test name filters; use `cargo test` for other options"
        ));
    }
    let mut stages = Stages::default();
    let mut filter: Vec<&str> = names.iter().map(String::as_str).collect();
    if names.iter().any(|name| name.contains("originals")) {
        stages.run("fetch test dependencies", peers::fetch);
    } else {
        filter.extend(["--skip", ORIGINALS]);
    }
    let user = TestRun { compiler: compiler::rustc_env()?, variables: default_effort(), drops_privileges: false };
    stages.run("tests", || user.run(&ALL_TESTS, &filter));
    let result = stages.report();
    if names.is_empty() {
        println!(
            "Not run: tests against Go etcd and Java ZooKeeper, lints, generated code checks and longer simulations. Run \
             `cargo xtask test {ALL_FLAG}` to include them."
        );
    }
    result
}

/// Builds the binary and all tests through Clippy, so that the build also lints.
pub(crate) fn build() -> Result<(), String> {
    run(cargo("test").args(["--workspace", "--all-targets", "--no-run"]).envs(lint::clippy_env()?))
}

/// Runs all pre-merge checks, continuing after failed stages. Modifies no tracked files. Unless `is_complete`, omits the search
/// and the process tests that need root or the originals, which the release gate runs on its own binary.
pub(crate) fn checks(is_complete: bool) -> Stages {
    let mut stages = Stages::default();
    stages.run("format", lint::format);
    stages.run("tidy", tidy::tidy);
    stages.run("mutant patches", mutants::check);

    // Fetch and compile concurrently.
    std::thread::scope(|scope| {
        let originals = scope.spawn(peers::fetch);
        stages.run("lint and build tests", build);
        stages.run("fetch test dependencies", || originals.join().unwrap_or_else(|_| Err("thread panicked".to_owned())));
    });

    let mut own =
        TestRun { compiler: lint::clippy_env().unwrap_or_default(), variables: default_effort(), drops_privileges: false };
    let user = TestRun { drops_privileges: is_root(), ..own.clone() };
    own.variables.extend(is_ci().then_some(REQUIRED));
    std::thread::scope(|scope| {
        let background = scope.spawn(|| {
            let mut background = Stages::default();
            // Run these separately, or they would occupy test threads while waiting for each other.
            let serial = TestRun { variables: own.variables.clone(), ..user.clone() };
            background.run("tests under load", || serial.run(&PROCESSES, &["--test-threads=1", UNDER_LOAD]));
            background.run("release configuration", release_config::check);
            background.run("dependencies", || deny::check(false));
            background.run("JavaScript and Python lints", script_lint::check);
            background.run("standalone lock file", standalone::check_lock_file);
            background.run("messages", messages::check);
            background.run("package installation", dist::check_package);
            // The protocol crates' examples are the starting point for embedders. All other crates set `doctest = false`.
            background.run("doctests", || own.run(&["--workspace", "--doc"], &[]));
            if is_complete {
                background.run("search", || search(&built("quorate")?, 1, SEARCH_DURATION));
            }
            background
        });

        let mut remaining = vec![ORIGINALS.to_owned()];
        stages.run("tests without root", || {
            let mut results = user.run(&ALL_TESTS, &["--skip", ORIGINALS, "--skip", UNDER_LOAD])?;
            remaining.extend(std::mem::take(&mut results.skipped).into_keys());
            Ok(results)
        });
        let mut filter: Vec<&str> = remaining.iter().map(String::as_str).collect();
        if !is_complete {
            filter.extend(PROCESS_MODULES.iter().flat_map(|module| ["--skip", module]));
        }
        stages.run("remaining tests", || own.run(&ALL_TESTS, &filter));
        stages.append(background.join().unwrap_or_else(|_| Stages::failed("background stages", "thread panicked".to_owned())));
    });
    stages
}

/// The counts that the environment does not set.
fn default_effort() -> Vec<(&'static str, &'static str)> {
    SHORT_EFFORT.iter().copied().filter(|(name, _)| std::env::var_os(name).is_none()).collect()
}

/// The allocator and OpenSSL are written in C, and OpenSSL's build needs make and Perl. They are installed only in CI.
fn install_compiler() -> Result<(), String> {
    // Debian's perl-base lacks the modules.
    let has_perl = Command::new("perl").args(["-MFindBin", "-MIPC::Cmd", "-e1"]).output().is_ok_and(|perl| perl.status.success());
    if (exists("cc") || exists("gcc") || exists("clang")) && exists("make") && has_perl {
        return Ok(());
    }
    if !may_install() {
        return Err("a C compiler, make and Perl are needed (package build-essential); nothing was installed".to_owned());
    }
    install(&["gcc", "libc6-dev", "make", "perl"])
}

/// Installs the missing programs in CI. Elsewhere, returns an error that names their packages.
pub(crate) fn install_tools(tools: &[(&str, &str)]) -> Result<(), String> {
    let is_installed = |tool: &str| exists(tool) || ["/usr/sbin", "/sbin"].iter().any(|sbin| Path::new(sbin).join(tool).exists());
    let missing: Vec<&str> = tools.iter().filter(|(tool, _)| !is_installed(tool)).map(|(_, package)| *package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    if may_install() {
        install(&missing)
    } else {
        Err(format!("programs are missing: install the packages {}", missing.join(" ")))
    }
}

fn may_install() -> bool {
    is_ci() && is_root() && exists("apt-get")
}

fn install(packages: &[&str]) -> Result<(), String> {
    // One unreachable source fails the update, but need not fail the installation.
    if let Err(error) = run(Command::new("apt-get").args(["-qq", "update"])) {
        eprintln!("xtask: {error}");
    }
    let options = ["-qq", "--yes", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=300", "install"];
    run(Command::new("apt-get").args(options).args(packages).env("DEBIAN_FRONTEND", "noninteractive"))
}
