//! Opens the data directory of a stopped member for `quorate recover` and `quorate to-etcd`.

use crate::salvage_hint;
use etcd_storage::layout::{Contents, Layout, LayoutError, migrate};
use etcd_storage::{
    ConfiguredWalDir, DataFileOptions, LOG_MARKER, MARKER, MemberDirs, OpenError, OpenOutcome,
    OpenedMemberDir, open_keyspace,
};
use runtime::clock::random_u64;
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
    NoMember(PathBuf),
    /// The member runs as another user.
    #[error(
        "{} belongs to user {owner}, but this command is running as user {current_uid}, so the \
         member could not read the new files. Run the command as the owner, for example with `sudo \
         -u '#{owner}'`",
        .dir.display()
    )]
    WrongOwner { dir: PathBuf, owner: u32, current_uid: u32 },
    /// The member has a separate WAL directory, but `--wal-dir` was not given.
    #[error("the WAL for {} is in {log}; add --wal-dir={log} to this command", .dir.display())]
    SeparateWalDir { dir: PathBuf, log: String },
    #[error("{} contains no WAL; omit --wal-dir if the member keeps its WAL in its data directory", .0.display())]
    NoWal(PathBuf),
    #[error("the migration of {} was interrupted; start the member to complete it", .0.display())]
    Migrating(PathBuf),
    #[error("cannot access {}: {source}", .dir.display())]
    Inaccessible { dir: PathBuf, r#source: io::Error },
    #[error("{}{}", .0, salvage_hint::for_open(.0))]
    Open(OpenError),
    /// The data directory is incomplete or ambiguous.
    #[error(transparent)]
    Layout(#[from] LayoutError),
}

impl From<OpenError> for OpenStoppedMemberError {
    fn from(error: OpenError) -> OpenStoppedMemberError {
        OpenStoppedMemberError::Open(error)
    }
}

/// What a command does to the directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Access {
    /// The changes of recovery stay in memory.
    Inspect,
    Modify,
}

/// Opens and locks the data directory, so that the member cannot start. Never moves the WAL.
pub(crate) fn open(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    access: Access,
) -> Result<(OpenedMemberDir, Disk), OpenStoppedMemberError> {
    let no_member = || OpenStoppedMemberError::NoMember(data_dir.to_owned());
    let found = fs::canonicalize(data_dir)
        .and_then(|dir| Ok((fs::metadata(Layout::of(&dir).path(MARKER))?.uid(), dir)));
    let (owner, dir) = found.map_err(|source| match source.kind() {
        ErrorKind::NotFound | ErrorKind::NotADirectory => no_member(),
        _ => OpenStoppedMemberError::Inaccessible { dir: data_dir.to_owned(), source },
    })?;
    if access == Access::Modify {
        check_owner(&dir, owner, geteuid().as_raw())?;
    }
    // Opening with a new WAL directory would move the WAL there, as at member startup.
    if let Some(log) = wal_dir.filter(|log| !log.join(LOG_MARKER).is_file()) {
        return Err(OpenStoppedMemberError::NoWal(log.to_owned()));
    }
    if Contents::of(&dir)? == Contents::Migrating {
        if access == Access::Inspect {
            return Err(OpenStoppedMemberError::Migrating(dir));
        }
        migrate(&dir)?;
    }
    let disk = if access == Access::Inspect { Disk::preview } else { Disk::real };
    let data = Layout::of(&dir).disk(disk);
    let log = wal_dir.map(|dir| ConfiguredWalDir { disk: disk(dir), generate_id: random_u64 });
    match open_keyspace(
        MemberDirs { data: data.clone(), log },
        LogOptions::default(),
        DataFileOptions::default(),
    ) {
        Ok(OpenOutcome::Member(store)) => Ok((*store, data)),
        Ok(_) => Err(no_member()),
        Err(OpenError::WalDirRequired { log, .. }) => {
            Err(OpenStoppedMemberError::SeparateWalDir { dir, log })
        }
        Err(error) => Err(error.into()),
    }
}

fn check_owner(dir: &Path, owner: u32, current_uid: u32) -> Result<(), OpenStoppedMemberError> {
    if owner == current_uid {
        Ok(())
    } else {
        Err(OpenStoppedMemberError::WrongOwner { dir: dir.to_owned(), owner, current_uid })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_is_rejected_unless_it_owns_the_directory() {
        let error = check_owner(Path::new("/data/m1"), 105, 0).unwrap_err().to_string();
        assert!(
            error.contains("/data/m1 belongs to user 105") && error.contains("sudo -u '#105'"),
            "{error}"
        );
        assert!(check_owner(Path::new("/data/m1"), 105, 105).is_ok());
    }
}
