//! The files in the data file's directory.
//!
//! ```text
//!   manifest             the active data file
//!   7-12.segment         segment 12 of generation 7
//!   7.new                a manifest of generation 7 that is being written
//!   8.tmp                the manifest of a data file that is not active yet
//!   corrupt-1-….bad      the files of a corrupt data file that a repair has replaced
//! ```
//!
//! Each data file is a generation of its own, so a snapshot is received beside the active one, and
//! the rename of its manifest activates it.

use storage::repair::is_set_aside;
use storage::{Disk, DiskError, DiskOperation, disk_error, list_dir};

pub(crate) const DIR: &str = "data";
/// A directory, or a single file up to format 3.
pub(crate) const FILE: &str = "data/keyspace.data";
pub(crate) const MANIFEST_NAME: &str = "manifest";
pub(crate) const MANIFEST: &str = "data/keyspace.data/manifest";
/// The data file of format 3, while it is migrated or repaired.
pub(crate) const OLD_FILE: &str = "data/format-3.db";

pub(super) const TEMP_SUFFIX: &str = ".tmp";
const SEGMENT_SUFFIX: &str = ".segment";
const REWRITE_SUFFIX: &str = ".new";

pub(super) fn segment(generation: u64, number: u64) -> String {
    format!("{FILE}/{generation}-{number}{SEGMENT_SUFFIX}")
}

pub(super) fn inactive_manifest(generation: u64) -> String {
    format!("{FILE}/{generation}{TEMP_SUFFIX}")
}

pub(super) fn rewritten_manifest(generation: u64) -> String {
    format!("{FILE}/{generation}{REWRITE_SUFFIX}")
}

/// The path of a file after a repair has set it aside.
pub(super) fn set_aside(path: &str) -> String {
    format!("{FILE}/corrupt-1-{}.bad", file_name(path))
}

/// The generation of a file that has one in its name, even if it was set aside.
pub(super) fn generation(path: &str) -> Option<u64> {
    let name = file_name(path);
    let name =
        name.strip_prefix("corrupt-1-").and_then(|name| name.strip_suffix(".bad")).unwrap_or(name);
    let suffixes = [SEGMENT_SUFFIX, TEMP_SUFFIX, REWRITE_SUFFIX];
    let stem = suffixes.into_iter().find_map(|suffix| name.strip_suffix(suffix))?;
    stem.split('-').next()?.parse().ok()
}

pub(super) fn is_segment(path: &str) -> bool {
    generation(path).is_some() && path.contains(SEGMENT_SUFFIX)
}

pub(super) fn is_aside(path: &str) -> bool {
    is_set_aside(file_name(path))
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The paths in `dir`. A missing directory has none.
pub(crate) fn paths(disk: &Disk, dir: &str) -> Result<Vec<String>, DiskError> {
    let names = list_dir(disk, dir)?.unwrap_or_default();
    Ok(names.iter().map(|name| format!("{dir}/{name}")).collect())
}

/// The segments and unfinished manifests, each with its generation and whether that is inactive.
pub(super) fn generation_files(disk: &Disk) -> Result<Vec<GenerationFile>, DiskError> {
    let paths = paths(disk, FILE)?;
    let files = paths.iter().filter(|path| !is_aside(path)).filter_map(|path| {
        let generation = generation(path)?;
        let is_inactive = paths.contains(&inactive_manifest(generation));
        Some(GenerationFile { path: path.clone(), generation, is_inactive })
    });
    Ok(files.collect())
}

/// A file that has a generation in its name.
pub(super) struct GenerationFile {
    pub(super) path: String,
    pub(super) generation: u64,
    /// Whether it belongs to a data file that has not been activated.
    pub(super) is_inactive: bool,
}

/// Removes the files that `is_obsolete` selects, without syncing the directory.
pub(super) fn remove_where(
    disk: &Disk,
    is_obsolete: impl Fn(&GenerationFile) -> bool,
) -> Result<(), DiskError> {
    // In the order of names, an inactive manifest follows its segments, so it marks them as
    // obsolete until they are gone.
    let files = generation_files(disk)?;
    files.iter().filter(|file| is_obsolete(file)).try_for_each(|file| remove(disk, &file.path))
}

/// Removes a file, if it exists.
pub(super) fn remove(disk: &Disk, path: &str) -> Result<(), DiskError> {
    match disk.remove(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        result => result.map_err(disk_error(disk, DiskOperation::Remove, path)),
    }
}

pub(super) fn rename(disk: &Disk, from: &str, to: &str) -> Result<(), DiskError> {
    disk.rename(from, to).map_err(disk_error(disk, DiskOperation::Rename, from))
}

pub(super) fn sync_dir(disk: &Disk, dir: &str) -> Result<(), DiskError> {
    disk.sync_dir(dir).map_err(disk_error(disk, DiskOperation::Sync, dir))
}
