//! Migrates a data directory of format 1 or 2 to format 3, using only renames.
//!
//! Each step is idempotent and durable before the next begins. The marker moves last, so a restart
//! after a crash resumes the migration. Earlier releases refuse to start once `member/snap` exists,
//! which the first move creates.

use super::{MEMBER, RECOVERY_FLAG, etcd_name, has_entries};
use crate::error::OpenError;
use crate::file_names::{LOCK, MARKER};
use crate::lock::lock;
use crate::marker::MarkerFile;
use crate::{data, dir_ids, origin};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::symlink;
use std::path::Path;
use storage::{Disk, DiskOperation, LOG_SUMMARY, disk_error};

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Format 2 has a text file named `member`.
    RemovePlaceholder,
    CreateMember,
    /// Removes a file that is outdated after a rollback.
    Remove(&'static str),
    Move(&'static str),
    RenameDataFile,
}

const STEPS: [Step; 18] = [
    Step::RemovePlaceholder,
    Step::CreateMember,
    Step::Move(data::DIR),
    Step::RenameDataFile,
    Step::Move("log"),
    Step::Remove(LOG_SUMMARY),
    Step::Remove(origin::FILE),
    Step::Move(dir_ids::FILE),
    Step::Move("births.copy"),
    Step::Move(RECOVERY_FLAG),
    Step::Move("membership"),
    Step::Move("peers"),
    Step::Move(storage::repair::FILE),
    Step::Move("journal.old"),
    Step::Move("journal"),
    Step::Move("quorate.copy"),
    Step::Move(LOCK),
    Step::Move(MARKER),
];

/// Migrates a directory whose [`Contents`](super::Contents) are `Legacy` or `Migrating`.
///
/// # Errors
///
/// A member is running there, the marker is invalid, or the disk failed.
pub fn migrate(data_dir: &Path) -> Result<(), OpenError> {
    run(data_dir, &STEPS)
}

fn run(data_dir: &Path, steps: &[Step]) -> Result<(), OpenError> {
    let disk = Disk::real(data_dir);
    let _lock = lock(&disk)?;
    if MarkerFile::read(&disk)?.is_none() {
        // Another process has completed the migration.
        return Ok(());
    }
    for &step in steps {
        let name = if let Step::Move(name) = step { name } else { MEMBER };
        execute(step, data_dir).map_err(disk_error(&disk, DiskOperation::Rename, name))?;
    }
    Ok(())
}

fn execute(step: Step, data_dir: &Path) -> io::Result<()> {
    let member = data_dir.join(MEMBER);
    let snap = member.join("snap");
    match step {
        Step::RemovePlaceholder if member.is_file() => fs::remove_file(&member)?,
        Step::Remove(name) if data_dir.join(name).exists() => fs::remove_file(data_dir.join(name))?,
        Step::CreateMember => Disk::real(&member).create_dir("")?,
        Step::Move(name) if is_pending(data_dir, name) => move_into_member(data_dir, name)?,
        Step::RenameDataFile if snap.join("keyspace.data").exists() => {
            fs::rename(snap.join("keyspace.data"), snap.join("db"))?
        }
        _ => {}
    }
    [&snap, &member, data_dir]
        .into_iter()
        .filter(|path| path.is_dir())
        .try_for_each(|directory| File::open(directory)?.sync_all())
}

/// Mount points and lower overlay layers cannot be renamed, and moving a relative symlink would
/// break it. These stay in place and are linked from `member`.
fn move_into_member(data_dir: &Path, name: &str) -> io::Result<()> {
    let from = data_dir.join(name);
    let to = data_dir.join(MEMBER).join(etcd_name(name));
    let link = || symlink(Path::new("..").join(name), &to);
    if from.is_dir() && fs::read_link(&from).is_ok_and(|target| target.is_relative()) {
        return link();
    }
    match fs::rename(&from, &to) {
        Err(error)
            if matches!(error.kind(), ErrorKind::ResourceBusy | ErrorKind::CrossesDevices)
                && from.is_dir() =>
        {
            link()
        }
        renamed => renamed,
    }
}

fn is_pending(data_dir: &Path, name: &str) -> bool {
    let link = fs::read_link(data_dir.join(MEMBER).join(etcd_name(name)));
    data_dir.join(name).symlink_metadata().is_ok()
        && !link.is_ok_and(|target| target == Path::new("..").join(name))
}

/// Whether `member` holds data that this migration did not move there.
pub(super) fn has_conflict(data_dir: &Path) -> bool {
    let member = data_dir.join(MEMBER);
    let is_taken =
        |name: &str| is_pending(data_dir, name) && has_entries(&member.join(etcd_name(name)));
    let has_two_data_files =
        ["snap/keyspace.data", "snap/db"].iter().all(|name| member.join(name).exists());
    member.join(MARKER).exists() || is_taken("log") || is_taken(data::DIR) || has_two_data_files
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{Contents, Layout, LayoutError};
    use crate::{DataFileOptions, DirIdsFile, OpenOutcome, OpenedMemberDir, open_keyspace};
    use consensus::{DirId, Entry, EntryKind, HardState, NodeId, Position};
    use storage::{Identity, LogOptions};

    const HARD_STATE: HardState =
        HardState { epoch: 7, current: 0, vote: Some(NodeId(3)), committed: 0 };

    fn open(disk: Disk) -> Result<OpenOutcome, OpenError> {
        open_keyspace(disk, LogOptions::default(), DataFileOptions::default())
    }

    fn legacy_member(data_dir: &Path) -> OpenedMemberDir {
        let disk = Disk::real(data_dir);
        let Ok(OpenOutcome::Blank(blank)) = open(disk.clone()) else {
            panic!("expected a blank directory")
        };
        let entry =
            Entry { position: Position::new(1, 1), kind: EntryKind::Command, data: "entry".into() };
        let store = blank.create_keyspace(
            Identity::of(1, NodeId(2)),
            HARD_STATE,
            vec![entry],
            DataFileOptions::default(),
        );
        DirIdsFile::open(&disk, NodeId(2), DirId::new(9).unwrap()).unwrap();
        fs::write(data_dir.join(MEMBER), "placeholder").unwrap();
        store.unwrap()
    }

    fn assert_migrated(data_dir: &Path) {
        assert_eq!(Contents::of(data_dir).unwrap(), Contents::Current);
        assert!(data::is_data_file(&data_dir.join("member/snap/db")));
        let disk = Layout::current(data_dir).disk(Disk::real);
        assert_eq!(DirIdsFile::read(&disk).unwrap().unwrap().get(NodeId(2)), DirId::new(9));
        let Ok(OpenOutcome::Member(store)) = open(disk) else {
            panic!("expected an existing member")
        };
        assert_eq!((store.recovered.hard_state, store.recovered.last), (HARD_STATE, 1));
    }

    #[test]
    fn migration_resumes_after_crash_at_any_step() {
        for done in 0..STEPS.len() {
            let root = tempfile::tempdir().unwrap();
            drop(legacy_member(root.path()));
            run(root.path(), &STEPS[..done]).unwrap();
            assert!(
                matches!(Contents::of(root.path()), Ok(Contents::Legacy | Contents::Migrating)),
                "{done}"
            );
            assert_eq!(
                open(Disk::real(root.path())).is_ok(),
                done < 3,
                "an earlier release, after {done} steps"
            );
            migrate(root.path()).unwrap();
            assert_migrated(root.path());
            assert_eq!(Disk::real(root.path()).list("").unwrap(), [MEMBER]);
        }
    }

    #[test]
    fn running_member_is_not_migrated() {
        let root = tempfile::tempdir().unwrap();
        let _running = legacy_member(root.path());
        assert!(matches!(migrate(root.path()), Err(OpenError::InUse { .. })));
        assert_eq!(Contents::of(root.path()).unwrap(), Contents::Legacy);
    }

    #[test]
    fn relative_wal_symlink_survives_migration() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = root.path().join("m1");
        drop(legacy_member(&data_dir));
        fs::rename(data_dir.join("log"), root.path().join("fast")).unwrap();
        symlink("../fast", data_dir.join("log")).unwrap();
        run(&data_dir, &STEPS[..STEPS.len() - 1]).unwrap();
        assert_eq!(Contents::of(&data_dir).unwrap(), Contents::Migrating);
        migrate(&data_dir).unwrap();
        assert_migrated(&data_dir);
    }

    #[test]
    fn conflicting_data_in_member_is_rejected() {
        for other in ["member/quorate", "member/snap/db", "member/wal/0.wal"] {
            let root = tempfile::tempdir().unwrap();
            drop(legacy_member(root.path()));
            fs::remove_file(root.path().join(MEMBER)).unwrap();
            let other = root.path().join(other);
            fs::create_dir_all(other.parent().unwrap())
                .and_then(|()| fs::write(&other, "x"))
                .unwrap();
            assert!(
                matches!(Contents::of(root.path()), Err(LayoutError::Ambiguous(_))),
                "{other:?}"
            );
        }
    }
}
