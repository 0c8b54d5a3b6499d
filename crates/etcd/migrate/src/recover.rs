//! Recovers from quorum loss using one surviving member: `--force-new-cluster` and `quorate recover`.
//!
//! ```text
//!   log   … applied … committed … last │ remove m2 │ remove m3 │
//!                                       └─ appended by recovery, which then commits the whole log
//! ```
//!
//! The member keeps its ID, its cluster ID and its whole log, which includes every write that it helped to commit. It gets a new
//! data directory ID ([`consensus::DirIds`]), so if the other members return, both sides detect the diverged history and reject
//! each other.

mod quorum;
mod summary;

pub use quorum::running_quorum;
pub use summary::{StoppedMemberSummary, describe};

use crate::offline::{self, OpenStoppedMemberError};
use consensus::{Append, Birth, Entry, EntryKind, Persist, Position, Promise, SmallMap, StateMachine, Ticket};
use etcd_storage::layout::Layout;
use etcd_storage::{BirthsFile, OpenError, OpenedMemberFolder};
use etcd_wire::conf_change::ConfChange;
use keyspace::{Member, MemberChange};
use runtime::clock::unforeseen;
use std::fs;
use std::path::Path;
use std::time::SystemTime;
use storage::{Disk, Fault, Identity};

/// Maximum size of one WAL read.
const READ_BYTES: usize = 1 << 20;

/// An error from recovering a cluster from one member.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(transparent)]
    Stopped(#[from] OpenStoppedMemberError),
    /// The member was removed, or has not received the membership yet.
    #[error("cannot recover from {0}: according to its log, it is not a member of the cluster")]
    Stranger(Identity),
    /// A recovery would split the cluster.
    #[error(
        "the cluster still has a quorum (running: {0}), and a recovery would split it. Start this member normally, or stop the others first. \
         To make a separate cluster from a copy, use `quorate restore`"
    )]
    HasQuorum(String),
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Reading or writing the WAL failed.
    #[error(transparent)]
    Disk(#[from] Fault),
    /// A WAL entry cannot be decoded.
    #[error("{0}")]
    InvalidEntry(String),
    /// The HTTP client for the quorum check could not be created.
    #[error("cannot check for a running quorum: {0}")]
    Probe(std::io::Error),
}

/// Summarizes a stopped member without recovering it.
pub fn look_at_last_member(data_dir: &Path, wal_dir: Option<&Path>) -> Result<StoppedMemberSummary, RecoverError> {
    let (found, _, _) = open(data_dir, wal_dir)?;
    Ok(found)
}

/// Durably makes a stopped member the only member of its cluster.
pub fn recover_last_member(data_dir: &Path, wal_dir: Option<&Path>) -> Result<StoppedMemberSummary, RecoverError> {
    let (found, mut store, disk) = open(data_dir, wal_dir)?;
    if let Some(running) = quorum::running_quorum_offline(&found).map_err(RecoverError::Probe)? {
        return Err(RecoverError::HasQuorum(running));
    }
    write(&found, &mut store, &disk)?;
    store.log.close()?;
    Ok(found)
}

fn open(data_dir: &Path, wal_dir: Option<&Path>) -> Result<(StoppedMemberSummary, OpenedMemberFolder, Disk), RecoverError> {
    let written = written(wal_dir.unwrap_or(data_dir));
    let (store, disk) = offline::open(data_dir, wal_dir)?;
    let found = look(&store)?;
    Ok((StoppedMemberSummary { written, ..found }, store, disk))
}

fn written(folder: &Path) -> Option<SystemTime> {
    let segments = fs::read_dir(Layout::of(folder).path("log")).ok()?;
    segments.flatten().filter_map(|segment| segment.metadata().ok()?.modified().ok()).max()
}

/// Summarizes the member, using the membership at the end of its log, including uncommitted changes.
pub fn look(store: &OpenedMemberFolder) -> Result<StoppedMemberSummary, RecoverError> {
    let mut members: SmallMap<u64, Member> = store.machine.members().map(|member| (member.id, member.clone())).collect();
    let committed = store.recovered.promise.committed.max(store.machine.applied().index);
    let mut last_change = 0;
    each_change(store, |index, change| {
        last_change = index;
        match change {
            MemberChange::Add(member) => {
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
    let member = members.remove(&identity.member().0).ok_or(RecoverError::Stranger(identity))?;
    Ok(StoppedMemberSummary {
        identity,
        member,
        others: members.into_values().collect(),
        last: store.log.last(),
        committed,
        is_settled: last_change <= committed,
        written: None,
    })
}

/// Visits the membership changes that have not been applied yet.
fn each_change(store: &OpenedMemberFolder, mut take: impl FnMut(u64, MemberChange)) -> Result<(), RecoverError> {
    let (reader, last) = (store.log.reader(), store.recovered.last);
    let mut next = store.machine.applied().index + 1;
    while next <= last {
        let entries = reader.read(next, last, READ_BYTES)?;
        assert!(!entries.is_empty(), "an open log has no gaps");
        next += entries.len() as u64;
        for entry in entries.into_iter().filter(|entry| entry.kind == EntryKind::Configuration) {
            let unclear =
                |why| RecoverError::InvalidEntry(format!("cannot decode WAL entry {}: {why}", entry.position));
            if let (_, Some(change)) = ConfChange::decode(&entry.data).map_err(unclear)? {
                take(entry.position.index, change);
            }
        }
    }
    Ok(())
}

/// Removes all other members. Safe to repeat after a crash.
pub fn write(found: &StoppedMemberSummary, store: &mut OpenedMemberFolder, disk: &Disk) -> Result<(), OpenError> {
    let me = found.identity.member();
    let birth = || Birth::new(unforeseen()).expect("the random ID is nonzero");
    // Change the data directory ID first, so that the old peers are rejected even if a later step fails. Keep their IDs, so that
    // two independently recovered members detect that they have diverged.
    let (file, births) = BirthsFile::open(disk, me, birth())?;
    file.keep(&births.reborn(me, birth()))?;

    let after = found.last;
    // The old peers may have used this term too, but in a separate history.
    let epoch = store.recovered.promise.epoch + 1;
    let promote = found.member.is_learner.then_some(MemberChange::Promote { id: me.0 });
    let changes = promote.into_iter().chain(found.others.iter().map(|other| MemberChange::Remove { id: other.id }));
    let entries: Vec<Entry> = (after.index + 1..)
        .zip(changes)
        .map(|(index, change)| {
            let data = ConfChange { id: 0, change }.encode();
            Entry { position: Position::new(epoch, index), kind: EntryKind::Configuration, data }
        })
        .collect();
    let last = entries.last().map_or(after.index, |last| last.position.index);
    let promise = Promise { epoch, vote: Some(me), ..store.recovered.promise };
    let mut persist = |persist| {
        store.log.write(&[persist])?;
        store.log.sync()
    };
    let append = (!entries.is_empty()).then_some(Append { after, entries });
    persist(Persist { ticket: Ticket(0), promise: Some(promise), append })?;
    // The entries must be durable before they are marked as committed.
    persist(Persist { ticket: Ticket(0), promise: Some(Promise { committed: last, ..promise }), append: None })?;
    store.recovered = store.log.contents();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_storage::{BlankOrKeyspaceFolder, DataFileCacheSizes, open_keyspace};
    use etcd_wire::bootstrap::{MemberSpec, bootstrap};
    use etcd_wire::url::Url;
    use storage::LogOptions;

    #[test]
    fn what_a_crash_interrupted_is_done_again() {
        let folder = tempfile::tempdir().unwrap();
        let disk = Disk::real(folder.path());
        let spec = |number| MemberSpec {
            name: format!("m{number}"),
            peer_urls: vec![Url::parse(&format!("http://127.0.0.{number}:2380")).unwrap()],
        };
        let founded = bootstrap(&[spec(1), spec(2), spec(3)], "token");
        let (identity, before) = (Identity::of(founded.cluster_id, founded.ids["m2"]), founded.promise);
        let opened = open_keyspace(disk.clone(), LogOptions::default(), DataFileCacheSizes::default());
        let Ok(BlankOrKeyspaceFolder::Blank(blank)) = opened else { panic!("expected a blank directory") };
        let mut store = blank.create_keyspace(identity, before, founded.entries, DataFileCacheSizes::default()).unwrap();
        assert_eq!(look(&store).unwrap().others.len(), 2);
        write(&look(&store).unwrap(), &mut store, &disk).unwrap();
        assert!(look(&store).unwrap().is_alone());

        // Simulate a crash before the commit index was written.
        let promise = Promise { committed: before.committed, ..store.recovered.promise };
        store.log.write(&[Persist { ticket: Ticket(0), promise: Some(promise), append: None }]).unwrap();
        store.recovered = store.log.contents();
        let found = look(&store).unwrap();
        assert!(found.others.is_empty() && !found.is_alone(), "the removals are not committed yet");
        write(&look(&store).unwrap(), &mut store, &disk).unwrap();
        assert_eq!(store.recovered.promise.committed, store.recovered.last);
        assert!(look(&store).unwrap().is_alone());
    }
}
