//! The [origin file](storage::origin), which shows whether the data directory is a copy. Go etcd
//! and earlier releases ignore it.

use crate::layout::Layout;
use std::path::Path;
use storage::{Disk, DiskError, origin};

pub(crate) const FILE: &str = "origin";
const TEMP_FILE: &str = "origin.tmp";

/// Whether `data_dir` is a copy of a directory on which [`mark_original`] was called.
pub fn is_copy(data_dir: &Path) -> bool {
    origin::is_copy(&Layout::current(data_dir).path(FILE))
}

/// Durably records that `data_dir` no longer counts as a copy, and that its own copies do.
pub fn mark_original(data_dir: &Path) -> Result<(), DiskError> {
    let layout = Layout::current(data_dir);
    origin::mark_original(&layout.disk(Disk::real), layout.root(), TEMP_FILE, FILE)
}
