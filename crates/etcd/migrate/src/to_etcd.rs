//! Converts the data directory of a stopped member to Go etcd's format, so that Go etcd can run as
//! that member.
//!
//! ```text
//!   data ──▶ member/snap/db, member/snap/*.snap     the state at the data file's last applied entry
//!   log  ──▶ member/wal                             later entries, term and vote
//! ```
//!
//! After a crash, rerunning the command restarts or completes the conversion ([`Staging`]).
//!
//! The file of data directory IDs is kept, so that peers recognize the member if Quorate imports
//! the directory again.

use crate::bolt::Writer;
use crate::export::{ExportError, cluster, write_database};
use crate::offline::{self, Access, OpenStoppedMemberError};
use crate::replay::{self, ReplayError};
use crate::salvage_hint;
use crate::staging::{self, Staging, sync};
use consensus::{HardState, Position};
use etcd_storage::layout::{Contents, Layout, MEMBER, migrate};
use etcd_storage::{DIR_IDS_FILE, OpenError, OpenedMemberDir, PendingRestore};
use etcd_wire::v2_store::{self, Membership};
use etcd_wire::wal::{FIRST_SEGMENT, Record, WalSegmentWriter};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use storage::{Disk, DiskError, Identity};

/// Maximum size of one WAL read.
const READ_BYTES: usize = 8 << 20;

/// An error from converting a data directory for Go etcd.
#[derive(Debug, thiserror::Error)]
pub enum ConversionError {
    #[error(transparent)]
    Stopped(#[from] OpenStoppedMemberError),
    /// Reading the WAL or renaming the converted data failed.
    #[error(transparent)]
    Storage(#[from] DiskError),
    #[error("{}{}", .0, salvage_hint::for_open(.0))]
    Open(OpenError),
    /// Writing the database file failed.
    #[error(transparent)]
    Export(#[from] ExportError),
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The members of a restored cluster may skip revisions in a log entry, which Go etcd would
    /// ignore.
    #[error(
        "{} was restored, and its members have yet to agree on the revision at which they \
         continue. Run this member with Quorate until it serves clients, or restore all members \
         with Go's etcdutl",
        .0.display()
    )]
    PendingRestore(PathBuf),
    #[error("could not {action} {}: {source}", .path.display())]
    Io { action: &'static str, path: PathBuf, r#source: io::Error },
}

impl From<OpenError> for ConversionError {
    fn from(error: OpenError) -> ConversionError {
        ConversionError::Open(error)
    }
}

/// Converts a stopped member's data directory for Go etcd. Returns the path where Quorate's files
/// are kept.
pub fn convert_to_etcd(
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> Result<PathBuf, ConversionError> {
    let staging = Staging::export(data_dir);
    if staging.is_interrupted() {
        return Ok(staging.finish()?);
    }
    let (mut store, _) = offline::open(data_dir, wal_dir, Access::Modify)?;
    if matches!(Contents::of(data_dir), Ok(Contents::Legacy)) {
        drop(store);
        migrate(data_dir)?;
        (store, _) = offline::open(data_dir, wal_dir, Access::Modify)?;
    }
    store.ensure_wal_complete()?;
    complete_restore(data_dir, &mut store)?;
    staging.clear()?;
    // Go etcd has no use for them, and a member that starts again refills them.
    [Layout::current(data_dir).root()]
        .into_iter()
        .chain(wal_dir)
        .for_each(storage::Reserve::release);
    let converted = staging.path.join(MEMBER);
    write_member_dir(&store, &converted).inspect_err(|_| {
        // Free the space: the disk may be full, and the member must be able to restart.
        let _ = staging.clear();
    })?;
    staging::copy(&data_dir.join(MEMBER).join(DIR_IDS_FILE), &converted.join(DIR_IDS_FILE))?;
    Ok(staging.commit()?)
}

/// Skips the revisions that a restored cluster would skip at its first start. Only a sole member
/// can decide that alone.
fn complete_restore(data_dir: &Path, store: &mut OpenedMemberDir) -> Result<(), ConversionError> {
    let Some(restore) = PendingRestore::read(data_dir, &store.machine) else { return Ok(()) };
    if store.machine.members().len() > 1 {
        let is_as_go_left_it =
            restore.is_by_go && store.recovered.last == store.recovered.base.index;
        return if is_as_go_left_it {
            Ok(())
        } else {
            Err(ConversionError::PendingRestore(data_dir.to_owned()))
        };
    }

    replay::catch_up(&mut store.machine, &store.log)?;
    let finish = if store.machine.has_served() { replay::flush } else { replay::skip_revisions };
    Ok(finish(&mut store.machine).map_err(ReplayError::from)?)
}

/// Durably writes a Go etcd `member` directory.
fn write_member_dir(store: &OpenedMemberDir, dir: &Path) -> Result<(), ConversionError> {
    let snap = dir.join("snap");
    let wal = dir.join("wal");
    [&snap, &wal].into_iter().try_for_each(|dir| create_dir(dir))?;

    let reader = store.machine.values().file().export_reader().map_err(ExportError::from)?;
    let cluster = cluster(reader.head());
    let applied = cluster.position;
    let db = snap.join("db");
    let writer = write_database(&reader, Writer::new(new_file(&db)?).map_err(ExportError::from)?)?;
    let file = writer.finish().map_err(ExportError::from)?;
    file.sync_all().map_err(io_error("sync", &db))?;
    if applied != Position::ZERO {
        let path = snap.join(v2_store::file_name(applied));
        let mut file = new_file(&path)?;
        file.write_all(&v2_store::encode_file(&cluster))
            .and_then(|()| file.sync_all())
            .map_err(io_error("write", &path))?;
    }

    let path = wal.join(FIRST_SEGMENT);
    let file = write_log(store, &cluster, BufWriter::new(new_file(&path)?), &path)?;
    file.into_inner()
        .map_err(io::IntoInnerError::into_error)
        .and_then(|file| file.sync_all())
        .map_err(io_error("write", &path))?;
    Ok([&snap, &wal, dir].into_iter().try_for_each(sync)?)
}

fn write_log<W: Write>(
    store: &OpenedMemberDir,
    cluster: &Membership,
    out: W,
    path: &Path,
) -> Result<W, ConversionError> {
    let applied = cluster.position;
    let check = |result: io::Result<_>| result.map_err(io_error("write", path));
    let identity: Identity = store.identity;
    let mut log = WalSegmentWriter::new(out, identity.member(), identity.cluster())
        .map_err(io_error("write", path))?;
    if applied != Position::ZERO {
        check(log.write_snapshot(cluster))?;
    }
    let reader = store.log.reader();
    let last = store.recovered.last;
    let mut next = applied.index + 1;
    while next <= last {
        let entries = reader.read(next, last, READ_BYTES)?;
        assert!(!entries.is_empty(), "an open log has no gaps");
        next += entries.len() as u64;
        entries.into_iter().try_for_each(|entry| check(log.write(&Record::Entry(entry))))?;
    }
    let hard_state = store.recovered.hard_state;
    let hard_state = HardState { committed: hard_state.committed.max(applied.index), ..hard_state };
    check(log.write(&Record::State(hard_state)))?;
    log.finish().map_err(io_error("write", path))
}

fn new_file(path: &Path) -> Result<File, ConversionError> {
    storage::permissions::open(File::options().read(true).write(true).create_new(true), path)
        .map_err(io_error("create", path))
}

fn create_dir(dir: &Path) -> Result<(), ConversionError> {
    Disk::real(dir).create_dir("").map_err(io_error("create", dir))
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> ConversionError {
    let path = path.to_owned();
    move |source| ConversionError::Io { action, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_dir::{DataDirError, inspect_data_dir};
    use consensus::NodeId;
    use etcd_storage::{DataFileOptions, MARKER, OpenOutcome, open_keyspace};
    use std::fs;
    use storage::LogOptions;

    #[test]
    fn interrupted_conversion_is_completed() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path();
        let open =
            || open_keyspace(Disk::real(dir), LogOptions::default(), DataFileOptions::default());
        let Ok(OpenOutcome::Blank(blank)) = open() else { panic!("expected a blank directory") };
        let identity = Identity::of(1, NodeId(2));
        drop(
            blank
                .create_keyspace(
                    identity,
                    HardState::default(),
                    Vec::new(),
                    DataFileOptions::default(),
                )
                .unwrap(),
        );
        let backup = convert_to_etcd(dir, None).unwrap();

        // Simulate a crash before the last rename.
        let staging = Staging::export(dir).path;
        fs::create_dir(&staging).unwrap();
        fs::rename(dir.join(MEMBER), staging.join("complete")).unwrap();
        assert!(matches!(inspect_data_dir(dir), Err(DataDirError::InterruptedExport(_))));
        assert_eq!(convert_to_etcd(dir, None).unwrap(), backup);
        assert_eq!(Contents::of(dir).unwrap(), Contents::GoEtcd);
        assert!(!staging.exists() && backup.join(MARKER).is_file());
    }
}
