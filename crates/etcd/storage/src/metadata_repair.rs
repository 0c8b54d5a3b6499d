//! Repairs the marker, `births` and the WAL's owner from their second copies.
//!
//! Peers cannot supply these files, which prove who the member is. A copy is written before its
//! original, so after a crash it has the same contents, or those of the interrupted update.

use crate::dir_ids;
use crate::error::OpenError;
use crate::file_names::{LOG_MARKER, MARKER};
use crate::lock::lock;
use crate::marker::{BYTES_MAX, MarkerFile, copy_name, with_checksum};
use crate::wal_directory::MemberDirs;
use crate::wal_repair::begin_repair;
use std::io::ErrorKind;
use std::time::Duration;
use storage::repair::{self, Component, Damage};
use storage::{Disk, DiskError, DiskOperation, disk_error, is_unreadable, list_dir, replace_file};

/// Restores corrupt or missing files from their copies, and updates the copies of intact files.
/// Call it before the directories are opened. `now` is the wall clock.
pub fn repair_metadata(dirs: &MemberDirs, now: Duration) -> Result<(), OpenError> {
    let root = &dirs.data;
    let is_member = match MarkerFile::read(root) {
        Ok(Some(marker)) => marker.initialized,
        Ok(None) if list_dir(root, crate::data::DIR)?.is_none_or(|names| names.is_empty()) => false,
        _ => matches!(read_intact(root, &copy_name(MARKER)), Ok(Some(_))),
    };
    if !is_member {
        return Ok(());
    }
    let _lock = lock(root)?;
    repair_file(root, root, MARKER, now)?;
    // A marker of a later format stops the repair here.
    let has_wal_dir = MarkerFile::read(root)?.is_some_and(|marker| marker.log.is_some());
    repair_file(root, root, dir_ids::FILE, now)?;
    // Every start rewrites the owner and its copy.
    if has_wal_dir
        && let Some(log) = &dirs.log
        && read_intact(&log.disk, LOG_MARKER)?.is_none()
        && read_intact(&log.disk, &copy_name(LOG_MARKER))?.is_some()
    {
        let _lock = lock(&log.disk)?;
        repair_file(root, &log.disk, LOG_MARKER, now)?;
    }
    Ok(repair::finish(root, Component::Metadata)?)
}

fn repair_file(root: &Disk, disk: &Disk, name: &str, now: Duration) -> Result<(), OpenError> {
    let copy_name = copy_name(name);
    let temp_name = format!("{name}.tmp");
    match (read_intact(disk, name)?, read_intact(disk, &copy_name)?) {
        (Some(text), copy) if copy.as_ref() != Some(&text) => {
            replace_file(disk, &temp_name, &copy_name, text.as_bytes())?
        }
        (None, Some(copy)) => {
            begin_repair(
                root,
                &Damage::new(
                    Component::Metadata,
                    name,
                    "the file is missing or fails its checksum",
                ),
                now,
            )?;
            replace_file(disk, &temp_name, name, copy.as_bytes())?;
        }
        _ => {}
    }
    Ok(())
}

/// Returns the contents of a file if it ends with their checksum.
pub(crate) fn read_intact(disk: &Disk, name: &str) -> Result<Option<String>, DiskError> {
    let mut bytes = vec![0; BYTES_MAX];
    match disk.open(name).and_then(|file| file.read_at(0, &mut bytes)) {
        Ok(count) => bytes.truncate(count),
        Err(error) if error.kind() == ErrorKind::NotFound || is_unreadable(&error) => {
            return Ok(None);
        }
        Err(error) => return Err(disk_error(disk, DiskOperation::Read, name)(error)),
    }
    let is_intact = |text: &String| {
        text.rsplit_once("checksum ")
            .is_some_and(|(body, _)| with_checksum(body.to_owned()) == *text)
    };
    Ok(String::from_utf8(bytes).ok().filter(is_intact))
}
