//! Imports the data directory of a stopped Go etcd member on first start. The member keeps its ID,
//! keys, term, vote and every synced entry.
//!
//! ```text
//!   member/snap/db ─── keys, leases, alarms ──────┐
//!   member/snap/*.snap ── membership ────┐        ├──▶ .importing/member ──▶ member
//!   member/wal ──┬── membership changes ─┴────────┤
//!                └── entries, term, vote ─────────┘
//! ```
//!
//! Unrecognized data aborts startup and leaves the directory unchanged. [`Staging`] makes the
//! switch crash-safe.
//!
//! Go etcd stores the membership twice: the v2 store is authoritative in 3.5, and the backend since
//! 3.6. If the membership is ambiguous, startup fails.

mod error;
mod membership;
#[cfg(test)]
mod tests;
mod wal;

pub use error::ImportError;
pub(crate) use wal::GoLogSummary;

use crate::backend::{GoFile, GoFileError};
use crate::bolt::BoltFile;
use crate::staging::{self, Staging};
use consensus::{Append, Entry, EntryKind, HardState, Persist, Position, StateMachine, Ticket};
use etcd_storage::layout::{Layout, MEMBER};
use etcd_storage::{
    DIR_IDS_FILE, DataFileOptions, MARKER, OpenOutcome, PendingRestore, open_keyspace,
};
use etcd_wire::backend::BackendStateWithoutKeys;
use etcd_wire::codec;
use etcd_wire::version::{UnsupportedVersion, Version, check_supported, storage_version};
use keyspace::{AlarmAction, AuthStore, Command, GoRelease};
use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use storage::{Disk, DiskError, FileLock, Identity, LogOptions};
use tracing::info;

/// Imports by earlier releases keep the marker here until the last step, after moving
/// `LEGACY_PARTS` into the data directory.
const LEGACY_MARKER: &str = ".importing/new/quorate";
const LEGACY_PARTS: [&str; 3] = ["log", "data", "lock"];

/// Number of applied entries to import for lagging followers (etcd: SnapshotCatchUpEntries).
const CATCH_UP_ENTRIES: u64 = 5000;
/// Target size of one WAL write.
const BATCH_BYTES: usize = 8 << 20;

/// Whether a crash interrupted an import after Go etcd's files were set aside.
pub(crate) fn is_interrupted(data_dir: &Path) -> bool {
    let by_earlier_release =
        data_dir.join(LEGACY_MARKER).is_file() && data_dir.join("data").is_dir();
    Staging::import(data_dir).is_interrupted()
        || by_earlier_release && !data_dir.join(MEMBER).is_dir()
}

/// Completes an interrupted import.
pub fn resume(data_dir: &Path) -> Result<(), DiskError> {
    let staging = Staging::import(data_dir);
    if staging.is_interrupted() {
        staging.finish()?;
    } else if is_interrupted(data_dir) {
        staging::rename(&data_dir.join(LEGACY_MARKER), &data_dir.join(MARKER))?;
        staging.clear()?;
    }
    Ok(())
}

/// How an import treats the keys that clients wrote through the v2 API. Quorate cannot store them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum V2Keys {
    /// The import fails, as the start of etcd 3.6 does.
    Reject,
    /// The import omits them, with a warning.
    Discard,
}

/// Imports the data of the Go member in the data directory. `go_release` is that of its peers, and
/// [stamps](codec::stamp) the entries that it has not applied.
pub fn import_data_dir(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    v2_keys: V2Keys,
    go_release: Option<GoRelease>,
) -> Result<(), ImportError> {
    let _lock = lock(data_dir)?;
    let db = data_dir.join(MEMBER).join("snap/db");
    let has_wal = data_dir.join(MEMBER).join("wal").is_dir();
    if !has_wal && is_unused(&db) {
        info!("removing the empty database of a Go etcd member that never joined its cluster");
        return Ok(staging::remove(&db)?);
    }
    if wal_dir.is_some() {
        return Err(ImportError::SeparateWalDir(data_dir.to_owned()));
    }
    if !has_wal {
        return Err(ImportError::MissingWal(data_dir.to_owned()));
    }

    if data_dir.join(LEGACY_MARKER).is_file() {
        LEGACY_PARTS.iter().try_for_each(|name| staging::remove(&data_dir.join(name)))?;
    }
    let staging = Staging::import(data_dir);
    staging.clear()?;
    info!("importing Go etcd data from {}", data_dir.display());
    let result = build_member(data_dir, v2_keys, go_release);
    if result.is_err() {
        staging.clear()?;
    }
    let (identity, applied, last) = result?;
    // `quorate to-etcd` leaves this file in `member`, or beside it in earlier releases.
    for dir_ids in [data_dir.join(DIR_IDS_FILE), data_dir.join(MEMBER).join(DIR_IDS_FILE)] {
        staging::copy(&dir_ids, &staging.path.join(MEMBER).join(DIR_IDS_FILE))?;
    }
    let backup = staging.commit()?;
    staging::remove(&data_dir.join(DIR_IDS_FILE))?;
    info!(
        "imported {identity}: applied entry {applied}, last entry {last}; Go etcd's files are kept \
         in {}",
        backup.display()
    );
    Ok(())
}

/// Checks that the version of Go etcd's data is supported. Changes nothing, and works while Go etcd
/// is running.
pub fn preflight(data_dir: &Path) -> Result<(), ImportError> {
    match GoFile::open(&data_dir.join("member/snap/db")) {
        Ok(file) => Ok(check_version(data_dir, &file.contents)?),
        Err(unknown @ GoFileError::Row { .. }) => Err(unknown.into()),
        // Go etcd may be writing the file. The import reads it again, under its lock.
        Err(_) => Ok(()),
    }
}

/// Returns the oldest Go etcd that can run on a stopped Go member's data directory. It must support
/// the cluster version in the database, and each one in the unapplied entries.
pub fn required_version(data_dir: &Path) -> Result<Version, ImportError> {
    let contents = GoFile::open(&data_dir.join("member/snap/db"))?.contents;
    let log = GoLogSummary::read(&data_dir.join("member/wal"))?;
    let mut required = storage_version(contents.cluster_version.as_deref());
    log.entries(contents.applied.index.max(log.base().index) + 1..=log.last(), |entry| {
        if let Ok(Some(command)) = codec::decode(&entry).map(|decoded| decoded.command)
            && let Command::ClusterVersion(version) = command.inner()
        {
            required = required.max(storage_version(Some(version)));
        }
        Ok(())
    })?;
    Ok(required)
}

/// Rejects the database of an etcd that is newer than supported.
fn check_version(
    data_dir: &Path,
    contents: &BackendStateWithoutKeys,
) -> Result<(), UnsupportedVersion> {
    let mut versions = contents.storage_version.iter().chain(&contents.cluster_version);
    versions.try_for_each(|version| check_data_version(data_dir, version))
}

fn check_data_version(data_dir: &Path, version: &str) -> Result<(), UnsupportedVersion> {
    check_supported(format_args!("the data directory {}", data_dir.display()), version)
}

/// Whether a database has only the empty bucket `meta`, as Go etcd creates it before it contacts its
/// peers.
fn is_unused(db: &Path) -> bool {
    let read = || {
        let file = BoltFile::open(File::open(db).ok()?).ok()?;
        let mut buckets = file.rows(&file.root());
        let meta = file.bucket(b"meta").ok()??;
        buckets.next().ok()?;
        Some(buckets.next().ok()?.is_none() && file.last(&meta).ok()?.is_none())
    };
    read().unwrap_or(false)
}

/// Locks the database file. This fails if Go etcd is running, and prevents it from starting during
/// the import.
fn lock(data_dir: &Path) -> Result<FileLock, ImportError> {
    let path = data_dir.join(MEMBER).join("snap/db");
    match FileLock::exclusive(FileLock::open_for_exclusive(&path).map_err(io_error("open", &path))?)
    {
        Ok(locked) => Ok(locked),
        Err(TryLockError::WouldBlock) => Err(ImportError::Running(data_dir.to_owned())),
        Err(TryLockError::Error(source)) => Err(io_error("lock", &path)(source)),
    }
}

/// Durably builds the new member in the staging directory. Returns its identity, last applied entry
/// and last log entry.
fn build_member(
    data_dir: &Path,
    v2_keys: V2Keys,
    go_release: Option<GoRelease>,
) -> Result<(Identity, Position, Position), ImportError> {
    let incompatible =
        |detail: String| ImportError::Incompatible { dir: data_dir.to_owned(), detail };
    let member_dir = data_dir.join(MEMBER);
    let mut db = GoFile::open(&member_dir.join("snap/db"))?;
    let contents = &mut db.contents;
    check_version(data_dir, contents)?;
    let log = GoLogSummary::read(&member_dir.join("wal"))?;
    let index = contents.applied.index;
    let applied = log.position(index).ok_or_else(|| {
        incompatible(format!(
            "the database is at index {index}, but the WAL contains entries {} to {}",
            log.base().index + 1,
            log.last()
        ))
    })?;
    // etcd 3.4 stores no term, and updates the index only when keys change, so leases and members
    // may be newer than the index. Replaying those commands is idempotent.
    let is_exact = contents.applied.epoch != 0
        && (contents.applied == applied || !has_only_bootstrap_entries(&log, index)?);
    if is_exact && contents.applied != applied {
        return Err(incompatible(format!(
            "the database is at entry {}, but the WAL has entry {applied} at that index",
            contents.applied
        )));
    }
    contents.applied = applied;
    membership::reconstruct(contents, &member_dir.join("snap"), &log, is_exact, v2_keys)?;

    let disk = Layout::current(&Staging::import(data_dir).path).disk(Disk::real);
    let opened = open_keyspace(disk.clone(), LogOptions::default(), DataFileOptions::default())?;
    let OpenOutcome::Blank(blank) = opened else { panic!("a new directory must be blank") };
    let identity = Identity::of(log.cluster, log.member);
    let first = catch_up_base(&log, contents)?;
    let base = log.position(first).expect("the log has all entries after its base");
    // The real commit index is written later, once the entries it covers are in the WAL.
    let hard_state = HardState { committed: first, ..log.hard_state };
    let mut failure = None;
    let mut chunks = db.chunks(&mut failure)?;
    let result =
        blank.import_keyspace(identity, hard_state, &mut chunks, base, DataFileOptions::default());
    drop(chunks);
    if let Some(error) = failure {
        return Err(error.into());
    }
    let (machine, mut target) = result?;
    assert_eq!(machine.applied(), applied, "the imported keyspace must be at the applied entry");
    if replay_base(&log)? != log.base() && !machine.has_served() && !machine.ends_with_bump() {
        PendingRestore { revision: machine.revision(), is_by_go: true }.write(&disk)?;
    }

    let mut batch: Vec<Entry> = Vec::new();
    let mut bytes = 0;
    let mut after = base;
    let mut write =
        |entries: Vec<Entry>, hard_state: Option<HardState>| -> Result<(), ImportError> {
            let last = entries.last().map_or(after, |last| last.position);
            target.write(&[Persist {
                ticket: Ticket(0),
                hard_state,
                append: Some(Append { after, entries }),
            }])?;
            after = last;
            Ok(())
        };
    if first < log.last() {
        log.entries(first + 1..=log.last(), |mut entry| {
            if entry.position.index > index {
                // An unapplied entry must be decodable, because a member cannot skip an entry that
                // its peers apply.
                let decoded = codec::decode(&entry).map_err(|error| {
                    incompatible(format!("cannot decode WAL entry {}: {error}", entry.position))
                })?;
                if let Some(Command::ClusterVersion(version)) =
                    decoded.command.as_ref().map(Command::inner)
                {
                    check_data_version(data_dir, version)?;
                }
                if entry.kind == EntryKind::Command
                    && let Some(release) = go_release
                {
                    entry.data = codec::stamp(entry.data, release);
                }
            }
            bytes += entry.data.len();
            batch.push(entry);
            if bytes > BATCH_BYTES {
                bytes = 0;
                write(std::mem::take(&mut batch), None)?;
            }
            Ok(())
        })?;
    }
    write(
        batch,
        Some(HardState { committed: log.hard_state.committed.max(index), ..log.hard_state }),
    )?;
    let last = target.last();
    target.close()?;
    Ok((identity, applied, last))
}

/// Returns the index after which applied entries are kept for lagging or new members.
///
/// With users or alarms, the effect of an entry depends on the patch release that applied it, which
/// Go etcd does not record. Such entries are not kept, so a member that lacks them gets a snapshot.
fn catch_up_base(
    log: &GoLogSummary,
    contents: &BackendStateWithoutKeys,
) -> Result<u64, ImportError> {
    let applied = contents.applied.index;
    let first = applied.saturating_sub(CATCH_UP_ENTRIES).max(replay_base(log)?.index);
    let mut depends_on_release =
        contents.auth != AuthStore::default() || !contents.alarms.is_empty();
    if first < applied && !depends_on_release {
        log.entries(first + 1..=applied, |entry| {
            let command = codec::decode(&entry).ok().and_then(|decoded| decoded.command);
            depends_on_release |= matches!(command.as_ref().map(Command::inner), Some(Command::Alarm(request)) if request.action != AlarmAction::Get);
            Ok::<_, ImportError>(())
        })?;
    }
    Ok(if depends_on_release { applied.max(first) } else { first })
}

/// Returns the position after which the log records every change. In a restored cluster, keys
/// predate the first command: the log starts with membership entries, followed by a snapshot
/// record. Members that join later need a snapshot to receive those keys.
fn replay_base(log: &GoLogSummary) -> Result<Position, ImportError> {
    let first =
        log.snapshots.first().copied().filter(|first| log.position(first.index) == Some(*first));
    match first {
        Some(restored) if has_only_bootstrap_entries(log, restored.index)? => Ok(restored),
        _ => Ok(log.base()),
    }
}

/// Whether the log up to `index` contains only the bootstrap membership entries. This is the case
/// after a restore by etcdctl 3.4, which leaves the term written by etcd 3.5 in the database.
fn has_only_bootstrap_entries(log: &GoLogSummary, index: u64) -> Result<bool, ImportError> {
    if log.base() != Position::ZERO {
        return Ok(false);
    }
    let mut all_bootstrap = true;
    log.entries(1..=index, |entry| {
        all_bootstrap &= entry.position.epoch == 1 && entry.kind == EntryKind::Configuration;
        Ok::<_, ImportError>(())
    })?;
    Ok(all_bootstrap)
}

fn io_error(detail: &'static str, path: &Path) -> impl FnOnce(io::Error) -> ImportError {
    let path = path.to_owned();
    move |source| ImportError::Io { detail, path, source }
}
