//! Builds the programs in `tests/standalone`, a separate workspace for dependencies that nothing else needs.

use crate::lint;
use crate::shell::{cargo, quietly, read, root};
use std::path::PathBuf;
use std::process::Command;

/// Builds the packages together, since they share most dependencies. Returns the output directory.
pub(crate) fn build(names: &[&str]) -> Result<PathBuf, String> {
    // One crate generates code at build time.
    let protoc = read(apart("run").args(["--package", "protoc-path"]))?;
    let mut build = apart("build");
    build.args(names.iter().flat_map(|name| ["--package", name])).env("PROTOC", protoc.trim());
    // The build also works without Clippy.
    quietly(build.envs(lint::while_building().into_iter().flatten()))?;
    Ok(target().join("debug"))
}

fn apart(command: &str) -> Command {
    let manifest = root().join("tests/standalone/Cargo.toml");
    let mut cargo = cargo(command);
    cargo.args(["--quiet", "--locked", "--manifest-path"]).arg(manifest).env("CARGO_TARGET_DIR", target());
    cargo
}

fn target() -> PathBuf {
    root().join("target/peers/.apart")
}
