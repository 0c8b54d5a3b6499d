//! `version-2/quorate.servers`: the present and earlier server lists of this server.
//!
//! It is stored with the data, because an earlier list counts only for the sake of that data: a server that starts with an empty folder has made no
//! promises. Java ignores the file.

use crate::directory::{create_anew, path, read_small, sync_folder, unfinished};
use storage::{Disk, DiskOperation, Fault, fault};

const SERVERS: &str = "quorate.servers";

/// A list has a line for each server: this is room for thousands.
const LENGTH_MAX: usize = 1 << 20;

/// Where the lists are kept, as a person would look for it.
pub fn servers_file(data: &Disk) -> String {
    data.describe(&path(SERVERS))
}

/// What was kept last; `None` if nothing was.
pub fn read_servers(data: &Disk) -> Result<Option<Vec<u8>>, Fault> {
    read_small(data, &path(SERVERS), LENGTH_MAX)
}

/// Keeps this in place of what was kept before. Durable when it returns.
pub fn keep_servers(data: &Disk, text: &[u8]) -> Result<(), Fault> {
    let aside = unfinished("servers");
    let file = create_anew(data, &aside)?;
    file.write_at(0, text).map_err(fault(data, DiskOperation::Write, &aside))?;
    file.sync().map_err(fault(data, DiskOperation::Sync, &aside))?;
    data.rename(&aside, &path(SERVERS)).map_err(fault(data, DiskOperation::Rename, &aside))?;
    sync_folder(data)
}
