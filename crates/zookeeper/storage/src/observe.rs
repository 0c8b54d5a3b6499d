//! Lists and reads a server's files without modifying or locking them, so that the server may be
//! running.

use crate::directory::{log_zxid, snapshot_zxid};
use crate::log::LogSurvey;
use consensus::Position;
use std::path::{Path, PathBuf};
use storage::{Disk, DiskError, DiskOperation, disk_error};

/// A snapshot or a log file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NamedFile {
    /// The zxid in the file's name, or zero.
    pub position: Position,
    pub path: PathBuf,
}

/// The files of a `version-2` directory, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Files {
    pub snapshots: Vec<NamedFile>,
    pub logs: Vec<NamedFile>,
}

impl Files {
    pub fn list(dir: &Path) -> Result<Files, DiskError> {
        let disk = Disk::observed(dir);
        let mut files = Files::default();
        for name in disk.list("").map_err(disk_error(&disk, DiskOperation::List, ""))? {
            let file =
                |zxid| NamedFile { position: Position::from_zxid(zxid), path: dir.join(&name) };
            files.snapshots.extend(snapshot_zxid(&name).map(|(zxid, _)| file(zxid)));
            files.logs.extend(log_zxid(&name).map(file));
        }

        files.snapshots.sort();
        files.logs.sort();
        Ok(files)
    }
}

impl NamedFile {
    /// A log file of any name.
    pub fn log(path: &Path) -> NamedFile {
        let zxid = path.file_name().and_then(|name| log_zxid(name.to_str()?));
        NamedFile { position: Position::from_zxid(zxid.unwrap_or(0)), path: path.to_owned() }
    }

    /// Reads the transactions after `snapshot` from this log file. `next` is the following one.
    pub fn read_log(
        &self,
        snapshot: Position,
        next: Option<&NamedFile>,
    ) -> Result<LogSurvey, DiskError> {
        let disk = Disk::observed(self.path.parent().unwrap_or(Path::new("")));
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let next = next.map(|next| next.position);
        LogSurvey::read_one(&disk, &name, self.position.zxid(), snapshot, next)
    }
}
