//! File names and helpers for a server's directories.

use std::io;
use storage::{Disk, DiskError, DiskOperation, File, disk_error, list_dir};

/// The subdirectory of dataDir and dataLogDir that contains snapshots, epochs and logs. It is named
/// after the file format version.
pub(crate) const VERSION_DIR: &str = "version-2";

/// Locked by the process that has the directory open. Java ignores it.
pub(crate) const LOCK: &str = "quorate.lock";

pub(crate) const JOURNAL: &str = "quorate.journal";

/// Begins the name of a directory with data that a leader's history has replaced.
pub(crate) const SET_ASIDE_PREFIX: &str = "quorate.set-aside";

/// Created by the operator to trust an empty directory once.
pub(crate) const INITIALIZE: &str = "initialize";

/// Created by the operator to go on once with the remaining data, although synced data is missing.
pub const ACCEPT_LOSS: &str = "quorate.accept-loss";

/// Stores the epoch that a standalone server uses exclusively.
pub(crate) const STANDALONE_EPOCH: &str = "quorate.alone";

/// Restricts the output of a salvage to standalone mode.
pub const SALVAGED: &str = "quorate.salvaged";

/// Prefix and suffix of temporary files, which neither Java nor Quorate loads. Java's own scheme,
/// `snapshot.<zxid>.tmp`, is unsuitable because Java would read such files as snapshots.
const TEMP_AFFIXES: (&str, &str) = ("quorate-", ".tmp");

/// The path of `name` in [`VERSION_DIR`].
pub(crate) fn path(name: &str) -> String {
    format!("{VERSION_DIR}/{name}")
}

pub(crate) fn temp_path(name: &str) -> String {
    path(&format!("{}{name}{}", TEMP_AFFIXES.0, TEMP_AFFIXES.1))
}

/// Removes leftover temporary files.
pub(crate) fn remove_temp_files(disk: &Disk) -> Result<(), DiskError> {
    for name in list_dir(disk, VERSION_DIR)?.unwrap_or_default() {
        if name.starts_with(TEMP_AFFIXES.0) && name.ends_with(TEMP_AFFIXES.1) {
            remove(disk, &path(&name))?;
        }
    }
    Ok(())
}

/// The path of the log file that begins with the transaction `zxid`.
pub(crate) fn log_path(zxid: u64) -> String {
    path(&format!("log.{zxid:x}"))
}

/// The path of the snapshot of `zxid`.
pub(crate) fn snapshot_path(zxid: u64) -> String {
    path(&format!("snapshot.{zxid:x}"))
}

/// Parses the zxid from a log file name.
pub(crate) fn log_zxid(name: &str) -> Option<u64> {
    parse_hex(name.strip_prefix("log.")?)
}

/// The compression of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum SnapshotCompression {
    /// Uncompressed.
    Plain,
    /// `.gz`
    Gzip,
    /// `.snappy`
    Snappy,
}

/// Parses the zxid and compression from a snapshot file name.
pub(crate) fn snapshot_zxid(name: &str) -> Option<(u64, SnapshotCompression)> {
    let rest = name.strip_prefix("snapshot.")?;
    let (digits, compression) = match rest.split_once('.') {
        None => (rest, SnapshotCompression::Plain),
        Some((digits, "gz")) => (digits, SnapshotCompression::Gzip),
        Some((digits, "snappy")) => (digits, SnapshotCompression::Snappy),
        Some(_) => return None,
    };
    Some((parse_hex(digits)?, compression))
}

fn parse_hex(digits: &str) -> Option<u64> {
    // `from_str_radix` accepts a sign, which is not valid in a zxid.
    let is_hex = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hex.then(|| u64::from_str_radix(digits, 16).ok())?
}

/// Recreates [`VERSION_DIR`] if necessary. ZooKeeper's restore procedure has operators move a
/// running server's files away, and some move the whole directory.
pub(crate) fn ensure_version_dir(disk: &Disk) -> Result<(), DiskError> {
    if list_dir(disk, VERSION_DIR)?.is_some() {
        return Ok(());
    }
    create_version_dir(disk)
}

/// Durably creates [`VERSION_DIR`].
pub(crate) fn create_version_dir(disk: &Disk) -> Result<(), DiskError> {
    disk.create_dir(VERSION_DIR).map_err(disk_error(disk, DiskOperation::Create, VERSION_DIR))?;
    disk.sync_dir("").map_err(disk_error(disk, DiskOperation::Sync, ""))
}

pub(crate) fn remove(disk: &Disk, path: &str) -> Result<(), DiskError> {
    disk.remove(path).map_err(disk_error(disk, DiskOperation::Remove, path))
}

/// Like [`remove`], for a file that may be missing, for example because zkCleanup.sh runs
/// concurrently.
pub(crate) fn remove_if_present(disk: &Disk, path: &str) -> Result<(), DiskError> {
    match remove(disk, path) {
        Err(error) if error.source.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Makes earlier creates, renames and removes in [`VERSION_DIR`] durable.
pub(crate) fn sync_version_dir(disk: &Disk) -> Result<(), DiskError> {
    disk.sync_dir(VERSION_DIR).map_err(disk_error(disk, DiskOperation::Sync, VERSION_DIR))
}

/// Creates an empty file, replacing any existing one.
pub(crate) fn recreate_file(disk: &Disk, path: &str) -> Result<File, DiskError> {
    remove_if_present(disk, path)?;
    disk.create(path).map_err(disk_error(disk, DiskOperation::Create, path))
}

/// Atomically replaces `name` in [`VERSION_DIR`]. The change is durable after [`sync_version_dir`].
pub(crate) fn replace_unsynced(disk: &Disk, name: &str, bytes: &[u8]) -> Result<File, DiskError> {
    let temp = temp_path(name);
    let file = recreate_file(disk, &temp)?;
    file.write_at(0, bytes).map_err(disk_error(disk, DiskOperation::Write, &temp))?;
    file.sync().map_err(disk_error(disk, DiskOperation::Sync, &temp))?;
    disk.rename(&temp, &path(name)).map_err(disk_error(disk, DiskOperation::Rename, &temp))?;
    Ok(file)
}

/// The last component of a path.
pub(crate) fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Reads up to `bytes_max` bytes of a file. Returns `None` if it does not exist.
pub(crate) fn read_small(
    disk: &Disk,
    path: &str,
    bytes_max: usize,
) -> Result<Option<Vec<u8>>, DiskError> {
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(disk_error(disk, DiskOperation::Open, path))?,
    };
    let mut bytes = vec![0; bytes_max];
    let count = file.read_at(0, &mut bytes).map_err(disk_error(disk, DiskOperation::Read, path))?;
    bytes.truncate(count);
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_java_file_names() {
        assert_eq!(log_zxid("log.100000001"), Some(0x1_0000_0001));
        assert_eq!(log_zxid("log.+1"), None);
        assert_eq!(log_zxid("log."), None);
        assert_eq!(snapshot_zxid("snapshot.0"), Some((0, SnapshotCompression::Plain)));
        assert_eq!(snapshot_zxid("snapshot.2a.gz"), Some((42, SnapshotCompression::Gzip)));
        assert_eq!(snapshot_zxid("snapshot.2a.snappy"), Some((42, SnapshotCompression::Snappy)));
        assert_eq!(snapshot_zxid("snapshot.2a.tmp"), None);
        assert_eq!(snapshot_path(42), "version-2/snapshot.2a");
    }
}
