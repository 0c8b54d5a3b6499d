//! Checks the dependencies against `deny.toml` with cargo-deny.

use crate::shell::{cargo, exists, is_ci, root, run, run_quiet};
use anyhow::{Result, bail};
use std::path::PathBuf;
use std::process::Command;

const PROGRAM: &str = "cargo-deny";
/// The prebuilt package. Compiling it would take minutes.
const CONDA_PACKAGE: &str = "cargo-deny>=0.19";
/// Timeout for downloading the advisory database, as an argument of `timeout`.
const FETCH_TIMEOUT: &str = "60s";

/// Checks licenses, sources and duplicates. Advisories are optional: they need network access, and
/// their result can change without a commit.
pub(crate) fn check(with_advisories: bool) -> Result<()> {
    let program = match find_or_install() {
        Err(error) if !is_ci() => {
            eprintln!("xtask: skipped the dependency check: {error:#}");
            return Ok(());
        }
        result => result?,
    };
    // cargo downloads the crates through whichever mirror it is configured with, and cargo-deny
    // stays offline.
    run(cargo("fetch").args(["--locked", "--quiet"]))?;
    let check = |checks: &[&str]| {
        run(Command::new(&program).current_dir(root()).args(["--frozen", "check"]).args(checks))
    };
    check(&["licenses", "sources", "bans"])?;
    if !with_advisories {
        return Ok(());
    }
    match run_quiet(
        Command::new("timeout")
            .arg(FETCH_TIMEOUT)
            .arg(&program)
            .args(["fetch", "db"])
            .current_dir(root()),
    ) {
        Ok(()) => check(&["advisories"]),
        Err(error) => {
            eprintln!(
                "xtask: skipped advisories, because their database is unreachable: {error:#}"
            );
            Ok(())
        }
    }
}

fn find_or_install() -> Result<PathBuf> {
    if exists(PROGRAM) {
        return Ok(PROGRAM.into());
    }
    let prefix = root().join("target/tools").join(PROGRAM);
    let program = prefix.join("bin").join(PROGRAM);
    if run_quiet(Command::new(&program).arg("--version")).is_ok() {
        return Ok(program);
    }
    if !exists("micromamba") {
        bail!(
            "{PROGRAM} is missing: run `cargo install --locked {PROGRAM}`, or install micromamba"
        );
    }
    let install = || {
        // micromamba rejects the directory of an interrupted installation.
        let _ = std::fs::remove_dir_all(&prefix);
        let options = [
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel",
            "conda-forge",
            "--prefix",
        ];
        run(Command::new("micromamba").args(options).arg(&prefix).arg(CONDA_PACKAGE))
    };
    install().or_else(|_| install()).map(|()| program)
}
