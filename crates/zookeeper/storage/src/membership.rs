//! `version-2/quorate.servers`: the server's current and previous memberships.
//!
//! The file is stored with the data because previous memberships matter only for that data: a
//! server that starts with an empty directory has acknowledged nothing. Java ignores the file.
//!
//! The first line is a comment with a checksum. No peer can restore the contents, so
//! `quorate.servers.copy` duplicates them.

use crate::damage::{damage, is_damage};
use crate::directory::{path, read_small, replace_unsynced, sync_version_dir};
use std::io;
use storage::repair::Damage;
use storage::{Disk, DiskError, DiskOperation, disk_error};

const SERVERS: &str = "quorate.servers";
const COPY: &str = "quorate.servers.copy";
const CHECKSUM_PREFIX: &str = "#crc32c ";

/// Maximum file size, enough for thousands of server lines.
const LENGTH_MAX: usize = 1 << 20;

/// The file's path, formatted for display.
pub fn servers_file(data: &Disk) -> String {
    data.describe(&path(SERVERS))
}

/// Reads the stored memberships, from the copy if the file is corrupt. Returns `None` if the file
/// does not exist: operators remove it to force a membership change.
pub fn read_servers(data: &Disk) -> Result<Option<Vec<u8>>, DiskError> {
    let Some(bytes) = read(data, SERVERS)? else { return Ok(None) };
    if let Some(text) = verify_or_legacy(&bytes) {
        return Ok(Some(text.to_vec()));
    }
    match read(data, COPY)? {
        None if !bytes.starts_with(CHECKSUM_PREFIX.as_bytes()) && !bytes.is_empty() => Ok(Some(bytes)),
        copy => copy.as_deref().and_then(verify).map(|text| Some(text.to_vec())).ok_or_else(|| {
            let reason = "the file and its copy are corrupt. If the membership has not changed recently, \
                 remove the file";
            disk_error(data, DiskOperation::Read, &path(SERVERS))(io::Error::new(io::ErrorKind::InvalidData, reason))
        }),
    }
}

/// Atomically and durably replaces the stored memberships.
pub fn write_servers(data: &Disk, text: &[u8]) -> Result<(), DiskError> {
    let bytes = [checksum_line(text).as_bytes(), text].concat();
    replace_unsynced(data, COPY, &bytes)?;
    replace_unsynced(data, SERVERS, &bytes)?;
    sync_version_dir(data)
}

/// Returns the damage if the file or its copy is corrupt. [`write_servers`] repairs it.
pub(crate) fn servers_damage(data: &Disk) -> Result<Option<Damage>, DiskError> {
    for name in [SERVERS, COPY] {
        if read(data, name)?.is_some_and(|bytes| verify_or_legacy(&bytes).is_none()) {
            return Ok(Some(damage(name, "checksum mismatch")));
        }
    }
    Ok(None)
}

/// An unreadable file is returned as an empty one.
pub(crate) fn read(data: &Disk, name: &str) -> Result<Option<Vec<u8>>, DiskError> {
    match read_small(data, &path(name), LENGTH_MAX) {
        Err(error) if is_damage(&error) => Ok(Some(Vec::new())),
        read => read,
    }
}

/// Earlier releases write no checksum.
fn verify_or_legacy(bytes: &[u8]) -> Option<&[u8]> {
    let is_legacy = ["server.", "group.", "weight.", "version="]
        .iter()
        .any(|key| bytes.starts_with(key.as_bytes()));
    if is_legacy { Some(bytes) } else { verify(bytes) }
}

pub(crate) fn verify(bytes: &[u8]) -> Option<&[u8]> {
    let (line, text) = bytes.split_at_checked(checksum_line(&[]).len())?;
    (line == checksum_line(text).as_bytes()).then_some(text)
}

pub(crate) fn checksum_line(text: &[u8]) -> String {
    format!("{CHECKSUM_PREFIX}{:08x}\n", crc32c::crc32c(text))
}
