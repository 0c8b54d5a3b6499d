//! Builds the programs in `tests/standalone`, a separate workspace for dependencies that nothing
//! else needs.

use crate::lint;
use crate::shell::{cargo, read, root, run, run_quiet};
use anyhow::{Result, anyhow};
use std::path::PathBuf;
use std::process::Command;

const MANIFEST: &str = "tests/standalone/Cargo.toml";

/// Builds the packages together, since they share most dependencies. Returns the output directory.
pub(crate) fn build(names: &[&str]) -> Result<PathBuf> {
    // One crate generates code at build time.
    let protoc = read(standalone_cargo("run").args(["--package", "protoc-path"]))?;
    let mut build = standalone_cargo("build");
    build.args(names.iter().flat_map(|name| ["--package", name])).env("PROTOC", protoc.trim());
    // The build also works without Clippy.
    run_quiet(build.envs(lint::clippy_env().into_iter().flatten()))?;
    Ok(target().join("debug"))
}

/// Runs an optimized build, without Clippy, which changes the generated code.
pub(crate) fn run_release(name: &str, arguments: &[String]) -> Result<()> {
    run(standalone_cargo("run").args(["--release", "--package", name, "--"]).args(arguments))
}

/// The lock file includes `raft-node`'s dependencies, so a change in the root workspace can make it
/// stale.
pub(crate) fn check_lock_file() -> Result<()> {
    run_quiet(standalone_cargo("update").arg("--workspace"))
        .map_err(|error| anyhow!("{error:#}; run `cargo xtask fix`"))
}

pub(crate) fn update_lock_file() -> Result<()> {
    run(cargo("update").args(["--workspace", "--manifest-path", MANIFEST]))
}

fn standalone_cargo(command: &str) -> Command {
    let mut cargo = cargo(command);
    cargo
        .args(["--quiet", "--locked", "--manifest-path", MANIFEST])
        .env("CARGO_TARGET_DIR", target());
    cargo
}

fn target() -> PathBuf {
    root().join("target/peers/.apart")
}
