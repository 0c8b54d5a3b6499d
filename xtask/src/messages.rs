//! Generates the protobuf messages and services in `crates/etcd/wire/src/pb` from etcd's .proto
//! files. The output is checked in, so building Quorate does not require building the generator.

use crate::shell::{read, root, run};
use crate::standalone;
use anyhow::{Context, Result};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

/// The generator's inputs and outputs.
const PATHS: [&str; 7] = [
    "crates/etcd/wire/proto",
    "crates/etcd/wire/src/pb",
    "rustfmt.toml",
    "tests/standalone/Cargo.lock",
    "tests/standalone/Cargo.toml",
    "tests/standalone/messages/Cargo.toml",
    "tests/standalone/messages/src",
];

/// File that stores the hash of [`PATHS`] as of the last generation.
const DIGEST: &str = "tests/standalone/messages/digest";

/// Fails if the generated code is out of date. Skips the generator, which is slow to build, if the
/// digest is unchanged.
pub(crate) fn check() -> Result<()> {
    let is_unchanged = fs::read_to_string(root().join(DIGEST))
        .is_ok_and(|tracked| digest().is_ok_and(|current| current == tracked));
    if is_unchanged { Ok(()) } else { run_generator("check") }
}

pub(crate) fn write() -> Result<()> {
    run_generator("write")?;
    fs::write(root().join(DIGEST), digest()?).with_context(|| format!("cannot write {DIGEST}"))
}

fn run_generator(mode: &str) -> Result<()> {
    run(Command::new(standalone::build(&["messages"])?.join("messages")).arg(mode))
}

/// The hash may differ between Rust releases. In that case `check` runs the generator until the
/// next `write`.
fn digest() -> Result<String> {
    let list = ["ls-files", "--cached", "--others", "--exclude-standard", "--"];
    let files = read(Command::new("git").args(list).args(PATHS).current_dir(root()))?;
    let mut hasher = DefaultHasher::new();
    for file in files.lines() {
        let content = fs::read(root().join(file)).with_context(|| format!("cannot read {file}"))?;
        (file, content).hash(&mut hasher);
    }
    Ok(format!("{:016x}\n", hasher.finish()))
}
