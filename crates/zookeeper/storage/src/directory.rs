//! File names and helpers for a server's directories.

use std::io;
use storage::{Disk, DiskOperation, Fault, File, fault, list_dir};

/// The subdirectory of dataDir and dataLogDir that contains snapshots, epochs and logs. It is named after the file format
/// version.
pub(crate) const FOLDER: &str = "version-2";

/// Locked by the process that has the directory open. Java ignores it.
pub(crate) const LOCK: &str = "quorate.lock";

pub(crate) const JOURNAL: &str = "quorate.journal";

/// Stores the epoch that a standalone server uses exclusively.
pub(crate) const ALONE: &str = "quorate.alone";

/// Prefix and suffix of temporary files, which neither Java nor Quorate loads. Java's own scheme, `snapshot.<zxid>.tmp`, is
/// unsuitable because Java would read such files as snapshots.
const UNFINISHED: (&str, &str) = ("quorate-", ".tmp");

/// The path of `name` in [`VERSION_DIR`].
pub(crate) fn path(name: &str) -> String {
    format!("{FOLDER}/{name}")
}

pub(crate) fn unfinished(what: &str) -> String {
    path(&format!("{}{what}{}", UNFINISHED.0, UNFINISHED.1))
}

/// Removes leftover temporary files.
pub(crate) fn remove_unfinished(disk: &Disk) -> Result<(), Fault> {
    for name in list_dir(disk, FOLDER)?.unwrap_or_default() {
        if name.starts_with(UNFINISHED.0) && name.ends_with(UNFINISHED.1) {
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
    hex(name.strip_prefix("log.")?)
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
    let (digits, packing) = match rest.split_once('.') {
        None => (rest, SnapshotCompression::Plain),
        Some((digits, "gz")) => (digits, SnapshotCompression::Gzip),
        Some((digits, "snappy")) => (digits, SnapshotCompression::Snappy),
        Some(_) => return None,
    };
    Some((hex(digits)?, packing))
}

fn hex(digits: &str) -> Option<u64> {
    // `from_str_radix` accepts a sign, which is not valid in a zxid.
    let plain = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    plain.then(|| u64::from_str_radix(digits, 16).ok())?
}

/// Recreates [`VERSION_DIR`] if necessary. ZooKeeper's restore procedure has operators move a running server's files away, and
/// some move the whole directory.
pub(crate) fn make_if_gone(disk: &Disk) -> Result<(), Fault> {
    if list_dir(disk, FOLDER)?.is_some() {
        return Ok(());
    }
    make(disk)
}

/// Durably creates [`VERSION_DIR`].
pub(crate) fn make(disk: &Disk) -> Result<(), Fault> {
    disk.create_dir(FOLDER).map_err(fault(disk, DiskOperation::Create, FOLDER))?;
    disk.sync_dir("").map_err(fault(disk, DiskOperation::Sync, ""))
}

pub(crate) fn remove(disk: &Disk, path: &str) -> Result<(), Fault> {
    disk.remove(path).map_err(fault(disk, DiskOperation::Remove, path))
}

/// Makes earlier creates, renames and removes in [`VERSION_DIR`] durable.
pub(crate) fn sync_folder(disk: &Disk) -> Result<(), Fault> {
    disk.sync_dir(FOLDER).map_err(fault(disk, DiskOperation::Sync, FOLDER))
}

/// Creates an empty file, replacing any existing one.
pub(crate) fn create_anew(disk: &Disk, path: &str) -> Result<File, Fault> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(fault(disk, DiskOperation::Remove, path)(error)),
        _ => {}
    }
    disk.create(path).map_err(fault(disk, DiskOperation::Create, path))
}

/// Reads up to `bytes_max` bytes of a file. Returns `None` if it does not exist.
pub(crate) fn read_small(disk: &Disk, path: &str, most: usize) -> Result<Option<Vec<u8>>, Fault> {
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.map_err(fault(disk, DiskOperation::Open, path))?,
    };
    let mut bytes = vec![0; most];
    let count = file.read_at(0, &mut bytes).map_err(fault(disk, DiskOperation::Read, path))?;
    bytes.truncate(count);
    Ok(Some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_java_writes_them() {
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
