//! Closes existing data to other users. Java and earlier releases left its permissions to the
//! umask.

use crate::directory::{JOURNAL, SET_ASIDE_PREFIX, VERSION_DIR};
use std::path::Path;
use storage::permissions::{LoosePermissions, restrict_entries};

/// Removes other users' access to the data in a dataDir or a dataLogDir.
pub fn restrict_permissions(dir: &Path) -> Vec<LoosePermissions> {
    restrict_entries(dir, |name| {
        name == VERSION_DIR || name.starts_with(JOURNAL) || name.starts_with(SET_ASIDE_PREFIX)
    })
}
