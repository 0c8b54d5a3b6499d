//! Inspects the modes of files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub fn mode(path: &Path) -> u32 {
    fs::metadata(path).expect("read metadata").mode() & 0o7777
}

/// Lists the paths at and below `path` on which the group or other users have a permission.
pub fn accessible_to_others(path: &Path) -> Vec<String> {
    let own =
        (mode(path) & 0o077 != 0).then(|| format!("{} has mode {:o}", path.display(), mode(path)));
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    own.into_iter().chain(entries.flat_map(|entry| accessible_to_others(&entry.path()))).collect()
}
