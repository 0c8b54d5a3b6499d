//! Validates `--data-dir` before a member starts.

use super::error::ConfigError;
use etcd_migrate::data_dir::{DirContents, contents, inspect_data_dir};
use etcd_storage::layout::Contents;
use std::path::Path;

/// Rejects a directory with another system's data, where the member would start empty under an
/// existing name. Go etcd data is accepted, because it is imported.
pub(super) fn check(dir: &Path) -> Result<(), ConfigError> {
    // A WAL directory would count as an incomplete data directory.
    if !etcd_storage::is_wal_dir(dir)
        && inspect_data_dir(dir).map_err(|error| ConfigError::Invalid(error.to_string()))?
            == Contents::GoEtcd
    {
        return Ok(());
    }
    match contents(dir) {
        DirContents::Empty | DirContents::Unrelated(_) | DirContents::Quorate => Ok(()),
        DirContents::Foreign(description) => Err(ConfigError::Invalid(format!(
            "cannot use data directory {}: found {description}; set --data-dir to an empty \
             directory or to a Quorate member's data directory",
            dir.display()
        ))),
        DirContents::Unreadable(reason) => Err(ConfigError::Invalid(format!(
            "cannot read data directory {}: {reason}",
            dir.display()
        ))),
    }
}
