//! The Rust of etcd's messages and services, in `crates/etcd/wire/src/pb`, is generated from its .proto files and tracked: so nobody who
//! builds Quorate builds the generator, too.

use crate::apart;
use crate::shell::{read, root, run};
use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::Command;

/// All that the generator reads and writes.
const PATHS: [&str; 7] = [
    "crates/etcd/wire/proto",
    "crates/etcd/wire/src/pb",
    "rustfmt.toml",
    "tests/standalone/Cargo.lock",
    "tests/standalone/Cargo.toml",
    "tests/standalone/messages/Cargo.toml",
    "tests/standalone/messages/src",
];

/// What these held when the generator last wrote.
const DIGEST: &str = "tests/standalone/messages/digest";

/// Complains of what `write` would change. As long as nothing has changed, nothing would: the generator takes longer to build than all
/// that it could say.
pub(crate) fn check() -> Result<(), String> {
    let is_as_written = fs::read_to_string(root().join(DIGEST)).is_ok_and(|tracked| digest().is_ok_and(|now| now == tracked));
    if is_as_written { Ok(()) } else { generator("check") }
}

pub(crate) fn write() -> Result<(), String> {
    generator("write")?;
    fs::write(root().join(DIGEST), digest()?).map_err(|error| format!("cannot write {DIGEST}: {error}"))
}

fn generator(what: &str) -> Result<(), String> {
    run(Command::new(apart::build(&["messages"])?.join("messages")).arg(what))
}

/// Another release of Rust may count otherwise; then the generator is asked until `write` runs again.
fn digest() -> Result<String, String> {
    let list = ["ls-files", "--cached", "--others", "--exclude-standard", "--"];
    let files = read(Command::new("git").args(list).args(PATHS).current_dir(root()))?;
    let mut hasher = DefaultHasher::new();
    for file in files.lines() {
        let content = fs::read(root().join(file)).map_err(|error| format!("cannot read {file}: {error}"))?;
        (file, content).hash(&mut hasher);
    }
    Ok(format!("{:016x}\n", hasher.finish()))
}
