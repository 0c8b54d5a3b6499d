//! Builds the programs in `tests/standalone`, a separate workspace for dependencies that nothing else needs.

use crate::lint;
use crate::shell::{cargo, read, root, run_quiet};
use std::path::PathBuf;
use std::process::Command;

/// Builds the packages together, since they share most dependencies. Returns the output directory.
pub(crate) fn build(names: &[&str]) -> Result<PathBuf, String> {
    // One crate generates code at build time.
    let protoc = read(standalone_cargo("run").args(["--package", "protoc-path"]))?;
    let mut build = standalone_cargo("build");
    build.args(names.iter().flat_map(|name| ["--package", name])).env("PROTOC", protoc.trim());
    // The build also works without Clippy.
    run_quiet(build.envs(lint::clippy_env().into_iter().flatten()))?;
    Ok(target().join("debug"))
}

fn standalone_cargo(command: &str) -> Command {
    let manifest = root().join("tests/standalone/Cargo.toml");
    let mut cargo = cargo(command);
    cargo.args(["--quiet", "--locked", "--manifest-path"]).arg(manifest).env("CARGO_TARGET_DIR", target());
    cargo
}

fn target() -> PathBuf {
    root().join("target/peers/.apart")
}
