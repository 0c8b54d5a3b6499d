//! Restores a cluster: builds a member's folder from the folders of another cluster's stopped members, or from a snapshot.
//!
//! ```text
//!   copies ── duplicate, open ──▶ the one whose log goes furthest ── apply what its data file lacks ──▶ machine
//!   snapshot ── row by row ([`GoFile`]) ──────────────────────────────────────────────────────────────────▶ machine
//!                                                                                                        │ new members, new ids
//!   data-dir ◀── rename ── data-dir/.restoring/new ◀── as a snapshot, after which a new log begins ──────┘
//! ```
//!
//! Among copies of a majority, the most advanced log holds all that the old cluster acknowledged: a member with less could not be elected.
//!
//! All members of the new cluster must begin with the same. They cannot ask each other, but what they begin with is in their ids: these are
//! made, as always, of addresses and token, and of where the old log ended, or of the snapshot's checksum. Members that were restored from something else, or that were not
//! restored at all, are in another cluster, which refuses them.
//!
//! A member that is to have its log in a folder of its own is made as any other. Its first start moves the log there.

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

/// How many bytes of the log are read at a time, and how many changes wait in memory for the disk.
const BATCH_BYTES: usize = 8 << 20;
/// How much is swept up between two looks at those.
const SWEEP: usize = 10_000;

/// The options of a restore.
#[derive(Debug)]
pub struct RestoreOptions {
    /// Folders of stopped members of one cluster, and of their logs where those are apart. Or one snapshot file.
    pub copies: Vec<PathBuf>,
    /// Whether a snapshot file may lack its checksum, or have a wrong one.
    pub skip_hash_check: bool,
    /// Whether to take also copies whose log was in a folder of its own and is lost: the last that their member held is missing there.
    pub without_logs: bool,
    /// The member to create.
    pub member: RestoreTarget,
    /// How much newer the newest revision becomes; with any, all is compacted there.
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

/// Makes a member of a new cluster. The copies stay as they are.
pub fn restore(order: &RestoreOptions) -> Result<RestoreReport, RestoreError> {
    // Before anything is copied: a wrong name is found at once.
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
        other => panic!("a whole history has a checksum, not {other:?}"),
    };
    drop(new);
    scratch.finish()?;
    Ok(RestoreReport { from, identity, keys: status.keys, revision: status.revision, hash })
}

/// The state recovered from the old cluster.
struct RecoveredState {
    machine: Machine,
    /// What tells it from all others.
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
        // Whose it is does not matter: it goes when the new member is made.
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

    /// From a copy of a Quorate member's `member/snap/db`. As with Go etcd, that needs `--skip-hash-check`.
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

/// Opens all copies and keeps the one whose log goes furthest open.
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
    // The command line asks for a copy, which may have been a log's alone.
    let (taken, store) = best.ok_or_else(|| RestoreError::Nobody(logs.first().cloned().unwrap_or_default()))?;
    Ok((found, taken, store))
}

/// Applies what the log holds and the data file does not yet.
fn catch_up(machine: &mut Machine, log: &storage::LogReader, last: u64, copy: &Path) -> Result<(), RestoreError> {
    while machine.applied().index < last {
        let entries = log.read(machine.applied().index + 1, last, BATCH_BYTES)?;
        assert!(!entries.is_empty(), "a log that was opened holds all entries up to its last");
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

/// What the new cluster's ids are made of, beside its addresses: all that decides what its members begin with.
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

/// Makes a member's folder of the pieces of a snapshot. The first error is that of the pieces, the second that of what came of them.
fn make<E: Into<RestoreError>>(
    folder: &Path,
    identity: Identity,
    promise: Promise,
    mut next: impl FnMut() -> Result<Option<Bytes>, E>,
) -> Result<Result<Machine, ReceiveError>, RestoreError> {
    let BlankOrKeyspaceFolder::Blank(blank) = open(Layout::current(folder).disk(Disk::private)).map_err(RestoreError::Copy)?
    else {
        panic!("nobody is in a folder that was just made")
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
