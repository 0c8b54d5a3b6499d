//! Opens a member's directories without modifying or locking them, so that the member may be
//! running.

use crate::data::{self, DataFileOptions};
use crate::error::OpenError;
use crate::layout::Layout;
use crate::open::{OpenOutcome, open_keyspace};
use crate::wal_directory::{ConfiguredWalDir, MemberDirs};
use std::path::Path;
use storage::{Disk, LogOptions, list_dir};

/// Maximum number of attempts. One fails if the member flushes or compacts while its files are being
/// opened.
const ATTEMPTS_MAX: usize = 5;

/// Recovers the state that the member would have after a crash at this moment. All changes stay in
/// memory.
pub fn observe_keyspace(data_dir: &Path, wal_dir: Option<&Path>) -> Result<OpenOutcome, OpenError> {
    let open = |root: &Path| Disk::observed(root).in_memory();
    let attempt = || {
        // Listing a directory opens its files. The data file comes first, because it must not be
        // ahead of the WAL.
        let data = Layout::of(data_dir).disk(open);
        list_dir(&data, data::FILE)?;

        let log = wal_dir.map(|dir| ConfiguredWalDir { disk: open(dir), generate_id: || 0 });
        open_keyspace(MemberDirs { data, log }, LogOptions::default(), DataFileOptions::default())
    };
    (1..ATTEMPTS_MAX).find_map(|_| attempt().ok()).map_or_else(attempt, Ok)
}
