//! Converts the data directory of a stopped member to Go etcd's format, so that Go etcd can run as that member.
//!
//! ```text
//!   data ──▶ member/snap/db, member/snap/*.snap     the state at the data file's last applied entry
//!   log  ──▶ member/wal                             later entries, term and vote
//! ```
//!
//! After a crash, rerunning the command restarts or completes the conversion ([`Staging`]).
//!
//! The file of data directory IDs is kept, so that peers recognize the member if Quorate imports the directory again.

use crate::bolt::Writer;
use crate::export::{ExportError, cluster, write_moment};
use crate::offline::{self, OpenStoppedMemberError};
use crate::staging::{self, Staging, sync};
use consensus::{Position, Promise};
use etcd_storage::layout::{Contents, MEMBER, migrate};
use etcd_storage::{BIRTHS, OpenError, OpenedMemberFolder};
use etcd_wire::v2_store;
use etcd_wire::wal::{FIRST_SEGMENT, Record, WalSegmentWriter};
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use storage::{Disk, Fault, Identity};

/// Maximum size of one WAL read.
const READ_BYTES: usize = 8 << 20;

/// An error from converting a data directory for Go etcd.
#[derive(Debug, thiserror::Error)]
pub enum FolderConversionError {
    #[error(transparent)]
    Stopped(#[from] OpenStoppedMemberError),
    /// Reading the WAL or renaming the converted data failed.
    #[error(transparent)]
    Storage(#[from] Fault),
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Writing the database file failed.
    #[error(transparent)]
    Keys(#[from] ExportError),
    #[error("could not {what} {}: {source}", .path.display())]
    Disk {
        what: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

/// Converts a stopped member's data directory for Go etcd. Returns the path where Quorate's files are kept.
pub fn give_to_etcd(data_dir: &Path, wal_dir: Option<&Path>) -> Result<PathBuf, FolderConversionError> {
    let staging = Staging::export(data_dir);
    if staging.is_interrupted() {
        return Ok(staging.finish()?);
    }
    let (mut store, _) = offline::open(data_dir, wal_dir)?;
    if matches!(Contents::of(data_dir), Ok(Contents::Legacy)) {
        drop(store);
        migrate(data_dir)?;
        (store, _) = offline::open(data_dir, wal_dir)?;
    }
    staging.clear()?;
    let converted = staging.path.join(MEMBER);
    make(&store, &converted).inspect_err(|_| {
        // Free the space: the disk may be full, and the member must be able to restart.
        let _ = staging.clear();
    })?;
    staging::copy(&data_dir.join(MEMBER).join(BIRTHS), &converted.join(BIRTHS))?;
    Ok(staging.commit()?)
}

/// Durably writes a Go etcd `member` directory.
fn make(store: &OpenedMemberFolder, folder: &Path) -> Result<(), FolderConversionError> {
    let (snap, wal) = (folder.join("snap"), folder.join("wal"));
    [&snap, &wal].into_iter().try_for_each(|folder| create(folder))?;

    let mut moment = store.machine.values().file().moment().map_err(ExportError::from)?;
    let cluster = cluster(moment.head());
    let applied = cluster.position;
    let db = snap.join("db");
    let writer = write_moment(&mut moment, Writer::new(new_file(&db)?).map_err(ExportError::from)?)?;
    let file = writer.finish().map_err(ExportError::from)?;
    file.sync_all().map_err(disk("sync", &db))?;
    if applied != Position::ZERO {
        let path = snap.join(v2_store::file_name(applied));
        let mut file = new_file(&path)?;
        file.write_all(&v2_store::encode_file(&cluster)).and_then(|()| file.sync_all()).map_err(disk("write", &path))?;
    }

    let path = wal.join(FIRST_SEGMENT);
    let file = write_log(store, applied, BufWriter::new(new_file(&path)?), &path)?;
    file.into_inner().map_err(io::IntoInnerError::into_error).and_then(|file| file.sync_all()).map_err(disk("write", &path))?;
    Ok([&snap, &wal, folder].into_iter().try_for_each(sync)?)
}

fn write_log<W: Write>(store: &OpenedMemberFolder, applied: Position, out: W, path: &Path) -> Result<W, FolderConversionError> {
    let written = |result: io::Result<_>| result.map_err(disk("write", path));
    let identity: Identity = store.identity;
    let mut log = WalSegmentWriter::new(out, identity.member(), identity.cluster()).map_err(disk("write", path))?;
    if applied != Position::ZERO {
        written(log.write(&Record::Snapshot(applied)))?;
    }
    let (reader, last) = (store.log.reader(), store.recovered.last);
    let mut next = applied.index + 1;
    while next <= last {
        let entries = reader.read(next, last, READ_BYTES)?;
        assert!(!entries.is_empty(), "an open log has no gaps");
        next += entries.len() as u64;
        entries.into_iter().try_for_each(|entry| written(log.write(&Record::Entry(entry))))?;
    }
    let promise = store.recovered.promise;
    let promise = Promise { committed: promise.committed.max(applied.index), ..promise };
    written(log.write(&Record::State(promise)))?;
    log.finish().map_err(disk("write", path))
}

fn new_file(path: &Path) -> Result<File, FolderConversionError> {
    File::options().read(true).write(true).create_new(true).open(path).map_err(disk("create", path))
}

fn create(folder: &Path) -> Result<(), FolderConversionError> {
    Disk::private(folder).create_dir("").map_err(disk("create", folder))
}

fn disk(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FolderConversionError {
    let path = path.to_owned();
    move |source| FolderConversionError::Disk { what, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data_dir::{DataDirError, inspect_data_dir};
    use consensus::NodeId;
    use etcd_storage::{BlankOrKeyspaceFolder, DataFileCacheSizes, MARKER, open_keyspace};
    use std::fs;
    use storage::LogOptions;

    #[test]
    fn what_a_crash_interrupted_is_ended() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        let open = || open_keyspace(Disk::private(folder), LogOptions::default(), DataFileCacheSizes::default());
        let Ok(BlankOrKeyspaceFolder::Blank(blank)) = open() else { panic!("expected a blank directory") };
        let identity = Identity::of(1, NodeId(2));
        drop(blank.create_keyspace(identity, Promise::default(), Vec::new(), DataFileCacheSizes::default()).unwrap());
        let aside = give_to_etcd(folder, None).unwrap();

        // Simulate a crash before the last rename.
        let staging = Staging::export(folder).path;
        fs::create_dir(&staging).unwrap();
        fs::rename(folder.join(MEMBER), staging.join("complete")).unwrap();
        assert!(matches!(inspect_data_dir(folder), Err(DataDirError::InterruptedExport(_))));
        assert_eq!(give_to_etcd(folder, None).unwrap(), aside);
        assert_eq!(Contents::of(folder).unwrap(), Contents::GoEtcd);
        assert!(!staging.exists() && aside.join(MARKER).is_file());
    }
}
