//! Formatting and lints.

use crate::compiler;
use crate::shell::{built, cargo, read, root, run};
use anyhow::Result;
use std::process::Command;

const WORKSPACE_MANIFESTS: [&str; 2] = ["Cargo.toml", "tests/standalone/Cargo.toml"];

pub(crate) fn format() -> Result<()> {
    install("rustfmt", "fmt")?;
    WORKSPACE_MANIFESTS.iter().try_for_each(|manifest| {
        run(cargo("fmt").args(["--all", "--check", "--manifest-path", manifest]))
    })
}

/// Returns the environment that runs Clippy as part of a build.
pub(crate) fn clippy_env() -> Result<compiler::Environment> {
    install("clippy", "clippy")?;
    compiler::clippy_env()
}

/// Applies Clippy and rustfmt fixes, and regenerates the protobuf code and docs/reference/.
pub(crate) fn fix() -> Result<()> {
    crate::standalone::update_lock_file()?;
    crate::messages::write()?;
    run(cargo("clippy").args([
        "--workspace",
        "--all-targets",
        "--fix",
        "--allow-dirty",
        "--allow-staged",
    ]))?;
    WORKSPACE_MANIFESTS
        .iter()
        .try_for_each(|manifest| run(cargo("fmt").args(["--all", "--manifest-path", manifest])))?;
    crate::test::build()?;
    run(Command::new(built("quorate")?).arg("reference").arg(root().join("docs/reference")))
}

/// Installs a missing component with rustup.
fn install(component: &str, command: &str) -> Result<()> {
    if read(cargo(command).arg("--version")).is_ok() {
        return Ok(());
    }
    run(Command::new("rustup").args(["component", "add", component]))
}
