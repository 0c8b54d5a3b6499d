//! Validates `--data-dir` before a member starts.

use super::error::ConfigFault;
use etcd_migrate::data_dir::{FolderContents, contents, inspect_data_dir};
use etcd_storage::layout::Contents;
use std::path::Path;

/// Refuses to start a member on another system's data: it would begin as a stranger under an old name. What a Go member left is taken over.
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
            "the data folder {} holds {what}; give an empty one, or a Quorate member's own, as --data-dir",
            folder.display()
        ))),
        FolderContents::Unreadable(why) => {
            Err(ConfigFault::Rule(format!("the data folder {} cannot be read: {why}", folder.display())))
        }
    }
}
