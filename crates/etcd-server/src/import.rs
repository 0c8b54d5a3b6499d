//! Imports the data folder of a stopped Go member at the first start. The member keeps its id, its keys, its term, its vote, and
//! every entry that it had synced.
//!
//! ```text
//!   member/snap/db ─── keys, leases, alarms ──────┐
//!   member/snap/*.snap ── members then ──┐        ├──▶ .importing/new ── rename ──▶ log, data │ member aside │ quorate
//!   member/wal ──┬── members since ──────┴────────┤
//!                └── entries, term, vote ─────────┘
//! ```
//!
//! What cannot be understood stops the start, and nothing was changed then. A crash on the way is no harm either: as long as `member` has its name, the
//! import begins again; once it has not, only the last rename is left to do. So Go etcd and Quorate never both take themselves for this member.
//!
//! Go etcd 3.5 keeps its members in two places, of which the older one counts, and 3.6 goes by the newer one. Where they differ, nobody
//! knows who is in the cluster, and the start is refused.

mod go_log;
mod membership;
#[cfg(test)]
mod tests;

use super::config::Config;
use super::restore::go_file::{GoFile, GoFileError};
use consensus::{Append, Entry, EntryKind, Persist, Position, Promise, StateMachine, Ticket};
use etcd::codec;
use go_log::GoLogSummary;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use storage::{
    BlankOrKeyspaceFolder, DataFileCacheSizes, Disk, Fault, FileLock, Identity, LogOptions, MARKER, OpenError, ReceiveError,
    open_keyspace,
};
use tracing::info;

/// What Go etcd has in a data folder, and what becomes of its name.
const GO: &str = "member";
const ASIDE: &str = "member.go-etcd";
/// Where the new member is made.
const SCRATCH: &str = ".importing";
const NEW: &str = ".importing/new";
/// What comes to its place before that.
const PARTS: [&str; 3] = ["log", "data", "lock"];

/// So many entries before the last applied one are taken along, for members that are behind (etcd: SnapshotCatchUpEntries).
const ENTRIES_KEPT: u64 = 5000;
/// How many bytes of entries are written at a time.
const BATCH_BYTES: usize = 8 << 20;

/// An error from importing a Go member's folder.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// It runs.
    #[error("a Go etcd member is running on {}; stop it first", .0.display())]
    Running(PathBuf),
    /// Its log is elsewhere.
    #[error(
        "{} holds the data of Go etcd, which Quorate takes over only if the log is in it, too: move the files of --wal-dir to {}/member/wal and \
         start once without that flag", .0.display(), .0.display()
    )]
    LogApart(PathBuf),
    /// Its keys cannot be used.
    #[error(transparent)]
    Keys(#[from] GoFileError),
    /// Its log cannot be used.
    #[error("the log in {}: {what}", .path.display())]
    Log {
        /// The folder, or one of its files.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// Something in it is not built here, or its parts do not fit together.
    #[error("{} cannot be taken over from Go etcd: {what}", .folder.display())]
    Unfit {
        /// The data folder.
        folder: PathBuf,
        /// What.
        what: String,
    },
    /// Something is in the way.
    #[error("{} is in the way of the data that is taken over from Go etcd; put it aside", .0.display())]
    InTheWay(PathBuf),
    /// The new member cannot be made.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The new member cannot be written.
    #[error(transparent)]
    Receive(#[from] ReceiveError),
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

impl From<Fault> for ImportError {
    fn from(fault: Fault) -> ImportError {
        ImportError::Receive(fault.into())
    }
}

/// Takes over what a Go member left in the data folder, if there is something.
pub(crate) fn take_over(config: &Config) -> Result<(), ImportError> {
    let folder = &config.data_dir;
    let is_there = |name: &str| folder.join(name).exists();
    if is_there(MARKER) {
        return Ok(());
    }
    if !folder.join(GO).is_dir() {
        // Everything else was in its place before `member` lost its name.
        return if is_there(ASIDE) && is_there(&format!("{NEW}/{MARKER}")) { finish(folder) } else { Ok(()) };
    }
    if !folder.join(GO).join("snap/db").is_file() {
        // Whatever it is: opening the folder refuses it.
        return Ok(());
    }
    if config.wal_dir.is_some() || !folder.join(GO).join("wal").is_dir() {
        return Err(ImportError::LogApart(folder.clone()));
    }
    let _locked = lock(folder)?;
    if is_there(ASIDE) {
        return Err(ImportError::InTheWay(folder.join(ASIDE)));
    }
    clear(folder)?;
    info!("taking over the data of Go etcd in {}", folder.display());
    let made = make(folder);
    if made.is_err() {
        clear(folder)?;
    }
    let (identity, applied, last) = made?;
    place(folder)?;
    finish(folder)?;
    info!(
        "{identity} goes on after entry {applied}, with a log up to entry {last}; Go etcd's files are in {}",
        folder.join(ASIDE).display()
    );
    Ok(())
}

/// Keeps a Go member from starting meanwhile, and finds one that runs: it has its file locked.
fn lock(folder: &Path) -> Result<FileLock, ImportError> {
    let path = folder.join(GO).join("snap/db");
    match FileLock::exclusive(File::open(&path).map_err(disk("open", &path))?) {
        Ok(locked) => Ok(locked),
        Err(TryLockError::WouldBlock) => Err(ImportError::Running(folder.to_owned())),
        Err(TryLockError::Error(source)) => Err(disk("lock", &path)(source)),
    }
}

/// Removes what an interrupted import left.
fn clear(folder: &Path) -> Result<(), ImportError> {
    let interrupted = folder.join(SCRATCH).exists();
    for path in PARTS.map(|name| folder.join(name)).into_iter().filter(|path| path.exists()) {
        if !interrupted {
            return Err(ImportError::InTheWay(path));
        }
        remove(&path)?;
    }
    // Last: it says that the others may go.
    remove(&folder.join(SCRATCH))
}

fn remove(path: &Path) -> Result<(), ImportError> {
    let removed = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(disk("remove", path)(error)),
        _ => Ok(()),
    }
}

/// Makes the new member, durably; returns who it is, the last entry whose effect is in its keys, and the last of its log.
fn make(folder: &Path) -> Result<(Identity, Position, Position), ImportError> {
    let unfit = |what: String| ImportError::Unfit { folder: folder.to_owned(), what };
    let go = folder.join(GO);
    let log = GoLogSummary::read(&go.join("wal"))?;
    let mut keys = GoFile::open(&go.join("snap/db"))?;
    let contents = &mut keys.contents;
    if contents.downgrades {
        return Err(unfit(
            "the cluster is on its way to an older version; end that first (`etcdctl downgrade cancel`)".to_owned(),
        ));
    }
    let index = contents.applied.index;
    let applied = log.position(index).ok_or_else(|| {
        unfit(format!(
            "its keys hold what entry {index} did, but its log has the entries from {} to {}",
            log.base().index + 1,
            log.last()
        ))
    })?;
    // 3.4 does not say the term, and notes the index only when keys change: leases and members may be newer. Those commands come again, and
    // change nothing the second time.
    let is_exact = contents.applied.epoch != 0 && (contents.applied == applied || !holds_only_members(&log, index)?);
    if is_exact && contents.applied != applied {
        return Err(unfit(format!("its keys hold what entry {} did, but its log has entry {applied} there", contents.applied)));
    }
    contents.applied = applied;
    membership::complete(contents, &go.join("snap"), &log, is_exact)?;

    DirBuilder::new().mode(0o700).recursive(true).create(folder.join(NEW)).map_err(disk("create", &folder.join(NEW)))?;
    let opened = open_keyspace(Disk::private(&folder.join(NEW)), LogOptions::default(), DataFileCacheSizes::default())?;
    let BlankOrKeyspaceFolder::Blank(blank) = opened else { panic!("nobody is in a folder that was just made") };
    let identity = Identity::of(log.cluster, log.member);
    let first = index.saturating_sub(ENTRIES_KEPT).max(beginning(&log)?.index);
    let base = log.position(first).expect("the log has all entries after its base");
    // What is known to be committed is written when it is there.
    let promise = Promise { committed: first, ..log.promise };
    let mut failed = None;
    let mut pieces = keys.pieces(&mut failed)?;
    let made = blank.take_over_keyspace(identity, promise, &mut pieces, base, DataFileCacheSizes::default());
    drop(pieces);
    failed.map_or(Ok(()), Err)?;
    let (machine, mut new) = made?;
    assert_eq!(machine.applied(), applied, "the keys stand for this entry");

    let mut batch: Vec<Entry> = Vec::new();
    let mut bytes = 0;
    let mut after = base;
    let mut write = |entries: Vec<Entry>, promise: Option<Promise>| -> Result<(), ImportError> {
        let last = entries.last().map_or(after, |last| last.position);
        new.write(&[Persist { ticket: Ticket(0), promise, append: Some(Append { after, entries }) }])?;
        after = last;
        Ok(())
    };
    if first < log.last() {
        log.entries(first + 1..=log.last(), |entry| {
            if entry.position.index > index {
                // It is still to be applied, and a member must not pass over what others apply.
                codec::decode(&entry).map_err(|why| unfit(format!("entry {} of its log: {why}", entry.position)))?;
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
    write(batch, Some(Promise { committed: log.promise.committed.max(index), ..log.promise }))?;
    let last = new.last();
    new.close()?;
    Ok((identity, applied, last))
}

/// After which entry the log says all that happened. Where a snapshot was restored, keys were there before the first command: the log begins
/// with the members, and then names a snapshot. Who joins later has to get the keys, too.
fn beginning(log: &GoLogSummary) -> Result<Position, ImportError> {
    let first = log.snapshots.first().copied().filter(|first| log.position(first.index) == Some(*first));
    match first {
        Some(restored) if holds_only_members(log, restored.index)? => Ok(restored),
        _ => Ok(log.base()),
    }
}

/// Whether a log has come no further than what a cluster begins with. So it is where etcdctl 3.4 has restored a snapshot: it leaves the term in the
/// keys that etcd 3.5 had written there.
fn holds_only_members(log: &GoLogSummary, index: u64) -> Result<bool, ImportError> {
    if log.base() != Position::ZERO {
        return Ok(false);
    }
    let mut only = true;
    log.entries(1..=index, |entry| {
        only &= entry.position.epoch == 1 && entry.kind == EntryKind::Configuration;
        Ok::<_, ImportError>(())
    })?;
    Ok(only)
}

/// Puts everything but the marker into its place, and then Go's files aside.
fn place(folder: &Path) -> Result<(), ImportError> {
    let new = folder.join(NEW);
    for name in PARTS.iter().filter(|name| new.join(name).exists()) {
        rename(&new.join(name), &folder.join(name))?;
    }
    sync(folder)?;
    rename(&folder.join(GO), &folder.join(ASIDE))?;
    sync(folder)
}

/// From now on this is a member's folder.
fn finish(folder: &Path) -> Result<(), ImportError> {
    rename(&folder.join(NEW).join(MARKER), &folder.join(MARKER))?;
    sync(folder)?;
    remove(&folder.join(SCRATCH))
}

fn rename(from: &Path, to: &Path) -> Result<(), ImportError> {
    fs::rename(from, to).map_err(disk("rename", from))
}

fn sync(folder: &Path) -> Result<(), ImportError> {
    File::open(folder).and_then(|open| open.sync_all()).map_err(disk("sync", folder))
}

fn disk(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> ImportError {
    let path = path.to_owned();
    move |source| ImportError::Disk { what, path, source }
}
