//! The tests and the other pre-merge checks.

use crate::shell::{built, cargo, exists, is_ci, is_root, run};
use crate::stages::Stages;
use crate::test_run::{REQUIRED, TestRun};
use crate::{
    compiler, deny, dist, explore, lint, messages, mutants, node_project, peers, release_config,
    script_lint, sim, standalone, tidy,
};
use anyhow::{Context, Result, anyhow, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Always select the whole workspace: a subset resolves features differently and triggers a
/// rebuild.
const ALL_TESTS: [&str; 2] = ["--workspace", "--tests"];

/// Filter for the tests that need upstream servers and clients.
const ORIGINALS: &str = "originals::";

/// Filter for the tests that must run serially.
pub(crate) const UNDER_LOAD: &str = "under_load::";

const ALL_FLAG: &str = "--all";
const REMAINING_FLAG: &str = "--remaining";

pub(crate) const PROCESSES: [&str; 3] = ["--workspace", "--test", "processes"];

const PROCESS_MODULES: [&str; 5] =
    ["deployment::", "etcd::", "scenarios::", "tools::", "zookeeper::"];

/// The process test that runs the README's quick start, with a cluster of each product.
const QUICK_START: &str = "manual::readme_commands_work";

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
const ROOT_TOOLS: &[(&str, &str)] = &[
    ("ip", "iproute2"),
    ("nsenter", "util-linux"),
    ("mount", "mount"),
    ("curl", "curl"),
    ("openssl", "openssl"),
];

/// Programs for the faults that only `prove` injects.
pub(crate) const FAULT_TOOLS: &[(&str, &str)] =
    &[("ip", "iproute2"), ("nft", "nftables"), ("strace", "strace")];

/// Programs that create real file systems.
pub(crate) const DISK_TOOLS: &[(&str, &str)] =
    &[("mkfs.ext4", "e2fsprogs"), ("mkfs.xfs", "xfsprogs"), ("mkfs.btrfs", "btrfs-progs")];

/// The duration of CI's simulation, which always starts at seed 1.
const SEARCH_DURATION: Duration = Duration::from_secs(120);

/// Runs the README's tests, or those whose names contain one of `arguments`, or the pre-merge
/// checks that a flag selects.
pub(crate) fn test(arguments: &[String]) -> Result<()> {
    install_compiler()?;
    match arguments {
        [] => {
            // CI lints in the same build, and runs the tests as a new user would.
            let compiler = if is_ci() { lint::clippy_env()? } else { compiler::rustc_env()? };
            let result = quick_tests(compiler, is_ci() && is_root()).report();
            println!(
                "Not run: most process tests, tests against Go etcd and Java ZooKeeper, lints, \
                 generated code checks and longer simulations. Run `cargo xtask test \
                 {REMAINING_FLAG}` to add them."
            );
            result
        }
        [flag] if flag == ALL_FLAG => checks(true).report(),
        [flag] if flag == REMAINING_FLAG => remaining_checks(true).report(),
        names => named_tests(names),
    }
}

fn named_tests(names: &[String]) -> Result<()> {
    if let Some(flag) = names.iter().find(|name| name.starts_with('-')) {
        bail!(
            "unexpected option {flag}: expected {ALL_FLAG} or {REMAINING_FLAG} alone, or test name \
             filters; use `cargo test` for other options"
        );
    }

    let mut stages = Stages::default();
    let mut filter: Vec<&str> = names.iter().map(String::as_str).collect();
    if names.iter().any(|name| name.contains("originals")) {
        stages.run("fetch test dependencies", peers::fetch);
    } else {
        filter.extend(["--skip", ORIGINALS]);
    }

    let run = TestRun {
        compiler: compiler::rustc_env()?,
        variables: default_effort(),
        drops_privileges: false,
    };
    stages.run("tests", || run.run(&ALL_TESTS, &filter));
    stages.report()
}

/// Builds the binary and all tests through Clippy, so that the build also lints.
pub(crate) fn build() -> Result<()> {
    run(cargo("test").args(["--workspace", "--all-targets", "--no-run"]).envs(lint::clippy_env()?))
}

/// Runs all pre-merge checks, continuing after failed stages. Modifies no tracked files.
pub(crate) fn checks(is_complete: bool) -> Stages {
    let mut stages = quick_tests(lint::clippy_env().unwrap_or_default(), is_root());
    stages.append(remaining_checks(is_complete));
    stages
}

/// Runs the crates' tests and the quick start, and records the skipped tests for
/// [`remaining_checks`]. Fetches nothing.
fn quick_tests(compiler: compiler::Environment, drops_privileges: bool) -> Stages {
    let run = TestRun { compiler, variables: default_effort(), drops_privileges };
    let mut stages = Stages::default();

    let filter: Vec<&str> = PROCESS_MODULES
        .into_iter()
        .chain([ORIGINALS])
        .flat_map(|module| ["--skip", module])
        .collect();
    stages.run("crate tests", || {
        let results = run.run(&ALL_TESTS, &filter)?;
        let skipped: String = results.skipped.keys().map(|name| format!("{name}\n")).collect();
        let path = skipped_tests_path()?;
        fs::write(&path, skipped).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(results)
    });
    stages.run("quick start", || run.run(&PROCESSES, &[QUICK_START]));
    stages
}

/// Runs the process tests that need no originals, as a user other than root. Adds those that skip
/// to `skipped`.
fn unprivileged_process_tests(skipped: &mut String) -> Stages {
    let run = TestRun {
        compiler: lint::clippy_env().unwrap_or_default(),
        variables: default_effort(),
        drops_privileges: is_root(),
    };
    let mut stages = Stages::default();

    // Some crates have modules of the same names. The tests under load would occupy the other
    // tests' threads while they wait for each other.
    let filter =
        [&PROCESS_MODULES[..], &["--skip", ORIGINALS, "--skip", UNDER_LOAD, "--skip", QUICK_START]]
            .concat();
    let passes: [(_, &[&str], &[&str]); 2] = [
        ("process tests", &ALL_TESTS, &filter),
        ("tests under load", &PROCESSES, &["--test-threads=1", UNDER_LOAD]),
    ];
    for (name, selection, filter) in passes {
        stages.run(name, || {
            let results = run.run(selection, filter)?;
            skipped.extend(results.skipped.keys().map(|name| format!("{name}\n")));
            Ok(results)
        });
    }
    stages
}

/// Runs the pre-merge checks other than [`quick_tests`], and the tests that those have skipped.
/// Unless `is_complete`, omits the search and the process tests that need root or the originals,
/// which the release gate runs on optimized builds.
fn remaining_checks(is_complete: bool) -> Stages {
    let mut skipped = match read_skipped_tests() {
        Ok(skipped) => skipped,
        Err(error) => return Stages::failed("remaining tests", error),
    };
    let mut stages = unprivileged_process_tests(&mut skipped);

    let mut filter: Vec<&str> = skipped.lines().chain([ORIGINALS]).collect();
    if !is_complete {
        filter.extend(PROCESS_MODULES.iter().flat_map(|module| ["--skip", module]));
    }

    if may_install() {
        stages.run("install programs", || install_tools(ROOT_TOOLS));
    }
    stages.run("format", lint::format);
    stages.run("tidy", tidy::tidy);
    stages.run("mutant patches", mutants::check);

    // Fetch and compile concurrently.
    std::thread::scope(|scope| {
        let originals = scope.spawn(peers::fetch);
        stages.run("lint and build tests", build);
        stages.run("fetch test dependencies", || {
            originals.join().unwrap_or_else(|_| Err(anyhow!("thread panicked")))
        });
    });

    let mut run = TestRun {
        compiler: lint::clippy_env().unwrap_or_default(),
        variables: default_effort(),
        drops_privileges: false,
    };
    run.variables.extend(is_ci().then_some(REQUIRED));
    std::thread::scope(|scope| {
        let background = scope.spawn(|| background_checks(&run, is_complete));
        stages.run("remaining tests", || run.run(&ALL_TESTS, &filter));
        stages.append(
            background.join().unwrap_or_else(|_| {
                Stages::failed("background stages", anyhow!("thread panicked"))
            }),
        );
    });

    // Last, because its optimized build would starve the tests' clusters.
    stages.run("explore", explore::fixed_search);
    stages
}

fn background_checks(run: &TestRun, is_complete: bool) -> Stages {
    let mut stages = Stages::default();
    stages.run("release configuration", release_config::check);
    stages.run("dependencies", || deny::check(false));
    stages.run("script lints", script_lint::check);
    stages.run("standalone lock file", standalone::check_lock_file);
    stages.run("raft-node alone", node_project::check_alone);
    stages.run("messages", messages::check);
    stages.run("package installation", dist::check_package);
    // The protocol crates' examples are the starting point for embedders. All other crates set
    // `doctest = false`.
    stages.run("doctests", || run.run(&["--workspace", "--doc"], &[]));
    if is_complete {
        stages.run("search", || sim::search(&built(sim::PROGRAM)?, 1, SEARCH_DURATION));
    }
    stages
}

fn read_skipped_tests() -> Result<String> {
    let path = skipped_tests_path()?;
    fs::read_to_string(&path).map_err(|error| {
        anyhow!("cannot read {}: {error}; run `cargo xtask test` first", path.display())
    })
}

/// The file with the names of the tests that [`quick_tests`] has skipped, one per line.
fn skipped_tests_path() -> Result<PathBuf> {
    Ok(built("xtask")?.with_file_name("skipped-tests"))
}

/// The counts that the environment does not set.
fn default_effort() -> Vec<(&'static str, &'static str)> {
    SHORT_EFFORT.iter().copied().filter(|(name, _)| std::env::var_os(name).is_none()).collect()
}

/// The allocator and OpenSSL are written in C, and OpenSSL's build needs make and Perl. They are
/// installed only in CI.
fn install_compiler() -> Result<()> {
    // Debian's perl-base lacks the modules.
    let has_perl = Command::new("perl")
        .args(["-MFindBin", "-MIPC::Cmd", "-e1"])
        .output()
        .is_ok_and(|perl| perl.status.success());
    if (exists("cc") || exists("gcc") || exists("clang")) && exists("make") && has_perl {
        return Ok(());
    }
    if !may_install() {
        bail!(
            "a C compiler, make and Perl are needed (package build-essential); nothing was \
             installed"
        );
    }
    install(&["gcc", "libc6-dev", "make", "perl"])
}

/// Installs the missing programs in CI. Elsewhere, returns an error that names their packages.
pub(crate) fn install_tools(tools: &[(&str, &str)]) -> Result<()> {
    let is_installed = |tool: &str| {
        exists(tool)
            || ["/usr/sbin", "/sbin"].iter().any(|sbin| Path::new(sbin).join(tool).exists())
    };
    let missing: Vec<&str> =
        tools.iter().filter(|(tool, _)| !is_installed(tool)).map(|(_, package)| *package).collect();
    if missing.is_empty() {
        return Ok(());
    }
    if may_install() {
        install(&missing)
    } else {
        Err(anyhow!("programs are missing: install the packages {}", missing.join(" ")))
    }
}

fn may_install() -> bool {
    is_ci() && is_root() && exists("apt-get")
}

fn install(packages: &[&str]) -> Result<()> {
    // One unreachable source fails the update, but need not fail the installation.
    if let Err(error) = run(Command::new("apt-get").args(["-qq", "update"])) {
        eprintln!("xtask: {error:#}");
    }
    let options =
        ["-qq", "--yes", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=300", "install"];
    run(Command::new("apt-get")
        .args(options)
        .args(packages)
        .env("DEBIAN_FRONTEND", "noninteractive"))
}
