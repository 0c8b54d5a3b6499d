//! The file names in a server's folders.

use std::io;
use storage::{Disk, DiskOperation, Fault, File, fault, list_dir};

/// Where snapshots, epochs and logs are, below dataDir and dataLogDir: the version is the files' format.
pub(crate) const FOLDER: &str = "version-2";

/// Held by the process that has the folder open. Java knows nothing of it.
pub(crate) const LOCK: &str = "quorate.lock";

/// The journal.
pub(crate) const JOURNAL: &str = "quorate.journal";

/// Says in which epoch a server that stands alone is among itself.
pub(crate) const ALONE: &str = "quorate.alone";

/// Ours, and unfinished: neither Java nor a start of ours takes such a file for anything. (Java's own unfinished files are called
/// `snapshot.<zxid>.tmp`, which Java itself would read as snapshots.)
const UNFINISHED: (&str, &str) = ("quorate-", ".tmp");

/// The path of something in [`FOLDER`].
pub(crate) fn path(name: &str) -> String {
    format!("{FOLDER}/{name}")
}

/// The path of an unfinished file.
pub(crate) fn unfinished(what: &str) -> String {
    path(&format!("{}{what}{}", UNFINISHED.0, UNFINISHED.1))
}

/// Removes what is left of unfinished files.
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

/// The zxid in a log file's name.
pub(crate) fn log_zxid(name: &str) -> Option<u64> {
    hex(name.strip_prefix("log.")?)
}

/// The compression of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum SnapshotCompression {
    /// Not at all.
    Plain,
    /// `.gz`
    Gzip,
    /// `.snappy`
    Snappy,
}

/// The zxid in a snapshot's name, and how it is packed.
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
    // A sign, which the parser would take, is none of a zxid.
    let plain = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    plain.then(|| u64::from_str_radix(digits, 16).ok())?
}

/// ZooKeeper's manual has operators move a running server's files away before they restore a snapshot. Some move [`FOLDER`] with them.
pub(crate) fn make_if_gone(disk: &Disk) -> Result<(), Fault> {
    if list_dir(disk, FOLDER)?.is_some() {
        return Ok(());
    }
    make(disk)
}

/// Makes [`FOLDER`], durably.
pub(crate) fn make(disk: &Disk) -> Result<(), Fault> {
    disk.create_dir(FOLDER).map_err(fault(disk, DiskOperation::Create, FOLDER))?;
    disk.sync_dir("").map_err(fault(disk, DiskOperation::Sync, ""))
}

/// Removes a file.
pub(crate) fn remove(disk: &Disk, path: &str) -> Result<(), Fault> {
    disk.remove(path).map_err(fault(disk, DiskOperation::Remove, path))
}

/// Makes what was created, renamed and removed in [`FOLDER`] durable.
pub(crate) fn sync_folder(disk: &Disk) -> Result<(), Fault> {
    disk.sync_dir(FOLDER).map_err(fault(disk, DiskOperation::Sync, FOLDER))
}

/// Creates a file in place of one of that name, if there is one.
pub(crate) fn create_anew(disk: &Disk, path: &str) -> Result<File, Fault> {
    match disk.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(fault(disk, DiskOperation::Remove, path)(error)),
        _ => {}
    }
    disk.create(path).map_err(fault(disk, DiskOperation::Create, path))
}

/// What a file of at most `most` bytes holds; `None` if there is no such file.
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
