//! Locates the upstream etcd and ZooKeeper servers and clients.

use super::skip::skip;
use std::path::{Path, PathBuf};

/// Returns the path of an upstream program fetched by `cargo xtask peers`.
///
/// If it is missing, reports the test as skipped and returns `None`.
pub fn peer(name: &str) -> Option<PathBuf> {
    let path = peers_dir().join(name);
    if path.exists() {
        return Some(path.canonicalize().expect("canonicalize path"));
    }
    skip(&format!("{name} is missing: run `cargo xtask peers`"));
    None
}

/// Returns the directory of the upstream programs, which may not exist.
pub fn peers_dir() -> PathBuf {
    // Crates at different depths include this file.
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .find(|dir| dir.join("Cargo.lock").exists());
    std::env::var_os("QUORATE_PEERS")
        .map_or_else(|| root.expect("workspace root").join("target/peers"), PathBuf::from)
}
