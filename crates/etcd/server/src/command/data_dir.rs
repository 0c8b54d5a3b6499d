//! Validates `--data-dir` before a member starts.

use super::error::ConfigFault;
use etcd_migrate::data_dir::{FolderContents, contents, inspect_data_dir};
use etcd_storage::layout::Contents;
use std::path::Path;

/// Rejects a directory with another system's data, where the member would start empty under an existing name. Go etcd data is
/// accepted, because it is imported.
pub(super) fn check(folder: &Path) -> Result<(), ConfigFault> {
    // A WAL directory would count as an incomplete data directory.
    if !etcd_storage::is_log_folder(folder)
        && inspect_data_dir(folder).map_err(|error| ConfigFault::Rule(error.to_string()))? == Contents::GoEtcd
    {
        return Ok(());
    }
    match contents(folder) {
        FolderContents::Nothing | FolderContents::Others(_) | FolderContents::Ours => Ok(()),
        FolderContents::Foreign(what) => Err(ConfigFault::Rule(format!(
            "cannot use data directory {}: found {what}; set --data-dir to an empty directory or to a Quorate member's data \
             directory",
            folder.display()
        ))),
        FolderContents::Unreadable(why) => {
            Err(ConfigFault::Rule(format!("cannot read data directory {}: {why}", folder.display())))
        }
    }
}
