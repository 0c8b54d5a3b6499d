//! Reads the keys and the WAL of a snapshot or a data directory, of Quorate or of Go etcd, without
//! modifying or locking it.
//!
//! A Quorate data directory is read in place. Anything else is converted to a data file in a scratch
//! directory, so that no value has to stay in memory.

use crate::backend::{GoFile, GoFileError, checksum};
use crate::import::{GoLogSummary, ImportError};
use crate::replay::{BATCH_BYTES, ReplayError, apply_entry, flush_if_needed};
use bytes::Bytes;
use consensus::{Entry, HardState, StateMachine};
use etcd_storage::layout::{Layout, MEMBER};
use etcd_storage::{
    DataError, DataFileOptions, MARKER, Machine, OpenError, OpenOutcome, ReceiveError,
    duplicate_data_file, is_data_file, observe_keyspace, open_keyspace,
};
use keyspace::{
    KeyValue, KeyspaceError, KeyspaceResponse, Query, RangeCursor, RangeRequest, RangeResult,
};
use std::fs::{self, File};
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use storage::{Disk, Identity, LogOptions, LogReader};

/// Approximate size of a chunk of a range.
const CHUNK_BYTES: usize = 4 << 20;
/// Size of the start of a bbolt file that contains both meta pages, at any page size.
const BOLT_META_BYTES: u64 = (64 << 10) + 512;
/// Maximum number of attempts to read a running Go member's file between two of its writes.
const ATTEMPTS_MAX: usize = 5;

#[derive(Debug, thiserror::Error)]
pub enum StoredError {
    #[error("{} contains no member's data", .0.display())]
    NoMember(PathBuf),
    #[error("the WAL of {} is in a separate directory; pass that as --wal-dir", .0.display())]
    SeparateWalDir(PathBuf),
    #[error(
        "Go etcd has written to {} during every attempt to read it; stop the member, or read a \
         snapshot from `quorate snapshot save`",
        .0.display()
    )]
    Busy(PathBuf),
    #[error(
        "the database is at index {index}, but the WAL in {} does not contain it; check --wal-dir, \
         or read the file member/snap/db instead",
        .wal_dir.display()
    )]
    WalMismatch { index: u64, wal_dir: PathBuf },
    #[error("revision {requested} has been compacted; the source has revisions {first} to {last}")]
    Compacted { requested: i64, first: i64, last: i64 },
    #[error("revision {requested} is after the end of the source, revision {last}")]
    Future { requested: i64, last: i64 },
    #[error("could not {action} {}: {error}", .path.display())]
    Io { action: &'static str, path: PathBuf, error: io::Error },
    #[error(transparent)]
    Keyspace(#[from] KeyspaceError),
    #[error(transparent)]
    GoFile(#[from] GoFileError),
    #[error(transparent)]
    GoWal(#[from] ImportError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Receive(#[from] ReceiveError),
    #[error(transparent)]
    Data(#[from] DataError),
    #[error(transparent)]
    Replay(#[from] ReplayError),
}

/// The keys at one revision.
pub struct StoredKeys {
    pub machine: Machine,
    pub revision: i64,
}

/// A data directory after its whole WAL.
pub struct StoredMember {
    pub keys: StoredKeys,
    pub wal: StoredWal,
    /// The last revision that the member knows to be committed.
    pub committed_revision: i64,
}

/// The entries that a member's WAL has retained.
pub struct StoredWal {
    reader: WalReader,
    pub indexes: RangeInclusive<u64>,
    committed: u64,
}

enum WalReader {
    Quorate(LogReader),
    Go(GoLogSummary),
}

impl StoredKeys {
    pub fn latest(machine: Machine) -> StoredKeys {
        StoredKeys { revision: machine.revision(), machine }
    }

    /// Reads a snapshot, or the `member/snap/db` of either implementation.
    pub fn read_file(path: &Path, scratch: &Path) -> Result<StoredKeys, StoredError> {
        if is_data_file(path) {
            let machine = duplicate_data_file(path, scratch)?;
            return machine.map(StoredKeys::latest).ok_or(StoredError::NoMember(path.to_owned()));
        }

        match checksum(path, false) {
            Ok(_) | Err(GoFileError::MissingChecksum(_)) => {}
            Err(error) => return Err(error.into()),
        }
        convert_stable(path, scratch, |_| Ok(())).map(StoredKeys::latest)
    }

    /// Selects an earlier revision.
    pub fn at(self, requested: i64) -> Result<StoredKeys, StoredError> {
        let first = self.machine.status().compacted.max(1);
        let last = self.machine.revision();
        let keys = StoredKeys { revision: requested, ..self };

        // Only a read reveals the revisions that a restore has skipped.
        let probe = RangeRequest { key: Bytes::from_static(b"\0"), ..RangeRequest::default() };
        match keys.range(probe) {
            Err(StoredError::Keyspace(KeyspaceError::FutureRevision)) => {
                Err(StoredError::Future { requested, last })
            }
            Err(StoredError::Keyspace(KeyspaceError::Compacted)) => {
                Err(StoredError::Compacted { requested, first, last })
            }
            result => result.map(drop).map(|()| keys),
        }
    }

    /// Returns the result with its first keys, and a cursor for the others.
    pub fn range(&self, request: RangeRequest) -> Result<(RangeResult, RangeCursor), StoredError> {
        let revision = if request.revision > 0 { request.revision } else { self.revision };
        if revision > self.revision {
            return Err(StoredError::Future { requested: revision, last: self.revision });
        }

        let query = Query::Range(RangeRequest { revision, ..request });
        let begun = self.machine.read_view().begin_chunked(&query, 0);
        match begun.map_err(|error| self.explain(error))? {
            (KeyspaceResponse::Range(result), mut cursors) if cursors.len() == 1 => {
                Ok((RangeResult { revision: self.revision, ..result }, cursors.remove(0)))
            }
            _ => unreachable!("a range has one cursor"),
        }
    }

    /// Returns the next keys of a range. They are empty only at its end.
    pub fn next_chunk(&self, cursor: &mut RangeCursor) -> Result<Vec<KeyValue>, StoredError> {
        let view = self.machine.read_view();
        let mut chunk = Vec::new();
        while chunk.is_empty() && !cursor.is_done() {
            chunk = view.next_chunk(cursor, CHUNK_BYTES).map_err(|error| self.explain(error))?;
        }
        Ok(chunk)
    }

    /// Replaces a failed read with its cause.
    pub fn explain(&self, error: KeyspaceError) -> StoredError {
        self.machine.values().error().map_or(error.into(), Into::into)
    }
}

impl StoredMember {
    /// `dir` is a data directory, or the `member` directory in it.
    pub fn read(
        dir: &Path,
        wal_dir: Option<&Path>,
        scratch: &Path,
    ) -> Result<StoredMember, StoredError> {
        let (mut machine, wal) = if Layout::of(dir).path(MARKER).is_file() {
            open_quorate(dir, wal_dir)?
        } else {
            open_go(dir, wal_dir, scratch)?
        };

        // Like a restore, this applies the uncommitted entries too: the commit index on disk lags
        // behind the acknowledged writes. Nothing is swept, so that their history stays readable.
        let mut committed_revision = machine.revision();
        machine.set_response_awaited(false);
        wal.visit(machine.applied().index + 1, |entry| {
            apply_entry(&mut machine, &entry)?;
            if entry.position.index <= wal.committed {
                committed_revision = machine.revision();
            }
            Ok::<(), StoredError>(flush_if_needed(&mut machine)?)
        })?;

        match machine.values().error() {
            Some(error) => Err(error.into()),
            None => Ok(StoredMember { keys: StoredKeys::latest(machine), wal, committed_revision }),
        }
    }
}

impl StoredWal {
    /// Reads only the WAL of a Go member.
    pub fn read_go(dir: &Path, wal_dir: Option<&Path>) -> Result<StoredWal, StoredError> {
        let path = wal_dir.map_or_else(|| member_dir(dir).join("wal"), Path::to_owned);
        if wal_dir.is_none() && !path.is_dir() {
            return Err(StoredError::SeparateWalDir(dir.to_owned()));
        }

        let read = || GoLogSummary::read(&path);
        let log = (1..ATTEMPTS_MAX).find_map(|_| read().ok()).map_or_else(read, Ok)?;
        Ok(StoredWal {
            indexes: log.base().index + 1..=log.last(),
            committed: log.hard_state.committed,
            reader: WalReader::Go(log),
        })
    }

    /// Visits the entries from index `first` on.
    pub fn visit<E: From<StoredError>>(
        &self,
        first: u64,
        mut visit: impl FnMut(Entry) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut next = first.max(*self.indexes.start());
        let last = *self.indexes.end();
        match &self.reader {
            _ if next > last => {}
            WalReader::Quorate(reader) => {
                while next <= last {
                    let entries = reader.read(next, last, BATCH_BYTES).map_err(DataError::from);
                    let entries = entries.map_err(StoredError::from)?;
                    assert!(!entries.is_empty(), "an open log has no gaps");
                    next += entries.len() as u64;
                    entries.into_iter().try_for_each(&mut visit)?;
                }
            }
            WalReader::Go(log) => {
                let mut result = Ok(());
                let read = log.entries(next..=last, |entry| {
                    if result.is_ok() {
                        result = visit(entry);
                    }
                    Ok(())
                });
                result?;
                read.map_err(StoredError::from)?;
            }
        }
        Ok(())
    }
}

/// Whether `dir` is the data directory, or the `member` directory, of either implementation.
pub fn is_member_dir(dir: &Path) -> bool {
    Layout::of(dir).path(MARKER).is_file() || member_dir(dir).join("snap/db").is_file()
}

/// Creates a data file in `dir` from snapshot chunks. It replaces the directory.
pub fn scratch_keyspace(
    dir: &Path,
    chunks: &mut dyn Iterator<Item = Bytes>,
) -> Result<Machine, StoredError> {
    let _ = fs::remove_dir_all(dir);
    let options = DataFileOptions::default();
    let disk = Layout::current(dir).disk(Disk::real);
    let OpenOutcome::Blank(blank) = open_keyspace(disk, LogOptions::default(), options)? else {
        return Err(io_error("empty", dir)(io::ErrorKind::DirectoryNotEmpty.into()));
    };
    Ok(blank.restore_keyspace(Identity([0; 16]), HardState::default(), chunks, options)?)
}

fn member_dir(dir: &Path) -> PathBuf {
    Some(dir.join(MEMBER)).filter(|member| member.is_dir()).unwrap_or_else(|| dir.to_owned())
}

fn open_quorate(dir: &Path, wal_dir: Option<&Path>) -> Result<(Machine, StoredWal), StoredError> {
    let member = match observe_keyspace(dir, wal_dir) {
        Ok(OpenOutcome::Member(member)) => *member,
        Ok(OpenOutcome::Blank(_)) => return Err(StoredError::NoMember(dir.to_owned())),
        Err(OpenError::WalDirRequired { .. }) => {
            return Err(StoredError::SeparateWalDir(dir.to_owned()));
        }
        Err(error) => return Err(error.into()),
    };

    let wal = StoredWal {
        reader: WalReader::Quorate(member.log.reader()),
        indexes: member.log.base().index + 1..=member.log.last().index,
        committed: member.log.hard_state().committed,
    };
    Ok((member.machine, wal))
}

fn open_go(
    dir: &Path,
    wal_dir: Option<&Path>,
    scratch: &Path,
) -> Result<(Machine, StoredWal), StoredError> {
    let mut wal = None;
    let machine = convert_stable(&member_dir(dir).join("snap/db"), scratch, |file| {
        // The WAL is read after the database, so it is not behind.
        let read = StoredWal::read_go(dir, wal_dir)?;
        let WalReader::Go(log) = &read.reader else { unreachable!("the WAL is Go's") };

        // etcd 3.4 stores no term.
        let index = file.contents.applied.index;
        let mismatch =
            || StoredError::WalMismatch { index, wal_dir: wal_dir.unwrap_or(dir).into() };
        file.contents.applied = log.position(index).ok_or_else(mismatch)?;
        wal = Some(read);
        Ok(())
    })?;
    Ok((machine, wal.expect("set before the conversion")))
}

/// Converts a bbolt file that Go etcd may be writing. bbolt keeps the pages of its last commit until
/// the next one, so a read is valid if the meta pages have not changed meanwhile.
fn convert_stable(
    path: &Path,
    scratch: &Path,
    mut prepare: impl FnMut(&mut GoFile) -> Result<(), StoredError>,
) -> Result<Machine, StoredError> {
    let before = meta_pages(path)?;
    let converted = convert(path, scratch, &mut prepare);
    if meta_pages(path)? == before {
        return converted;
    }
    drop(converted);

    // A copy takes less time than a conversion.
    let copy = scratch.join("db");
    fs::create_dir_all(scratch).map_err(io_error("create", scratch))?;
    for _ in 0..ATTEMPTS_MAX {
        let before = meta_pages(path)?;
        fs::copy(path, &copy).map_err(io_error("copy", path))?;
        if meta_pages(path)? == before {
            return convert(&copy, scratch, &mut prepare);
        }
    }
    Err(StoredError::Busy(path.to_owned()))
}

fn convert(
    path: &Path,
    scratch: &Path,
    prepare: &mut impl FnMut(&mut GoFile) -> Result<(), StoredError>,
) -> Result<Machine, StoredError> {
    let mut file = GoFile::open(path)?;
    prepare(&mut file)?;

    // A failed read ends the chunks early, so it is the cause of any other error.
    let mut failure = None;
    let created = scratch_keyspace(&scratch.join("converted"), &mut file.chunks(&mut failure)?);
    failure.map_or(created, |error| Err(error.into()))
}

fn meta_pages(path: &Path) -> Result<Vec<u8>, StoredError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(BOLT_META_BYTES).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(io_error("read", path))
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoredError {
    let path = path.to_owned();
    move |error| StoredError::Io { action, path, error }
}
