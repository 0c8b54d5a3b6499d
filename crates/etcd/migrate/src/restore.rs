//! Builds the data directory of a new cluster's member from a snapshot, or from the data
//! directories of another cluster's stopped members.
//!
//! ```text
//!   copies ── duplicate, open ──▶ pick the most recent log ── apply unapplied entries ──┐
//!   snapshot ── row by row (`GoFile`) ──────────────────────────────────────────────────┤
//!                                                                                       ▼
//!   data-dir ◀── rename ── data-dir/.restoring/new ◀── new members, new IDs ── data file, empty log
//! ```
//!
//! Given copies from a majority, the most recent log contains every acknowledged write, by the same
//! argument as the election restriction.
//!
//! All members of the new cluster must start from the same state. They cannot coordinate, so their
//! IDs are derived not only from the URLs and token, but also from the last entry of the old log or
//! the snapshot's checksum. A member that was restored from other data, or not restored at all, has
//! a different cluster ID and is rejected.
//!
//! For the same reason, the revision at which the cluster continues is not chosen here. The members
//! agree on it at their first start ([`PendingRestore`]).
//!
//! A separate WAL directory needs no special handling: the member moves its WAL there on first
//! start.

mod error;
mod report;
mod scratch;

pub use error::RestoreError;
pub use report::{InputDirSummary, RestoreReport, RestoredFrom};

use crate::backend::{GoFile, GoFileError, checksum};
use crate::initial_cluster::check_member;
use crate::replay::{BATCH_BYTES, catch_up, flush, flush_if_needed};
use bytes::Bytes;
use consensus::{HardState, NodeId, Position, StateMachine};
use etcd_storage::layout::Layout;
use etcd_storage::{
    CleaningGoal, DataError, DataFileOptions, DirIdsFile, Machine, MemberDirs, OpenError,
    OpenOutcome, OpenedMemberDir, PendingRestore, ReceiveError, duplicate, duplicate_data_file,
    duplicate_without_log, flush_and_clean, is_data_file, is_wal_dir, open_keyspace,
};
use etcd_wire::bootstrap::{Bootstrap, FIRST_TERM, MemberSpec, bootstrap};
use etcd_wire::url::Url;
use etcd_wire::version::{MAX_CLUSTER, storage_version};
use keyspace::Member;
use scratch::RestoreStagingDir;
use std::path::{Path, PathBuf};
use storage::{Disk, Identity, LogOptions};

/// Amount of compaction work between two checks of the flush threshold.
const SWEEP_BATCH: usize = 10_000;

#[derive(Debug)]
pub struct RestoreOptions {
    /// One snapshot file, or the data directories (and any separate WAL directories) of stopped
    /// members of one cluster.
    pub copies: Vec<PathBuf>,
    /// Whether to accept a snapshot with a missing or incorrect checksum.
    pub skip_hash_check: bool,
    /// Whether to accept copies whose separate WAL directory is lost. Such a copy lacks the
    /// member's most recent writes.
    pub without_logs: bool,
    /// The member to create.
    pub member: RestoreTarget,
    /// Amount to add to the revision. If set, the history is compacted at the new revision, and no
    /// further one is skipped.
    pub bump_revision: Option<i64>,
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
pub fn restore(options: &RestoreOptions) -> Result<RestoreReport, RestoreError> {
    // Fail fast on a wrong name, before copying anything.
    check_member(
        &options.member.initial_cluster,
        &options.member.name,
        &options.member.initial_advertise_peer_urls,
    )?;
    let scratch = RestoreStagingDir::create_in(&options.member.data_dir)?;
    let RecoveredState { source, origin, from } = match &options.copies[..] {
        [file] if is_data_file(file) => {
            RecoveredState::from_data_file(file, options.skip_hash_check, &scratch)?
        }
        [file] if file.is_file() => RecoveredState::from_snapshot(file, options.skip_hash_check)?,
        copies => RecoveredState::from_copies(copies, options.without_logs, &scratch)?,
    };

    let bootstrap = bootstrap(
        &options.member.initial_cluster,
        &token(&options.member, &origin, options.bump_revision),
    );
    let identity = Identity::of(bootstrap.cluster_id, bootstrap.ids[&options.member.name]);
    let base = Position::new(FIRST_TERM, bootstrap.entries.len() as u64);
    let mut restored = source.write(&scratch.output_dir(), identity, bootstrap.hard_state, base)?;

    if let Some(amount) = options.bump_revision {
        restored.bump_revision(amount).map_err(|_| RestoreError::RevisionOverflow(amount))?;
    }
    // Keep the version, so that the etcd that wrote the data can still take over the new cluster.
    let version = storage_version(restored.status().cluster_version.as_deref()).min(MAX_CLUSTER);
    sweep(&mut restored)?;
    restored.rebootstrap(
        base,
        members(&options.member.initial_cluster, &bootstrap),
        version.to_string(),
    );
    flush_and_clean(&mut restored, CleaningGoal::Complete)?;

    let status = restored.status();
    let hash = match restored.read(keyspace::Query::HashKv { revision: 0 }) {
        Ok(keyspace::KeyspaceResponse::HashKv(hash)) => hash.hash,
        other => panic!("expected a HashKv response, got {other:?}"),
    };
    if let Some(error) = restored.values().error() {
        return Err(error.into());
    }
    drop(restored);
    if options.bump_revision.is_none() {
        let disk = Layout::current(&scratch.output_dir()).disk(Disk::real);
        PendingRestore { revision: status.revision, is_by_go: false }.write(&disk)?;
    }
    scratch.finish()?;
    Ok(RestoreReport { from, identity, keys: status.keys, revision: status.revision, hash })
}

/// The state recovered from the old cluster.
struct RecoveredState {
    source: Source,
    /// Identifies the source data. Hashed into the new cluster's IDs.
    origin: String,
    from: RestoredFrom,
}

impl RecoveredState {
    fn from_copies(
        copies: &[PathBuf],
        without_logs: bool,
        scratch: &RestoreStagingDir,
    ) -> Result<RecoveredState, RestoreError> {
        if let Some(file) = copies.iter().find(|copy| copy.is_file()) {
            return Err(RestoreError::MixedInputs(file.clone()));
        }
        let (summaries, selected, store) = open_most_recent(copies, without_logs, scratch)?;
        let OpenedMemberDir { log, mut machine, .. } = store;
        catch_up(&mut machine, &log).map_err(|source| RestoreError::Replay {
            copy: summaries[selected].path.clone(),
            source,
        })?;
        let voters = machine
            .members()
            .filter(|member| !member.is_learner)
            .map(|member| NodeId(member.id))
            .collect();
        let InputDirSummary { identity, last, .. } = summaries[selected];
        let origin = format!("cluster {:x} after entry {last}", identity.cluster());
        Ok(RecoveredState {
            source: Source::Machine(Box::new(machine)),
            origin,
            from: RestoredFrom::Copies { summaries, selected, voters },
        })
    }

    fn from_snapshot(path: &Path, skip_hash_check: bool) -> Result<RecoveredState, RestoreError> {
        let source = Source::Snapshot(path.to_owned(), Box::new(GoFile::open(path)?));
        let sha256 = checksum(path, skip_hash_check)?;
        let hex: String = sha256.iter().map(|byte| format!("{byte:02x}")).collect();
        let from = RestoredFrom::Snapshot { path: path.to_owned() };
        Ok(RecoveredState { source, origin: format!("a snapshot with the checksum {hex}"), from })
    }

    /// Loads a copy of a Quorate member's `member/snap/db`. As with Go etcd, this requires
    /// `--skip-hash-check`.
    fn from_data_file(
        path: &Path,
        skip_hash_check: bool,
        scratch: &RestoreStagingDir,
    ) -> Result<RecoveredState, RestoreError> {
        if !skip_hash_check {
            return Err(GoFileError::MissingChecksum(path.to_owned()).into());
        }
        let sha256 = checksum(&etcd_storage::root_file(path), true)?;
        let loaded = duplicate_data_file(path, &scratch.path("0"))
            .map_err(|error| RestoreError::DataFile(path.to_owned(), Box::new(error)))?;
        let machine = loaded.ok_or_else(|| RestoreError::NoMember(path.to_owned()))?;
        Ok(RecoveredState {
            source: Source::Machine(Box::new(machine)),
            origin: format!("a data file with the checksum {sha256:02x?}"),
            from: RestoredFrom::DataFile,
        })
    }
}

fn open(dirs: impl Into<MemberDirs>) -> Result<OpenOutcome, OpenError> {
    open_keyspace(dirs, LogOptions::default(), DataFileOptions::default())
}

/// Opens all copies. Returns their summaries, and the index and open store of the one with the most
/// recent log.
fn open_most_recent(
    copies: &[PathBuf],
    without_logs: bool,
    scratch: &RestoreStagingDir,
) -> Result<(Vec<InputDirSummary>, usize, OpenedMemberDir), RestoreError> {
    let (logs, copies): (Vec<PathBuf>, Vec<PathBuf>) =
        copies.iter().cloned().partition(|copy| is_wal_dir(copy));
    let mut summaries: Vec<InputDirSummary> = Vec::new();
    let mut best: Option<(usize, OpenedMemberDir)> = None;
    for (index, copy) in copies.iter().enumerate() {
        let to = scratch.path(&index.to_string());
        let (dirs, without_log) = match duplicate(copy, &logs, &to) {
            Err(OpenError::WalCopyMissing { .. }) if without_logs => {
                scratch.remove(&index.to_string())?;
                (duplicate_without_log(copy, &to), true)
            }
            dirs => (dirs, false),
        };
        let dirs = dirs.map_err(RestoreError::Copy)?;
        let dir_ids = DirIdsFile::read(&dirs.data).map_err(RestoreError::Copy)?.unwrap_or_default();
        let OpenOutcome::Member(store) = open(dirs).map_err(RestoreError::Copy)? else {
            return Err(RestoreError::NoMember(copy.clone()));
        };
        let summary = InputDirSummary {
            path: copy.clone(),
            identity: store.identity,
            last: store.log.last(),
            dir_ids,
            without_log,
        };
        if let Some(other) =
            summaries.iter().find(|other| other.identity.cluster() != summary.identity.cluster())
        {
            return Err(RestoreError::ClusterMismatch(Box::new(summary), Box::new(other.clone())));
        }
        for other in &summaries {
            let diverged = |difference| {
                RestoreError::DivergedHistories(other.path.clone(), copy.clone(), difference)
            };
            other.dir_ids.merge(&summary.dir_ids).map_err(diverged)?;
        }
        let previous = best.as_ref().map(|&(previous, _)| previous);
        if previous.is_none_or(|previous| summaries[previous].last < summary.last) {
            best = Some((index, *store));
            if let Some(previous) = previous {
                scratch.remove(&previous.to_string())?;
            }
        } else {
            drop(store);
            scratch.remove(&index.to_string())?;
        }
        summaries.push(summary);
    }
    // The command line requires at least one path, but all of them may be WAL directories.
    let (selected, store) =
        best.ok_or_else(|| RestoreError::NoMember(logs.first().cloned().unwrap_or_default()))?;
    store.ensure_wal_complete().map_err(RestoreError::Copy)?;
    Ok((summaries, selected, store))
}

/// Builds the token from which, together with the URLs, the new IDs are derived. It covers every
/// input that affects the initial state.
fn token(member: &RestoreTarget, origin: &str, bump: Option<i64>) -> String {
    let bump_suffix = bump.map_or_else(
        || ", skipping revisions".to_owned(),
        |amount| format!(", {amount} revisions later"),
    );
    format!("{} restored from {origin}{bump_suffix}", member.initial_cluster_token)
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

/// Frees the compacted revisions.
fn sweep(machine: &mut Machine) -> Result<(), DataError> {
    while machine.sweep(SWEEP_BATCH) {
        flush_if_needed(machine)?;
    }
    Ok(())
}

/// The data of the old cluster.
enum Source {
    Snapshot(PathBuf, Box<GoFile>),
    Machine(Box<Machine>),
}

impl Source {
    /// Copies the data into a new member's directory, whose log starts after `base`. The caller must
    /// move the state machine to that position.
    fn write(
        self,
        dir: &Path,
        identity: Identity,
        hard_state: HardState,
        base: Position,
    ) -> Result<Machine, RestoreError> {
        let opened = open(Layout::current(dir).disk(Disk::real)).map_err(RestoreError::Copy)?;
        let OpenOutcome::Blank(blank) = opened else { panic!("a new directory must be blank") };
        let create = |chunks: &mut dyn Iterator<Item = Bytes>| {
            let options = DataFileOptions::default();
            let (machine, log) =
                blank.import_keyspace(identity, hard_state, chunks, base, options)?;
            log.close()?;
            Ok::<Machine, ReceiveError>(machine)
        };

        // A failed read ends the chunks early, so it is the cause of any other error.
        match self {
            Source::Snapshot(path, file) => {
                let mut failure = None;
                let created = create(&mut file.chunks(&mut failure)?);
                match (failure, created) {
                    (Some(error), _) => Err(error.into()),
                    (None, Err(ReceiveError::Restore(error))) => {
                        Err(RestoreError::InconsistentSnapshot { path, expected: error.expected })
                    }
                    (None, created) => Ok(created?),
                }
            }
            Source::Machine(mut old) => {
                sweep(&mut old)?;
                flush(&mut old)?;
                let mut stream = old.values().file().stream()?;
                let created =
                    create(&mut std::iter::from_fn(|| stream.next_chunk(BATCH_BYTES).ok()?));
                old.values().error().map_or_else(|| Ok(created?), |error| Err(error.into()))
            }
        }
    }
}
