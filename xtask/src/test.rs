//! The tests, and everything else that must hold before a change goes in.
//!
//! Whatever runs is built once, by Clippy, which checks it on the way.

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

/// Always all packages: a selection has other features, and would be built anew.
const EVERYTHING: [&str; 2] = ["--workspace", "--tests"];

/// The modules of the tests that need the original servers and clients.
const ORIGINALS: &str = "originals::";

/// The module of the tests of which only one may run at a time.
const UNDER_LOAD: &str = "under_load::";

const ALL: &str = "--all";

/// How many tests of a program run at a time.
const THREADS: &str = "RUST_TEST_THREADS";

/// Every test that needs nothing but Rust and a C compiler, or those with one of these names in theirs; with `--all` everything
/// that must hold.
pub(crate) fn test(names: &[String]) -> Result<(), String> {
    install_compiler()?;
    install_network_tools()?;
    if names == [ALL] {
        return all(&Effort::CI).report();
    }
    if let Some(flag) = names.iter().find(|name| name.starts_with('-')) {
        return Err(format!("test takes {ALL} alone, or parts of tests' names, not {flag}; `cargo test` takes more"));
    }
    let mut stages = Stages::default();
    let mut filter: Vec<&str> = names.iter().map(String::as_str).collect();
    if names.iter().any(|name| name.contains("originals")) {
        stages.run("fetching the originals", peers::fetch);
    } else {
        filter.extend(["--skip", ORIGINALS]);
    }
    stages.run("tests", || cargo_test(&EVERYTHING, &filter, &[]));
    let ended = stages.report();
    if names.is_empty() {
        println!(
            "Left out: the tests beside Go etcd and Java ZooKeeper, lints, what is generated, and the longer searches. \
             `cargo xtask test {ALL}` runs them, too."
        );
    }
    ended
}

/// Everything that must hold. Writes nothing that is tracked. A stage that fails keeps no other from telling what it finds.
pub(crate) fn all(effort: &Effort) -> Stages {
    let mut stages = Stages::default();
    stages.run("format", lint::format);
    stages.run("tidy", tidy::tidy);
    let checked = lint::while_building();
    // Whenever fetching waits for others the compiler goes on.
    std::thread::scope(|scope| {
        let originals = scope.spawn(peers::fetch);
        stages.run("lints, and building the tests", || {
            let checked = checked.clone()?;
            run(cargo("test").args(PROFILE).args(["--workspace", "--all-targets", "--no-run"]).envs(checked))
        });
        stages.run("fetching the originals", || originals.join().unwrap_or_else(|_| Err("it panicked".to_owned())));
    });
    let lints: Vec<(&str, &str)> = checked.iter().flatten().map(|(name, value)| (*name, value.as_str())).collect();
    let variables = [&effort.variables[..], &lints].concat();
    std::thread::scope(|scope| {
        let beside = scope.spawn(|| {
            // If they ran among the others they would keep the places of tests that need not wait.
            let one_by_one = [&variables[..], &[(THREADS, "1")]].concat();
            let mut beside = Stages::default();
            beside.run("tests under load", || cargo_test(&["--workspace", "--test", "processes"], &[UNDER_LOAD], &one_by_one));
            beside.run("what ships", ships::check);
            beside.run("dependencies", || deny::check(false));
            beside.run("JavaScript and Python lints", script_lint::check);
            beside.run("messages", messages::check);
            beside.run("the package", dist::check_package);
            // Whoever embeds the protocols begins with these. No other crate is read for examples (`doctest = false`).
            beside.run("examples in the docs", || cargo_test(&["--workspace", "--doc"], &[], &lints));
            beside.run("search", || search(effort));
            beside
        });
        stages.run("tests", || cargo_test(&EVERYTHING, &["--skip", UNDER_LOAD], &variables));
        match beside.join() {
            Ok(beside) => stages.append(beside),
            Err(_) => stages.run("what runs beside the tests", || Err::<(), _>("it panicked".to_owned())),
        }
    });
    stages
}

/// Runs tests, shows what they print, and counts them. `selection` is for cargo, `filter` for the programs that it builds. An error is
/// whatever kept tests from running.
pub(crate) fn cargo_test(selection: &[&str], filter: &[&str], variables: &[(&str, &str)]) -> Result<Tally, String> {
    let mut command = cargo("test");
    command.args(PROFILE).arg("--no-fail-fast").args(selection).arg("--").args(filter);
    if std::env::var_os(THREADS).is_none() {
        // Many wait for servers.
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        command.env(THREADS, (cores + 2).to_string());
    }
    command.envs(variables.iter().copied());
    let shown = show(&command);
    eprintln!("xtask: {shown}");
    let cannot = |error| format!("cannot run `{shown}`: {error}");
    let mut child = command.stdout(Stdio::piped()).spawn().map_err(cannot)?;
    let output = BufReader::new(child.stdout.take().expect("it is piped"));
    let (tell, lines) = mpsc::channel();
    std::thread::spawn(move || output.split(b'\n').map_while(Result::ok).try_for_each(|line| tell.send(line)));
    let (mut tally, mut failures) = (Tally::default(), String::new());
    let status = loop {
        match lines.recv_timeout(Duration::from_secs(1)) {
            Ok(line) => {
                let line = String::from_utf8_lossy(&line) + "\n";
                tally.read(line.trim_end());
                // What failed tests printed stays together, whatever else runs meanwhile.
                if line == "failures:\n" || !failures.is_empty() {
                    failures += &line;
                } else {
                    print!("{line}");
                }
                if line.starts_with("test result: ") {
                    print!("{}", std::mem::take(&mut failures));
                }
            }
            // What a failed test left behind may hold the pipe open for ever.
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
        (true, 0, 0) => Err(format!("`{shown}` ran no test")),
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

/// Tests with one network namespace per member need these tools. Outside CI, they are skipped without them.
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
