//! Recovers from quorum loss using one surviving member: `--force-new-cluster` and
//! `quorate recover`.
//!
//! ```text
//!   log   … applied … committed … last │ empty │ remove m2 │ remove m3 │
//!         └─ moved into the data file ─────────┘└─ the new log ────────┘
//! ```
//!
//! The member keeps its ID, its cluster ID and the effect of its whole log, which includes every
//! write that it helped to commit. It gets a new data directory ID ([`consensus::DirIds`]), so if
//! the other members return, they detect the diverged history and stop.
//!
//! The data file then skips the revisions of the lost writes. No log reproduces that, so the log
//! before it is discarded: later members and the backup archive start from a snapshot. A sole
//! member on a copy of its directory takes only this step.

mod quorum;
mod summary;

pub use quorum::running_quorum;
pub use summary::{StoppedMemberSummary, describe};

use crate::offline::{self, Access, OpenStoppedMemberError};
use crate::replay::{self, ReplayError};
use bytes::Bytes;
use consensus::{
    Append, DirId, Entry, EntryKind, HardState, Persist, Position, SmallMap, StateMachine, Ticket,
};
use etcd_storage::layout::Layout;
use etcd_storage::{DirIdsFile, MembershipFile, OpenError, OpenedMemberDir};
use etcd_wire::conf_change::ConfChange;
use keyspace::{Member, MemberChange};
use runtime::clock::random_u64;
use std::fs;
use std::path::Path;
use std::time::SystemTime;
use storage::{Disk, DiskError, Identity};

/// The file that keeps a member stopped after its cluster has continued without it.
pub const SUPERSEDED_MARKER: &str = "superseded";

/// Maximum size of one WAL read.
const READ_BYTES: usize = 1 << 20;

/// An error from recovering a cluster from one member.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(transparent)]
    Stopped(#[from] OpenStoppedMemberError),
    /// The member was removed, or has not received the membership yet.
    #[error("cannot recover from {0}: according to its log, it is not a member of the cluster")]
    NotAMember(Identity),
    /// A recovery would split the cluster.
    #[error(
        "the cluster still has a quorum (running: {0}), and a recovery would split it. Start this \
         member normally, or stop the others first. If only a proxy accepts connections on their \
         TLS ports, start this member with --force-new-cluster instead. To make a separate cluster \
         from a copy, use `quorate restore`"
    )]
    HasQuorum(String),
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Reading or writing the WAL failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// A WAL entry cannot be decoded.
    #[error("{0}")]
    InvalidEntry(String),
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The HTTP client for the quorum check could not be created.
    #[error("cannot check for a running quorum: {0}")]
    Probe(std::io::Error),
}

/// Summarizes a stopped member without changing its files.
pub fn inspect_last_member(
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> Result<StoppedMemberSummary, RecoverError> {
    let (summary, _, _) = open(data_dir, wal_dir, Access::Inspect)?;
    Ok(summary)
}

/// Durably makes a stopped member the only member of its cluster.
pub fn recover_last_member(
    data_dir: &Path,
    wal_dir: Option<&Path>,
) -> Result<StoppedMemberSummary, RecoverError> {
    let (summary, mut store, disk) = open(data_dir, wal_dir, Access::Modify)?;
    if let Some(running) = quorum::running_quorum_offline(&summary).map_err(RecoverError::Probe)? {
        return Err(RecoverError::HasQuorum(running));
    }
    remove_other_members(&summary, &mut store, &disk, data_dir)?;
    store.log.close()?;
    Ok(summary)
}

fn open(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    access: Access,
) -> Result<(StoppedMemberSummary, OpenedMemberDir, Disk), RecoverError> {
    let wal_modified = wal_modified(wal_dir.unwrap_or(data_dir));
    let (store, disk) = offline::open(data_dir, wal_dir, access)?;
    let summary = summarize(&store)?;
    Ok((StoppedMemberSummary { wal_modified, ..summary }, store, disk))
}

fn wal_modified(dir: &Path) -> Option<SystemTime> {
    let segments = fs::read_dir(Layout::of(dir).path("log")).ok()?;
    segments.flatten().filter_map(|segment| segment.metadata().ok()?.modified().ok()).max()
}

/// Summarizes the member, using the membership at the end of its log, including uncommitted
/// changes.
pub fn summarize(store: &OpenedMemberDir) -> Result<StoppedMemberSummary, RecoverError> {
    let mut members: SmallMap<u64, Member> =
        store.machine.members().map(|member| (member.id, member.clone())).collect();
    let committed = store.recovered.hard_state.committed.max(store.machine.applied().index);
    let mut last_change = 0;
    for_each_unapplied_change(store, |index, change| {
        last_change = index;
        match change {
            MemberChange::Add(member) | MemberChange::AddLearner { member, .. } => {
                members.get_or_insert_with(member.id, || member);
            }
            MemberChange::Remove { id } => {
                members.remove(&id);
            }
            MemberChange::Promote { id } => {
                if let Some(member) = members.get_mut(&id) {
                    member.is_learner = false;
                }
            }
            MemberChange::Update { id, peer_urls, .. } => {
                if let Some(member) = members.get_mut(&id) {
                    member.peer_urls = peer_urls;
                }
            }
        }
    })?;
    let identity = store.identity;
    let member = members.remove(&identity.member().0).ok_or(RecoverError::NotAMember(identity))?;
    Ok(StoppedMemberSummary {
        identity,
        member,
        others: members.into_values().collect(),
        last: store.log.last(),
        committed,
        is_membership_committed: last_change <= committed,
        wal_modified: None,
    })
}

/// Visits the membership changes that have not been applied yet.
fn for_each_unapplied_change(
    store: &OpenedMemberDir,
    mut visit: impl FnMut(u64, MemberChange),
) -> Result<(), RecoverError> {
    let reader = store.log.reader();
    let last = store.recovered.last;
    let mut next = store.machine.applied().index + 1;
    while next <= last {
        let entries = reader.read(next, last, READ_BYTES)?;
        assert!(!entries.is_empty(), "an open log has no gaps");
        next += entries.len() as u64;
        for entry in entries.into_iter().filter(|entry| entry.kind == EntryKind::Configuration) {
            let invalid = |error| {
                RecoverError::InvalidEntry(format!(
                    "cannot decode WAL entry {}: {error}",
                    entry.position
                ))
            };
            if let (_, Some(change)) = ConfChange::decode(&entry.data).map_err(invalid)? {
                visit(entry.position.index, change);
            }
        }
    }
    Ok(())
}

/// Skips the revisions that clients may have seen, and removes all other members. Safe to repeat
/// after a crash.
pub fn remove_other_members(
    summary: &StoppedMemberSummary,
    store: &mut OpenedMemberDir,
    disk: &Disk,
    data_dir: &Path,
) -> Result<(), RecoverError> {
    store.ensure_wal_complete()?;
    let member_id = summary.identity.member();
    etcd_storage::ensure_no_data_repair(disk)?;
    let new_dir_id = || DirId::new(random_u64()).expect("the random ID is nonzero");
    // Change the data directory ID first, so that the old peers are rejected even if a later step
    // fails. Keep their IDs, so that two independently recovered members detect that they have
    // diverged.
    let (file, dir_ids) = DirIdsFile::open(disk, member_id, new_dir_id())?;
    file.save(&dir_ids.with_dir_id(member_id, new_dir_id()))?;

    // This comes first, so that a member whose recovery was interrupted has no quorum.
    let after = skip_lost_revisions(store)?;
    // If this fails on a copy, its start only skips revisions again.
    let _ = etcd_storage::mark_original(data_dir);

    let promote = summary.member.is_learner.then_some(MemberChange::Promote { id: member_id.0 });
    let changes = promote
        .into_iter()
        .chain(summary.others.iter().map(|other| MemberChange::Remove { id: other.id }));
    let entries: Vec<Entry> = (after.index + 1..)
        .zip(changes)
        .map(|(index, change)| {
            let data = ConfChange { id: 0, change }.encode();
            Entry {
                position: Position::new(after.epoch, index),
                kind: EntryKind::Configuration,
                data,
            }
        })
        .collect();
    let last = entries.last().map_or(after.index, |last| last.position.index);
    let hard_state = store.log.hard_state();
    let mut persist = |persist| {
        store.log.write(&[persist])?;
        store.log.sync()
    };
    let append = (!entries.is_empty()).then_some(Append { after, entries });
    persist(Persist { ticket: Ticket(0), hard_state: Some(hard_state), append })?;
    // The entries must be durable before they are marked as committed.
    persist(Persist {
        ticket: Ticket(0),
        hard_state: Some(HardState { committed: last, ..hard_state }),
        append: None,
    })?;
    store.recovered = store.log.metadata();

    // The operator has chosen this data after all. If a marker stays, the next start names it.
    let _ = disk.remove(SUPERSEDED_MARKER);
    let _ = disk.remove(etcd_storage::layout::DIVERGED_MARKER);

    // A repair must not wait for the removed members.
    let mut removed = MembershipFile::read(disk).unwrap_or_default().removed;
    removed.extend(summary.others.iter().map(|other| other.id));
    let members = vec![Member { is_learner: false, ..summary.member.clone() }];
    Ok(MembershipFile { position: store.log.last(), members, removed }.update(disk)?)
}

/// Skips the revisions that the original of a copied directory may have used, if this is the
/// cluster's only member. Returns whether it is. Safe to repeat after a crash.
///
/// The data directory ID stays. If the original has gained members since, a new one would make them
/// stop as superseded.
pub fn continue_on_copy(store: &mut OpenedMemberDir) -> Result<bool, RecoverError> {
    // A member that awaits a repair has peers.
    if store.awaited_snapshot.is_some() || store.recovered.lost.is_some() {
        return Ok(false);
    }
    match summarize(store) {
        Ok(summary) if summary.is_only_member() => {}
        Ok(_) | Err(RecoverError::NotAMember(_)) => return Ok(false),
        Err(error) => return Err(error),
    }

    skip_lost_revisions(store)?;
    store.recovered = store.log.metadata();
    Ok(true)
}

/// Moves the whole log into the data file, and skips revisions there. Returns the new start of the
/// log.
fn skip_lost_revisions(store: &mut OpenedMemberDir) -> Result<Position, RecoverError> {
    // The lost history may have used this term too.
    let epoch = store.recovered.hard_state.epoch + 1;
    let hard_state =
        HardState { epoch, vote: Some(store.identity.member()), ..store.recovered.hard_state };

    // The result needs a position of its own, or a backup archive that ends at the last entry would
    // continue from there.
    let after = store.log.last();
    let position = Position::new(epoch, after.index + 1);
    let append = Append {
        after,
        entries: vec![Entry { position, kind: EntryKind::Command, data: Bytes::new() }],
    };
    store.log.write(&[Persist {
        ticket: Ticket(0),
        hard_state: Some(hard_state),
        append: Some(append),
    }])?;
    store.log.sync()?;

    // The summary counts every learner in the log as a member.
    store.machine.set_learners_max(usize::MAX);
    replay::catch_up(&mut store.machine, &store.log)?;
    replay::skip_revisions(&mut store.machine).map_err(ReplayError::from)?;
    store.log.reset_to(position)?;
    Ok(position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_storage::{DataFileOptions, OpenOutcome, open_keyspace};
    use etcd_wire::bootstrap::{MemberSpec, bootstrap};
    use etcd_wire::url::Url;
    use storage::LogOptions;

    #[test]
    fn interrupted_recovery_can_be_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::real(dir.path());
        let spec = |number| MemberSpec {
            name: format!("m{number}"),
            peer_urls: vec![Url::parse(&format!("http://127.0.0.{number}:2380")).unwrap()],
        };
        let bootstrapped = bootstrap(&[spec(1), spec(2), spec(3)], "token");
        let identity = Identity::of(bootstrapped.cluster_id, bootstrapped.ids["m2"]);
        let before = bootstrapped.hard_state;
        let opened = open_keyspace(disk.clone(), LogOptions::default(), DataFileOptions::default());
        let Ok(OpenOutcome::Blank(blank)) = opened else { panic!("expected a blank directory") };
        let mut store = blank
            .create_keyspace(identity, before, bootstrapped.entries, DataFileOptions::default())
            .unwrap();
        assert_eq!(summarize(&store).unwrap().others.len(), 2);
        remove_other_members(&summarize(&store).unwrap(), &mut store, &disk, dir.path()).unwrap();
        assert!(summarize(&store).unwrap().is_only_member());
        let first_revision = store.machine.revision();
        assert!(first_revision > 1 && store.recovered.base.index > before.committed);

        // Simulate a crash before the commit index was written.
        let hard_state =
            HardState { committed: store.recovered.base.index, ..store.recovered.hard_state };
        store
            .log
            .write(&[Persist { ticket: Ticket(0), hard_state: Some(hard_state), append: None }])
            .unwrap();
        store.recovered = store.log.metadata();
        let summary = summarize(&store).unwrap();
        assert!(
            summary.others.is_empty() && !summary.is_only_member(),
            "the removals are not committed yet"
        );
        remove_other_members(&summarize(&store).unwrap(), &mut store, &disk, dir.path()).unwrap();
        assert_eq!(store.recovered.hard_state.committed, store.recovered.last);
        assert!(store.machine.revision() > first_revision);
        assert!(summarize(&store).unwrap().is_only_member());
    }
}
