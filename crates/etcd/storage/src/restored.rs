//! The `restored` file, which tells a member that its cluster must skip revisions before it serves clients.
//!
//! ```text
//!   42 quorate        the restored revision, and the tool that restored it: quorate or etcd
//! ```
//!
//! The file stays, and has no effect once the cluster has served ([`keyspace::Keyspace::has_served`]).

use crate::Machine;
use crate::layout::Layout;
use std::path::Path;
use storage::{Disk, DiskError, replace_file};

const FILE: &str = "restored";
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
        replace_file(disk, TEMP_FILE, FILE, format!("{} {tool}\n", self.revision).as_bytes())
    }

    /// Reads the file in `data_dir`, unless `machine` shows that the cluster has served. A damaged file gives the cautious values.
    pub fn read(data_dir: &Path, machine: &Machine) -> Option<PendingRestore> {
        let path = Layout::of(data_dir).path(FILE);
        if machine.has_served() || !path.exists() {
            return None;
        }

        let contents = std::fs::read_to_string(path).unwrap_or_default();
        let (revision, tool) = contents.trim().split_once(' ').unwrap_or_default();
        let revision = revision.parse().unwrap_or(machine.revision());
        Some(PendingRestore { revision, is_by_go: tool != "quorate" })
    }
}
