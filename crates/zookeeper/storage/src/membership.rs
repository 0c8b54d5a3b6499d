//! `version-2/quorate.servers`: the server's current and previous memberships.
//!
//! The file is stored with the data because previous memberships matter only for that data: a server that starts with an empty
//! directory has acknowledged nothing. Java ignores the file.

use crate::directory::{create_anew, path, read_small, sync_folder, unfinished};
use storage::{Disk, DiskOperation, Fault, fault};

const SERVERS: &str = "quorate.servers";

/// Maximum file size, enough for thousands of server lines.
const LENGTH_MAX: usize = 1 << 20;

/// The file's path, formatted for display.
pub fn servers_file(data: &Disk) -> String {
    data.describe(&path(SERVERS))
}

/// Reads the stored memberships. Returns `None` if the file does not exist.
pub fn read_servers(data: &Disk) -> Result<Option<Vec<u8>>, Fault> {
    read_small(data, &path(SERVERS), LENGTH_MAX)
}

/// Atomically and durably replaces the stored memberships.
pub fn keep_servers(data: &Disk, text: &[u8]) -> Result<(), Fault> {
    let aside = unfinished("servers");
    let file = create_anew(data, &aside)?;
    file.write_at(0, text).map_err(fault(data, DiskOperation::Write, &aside))?;
    file.sync().map_err(fault(data, DiskOperation::Sync, &aside))?;
    data.rename(&aside, &path(SERVERS)).map_err(fault(data, DiskOperation::Rename, &aside))?;
    sync_folder(data)
}
