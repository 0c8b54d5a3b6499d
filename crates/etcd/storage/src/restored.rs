//! The `restored` file, which tells a member that its cluster must skip revisions before it serves
//! clients.
//!
//! ```text
//!   42 quorate        the restored revision, and the tool that restored it: quorate or etcd
//! ```
//!
//! The file has no effect once the cluster has served ([`keyspace::Keyspace::has_served`]), and is
//! removed when the data file shows that.

use crate::Machine;
use crate::file_names::RESTORED;
use crate::layout::Layout;
use std::io::ErrorKind;
use std::path::Path;
use storage::{Disk, DiskError, DiskOperation, disk_error, replace_file};

const TEMP_FILE: &str = "restored.tmp";

/// A restore whose cluster has not served clients yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PendingRestore {
    /// The revision of the restored data.
    pub revision: i64,
    /// Whether Go etcd's tool has created the directory. The other members may then run Go etcd.
    pub is_by_go: bool,
}

impl PendingRestore {
    /// Durably records the restore in a new directory.
    pub fn write(self, disk: &Disk) -> Result<(), DiskError> {
        let tool = if self.is_by_go { "etcd" } else { "quorate" };
        replace_file(disk, TEMP_FILE, RESTORED, format!("{} {tool}\n", self.revision).as_bytes())
    }

    /// Removes the record, if there is one. The data file must show that the cluster has served.
    pub fn clear(disk: &Disk) -> Result<(), DiskError> {
        match disk.remove(RESTORED) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map_err(disk_error(disk, DiskOperation::Remove, RESTORED)),
        }
    }

    /// Reads the file in `data_dir`, unless `machine` shows that the cluster has served. A damaged
    /// file gives the cautious values.
    pub fn read(data_dir: &Path, machine: &Machine) -> Option<PendingRestore> {
        if machine.has_served() {
            return None;
        }
        Self::read_file(&Layout::of(data_dir).path(RESTORED), machine.revision())
    }

    fn read_file(path: &Path, current_revision: i64) -> Option<PendingRestore> {
        let contents = match storage::whole_file::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            result => result.unwrap_or_default(),
        };

        let (revision, tool) = contents.trim().split_once(' ').unwrap_or_default();
        let revision = revision.parse().unwrap_or(current_revision);
        Some(PendingRestore { revision, is_by_go: tool != "quorate" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inaccessible_file_counts_as_a_pending_restore() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("restored");
        assert_eq!(PendingRestore::read_file(&path, 7), None);

        // A link to itself makes both `stat` and `open` fail.
        std::os::unix::fs::symlink(&path, &path).unwrap();
        assert_eq!(
            PendingRestore::read_file(&path, 7),
            Some(PendingRestore { revision: 7, is_by_go: true })
        );
    }
}
