//! Locates the upstream etcd and ZooKeeper servers and clients.

use std::io::Write;
use std::path::{Path, PathBuf};

/// Returns the path of an upstream program fetched by `cargo xtask peers`.
///
/// If it is missing, reports the test as skipped and returns `None`, or panics in CI.
pub fn peer(name: &str) -> Option<PathBuf> {
    // Crates at different depths include this file.
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().find(|dir| dir.join("Cargo.lock").exists());
    let dir = std::env::var_os("QUORATE_PEERS").map_or_else(|| root.expect("workspace root").join("target/peers"), PathBuf::from);
    let path = dir.join(name);
    if path.exists() {
        return Some(path.canonicalize().expect("canonicalize path"));
    }
    assert!(std::env::var_os("CI").is_none(), "{} is missing: run `cargo xtask peers`", path.display());
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("unnamed test");
    // A skipped test passes, so the harness would capture `eprintln!` output.
    let _ = writeln!(std::io::stderr(), "skipped: {test}: {name} is missing; run `cargo xtask peers`");
    None
}
