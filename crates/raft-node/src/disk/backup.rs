//! A backup: a [snapshot file](super::snapshot) that belongs to no cluster.

use super::{CHUNK_BYTES_MAX, CapturedSnapshot, SnapshotFile, SnapshotWriter};
use crate::NodeError;
use crate::shared::Shared;
use crate::until_stopped::UntilStopped;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use storage::{Disk, DiskOperation, disk_error};

/// Takes the place of the cluster id.
const BACKUP_ID: u64 = u64::from_be_bytes(*b"backup-1");

/// Replaces the file at `path` only once the new one is complete and synced.
pub(crate) fn write_backup(
    path: &Path,
    captured: CapturedSnapshot,
    shared: &Shared,
) -> Result<(), NodeError> {
    let (dir, name) = split(path)?;
    let disk = Disk::real(dir);
    let temp_name = format!("{name}.m{}.tmp", shared.options.id);
    // A crash may have left one. If this fails, so does the creation.
    let _ = disk.remove(&temp_name);
    let _cleanup = TempFile { disk: &disk, name: &temp_name };

    let mut writer = SnapshotWriter::create(&disk, &temp_name, BACKUP_ID, captured.header)?;
    let mut output = Output { writer: &mut writer, error: None };
    let written = {
        let inner = BufWriter::with_capacity(CHUNK_BYTES_MAX, &mut output);
        let mut buffered = UntilStopped { inner, has_stopped: &shared.has_stopped };
        captured.data.write_to(&mut buffered).and_then(|()| buffered.flush())
    };
    // The state machine may have ignored the disk's error.
    if let Some(error) = output.error {
        return Err(error);
    }
    written
        .map_err(|error| NodeError::StateMachine(format!("cannot write a snapshot: {error}")))?;
    writer.finish()?;

    disk.rename(&temp_name, name)
        .map_err(disk_error(&disk, DiskOperation::Rename, name))
        .map_err(NodeError::disk)?;
    disk.sync_dir("").map_err(disk_error(&disk, DiskOperation::Sync, "")).map_err(NodeError::disk)
}

pub(crate) fn open_backup(path: &Path) -> Result<SnapshotFile, NodeError> {
    let (dir, name) = split(path)?;
    SnapshotFile::open(&Disk::read_only(dir), name, BACKUP_ID).map_err(NodeError::backup)
}

fn split(path: &Path) -> Result<(&Path, &str), NodeError> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    match path.file_name().and_then(|name| name.to_str()) {
        Some(name) => Ok((dir, name)),
        None => Err(NodeError::InvalidOptions(format!(
            "the backup is {}: expected a file name in UTF-8",
            path.display()
        ))),
    }
}

/// Removes a partial file after an error or a panic.
struct TempFile<'a> {
    disk: &'a Disk,
    name: &'a str,
}

impl Drop for TempFile<'_> {
    fn drop(&mut self) {
        let _ = self.disk.remove(self.name);
    }
}

/// The writer that the user's snapshot gets.
struct Output<'a> {
    writer: &'a mut SnapshotWriter,
    error: Option<NodeError>,
}

impl Write for Output<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        match self.writer.append(data) {
            Ok(()) => Ok(data.len()),
            Err(error) => Err(io::Error::other(self.error.insert(error).clone())),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
