//! The tests and the other pre-merge checks.
//!
//! Everything is compiled once, through Clippy, so the build also lints.

use crate::search::{Effort, search};
use crate::shell::{PROFILE, cargo, exists, is_ci, is_root, run, show};
use crate::stages::{Stages, Tally};
use crate::{deny, dist, lint, messages, peers, script_lint, ships, tidy};
use std::io::{BufRead, BufReader};
use std::num::NonZero;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// Always select the whole workspace: a subset resolves features differently and triggers a rebuild.
const EVERYTHING: [&str; 2] = ["--workspace", "--tests"];

/// Filter for the tests that need upstream servers and clients.
const ORIGINALS: &str = "originals::";

/// Filter for the tests that must run serially.
const UNDER_LOAD: &str = "under_load::";

const ALL: &str = "--all";

const THREADS: &str = "RUST_TEST_THREADS";

/// Runs the tests that need only Rust and a C compiler, optionally filtered by `names`. With `--all`, runs all pre-merge checks.
pub(crate) fn test(names: &[String]) -> Result<(), String> {
    install_compiler()?;
    install_network_tools()?;
    if names == [ALL] {
        return all(&Effort::CI).report();
    }
    if let Some(flag) = names.iter().find(|name| name.starts_with('-')) {
        return Err(format!("unexpected option {flag}: expected either {ALL} alone or test name filters; use `cargo test` for other options"));
    }
    let mut stages = Stages::default();
    let mut filter: Vec<&str> = names.iter().map(String::as_str).collect();
    if names.iter().any(|name| name.contains("originals")) {
        stages.run("fetch test dependencies", peers::fetch);
    } else {
        filter.extend(["--skip", ORIGINALS]);
    }
    stages.run("tests", || cargo_test(&EVERYTHING, &filter, &[]));
    let ended = stages.report();
    if names.is_empty() {
        println!(
            "Skipped: tests against Go etcd and Java ZooKeeper, lints, generated code checks and longer simulations. Run \
             `cargo xtask test {ALL}` to include them."
        );
    }
    ended
}

/// Runs all pre-merge checks, continuing after failed stages. Modifies no tracked files.
pub(crate) fn all(effort: &Effort) -> Stages {
    let mut stages = Stages::default();
    stages.run("format", lint::format);
    stages.run("tidy", tidy::tidy);
    let checked = lint::while_building();
    // Fetch and compile concurrently.
    std::thread::scope(|scope| {
        let originals = scope.spawn(peers::fetch);
        stages.run("lint and build tests", || {
            let checked = checked.clone()?;
            run(cargo("test").args(PROFILE).args(["--workspace", "--all-targets", "--no-run"]).envs(checked))
        });
        stages.run("fetch test dependencies", || originals.join().unwrap_or_else(|_| Err("thread panicked".to_owned())));
    });
    let lints: Vec<(&str, &str)> = checked.iter().flatten().map(|(name, value)| (*name, value.as_str())).collect();
    let variables = [&effort.variables[..], &lints].concat();
    std::thread::scope(|scope| {
        let beside = scope.spawn(|| {
            // Run these separately, or they would occupy test threads while waiting for each other.
            let one_by_one = [&variables[..], &[(THREADS, "1")]].concat();
            let mut beside = Stages::default();
            beside.run("tests under load", || cargo_test(&["--workspace", "--test", "processes"], &[UNDER_LOAD], &one_by_one));
            beside.run("release configuration", ships::check);
            beside.run("dependencies", || deny::check(false));
            beside.run("JavaScript and Python lints", script_lint::check);
            beside.run("messages", messages::check);
            beside.run("package installation", dist::check_package);
            // The protocol crates' examples are the starting point for embedders. All other crates set `doctest = false`.
            beside.run("doctests", || cargo_test(&["--workspace", "--doc"], &[], &lints));
            beside.run("search", || search(effort));
            beside
        });
        stages.run("tests", || cargo_test(&EVERYTHING, &["--skip", UNDER_LOAD], &variables));
        match beside.join() {
            Ok(beside) => stages.append(beside),
            Err(_) => stages.run("background stages", || Err::<(), _>("thread panicked".to_owned())),
        }
    });
    stages
}

/// Runs tests, streams their output and counts the results. `selection` is passed to cargo and `filter` to the test binaries.
/// Returns an error only if the tests could not run.
pub(crate) fn cargo_test(selection: &[&str], filter: &[&str], variables: &[(&str, &str)]) -> Result<Tally, String> {
    let mut command = cargo("test");
    command.args(PROFILE).arg("--no-fail-fast").args(selection).arg("--").args(filter);
    if std::env::var_os(THREADS).is_none() {
        // Oversubscribe, because many tests wait for servers.
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        command.env(THREADS, (cores + 2).to_string());
    }
    command.envs(variables.iter().copied());
    let shown = show(&command);
    eprintln!("xtask: {shown}");
    let cannot = |error| format!("cannot run `{shown}`: {error}");
    let mut child = command.stdout(Stdio::piped()).spawn().map_err(cannot)?;
    let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
    let (tell, lines) = mpsc::channel();
    std::thread::spawn(move || output.split(b'\n').map_while(Result::ok).try_for_each(|line| tell.send(line)));
    let (mut tally, mut failures) = (Tally::default(), String::new());
    let status = loop {
        match lines.recv_timeout(Duration::from_secs(1)) {
            Ok(line) => {
                let line = String::from_utf8_lossy(&line) + "\n";
                tally.read(line.trim_end());
                // Buffer the output of failed tests, so that concurrent stages do not interleave with it.
                if line == "failures:\n" || !failures.is_empty() {
                    failures += &line;
                } else {
                    print!("{line}");
                }
                if line.starts_with("test result: ") {
                    print!("{}", std::mem::take(&mut failures));
                }
            }
            // A process leaked by a failed test may hold the pipe open forever.
            Err(mpsc::RecvTimeoutError::Timeout) => {
                if let Some(status) = child.try_wait().map_err(cannot)? {
                    break status;
                }
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => break child.wait().map_err(cannot)?,
        }
    };
    print!("{failures}");
    match (status.success(), tally.passed, tally.failed.len()) {
        (true, 0, 0) => Err(format!("`{shown}` ran no tests")),
        (false, _, 0) => Err(format!("`{shown}` failed ({status})")),
        _ => Ok(tally),
    }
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

/// Tests with one network namespace per member need these tools. Outside CI, those tests are skipped if a tool is missing.
fn install_network_tools() -> Result<(), String> {
    let is_installed = |tool: &str| exists(tool) || ["/usr/sbin", "/sbin"].iter().any(|sbin| Path::new(sbin).join(tool).exists());
    let tools = [("ip", "iproute2"), ("nsenter", "util-linux"), ("mount", "mount")];
    let missing: Vec<&str> = tools.into_iter().filter(|(tool, _)| !is_installed(tool)).map(|(_, package)| package).collect();
    if missing.is_empty() || !may_install() { Ok(()) } else { install(&missing) }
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
