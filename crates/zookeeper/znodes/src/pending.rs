//! An overlay of prepared but unapplied changes.
//!
//! The leader prepares a transaction before its predecessors commit, so it must account for their
//! effects (Java: `outstandingChanges` and `ChangeRecord`).

use crate::Acl;
use crate::digest::{self, StoredStat};
use crate::paths::PathSet;
use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use consensus::Position;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

/// A node as it will be after the prepared transactions are applied.
#[derive(Clone, Debug)]
pub(crate) struct PendingNode {
    pub(crate) path: Arc<str>,
    pub(crate) stat: StoredStat,
    pub(crate) children: u32,
    pub(crate) acl: Arc<[Acl]>,
    pub(crate) data_length: usize,
}

/// Changes that are prepared but not applied yet.
#[derive(Debug)]
pub(crate) struct PendingChanges {
    records: HashMap<Arc<str>, LatestPendingChange, FixedState>,
    /// Pending paths indexed by owner, so that closing a session does not scan other sessions'
    /// nodes.
    owned: BTreeMap<i64, PathSet>,
    /// The paths changed by each transaction, in log order.
    order: VecDeque<(Position, Arc<str>)>,
    /// The last pending position and the tree digest after it. `None` if nothing is pending.
    last_digest: Option<(Position, u64)>,
    /// Rollback state for the multi that is being prepared.
    undo: Option<UndoRecord>,
}

#[derive(Clone, Debug)]
struct LatestPendingChange {
    position: Position,
    /// `None` for a pending deletion.
    state: Option<Box<PendingNode>>,
}

#[derive(Debug)]
struct UndoRecord {
    order: usize,
    last_digest: Option<(Position, u64)>,
    records: Vec<(Arc<str>, Option<LatestPendingChange>)>,
}

impl PendingChanges {
    pub(crate) fn new(seed: u64) -> PendingChanges {
        let records = HashMap::with_hasher(FixedState::with_seed(seed));
        PendingChanges {
            records,
            owned: BTreeMap::new(),
            order: VecDeque::new(),
            last_digest: None,
            undo: None,
        }
    }

    /// Returns a node's pending state: `None` if it has no pending change, `Some(None)` if it will
    /// be deleted.
    pub(crate) fn get(&self, path: &str) -> Option<Option<&PendingNode>> {
        self.records
            .get(if path.is_empty() { "/" } else { path })
            .map(|record| record.state.as_deref())
    }

    /// The tree digest after all pending changes.
    pub(crate) fn digest(&self) -> Option<u64> {
        self.last_digest.map(|(_, digest)| digest)
    }

    /// Records that the transaction at `position` changes a node from `before` to `after`. `digest`
    /// is the tree digest before the change.
    pub(crate) fn stage(
        &mut self,
        position: Position,
        path: Arc<str>,
        before: Option<&StoredStat>,
        after: Option<PendingNode>,
        digest: u64,
    ) {
        let mut digest = digest;
        if digest::includes(&path) {
            digest = digest.wrapping_sub(before.map_or(0, StoredStat::digest));
            digest = digest.wrapping_add(after.as_ref().map_or(0, |after| after.stat.digest()));
        }
        self.last_digest = Some((position, digest));
        self.order.push_back((position, path.clone()));
        let previous = self
            .put(path.clone(), Some(LatestPendingChange { position, state: after.map(Box::new) }));
        if let Some(undo) = &mut self.undo {
            undo.records.push((path, previous));
        }
    }

    /// Paths of the pending nodes owned by `owner`.
    pub(crate) fn owned_by(&self, owner: i64) -> impl Iterator<Item = &Arc<str>> {
        self.owned.get(&owner).into_iter().flatten()
    }

    /// Encoded size of the pending paths owned by `owner`.
    pub(crate) fn owned_bytes(&self, owner: i64) -> usize {
        self.owned.get(&owner).map_or(0, PathSet::bytes)
    }

    /// Starts recording rollback state for a multi.
    pub(crate) fn begin_multi(&mut self) {
        assert!(self.undo.is_none(), "nested multi");
        self.undo = Some(UndoRecord {
            order: self.order.len(),
            last_digest: self.last_digest,
            records: Vec::new(),
        });
    }

    /// Keeps the changes of a successful multi.
    pub(crate) fn commit_multi(&mut self) {
        self.undo = None;
    }

    /// Discards the changes of a failed multi (Java: `rollbackPendingChanges`).
    pub(crate) fn undo(&mut self) {
        let Some(undo) = self.undo.take() else { return };
        for (path, previous) in undo.records.into_iter().rev() {
            self.put(path, previous);
        }
        self.order.truncate(undo.order);
        self.last_digest = undo.last_digest;
    }

    /// Drops the changes up to `position`, which the tree has now applied.
    pub(crate) fn applied(&mut self, position: Position) {
        while let Some((first, _)) = self.order.front()
            && *first <= position
        {
            let (first, path) = self.order.pop_front().expect("queue is not empty");
            if self.records.get(&path).is_some_and(|record| record.position == first) {
                self.put(path, None);
            }
        }
        if self.last_digest.is_some_and(|(last, _)| last <= position) {
            self.last_digest = None;
        }
    }

    /// Discards all pending changes.
    pub(crate) fn clear(&mut self) {
        self.records.clear();
        self.owned.clear();
        self.order.clear();
        self.last_digest = None;
        self.undo = None;
    }

    fn put(
        &mut self,
        path: Arc<str>,
        record: Option<LatestPendingChange>,
    ) -> Option<LatestPendingChange> {
        let owner = record.as_ref().and_then(LatestPendingChange::owner);
        let previous = match record {
            Some(record) => self.records.insert(path.clone(), record),
            None => self.records.remove(&path),
        };
        if let Some(before) = previous.as_ref().and_then(LatestPendingChange::owner)
            && let Some(paths) = self.owned.get_mut(&before)
        {
            paths.remove(&path);
            if paths.is_empty() {
                self.owned.remove(&before);
            }
        }
        if let Some(owner) = owner {
            self.owned.entry(owner).or_default().insert(path);
        }
        previous
    }
}

impl LatestPendingChange {
    fn owner(&self) -> Option<i64> {
        self.state.as_ref().map(|node| node.stat.owner).filter(|&owner| owner != 0)
    }
}
