//! Identifies the cluster that a member's data belongs to, and the bootstrap or recovery from which
//! the data descends.

use crate::Stranger;
use consensus::{DirId, DirIds, NodeId};
use serde::{Deserialize, Serialize};

/// The key of the *standalone mark* among the founders. No server has this id.
pub(crate) const STANDALONE: NodeId = NodeId(u64::MAX);

/// What a member knows about the origin of its data. Any field may be unknown.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// etcd's cluster id. It is derived from the configuration, so a second bootstrap has the same
    /// one.
    pub cluster: Option<u64>,
    /// The directory ids of etcd's members. A member never changes its directory, so a single
    /// mismatch proves that two histories differ.
    pub dir_ids: DirIds,
    /// The directory ids of a ZooKeeper ensemble's [founders](crate::Founding). A server may get a
    /// new directory under its old server id, so a mismatch proves nothing. A single match proves
    /// that two histories are the same.
    pub founders: DirIds,
    /// The id of the bootstrap or recovery. Known only under `quorate pod`.
    pub lineage: Option<Lineage>,
}

impl History {
    /// Fails if there is evidence that the two histories differ.
    pub fn compare(&self, other: &History) -> Result<(), Stranger> {
        if self.cluster.zip(other.cluster).is_some_and(|(own, theirs)| own != theirs) {
            return Err(Stranger::OtherCluster);
        }
        self.dir_ids.merge(&other.dir_ids).map_err(Stranger::Diverged)?;

        match self.lineage.zip(other.lineage) {
            Some((own, theirs)) if !own.is_compatible(theirs) => {
                return Err(Stranger::OtherCluster);
            }
            Some((own, theirs)) if own.id == theirs.id && own.id != 0 => return Ok(()),
            _ => {}
        }

        // Unrelated standalone servers have the same mark, so it counts only for a server that has
        // nothing else.
        let counts = |member| member != STANDALONE || self.has_only_mark() || other.has_only_mark();
        let is_common =
            |(member, dir_id)| counts(member) && other.founders.get(member) == Some(dir_id);
        let has_common_founder = self.founders.iter().any(is_common);
        if self.is_founded() && other.is_founded() && !has_common_founder {
            Err(Stranger::OtherCluster)
        } else {
            Ok(())
        }
    }

    /// Whether the founders are known.
    pub fn is_founded(&self) -> bool {
        self.founders.iter().next().is_some()
    }

    /// Records that the data includes what a standalone server wrote in `epoch`. Older copies of
    /// that data get the same mark.
    pub fn mark_standalone(&mut self, epoch: u64) {
        if let Some(mark) = DirId::new(epoch.saturating_add(1)) {
            self.founders = self.founders.clone().with_dir_id(STANDALONE, mark);
        }
    }

    /// Whether this is the data of a standalone server that is not part of an ensemble yet.
    pub fn has_only_mark(&self) -> bool {
        self.founders.iter().map(|(member, _)| member).eq([STANDALONE])
    }

    /// Leaves the former ensemble if its `leader` was elected without this standalone data. Both
    /// may have used the same zxids, and either could overwrite the other. Returns whether the
    /// founders have changed.
    pub fn separate_from(&mut self, leader: &History) -> bool {
        let Some(mark) = self.founders.get(STANDALONE) else { return false };
        let is_former_ensemble =
            !self.has_only_mark() && leader.is_founded() && self.compare(leader).is_ok();
        let must_separate = is_former_ensemble && leader.founders.get(STANDALONE) != Some(mark);
        if must_separate {
            self.founders = DirIds::of(STANDALONE, mark);
        }
        must_separate
    }
}

/// Identifies one bootstrap or recovery of a StatefulSet's cluster, and its predecessors.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lineage {
    /// A random id, or 0 for a cluster that `quorate pod` did not bootstrap.
    pub id: u64,
    /// The id before the last recovery, if there was one.
    pub parent: Option<u64>,
    /// The ids before earlier recoveries, latest first. Version 0.2.0 omits them.
    #[serde(default)]
    pub earlier: [Option<u64>; 3],
}

impl Lineage {
    pub fn new(id: u64) -> Lineage {
        Lineage { id, ..Lineage::default() }
    }

    /// The lineage of a cluster that is recovered from this one, and gets the new `id`.
    #[must_use]
    pub fn recovered_as(self, id: u64) -> Lineage {
        Lineage {
            id,
            parent: Some(self.id),
            earlier: [self.parent, self.earlier[0], self.earlier[1]],
        }
    }

    /// Whether this lineage was recovered from `other`, directly or through other recoveries.
    pub fn supersedes(self, other: Lineage) -> bool {
        self.ancestors().any(|id| id == other.id)
    }

    /// Whether members with these lineages may be in one cluster. An id of 0 matches any other,
    /// unless a recovery lies between them.
    pub fn is_compatible(self, other: Lineage) -> bool {
        let is_unknown = self.id == 0 || other.id == 0;
        self.id == other.id || is_unknown && !self.supersedes(other) && !other.supersedes(self)
    }

    pub(crate) fn ancestors(self) -> impl Iterator<Item = u64> {
        [self.parent].into_iter().chain(self.earlier).flatten()
    }
}
