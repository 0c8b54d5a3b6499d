//! `version-2/quorate.servers`: the server's current and previous memberships.
//!
//! The file is stored with the data because previous memberships matter only for that data: a server that starts with an empty
//! directory has acknowledged nothing. Java ignores the file.

use crate::directory::{path, read_small, recreate_file, sync_version_dir, temp_path};
use storage::{Disk, DiskError, DiskOperation, disk_error};

const SERVERS: &str = "quorate.servers";

/// Maximum file size, enough for thousands of server lines.
const LENGTH_MAX: usize = 1 << 20;

/// The file's path, formatted for display.
pub fn servers_file(data: &Disk) -> String {
    data.describe(&path(SERVERS))
}

/// Reads the stored memberships. Returns `None` if the file does not exist.
pub fn read_servers(data: &Disk) -> Result<Option<Vec<u8>>, DiskError> {
    read_small(data, &path(SERVERS), LENGTH_MAX)
}

/// Atomically and durably replaces the stored memberships.
pub fn write_servers(data: &Disk, text: &[u8]) -> Result<(), DiskError> {
    let temp = temp_path("servers");
    let file = recreate_file(data, &temp)?;
    file.write_at(0, text).map_err(disk_error(data, DiskOperation::Write, &temp))?;
    file.sync().map_err(disk_error(data, DiskOperation::Sync, &temp))?;
    data.rename(&temp, &path(SERVERS)).map_err(disk_error(data, DiskOperation::Rename, &temp))?;
    sync_version_dir(data)
}
