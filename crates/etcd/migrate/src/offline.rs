//! Opens the folder of a stopped member for `quorate recover` and `quorate to-etcd`.

use etcd_storage::layout::{Contents, Layout, LayoutError, migrate};
use etcd_storage::{
    BlankOrKeyspaceFolder, ConfiguredLogFolder, DataFileCacheSizes, Folders, LOG_MARKER, MARKER, OpenError, OpenedMemberFolder,
    open_keyspace,
};
use runtime::clock::unforeseen;
use rustix::process::geteuid;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use storage::{Disk, LogOptions};

/// An error from opening a stopped member's folder.
#[derive(Debug, thiserror::Error)]
pub enum OpenStoppedMemberError {
    /// There is no member.
    #[error("{} holds no member of Quorate; give the folder that is its --data-dir", .0.display())]
    Nobody(PathBuf),
    /// The member runs as another user.
    #[error(
        "{} belongs to user {owner}, and this runs as user {me}: the member could not read what would be written now. Run it as that user, for example \
         with `sudo -u '#{owner}'` before the command",
        .folder.display()
    )]
    Owner {
        /// Which folder.
        folder: PathBuf,
        /// Whose it is.
        owner: u32,
        /// Who this is.
        me: u32,
    },
    /// The log is elsewhere.
    #[error("the log that goes with {} is in {log}: add --wal-dir={log} to this command", .folder.display())]
    LogApart {
        /// The data folder.
        folder: PathBuf,
        /// The log's.
        log: String,
    },
    /// There is no log.
    #[error("{} holds no member's log; if this member keeps its log in its data folder, leave out --wal-dir", .0.display())]
    NoLog(PathBuf),
    /// Nobody may look there, or the disk failed.
    #[error("cannot look into {}: {source}", .folder.display())]
    Closed {
        /// Where.
        folder: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// What is there cannot be used.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The data directory is incomplete or ambiguous.
    #[error(transparent)]
    Layout(#[from] LayoutError),
}

/// Opens it, and keeps the member from starting meanwhile. Leaves the log where it is.
pub(crate) fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(OpenedMemberFolder, Disk), OpenStoppedMemberError> {
    let nobody = || OpenStoppedMemberError::Nobody(data_dir.to_owned());
    let found = fs::canonicalize(data_dir).and_then(|folder| Ok((fs::metadata(Layout::of(&folder).path(MARKER))?.uid(), folder)));
    let (owner, folder) = found.map_err(|source| match source.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => nobody(),
        _ => OpenStoppedMemberError::Closed { folder: data_dir.to_owned(), source },
    })?;
    refuse_others(&folder, owner, geteuid().as_raw())?;
    // A member that starts would begin to keep it there.
    if let Some(log) = wal_dir.filter(|log| !log.join(LOG_MARKER).is_file()) {
        return Err(OpenStoppedMemberError::NoLog(log.to_owned()));
    }
    if Contents::of(&folder)? == Contents::Migrating {
        migrate(&folder)?;
    }
    let data = Layout::of(&folder).disk(Disk::private);
    let log = wal_dir.map(|folder| ConfiguredLogFolder { disk: Disk::private(folder), draw: unforeseen });
    match open_keyspace(Folders { data: data.clone(), log }, LogOptions::default(), DataFileCacheSizes::default()) {
        Ok(BlankOrKeyspaceFolder::Member(store)) => Ok((*store, data)),
        Ok(_) => Err(nobody()),
        Err(OpenError::LogApart { log, .. }) => Err(OpenStoppedMemberError::LogApart { folder, log }),
        Err(error) => Err(error.into()),
    }
}

fn refuse_others(folder: &Path, owner: u32, me: u32) -> Result<(), OpenStoppedMemberError> {
    if owner == me { Ok(()) } else { Err(OpenStoppedMemberError::Owner { folder: folder.to_owned(), owner, me }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_does_not_take_a_members_files_from_it() {
        let refused = refuse_others(Path::new("/data/m1"), 105, 0).unwrap_err().to_string();
        assert!(refused.contains("/data/m1 belongs to user 105") && refused.contains("sudo -u '#105'"), "{refused}");
        assert!(refuse_others(Path::new("/data/m1"), 105, 105).is_ok());
    }
}
