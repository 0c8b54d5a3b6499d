//! Format and lints.

use crate::compiler;
use crate::shell::{PROFILE, built, cargo, read, root, run};
use std::process::Command;

/// The workspaces.
const FORMATTED: [&str; 2] = ["Cargo.toml", "tests/standalone/Cargo.toml"];

pub(crate) fn format() -> Result<(), String> {
    install("rustfmt", "fmt")?;
    FORMATTED.iter().try_for_each(|manifest| run(cargo("fmt").args(["--all", "--check", "--manifest-path", manifest])))
}

/// Has everything checked that is built with these variables.
pub(crate) fn while_building() -> Result<[(&'static str, String); 2], String> {
    install("clippy", "clippy")?;
    compiler::variables()
}

/// Writes what the two would complain of, the Rust of etcd's messages, and docs/reference/.
pub(crate) fn fix() -> Result<(), String> {
    crate::messages::write()?;
    run(cargo("clippy").args(PROFILE).args(["--workspace", "--all-targets", "--fix", "--allow-dirty", "--allow-staged"]))?;
    FORMATTED.iter().try_for_each(|manifest| run(cargo("fmt").args(["--all", "--manifest-path", manifest])))?;
    // As the tests build it: without a test among the targets, packages have other features and are built anew.
    run(cargo("test").args(PROFILE).args(["--workspace", "--test", "processes", "--no-run"]))?;
    run(Command::new(built("quorate")?).arg("reference").arg(root().join("docs/reference")))
}

/// Where rustup can bring what is missing.
fn install(component: &str, command: &str) -> Result<(), String> {
    if read(cargo(command).arg("--version")).is_ok() {
        return Ok(());
    }
    run(Command::new("rustup").args(["component", "add", component]))
}
