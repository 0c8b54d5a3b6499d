//! Builds the service of `docs/raft-node.md` as a reader would: outside the repository, with one Git dependency on HEAD.

use crate::shell::{cargo, read, root, run};
use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};
use std::process::Command;

const MANUAL: &str = "docs/raft-node.md";

/// Name prefixes of the OpenSSL and gRPC crates.
const FORBIDDEN_CRATES: [&str; 5] = ["openssl", "tonic", "prost", "grpc", "h2"];

/// Returns the release binary.
pub(crate) fn build() -> Result<PathBuf, String> {
    let dir = std::env::temp_dir().join(format!("quorate-node-{:x}", RandomState::new().hash_one(())));
    let binary = create(&dir).and_then(|()| compile(&dir));
    let _ = fs::remove_dir_all(&dir);
    binary
}

fn create(dir: &Path) -> Result<(), String> {
    let git = |arguments: [&str; 2]| read(Command::new("git").args(arguments).current_dir(root()));
    let commit = git(["rev-parse", "HEAD"])?.trim().to_owned();
    let manual = git(["show", &format!("{commit}:{MANUAL}")])?;
    let code = service_code(&manual)?;
    let manifest = format!(
        "[package]\nname = \"service\"\nedition = \"2024\"\n\n\
         [dependencies]\nraft-node = {{ git = \"file://{}\", rev = \"{commit}\" }}\n",
        root().display()
    );

    fs::create_dir_all(dir.join("src"))
        .and_then(|()| fs::write(dir.join("Cargo.toml"), manifest))
        .and_then(|()| fs::write(dir.join("src/main.rs"), code))
        .map_err(|error| format!("cannot create a project in {}: {error}", dir.display()))
}

fn compile(dir: &Path) -> Result<PathBuf, String> {
    let tree = read(cargo("tree").args(["--prefix", "none"]).current_dir(dir))?;
    if let Some(found) = tree.lines().find(|line| FORBIDDEN_CRATES.iter().any(|name| line.starts_with(name))) {
        return Err(format!("raft-node depends on {found}; without the feature `tls`, it must build no OpenSSL and no gRPC"));
    }

    // Later runs reuse the dependencies from crates.io.
    let target = root().join("target/node-project");
    run(cargo("build").args(["--release", "--target-dir"]).arg(&target).current_dir(dir))?;
    Ok(target.join("release/service"))
}

/// Returns the code block that has a state machine and a `main`.
fn service_code(manual: &str) -> Result<&str, String> {
    let blocks = manual.split("\n```").filter_map(|block| block.strip_prefix("rust")?.split_once('\n'));
    let service = blocks.map(|(_, code)| code).find(|code| code.contains("impl StateMachine") && code.contains("fn main"));
    service.ok_or(format!("{MANUAL} has no Rust block with a complete service"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manual_has_a_complete_service() {
        service_code(&fs::read_to_string(root().join(MANUAL)).unwrap()).unwrap();
    }
}
