//! The data directory contains every key, so other local users must not be able to read it.

use crate::support::{Cluster, Kind};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Lists `dir` and its contents recursively.
fn tree(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("list directory").flatten().map(|entry| entry.path());
    let entries = entries.flat_map(|path| if path.is_dir() { tree(&path) } else { vec![path] });
    std::iter::once(dir.to_owned()).chain(entries).collect()
}

#[test]
fn data_dir_is_owner_only() {
    let mut cluster = Cluster::start(&[Kind::Quorate]);
    let dir = cluster.members[0].data_dir();
    let assert_private = || {
        for path in tree(&dir) {
            let mode = fs::metadata(&path).expect("read metadata").permissions().mode() & 0o777;
            assert_eq!(mode, if path.is_dir() { 0o700 } else { 0o600 }, "{}", path.display());
        }
    };
    assert!(tree(&dir).len() > 6, "{:?}", tree(&dir));
    assert_private();
    // Simulate the permissions set by earlier releases.
    cluster.kill_all();
    for path in tree(&dir) {
        fs::set_permissions(&path, Permissions::from_mode(if path.is_dir() { 0o755 } else { 0o644 })).expect("set permissions");
    }
    cluster.respawn_all();
    assert_private();
}
