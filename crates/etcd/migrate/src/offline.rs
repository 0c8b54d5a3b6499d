//! Opens the data directory of a stopped member for `quorate recover` and `quorate to-etcd`.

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

/// An error from opening a stopped member's data directory.
#[derive(Debug, thiserror::Error)]
pub enum OpenStoppedMemberError {
    #[error("{} contains no Quorate member data; specify the member's --data-dir", .0.display())]
    Nobody(PathBuf),
    /// The member runs as another user.
    #[error(
        "{} belongs to user {owner}, but this command is running as user {me}, so the member could not read the new files. \
         Run the command as the owner, for example with `sudo -u '#{owner}'`",
        .folder.display()
    )]
    Owner {
        folder: PathBuf,
        owner: u32,
        me: u32,
    },
    /// The member has a separate WAL directory, but `--wal-dir` was not given.
    #[error("the WAL for {} is in {log}; add --wal-dir={log} to this command", .folder.display())]
    LogApart {
        folder: PathBuf,
        log: String,
    },
    #[error("{} contains no WAL; omit --wal-dir if the member keeps its WAL in its data directory", .0.display())]
    NoLog(PathBuf),
    #[error("cannot access {}: {source}", .folder.display())]
    Closed {
        folder: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The data directory is incomplete or ambiguous.
    #[error(transparent)]
    Layout(#[from] LayoutError),
}

/// Opens and locks the data directory, so that the member cannot start. Never moves the WAL.
pub(crate) fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(OpenedMemberFolder, Disk), OpenStoppedMemberError> {
    let nobody = || OpenStoppedMemberError::Nobody(data_dir.to_owned());
    let found = fs::canonicalize(data_dir).and_then(|folder| Ok((fs::metadata(Layout::of(&folder).path(MARKER))?.uid(), folder)));
    let (owner, folder) = found.map_err(|source| match source.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => nobody(),
        _ => OpenStoppedMemberError::Closed { folder: data_dir.to_owned(), source },
    })?;
    refuse_others(&folder, owner, geteuid().as_raw())?;
    // Opening with a new WAL directory would move the WAL there, as at member startup.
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
