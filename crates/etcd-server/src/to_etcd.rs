//! Converts the folder of a stopped member into a Go etcd data folder. Go etcd then continues as that member.
//!
//! ```text
//!   data ──▶ member/snap/db, member/snap/*.snap     all as of the last entry that the data file holds
//!   log  ──▶ member/wal                             the entries after that, term and vote
//! ```
//!
//! It is made apart, and comes to its place at once and whole. From then on Quorate refuses to start there, and ours is put aside. After a crash the same
//! command either begins again or ends what was begun.
//!
//! The file with the births stays: should Quorate take the folder over once more, the other members know its disk again.

use super::disk::{ExportError, cluster, write_moment};
use super::error::StartError;
use super::go_guard;
use super::stopped::{self, OpenStoppedMemberError};
use bolt::Writer;
use consensus::{Position, Promise};
use etcd::v2_store;
use etcd::wal::{FIRST_SEGMENT, Record, WalSegmentWriter};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use storage::{Identity, MARKER, OpenedMemberFolder};

/// Go etcd's folder, and where it is made.
const GO: &str = "member";
const SCRATCH: &str = ".to-etcd";
/// Where ours goes.
const ASIDE: &str = "quorate-data";
const PARTS: [&str; 4] = [MARKER, "journal", "log", "data"];
const LOCK: &str = "lock";

/// How many bytes of the log are read at a time.
const READ_BYTES: usize = 8 << 20;

/// An error from converting a folder for Go etcd.
#[derive(Debug, thiserror::Error)]
pub enum FolderConversionError {
    /// The folder cannot be opened.
    #[error(transparent)]
    Stopped(#[from] OpenStoppedMemberError),
    /// Something has the place of what is to come there.
    #[error("{} is in the way; put it aside, or delete it if nobody needs it", .0.display())]
    InTheWay(PathBuf),
    /// Our own data cannot be used.
    #[error(transparent)]
    Folder(#[from] StartError),
    /// The keys cannot be written.
    #[error(transparent)]
    Keys(#[from] ExportError),
    /// The disk failed.
    #[error("could not {what} {}: {source}", .path.display())]
    Disk {
        /// What was tried.
        what: &'static str,
        /// With what.
        path: PathBuf,
        /// What the system said.
        source: io::Error,
    },
}

/// Gives a stopped member's folder to Go etcd. Returns where our own files are.
pub fn give_to_etcd(data_dir: &Path, wal_dir: Option<&Path>) -> Result<PathBuf, FolderConversionError> {
    let (go, aside, scratch) = (data_dir.join(GO), data_dir.join(ASIDE), data_dir.join(SCRATCH));
    // It is there until all is done.
    let begun = go.is_dir() && scratch.exists() && !scratch.join(GO).exists();
    if !begun {
        let (store, _) = stopped::open(data_dir, wal_dir)?;
        if let Some(taken) = [(&go, go.is_dir()), (&aside, aside.exists())].into_iter().find(|(_, taken)| *taken) {
            return Err(FolderConversionError::InTheWay(taken.0.clone()));
        }
        remove(&scratch)?;
        make(&store, &scratch.join(GO)).and_then(|()| sync(&scratch)).and_then(|()| sync(data_dir)).inspect_err(|_| {
            // The disk may be full, and the member has to be able to start again.
            let _ = remove(&scratch);
        })?;
        go_guard::remove(data_dir).map_err(disk("remove", &go))?;
        rename(&scratch.join(GO), &go)?;
        sync(data_dir)?;
    }
    create(&aside)?;
    for part in PARTS.iter().filter(|part| data_dir.join(part).exists()) {
        rename(&data_dir.join(part), &aside.join(part))?;
    }
    sync(&aside)?;
    remove(&data_dir.join(LOCK))?;
    sync(data_dir)?;
    remove(&scratch)?;
    Ok(aside)
}

/// Makes a Go member's folder, durably.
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
    [&snap, &wal, folder].into_iter().try_for_each(sync)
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
        let entries = reader.read(next, last, READ_BYTES).map_err(StartError::from)?;
        assert!(!entries.is_empty(), "a log that was opened holds all entries up to its last");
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
    DirBuilder::new().mode(0o700).recursive(true).create(folder).map_err(disk("create", folder))
}

fn remove(path: &Path) -> Result<(), FolderConversionError> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(disk("remove", path)(error)),
        _ => Ok(()),
    }
}

fn rename(from: &Path, to: &Path) -> Result<(), FolderConversionError> {
    fs::rename(from, to).map_err(disk("rename", from))
}

fn sync(folder: &Path) -> Result<(), FolderConversionError> {
    File::open(folder).and_then(|open| open.sync_all()).map_err(disk("sync", folder))
}

fn disk(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> FolderConversionError {
    let path = path.to_owned();
    move |source| FolderConversionError::Disk { what, path, source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::NodeId;
    use storage::{BlankOrKeyspaceFolder, DataFileCacheSizes, Disk, LogOptions, open_keyspace};

    #[test]
    fn what_a_crash_interrupted_is_ended() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        let open = || open_keyspace(Disk::private(folder), LogOptions::default(), DataFileCacheSizes::default());
        let Ok(BlankOrKeyspaceFolder::Blank(blank)) = open() else { panic!("a blank folder") };
        let identity = Identity::of(1, NodeId(2));
        drop(blank.create_keyspace(identity, Promise::default(), Vec::new(), DataFileCacheSizes::default()).unwrap());
        let aside = give_to_etcd(folder, None).unwrap();

        // As if ours had only begun to move.
        fs::create_dir(folder.join(SCRATCH)).unwrap();
        for part in [MARKER, "log"] {
            fs::rename(aside.join(part), folder.join(part)).unwrap();
        }
        assert!(open().is_err(), "two programs could start there");
        assert_eq!(give_to_etcd(folder, None).unwrap(), aside);
        let left = [MARKER, "log", SCRATCH].map(|part| folder.join(part).exists());
        assert!(left == [false; 3] && folder.join("member/snap/db").is_file() && aside.join(MARKER).is_file());
    }
}
