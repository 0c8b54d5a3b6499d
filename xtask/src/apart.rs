//! Programs with crates that nothing else here needs, in a workspace of their own: `tests/standalone`.

use crate::lint;
use crate::shell::{cargo, quietly, read, root};
use std::path::PathBuf;
use std::process::Command;

/// Builds these, at once because they share much, and says where they are.
pub(crate) fn build(names: &[&str]) -> Result<PathBuf, String> {
    // One of the crates is generated when it is built.
    let protoc = read(apart("run").args(["--package", "protoc-path"]))?;
    let mut build = apart("build");
    build.args(names.iter().flat_map(|name| ["--package", name])).env("PROTOC", protoc.trim());
    // Who has no Clippy can build them all the same.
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
