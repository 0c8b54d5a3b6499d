//! Builds the data directory of a new cluster's member from a snapshot, or from the data directories of another cluster's stopped
//! members.
//!
//! ```text
//!   copies ── duplicate, open ──▶ pick the most recent log ── apply unapplied entries ──▶ state machine
//!   snapshot ── row by row (`GoFile`) ──────────────────────────────────────────────────▶ state machine
//!                                                                                           │ new members, new IDs
//!   data-dir ◀── rename ── data-dir/.restoring/new ◀── snapshot, followed by an empty log ──┘
//! ```
//!
//! Given copies from a majority, the most recent log contains every acknowledged write, by the same argument as the election
//! restriction.
//!
//! All members of the new cluster must start from the same state. They cannot coordinate, so their IDs are derived not only from
//! the URLs and token, but also from the last entry of the old log or the snapshot's checksum. A member that was restored from
//! other data, or not restored at all, has a different cluster ID and is rejected.
//!
//! A separate WAL directory needs no special handling: the member moves its WAL there on first start.

mod error;
mod report;
mod scratch;

pub use error::RestoreError;
pub use report::{InputFolderSummary, RestoreReport, RestoredFrom};

use crate::backend::{GoFile, GoFileError, checksum};
use crate::initial_cluster::check_member;
use bytes::Bytes;
use consensus::{NodeId, Position, Promise, StateMachine};
use etcd_storage::layout::Layout;
use etcd_storage::{
    BirthsFile, BlankOrKeyspaceFolder, DataError, DataFileCacheSizes, Folders, Machine, OpenError, OpenedMemberFolder,
    ReceiveError, duplicate, duplicate_data_file, duplicate_without_log, is_data_file, is_log_folder, open_keyspace,
};
use etcd_wire::bootstrap::{Bootstrap, FIRST_TERM, MemberSpec, bootstrap};
use etcd_wire::codec;
use etcd_wire::url::Url;
use keyspace::{Member, ValueStore};
use scratch::RestoreStagingFolder;
use std::path::{Path, PathBuf};
use storage::{Disk, Identity, LogOptions};

/// Size of one WAL read, and the amount of buffered changes that triggers a flush.
const BATCH_BYTES: usize = 8 << 20;
/// Amount of compaction work between two checks of the flush threshold.
const SWEEP: usize = 10_000;

#[derive(Debug)]
pub struct RestoreOptions {
    /// One snapshot file, or the data directories (and any separate WAL directories) of stopped members of one cluster.
    pub copies: Vec<PathBuf>,
    /// Whether to accept a snapshot with a missing or incorrect checksum.
    pub skip_hash_check: bool,
    /// Whether to accept copies whose separate WAL directory is lost. Such a copy lacks the member's most recent writes.
    pub without_logs: bool,
    /// The member to create.
    pub member: RestoreTarget,
    /// Amount to add to the revision. If set, the history is compacted at the new revision.
    pub skip_revisions: Option<i64>,
}

/// The member that a restore creates. The fields are named after etcd's flags.
#[derive(Debug)]
pub struct RestoreTarget {
    /// The member's name in `initial_cluster`.
    pub name: String,
    /// Must be empty or absent.
    pub data_dir: PathBuf,
    /// The restore does not write here: the member moves its WAL at its first start.
    pub wal_dir: Option<PathBuf>,
    /// All members of the new cluster.
    pub initial_cluster: Vec<MemberSpec>,
    /// Hashed into the member and cluster ids.
    pub initial_cluster_token: String,
    /// Must match the member's URLs in `initial_cluster`.
    pub initial_advertise_peer_urls: Vec<Url>,
}

/// Creates a member of a new cluster. The inputs are not modified.
pub fn restore(order: &RestoreOptions) -> Result<RestoreReport, RestoreError> {
    // Fail fast on a wrong name, before copying anything.
    check_member(&order.member.initial_cluster, &order.member.name, &order.member.initial_advertise_peer_urls)?;
    let scratch = RestoreStagingFolder::within(&order.member.data_dir)?;
    let RecoveredState { mut machine, origin, from } = match &order.copies[..] {
        [file] if file.is_file() => RecoveredState::of_snapshot(file, order.skip_hash_check, &scratch)?,
        copies => RecoveredState::of_copies(copies, order.without_logs, &scratch)?,
    };
    if let Some(by) = order.skip_revisions {
        machine.skip_revisions(by).map_err(|_| RestoreError::Revisions(by))?;
    }
    while machine.sweep(SWEEP) {
        flush_if_much(&mut machine)?;
    }

    let bootstrap = bootstrap(&order.member.initial_cluster, &token(&order.member, &origin, order.skip_revisions));
    let me = bootstrap.ids[&order.member.name];
    let beginning = Position::new(FIRST_TERM, bootstrap.entries.len() as u64);
    machine.refound(beginning, members(&order.member.initial_cluster, &bootstrap));
    flush(&mut machine)?;

    let identity = Identity::of(bootstrap.cluster_id, me);
    let mut stream = machine.values().file().stream()?;
    let new = make(&scratch.new_folder(), identity, bootstrap.promise, || stream.next_chunk(BATCH_BYTES))??;
    let status = new.status();
    let hash = match new.read(keyspace::Query::HashKv { revision: 0 }) {
        Ok(keyspace::Answer::HashKv(hash)) => hash.hash,
        other => panic!("expected a HashKv response, got {other:?}"),
    };
    drop(new);
    scratch.finish()?;
    Ok(RestoreReport { from, identity, keys: status.keys, revision: status.revision, hash })
}

/// The state recovered from the old cluster.
struct RecoveredState {
    machine: Machine,
    /// Identifies the source data. Hashed into the new cluster's IDs.
    origin: String,
    from: RestoredFrom,
}

impl RecoveredState {
    fn of_copies(copies: &[PathBuf], without_logs: bool, scratch: &RestoreStagingFolder) -> Result<RecoveredState, RestoreError> {
        if let Some(file) = copies.iter().find(|copy| copy.is_file()) {
            return Err(RestoreError::Mixed(file.clone()));
        }
        let (found, taken, store) = furthest(copies, without_logs, scratch)?;
        let OpenedMemberFolder { recovered, log, mut machine, .. } = store;
        catch_up(&mut machine, &log.reader(), recovered.last, &found[taken].copy)?;
        let voters = machine.members().filter(|member| !member.is_learner).map(|member| NodeId(member.id)).collect();
        let InputFolderSummary { identity, last, .. } = found[taken];
        let origin = format!("cluster {:x} after entry {last}", identity.cluster());
        Ok(RecoveredState { machine, origin, from: RestoredFrom::Copies { found, taken, voters } })
    }

    fn of_snapshot(path: &Path, skip_hash_check: bool, scratch: &RestoreStagingFolder) -> Result<RecoveredState, RestoreError> {
        if is_data_file(path) {
            return RecoveredState::of_data_file(path, skip_hash_check, scratch);
        }
        let mut file = GoFile::open(path)?;
        file.keeps_raises = false;
        let sha256 = checksum(path, skip_hash_check)?;
        let mut failed = None;
        let mut pieces = file.pieces(&mut failed)?;
        // The identity is arbitrary, because this temporary store is deleted after the restore.
        let identity = Identity::of(0, NodeId(1));
        let made = make(&scratch.path("0"), identity, Promise::default(), || Ok::<_, GoFileError>(pieces.next()))?;
        drop(pieces);
        let machine = match (failed, made) {
            (Some(why), _) => return Err(why.into()),
            (None, Err(ReceiveError::Restore(why))) => {
                return Err(RestoreError::Senseless { path: path.to_owned(), expected: why.expected });
            }
            (None, made) => made?,
        };
        let digits: String = sha256.iter().map(|byte| format!("{byte:02x}")).collect();
        let from = RestoredFrom::Snapshot { path: path.to_owned() };
        Ok(RecoveredState { machine, origin: format!("a snapshot with the checksum {digits}"), from })
    }

    /// Loads a copy of a Quorate member's `member/snap/db`. As with Go etcd, this requires `--skip-hash-check`.
    fn of_data_file(path: &Path, skip_hash_check: bool, scratch: &RestoreStagingFolder) -> Result<RecoveredState, RestoreError> {
        let sha256 = checksum(path, skip_hash_check)?;
        let loaded = duplicate_data_file(path, &scratch.path("0"))
            .map_err(|why| RestoreError::DataFile(path.to_owned(), Box::new(why)))?;
        let machine = loaded.ok_or_else(|| RestoreError::Nobody(path.to_owned()))?;
        Ok(RecoveredState {
            machine,
            origin: format!("a data file with the checksum {sha256:02x?}"),
            from: RestoredFrom::DataFile,
        })
    }
}

fn open(folders: impl Into<Folders>) -> Result<BlankOrKeyspaceFolder, OpenError> {
    open_keyspace(folders, LogOptions::default(), DataFileCacheSizes::default())
}

/// Opens all copies. Returns their summaries, and the index and open store of the one with the most recent log.
fn furthest(
    copies: &[PathBuf],
    without_logs: bool,
    scratch: &RestoreStagingFolder,
) -> Result<(Vec<InputFolderSummary>, usize, OpenedMemberFolder), RestoreError> {
    let (logs, copies): (Vec<PathBuf>, Vec<PathBuf>) = copies.iter().cloned().partition(|copy| is_log_folder(copy));
    let mut found: Vec<InputFolderSummary> = Vec::new();
    let mut best: Option<(usize, OpenedMemberFolder)> = None;
    for (number, copy) in copies.iter().enumerate() {
        let to = scratch.path(&number.to_string());
        let (folders, without_log) = match duplicate(copy, &logs, &to) {
            Err(OpenError::LogLeftOut { .. }) if without_logs => {
                scratch.remove(&number.to_string())?;
                (duplicate_without_log(copy, &to), true)
            }
            folders => (folders, false),
        };
        let folders = folders.map_err(RestoreError::Copy)?;
        let births = BirthsFile::read(&folders.data).map_err(RestoreError::Copy)?.unwrap_or_default();
        let BlankOrKeyspaceFolder::Member(store) = open(folders).map_err(RestoreError::Copy)? else {
            return Err(RestoreError::Nobody(copy.clone()));
        };
        let this =
            InputFolderSummary { copy: copy.clone(), identity: store.identity, last: store.log.last(), births, without_log };
        if let Some(other) = found.iter().find(|other| other.identity.cluster() != this.identity.cluster()) {
            return Err(RestoreError::Clusters(Box::new(this), Box::new(other.clone())));
        }
        for other in &found {
            let differ = |difference| RestoreError::Histories(other.copy.clone(), copy.clone(), difference);
            other.births.meet(&this.births).map_err(differ)?;
        }
        let former = best.as_ref().map(|&(former, _)| former);
        if former.is_none_or(|former| found[former].last < this.last) {
            best = Some((number, *store));
            former.map_or(Ok(()), |former| scratch.remove(&former.to_string()))?;
        } else {
            drop(store);
            scratch.remove(&number.to_string())?;
        }
        found.push(this);
    }
    // The command line requires at least one path, but all of them may be WAL directories.
    let (taken, store) = best.ok_or_else(|| RestoreError::Nobody(logs.first().cloned().unwrap_or_default()))?;
    Ok((found, taken, store))
}

/// Applies the log entries that are not yet in the data file.
fn catch_up(machine: &mut Machine, log: &storage::LogReader, last: u64, copy: &Path) -> Result<(), RestoreError> {
    while machine.applied().index < last {
        let entries = log.read(machine.applied().index + 1, last, BATCH_BYTES)?;
        assert!(!entries.is_empty(), "an open log has no gaps");
        for entry in entries {
            let position = entry.position;
            let unclear =
                |why: etcd_wire::Malformed| RestoreError::Entry { copy: copy.to_owned(), position, why: why.to_string() };
            match codec::decode(&entry).map_err(unclear)?.command {
                Some(mut command) => {
                    command.unshare_minor_values(entry.data.len());
                    drop(machine.apply(position, command, &mut Vec::new()));
                }
                None => machine.skip(position),
            }
        }
        flush_if_much(machine)?;
    }
    Ok(())
}

fn flush_if_much(machine: &mut Machine) -> Result<(), DataError> {
    if machine.values().waiting_bytes() < BATCH_BYTES { Ok(()) } else { flush(machine) }
}

fn flush(machine: &mut Machine) -> Result<(), DataError> {
    let flush = machine.flush();
    machine.values().file().write(&flush)?;
    machine.flushed();
    machine.values_mut().take_fault().map_or(Ok(()), Err)
}

/// Builds the token from which, together with the URLs, the new IDs are derived. It covers every input that affects the initial
/// state.
fn token(member: &RestoreTarget, origin: &str, skip: Option<i64>) -> String {
    let skipped = skip.map(|by| format!(", {by} revisions later")).unwrap_or_default();
    format!("{} restored from {origin}{skipped}", member.initial_cluster_token)
}

fn members(cluster: &[MemberSpec], bootstrap: &Bootstrap) -> Vec<Member> {
    cluster
        .iter()
        .map(|spec| Member {
            id: bootstrap.ids[&spec.name].0,
            name: spec.name.clone(),
            peer_urls: spec.peer_urls.iter().map(Url::to_string).collect(),
            ..Member::default()
        })
        .collect()
}

/// Creates a data directory from snapshot chunks. The outer error is from producing the chunks, the inner one from restoring
/// them.
fn make<E: Into<RestoreError>>(
    folder: &Path,
    identity: Identity,
    promise: Promise,
    mut next: impl FnMut() -> Result<Option<Bytes>, E>,
) -> Result<Result<Machine, ReceiveError>, RestoreError> {
    let BlankOrKeyspaceFolder::Blank(blank) = open(Layout::current(folder).disk(Disk::private)).map_err(RestoreError::Copy)?
    else {
        panic!("a new directory must be blank")
    };
    let mut failed = None;
    let mut pieces = std::iter::from_fn(|| {
        next().unwrap_or_else(|error| {
            failed = Some(error);
            None
        })
    });
    let made = blank.restore_keyspace(identity, promise, &mut pieces, DataFileCacheSizes::default());
    failed.map_or(Ok(made), |error| Err(error.into()))
}
