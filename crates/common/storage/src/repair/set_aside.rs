//! Keeps a bounded number of corrupt files for diagnosis, as `corrupt-<number>-<name>.bad` in their
//! directory.
//!
//! etcd and ZooKeeper recognize their files by a prefix or a suffix, so the new name changes both.

use crate::{Disk, DiskError, DiskOperation, disk_error, list_dir};

/// Maximum number of files set aside in one directory. Each has a different original name.
const FILES_MAX: usize = 2;
/// The unit in which unreadable data is skipped.
const BLOCK_BYTES: usize = 4096;

/// Durably renames a corrupt file. Does nothing if the file does not exist.
pub fn set_aside(disk: &Disk, path: &str) -> Result<(), DiskError> {
    keep(disk, path, |target| {
        disk.rename(path, target).map_err(disk_error(disk, DiskOperation::Rename, path))
    })
}

/// Like [`set_aside`], but leaves the original in place. Unreadable blocks are copied as zeros.
pub fn set_aside_copy(disk: &Disk, path: &str) -> Result<(), DiskError> {
    keep(disk, path, |target| {
        let from = disk.open(path).map_err(disk_error(disk, DiskOperation::Open, path))?;
        let length = from.len().map_err(disk_error(disk, DiskOperation::Read, path))?;
        let to = disk.create(target).map_err(disk_error(disk, DiskOperation::Create, target))?;
        for offset in (0..length).step_by(BLOCK_BYTES) {
            let block = &mut [0; BLOCK_BYTES][..(length - offset).min(BLOCK_BYTES as u64) as usize];
            let has_data =
                from.read_at(offset, block).is_ok() && block.iter().any(|&byte| byte != 0);
            // Keep a preallocated file sparse. The last block sets the length.
            if has_data || offset + block.len() as u64 == length {
                to.write_at(offset, block).map_err(disk_error(
                    disk,
                    DiskOperation::Write,
                    target,
                ))?;
            }
        }
        to.sync().map_err(disk_error(disk, DiskOperation::Sync, target))
    })
}

/// Whether `name` is the name of a file that was set aside.
pub fn is_set_aside(name: &str) -> bool {
    parse(name).is_some()
}

/// Returns the original name and the path of each file that was set aside in the subdirectory
/// `dir`, by original name.
pub fn set_aside_files(disk: &Disk, dir: &str) -> Result<Vec<(String, String)>, DiskError> {
    let names = list_dir(disk, dir)?.unwrap_or_default();
    let mut files: Vec<_> = names
        .iter()
        .filter_map(|name| Some((parse(name)?.1.to_owned(), format!("{dir}/{name}"))))
        .collect();
    files.sort_unstable();
    Ok(files)
}

/// Removes the files that were set aside in the subdirectory `dir`. Returns whether there were any.
pub fn remove_set_aside(disk: &Disk, dir: &str) -> Result<bool, DiskError> {
    let files = set_aside_files(disk, dir)?;
    for (_, path) in &files {
        disk.remove(path).map_err(disk_error(disk, DiskOperation::Remove, path))?;
    }
    disk.sync_dir(dir).map_err(disk_error(disk, DiskOperation::Sync, dir))?;
    Ok(!files.is_empty())
}

/// Removes older files to stay within the bound, then passes the new path to `create`.
fn keep(
    disk: &Disk,
    path: &str,
    create: impl FnOnce(&str) -> Result<(), DiskError>,
) -> Result<(), DiskError> {
    let (dir, name) = path.rsplit_once('/').unwrap_or(("", path));
    let prefix = &path[..path.len() - name.len()];
    let Some(names) = list_dir(disk, dir)? else { return Ok(()) };
    if names.iter().any(|listed| listed == name) {
        let mut earlier: Vec<_> =
            names.iter().filter_map(|listed| Some((parse(listed)?, listed))).collect();
        earlier.sort_unstable();
        let number = earlier.last().map_or(1, |((number, _), _)| number.saturating_add(1));
        let mut kept = 1;
        for ((_, original), listed) in earlier.into_iter().rev() {
            if original != name && kept < FILES_MAX {
                kept += 1;
            } else {
                let obsolete = format!("{prefix}{listed}");
                disk.remove(&obsolete).map_err(disk_error(
                    disk,
                    DiskOperation::Remove,
                    &obsolete,
                ))?;
            }
        }
        create(&format!("{prefix}corrupt-{number}-{name}.bad"))?;
    }
    // Sync even if the file is gone: an earlier process may have crashed after the rename.
    disk.sync_dir(dir).map_err(disk_error(disk, DiskOperation::Sync, dir))
}

/// Returns the number and the original name.
fn parse(name: &str) -> Option<(u64, &str)> {
    let (number, original) =
        name.strip_prefix("corrupt-")?.strip_suffix(".bad")?.split_once('-')?;
    Some((number.parse().ok()?, original))
}
