//! The tests and the other pre-merge checks.
//!
//! Everything is compiled once, through Clippy, so the build also lints.

use crate::search::{Effort, search};
use crate::shell::{PROFILE, cargo, exists, format_command, is_ci, is_root, run};
use crate::stages::{Stages, TestResults};
use crate::{deny, dist, lint, messages, mutants, peers, release_config, script_lint, tidy};
use std::io::{BufRead, BufReader};
use std::num::NonZero;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// Always select the whole workspace: a subset resolves features differently and triggers a rebuild.
const ALL_TESTS: [&str; 2] = ["--workspace", "--tests"];

/// Filter for the tests that need upstream servers and clients.
const ORIGINALS: &str = "originals::";

/// Filter for the tests that must run serially.
pub(crate) const UNDER_LOAD: &str = "under_load::";

const ALL_FLAG: &str = "--all";

pub(crate) const TEST_THREADS_ENV: &str = "RUST_TEST_THREADS";

/// Runs the tests that need only Rust and a C compiler, optionally filtered by `names`. With `--all`, runs all pre-merge checks.
pub(crate) fn test(names: &[String]) -> Result<(), String> {
    install_compiler()?;
    install_network_tools()?;
    if names == [ALL_FLAG] {
        return all(&Effort::CI).report();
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
    stages.run("tests", || cargo_test(&ALL_TESTS, &filter, &[]));
    let result = stages.report();
    if names.is_empty() {
        println!(
            "Skipped: tests against Go etcd and Java ZooKeeper, lints, generated code checks and longer simulations. Run \
             `cargo xtask test {ALL_FLAG}` to include them."
        );
    }
    result
}

/// Runs all pre-merge checks, continuing after failed stages. Modifies no tracked files.
pub(crate) fn all(effort: &Effort) -> Stages {
    let mut stages = Stages::default();
    stages.run("format", lint::format);
    stages.run("tidy", tidy::tidy);
    stages.run("mutant patches", mutants::check);
    let clippy_env = lint::clippy_env();
    // Fetch and compile concurrently.
    std::thread::scope(|scope| {
        let originals = scope.spawn(peers::fetch);
        stages.run("lint and build tests", || {
            let clippy_env = clippy_env.clone()?;
            run(cargo("test").args(PROFILE).args(["--workspace", "--all-targets", "--no-run"]).envs(clippy_env))
        });
        stages.run("fetch test dependencies", || originals.join().unwrap_or_else(|_| Err("thread panicked".to_owned())));
    });
    let lints: Vec<(&str, &str)> = clippy_env.iter().flatten().map(|(name, value)| (*name, value.as_str())).collect();
    let variables = [&effort.variables[..], &lints].concat();
    std::thread::scope(|scope| {
        let background = scope.spawn(|| {
            // Run these separately, or they would occupy test threads while waiting for each other.
            let serial_env = [&variables[..], &[(TEST_THREADS_ENV, "1")]].concat();
            let mut background = Stages::default();
            background
                .run("tests under load", || cargo_test(&["--workspace", "--test", "processes"], &[UNDER_LOAD], &serial_env));
            background.run("release configuration", release_config::check);
            background.run("dependencies", || deny::check(false));
            background.run("JavaScript and Python lints", script_lint::check);
            background.run("messages", messages::check);
            background.run("package installation", dist::check_package);
            // The protocol crates' examples are the starting point for embedders. All other crates set `doctest = false`.
            background.run("doctests", || cargo_test(&["--workspace", "--doc"], &[], &lints));
            background.run("search", || search(effort));
            background
        });
        stages.run("tests", || cargo_test(&ALL_TESTS, &["--skip", UNDER_LOAD], &variables));
        match background.join() {
            Ok(background) => stages.append(background),
            Err(_) => stages.run("background stages", || Err::<(), _>("thread panicked".to_owned())),
        }
    });
    stages
}

/// Runs tests, streams their output and counts the results. `selection` is passed to cargo and `filter` to the test binaries.
/// Returns an error only if the tests could not run.
pub(crate) fn cargo_test(selection: &[&str], filter: &[&str], variables: &[(&str, &str)]) -> Result<TestResults, String> {
    let mut command = cargo("test");
    command.args(PROFILE).arg("--no-fail-fast").args(selection).arg("--").args(filter);
    if std::env::var_os(TEST_THREADS_ENV).is_none() {
        // Oversubscribe, because many tests wait for servers.
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        command.env(TEST_THREADS_ENV, (cores + 2).to_string());
    }
    command.envs(variables.iter().copied());
    let command_line = format_command(&command);
    eprintln!("xtask: {command_line}");
    let run_error = |error| format!("cannot run `{command_line}`: {error}");
    let mut child = command.stdout(Stdio::piped()).spawn().map_err(run_error)?;
    let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
    let (line_tx, lines) = mpsc::channel();
    std::thread::spawn(move || output.split(b'\n').map_while(Result::ok).try_for_each(|line| line_tx.send(line)));
    let (mut results, mut failures) = (TestResults::default(), String::new());
    let status = loop {
        match lines.recv_timeout(Duration::from_secs(1)) {
            Ok(line) => {
                let line = String::from_utf8_lossy(&line) + "\n";
                results.parse_line(line.trim_end());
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
                if let Some(status) = child.try_wait().map_err(run_error)? {
                    break status;
                }
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => break child.wait().map_err(run_error)?,
        }
    };
    print!("{failures}");
    match (status.success(), results.passed, results.failed.len()) {
        (true, 0, 0) => Err(format!("`{command_line}` ran no tests")),
        (false, _, 0) => Err(format!("`{command_line}` failed ({status})")),
        _ => Ok(results),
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
