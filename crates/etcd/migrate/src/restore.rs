//! Restores a cluster: builds a member's folder from the folders of another cluster's stopped members, or from a snapshot.
//!
//! ```text
//!   copies ── duplicate, open ──▶ the one whose log goes furthest ── apply what its data file lacks ──▶ machine
//!   snapshot ── row by row ([`go_file`]) ─────────────────────────────────────────────────────────────────▶ machine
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

pub(crate) mod go_file;
mod scratch;
mod status;

pub use go_file::GoFileError;
pub use status::{SnapshotStatus, snapshot_status};

use super::birth::who_am_i;
use super::config::Config;
use super::engine::Machine;
use super::error::StartError;
use bytes::Bytes;
use consensus::{BirthMismatch, Births, NodeId, Position, Promise, SmallSet, StateMachine};
use etcd_storage::layout::Layout;
use etcd_storage::{
    BirthsFile, BlankOrKeyspaceFolder, DataError, DataFileCacheSizes, Folders, OpenError, OpenedMemberFolder, ReceiveError,
    duplicate, duplicate_data_file, duplicate_without_log, is_data_file, is_log_folder, open_keyspace,
};
use etcd_wire::bootstrap::{Bootstrap, FIRST_TERM, MemberSpec, bootstrap};
use etcd_wire::codec;
use etcd_wire::url::Url;
use go_file::{GoFile, checksum};
use keyspace::{Member, ValueStore};
use scratch::RestoreStagingFolder;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use storage::{Disk, Fault, Identity, LogOptions};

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
    /// Whom to make of them, where, and among whom. The rest of the settings does not matter.
    pub member: Config,
    /// How much newer the newest revision becomes; with any, all is compacted there.
    pub skip_revisions: Option<i64>,
}

/// A summary of one copied folder.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InputFolderSummary {
    /// Where it is.
    pub copy: PathBuf,
    /// Whose folder it was.
    pub identity: Identity,
    /// The last entry of its log.
    pub last: Position,
    /// On which disks the members were made that it had met.
    pub births: Births,
    /// Its log is lost: it holds what was written into the data file, and not what came after.
    pub without_log: bool,
}

/// The source that a member was restored from.
#[derive(Debug)]
pub enum RestoredFrom {
    /// Copies of members' folders.
    Copies {
        /// What was found, in the order in which the copies were given.
        found: Vec<InputFolderSummary>,
        /// Which of them was taken.
        taken: usize,
        /// The members that voted in the old cluster.
        voters: BTreeSet<NodeId>,
    },
    /// A member's data file without its WAL.
    DataFile,
    /// A snapshot.
    Snapshot {
        /// The file.
        path: PathBuf,
    },
}

/// The result of a restore.
#[derive(Debug)]
pub struct RestoreReport {
    /// Of what.
    pub from: RestoredFrom,
    /// Who the new member is.
    pub identity: Identity,
    /// How many keys there are.
    pub keys: u64,
    /// The newest revision.
    pub revision: i64,
    /// A checksum of the history: the same for all members of the new cluster.
    pub hash: u32,
}

impl RestoredFrom {
    /// Whether copies of a majority were given, so that nothing that was acknowledged can be missing; or all that a snapshot held.
    pub fn is_complete(&self) -> bool {
        let RestoredFrom::Copies { found, voters, .. } = self else { return true };
        let members: SmallSet<NodeId> =
            found.iter().filter(|found| !found.without_log).map(|found| found.identity.member()).collect();
        // Learners, and members that were removed, have acknowledged nothing that others lack.
        members.iter().filter(|member| voters.contains(member)).count() > voters.len() / 2
    }
}

/// An error from a restore.
#[derive(Debug, thiserror::Error)]
pub enum RestoreFault {
    /// The new member is not among those of the new cluster.
    #[error(transparent)]
    Member(#[from] StartError),
    /// A copy cannot be used.
    #[error("{}{}", .0, advice(.0))]
    Copy(OpenError),
    /// A snapshot file cannot be used.
    #[error(transparent)]
    Snapshot(#[from] GoFileError),
    /// A snapshot file that holds a history which cannot have happened.
    #[error("{} cannot be what a cluster held: expected {expected}", .path.display())]
    Senseless {
        /// The file.
        path: PathBuf,
        /// What was not there.
        expected: String,
    },
    /// A copy of a data file cannot be used.
    #[error("cannot restore from {}: {}. Copy it again while the member is stopped, or use `snapshot save`", .0.display(), .1)]
    DataFile(PathBuf, Box<OpenError>),
    /// A snapshot among others.
    #[error("{} is a file: a snapshot is given alone, and of stopped members their folders are", .0.display())]
    Mixed(PathBuf),
    /// A copy that is none.
    #[error("{} holds no member of Quorate; give the folder that was its --data-dir", .0.display())]
    Nobody(PathBuf),
    /// Copies of several clusters.
    #[error("{} is of cluster {:x}, but {} is of cluster {:x}; give copies of one cluster", .0.copy.display(), .0.identity.cluster(), .1.copy.display(), .1.identity.cluster())]
    Clusters(Box<InputFolderSummary>, Box<InputFolderSummary>),
    /// Copies of two histories of one cluster.
    #[error("{} and {} are of two histories of one cluster, which was founded anew after disks were lost: the disk of member {} is {} as the first knows it, and {} as the second does; give copies of one history", .0.display(), .1.display(), .2.member, .2.here, .2.there)]
    Histories(PathBuf, PathBuf, BirthMismatch),
    /// An entry of the log is not understood.
    #[error("the log of {} cannot be applied: entry {position}: {why}", .copy.display())]
    Entry {
        /// The copy.
        copy: PathBuf,
        /// Which entry.
        position: Position,
        /// What is wrong with it.
        why: String,
    },
    /// Something is in the way of the new folder.
    #[error("{} is there already, and not empty; give a folder that does not exist yet as --data-dir", .0.display())]
    Exists(PathBuf),
    /// Another restore fills the new folder.
    #[error("another `quorate restore` is at work in {}; give each member a --data-dir of its own", .0.display())]
    Busy(PathBuf),
    /// The revisions cannot be raised by so much.
    #[error("the revision cannot be raised by {0}: there are no revisions that far")]
    Revisions(i64),
    /// The new folder cannot be written, or the copy cannot be read.
    #[error(transparent)]
    Data(#[from] DataError),
    /// What the copy holds makes no sense as a whole.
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
        source: std::io::Error,
    },
}

/// What to do about a copy that cannot be opened.
fn advice(error: &OpenError) -> &'static str {
    match error {
        OpenError::InUse { .. } => "; stop the member that runs there, then copy its folder",
        OpenError::Foreign { .. } => "; give folders of Quorate's members",
        OpenError::LogLeftOut { .. } => {
            ". Give the copy of its log folder that was made together with this one, too; or, if it is lost, --without-logs"
        }
        OpenError::Fault(_) | OpenError::Unknown { .. } | OpenError::Version { .. } => "",
        _ => {
            ". Was its member stopped while it was copied? A copy that is damaged can be left out, as long as those of a majority of the members \
             remain"
        }
    }
}

impl From<Fault> for RestoreFault {
    fn from(fault: Fault) -> RestoreFault {
        RestoreFault::Data(fault.into())
    }
}

/// Makes a member of a new cluster. The copies stay as they are.
pub fn restore(order: &RestoreOptions) -> Result<RestoreReport, RestoreFault> {
    // Before anything is copied: a wrong name is found at once.
    who_am_i(&order.member, &bootstrap(&order.member.initial_cluster, &order.member.initial_cluster_token))?;
    let scratch = RestoreStagingFolder::within(&order.member.data_dir)?;
    let RecoveredState { mut machine, origin, from } = match &order.copies[..] {
        [file] if file.is_file() => RecoveredState::of_snapshot(file, order.skip_hash_check, &scratch)?,
        copies => RecoveredState::of_copies(copies, order.without_logs, &scratch)?,
    };
    if let Some(by) = order.skip_revisions {
        machine.skip_revisions(by).map_err(|_| RestoreFault::Revisions(by))?;
    }
    while machine.sweep(SWEEP) {
        flush_if_much(&mut machine)?;
    }

    let bootstrap = bootstrap(&order.member.initial_cluster, &token(&order.member, &origin, order.skip_revisions));
    let me = who_am_i(&order.member, &bootstrap)?;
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
    fn of_copies(copies: &[PathBuf], without_logs: bool, scratch: &RestoreStagingFolder) -> Result<RecoveredState, RestoreFault> {
        if let Some(file) = copies.iter().find(|copy| copy.is_file()) {
            return Err(RestoreFault::Mixed(file.clone()));
        }
        let (found, taken, store) = furthest(copies, without_logs, scratch)?;
        let OpenedMemberFolder { recovered, log, mut machine, .. } = store;
        catch_up(&mut machine, &log.reader(), recovered.last, &found[taken].copy)?;
        let voters = machine.members().filter(|member| !member.is_learner).map(|member| NodeId(member.id)).collect();
        let InputFolderSummary { identity, last, .. } = found[taken];
        let origin = format!("cluster {:x} after entry {last}", identity.cluster());
        Ok(RecoveredState { machine, origin, from: RestoredFrom::Copies { found, taken, voters } })
    }

    fn of_snapshot(path: &Path, skip_hash_check: bool, scratch: &RestoreStagingFolder) -> Result<RecoveredState, RestoreFault> {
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
                return Err(RestoreFault::Senseless { path: path.to_owned(), expected: why.expected });
            }
            (None, made) => made?,
        };
        let digits: String = sha256.iter().map(|byte| format!("{byte:02x}")).collect();
        let from = RestoredFrom::Snapshot { path: path.to_owned() };
        Ok(RecoveredState { machine, origin: format!("a snapshot with the checksum {digits}"), from })
    }

    /// From a copy of a Quorate member's `member/snap/db`. As with Go etcd, that needs `--skip-hash-check`.
    fn of_data_file(path: &Path, skip_hash_check: bool, scratch: &RestoreStagingFolder) -> Result<RecoveredState, RestoreFault> {
        let sha256 = checksum(path, skip_hash_check)?;
        let loaded = duplicate_data_file(path, &scratch.path("0"))
            .map_err(|why| RestoreFault::DataFile(path.to_owned(), Box::new(why)))?;
        let machine = loaded.ok_or_else(|| RestoreFault::Nobody(path.to_owned()))?;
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
) -> Result<(Vec<InputFolderSummary>, usize, OpenedMemberFolder), RestoreFault> {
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
        let folders = folders.map_err(RestoreFault::Copy)?;
        let births = BirthsFile::read(&folders.data).map_err(RestoreFault::Copy)?.unwrap_or_default();
        let BlankOrKeyspaceFolder::Member(store) = open(folders).map_err(RestoreFault::Copy)? else {
            return Err(RestoreFault::Nobody(copy.clone()));
        };
        let this =
            InputFolderSummary { copy: copy.clone(), identity: store.identity, last: store.log.last(), births, without_log };
        if let Some(other) = found.iter().find(|other| other.identity.cluster() != this.identity.cluster()) {
            return Err(RestoreFault::Clusters(Box::new(this), Box::new(other.clone())));
        }
        for other in &found {
            let differ = |difference| RestoreFault::Histories(other.copy.clone(), copy.clone(), difference);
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
    let (taken, store) = best.ok_or_else(|| RestoreFault::Nobody(logs.first().cloned().unwrap_or_default()))?;
    Ok((found, taken, store))
}

/// Applies what the log holds and the data file does not yet.
fn catch_up(machine: &mut Machine, log: &storage::LogReader, last: u64, copy: &Path) -> Result<(), RestoreFault> {
    while machine.applied().index < last {
        let entries = log.read(machine.applied().index + 1, last, BATCH_BYTES)?;
        assert!(!entries.is_empty(), "a log that was opened holds all entries up to its last");
        for entry in entries {
            let position = entry.position;
            let unclear =
                |why: etcd_wire::Malformed| RestoreFault::Entry { copy: copy.to_owned(), position, why: why.to_string() };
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
fn token(member: &Config, origin: &str, skip: Option<i64>) -> String {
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
fn make<E: Into<RestoreFault>>(
    folder: &Path,
    identity: Identity,
    promise: Promise,
    mut next: impl FnMut() -> Result<Option<Bytes>, E>,
) -> Result<Result<Machine, ReceiveError>, RestoreFault> {
    let BlankOrKeyspaceFolder::Blank(blank) = open(Layout::current(folder).disk(Disk::private)).map_err(RestoreFault::Copy)?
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
