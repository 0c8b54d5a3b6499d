//! Builds the service of `crates/raft-node/README.md` as a reader would: outside the repository, from a Git
//! URL and from the packages.

use crate::package::{self, PREFIX};
use crate::shell::{cargo, read, root, run, run_quiet};
use anyhow::{Context, Result, anyhow};
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::Command;

const MANUAL: &str = "crates/raft-node/README.md";

/// Name prefixes of the crates that only the servers, the commands or the feature `tls` need.
const FORBIDDEN_CRATES: [&str; 8] =
    ["openssl", "tonic", "prost", "grpc", "h2", "zab", "reconciler", "indicatif"];

/// Checks that `raft-node` compiles without the features that the rest of the workspace enables.
pub(crate) fn check_alone() -> Result<()> {
    check_dependencies()?;
    package::check_dependencies()?;
    run_quiet(cargo("check").args([
        "--package",
        "raft-node",
        "--target-dir",
        "target/node-project",
    ]))
}

/// Builds the service with one Git dependency on HEAD. Returns the release binary.
pub(crate) fn build_from_git() -> Result<PathBuf> {
    let commit = read(Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root()))?;
    build(|_| {
        Ok(format!(
            "raft-node = {{ git = \"file://{}\", rev = \"{}\" }}\n",
            root().display(),
            commit.trim()
        ))
    })
}

/// Builds the service with the unpacked packages in place of a registry. Returns the release
/// binary.
pub(crate) fn build_from_packages() -> Result<PathBuf> {
    let packages = package::package()?;
    build(|dir| {
        let mut dependencies =
            format!("{PREFIX}raft-node = \"{}\"\n\n[patch.crates-io]\n", env!("CARGO_PKG_VERSION"));
        for package in &packages {
            run_quiet(
                Command::new("tar")
                    .args(["--extract", "--touch", "--file"])
                    .arg(package)
                    .current_dir(dir),
            )?;
            let unpacked = package.file_stem().unwrap_or_default().to_string_lossy();
            let name = unpacked.trim_end_matches(concat!("-", env!("CARGO_PKG_VERSION")));
            dependencies += &format!("{name} = {{ path = \"{unpacked}\" }}\n");
        }
        Ok(dependencies)
    })
}

/// `dependencies` returns the end of the manifest of the project in the given directory.
fn build(dependencies: impl Fn(&Path) -> Result<String>) -> Result<PathBuf> {
    let dir =
        std::env::temp_dir().join(format!("quorate-node-{:x}", RandomState::new().hash_one(())));
    let binary = create(&dir, dependencies).and_then(|()| compile(&dir));
    let _ = fs::remove_dir_all(&dir);
    binary
}

fn create(dir: &Path, dependencies: impl Fn(&Path) -> Result<String>) -> Result<()> {
    let context = || format!("cannot create a project in {}", dir.display());
    fs::create_dir_all(dir.join("src")).with_context(context)?;

    let manifest = format!(
        "[package]\nname = \"service\"\nedition = \"2024\"\n\n[dependencies]\n{}",
        dependencies(dir)?
    );
    fs::write(dir.join("Cargo.toml"), manifest).with_context(context)?;

    let manual =
        read(Command::new("git").args(["show", &format!("HEAD:{MANUAL}")]).current_dir(root()))?;
    fs::write(dir.join("src/main.rs"), service_code(&manual)?).with_context(context)
}

fn compile(dir: &Path) -> Result<PathBuf> {
    // Later runs reuse the dependencies from crates.io.
    let target = root().join("target/node-project");
    run(cargo("build").args(["--release", "--target-dir"]).arg(&target).current_dir(dir))?;
    Ok(target.join("release/service"))
}

fn check_dependencies() -> Result<()> {
    let tree = read(cargo("tree").args([
        "--package",
        "raft-node",
        "--edges",
        "no-dev",
        "--prefix",
        "none",
    ]))?;
    match tree.lines().find(|line| FORBIDDEN_CRATES.iter().any(|name| line.starts_with(name))) {
        Some(found) => Err(anyhow!(
            "raft-node depends on {found}, which it does not need: put the dependency behind a \
             feature"
        )),
        None => Ok(()),
    }
}

/// Returns the code block that has a state machine and a `main`.
fn service_code(manual: &str) -> Result<&str> {
    let blocks =
        manual.split("\n```").filter_map(|block| block.strip_prefix("rust")?.split_once('\n'));
    let service = blocks
        .map(|(_, code)| code)
        .find(|code| code.contains("impl StateMachine") && code.contains("fn main"));
    service.with_context(|| format!("{MANUAL} has no Rust block with a complete service"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_has_a_complete_service() {
        service_code(&fs::read_to_string(root().join(MANUAL)).unwrap()).unwrap();
    }
}
