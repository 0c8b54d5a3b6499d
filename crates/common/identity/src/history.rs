//! The cluster, and the incarnation of it, that a member's data belongs to.

use crate::Stranger;
use consensus::DirIds;
use serde::{Deserialize, Serialize};

/// What a member knows about the origin of its data. Any part may be unknown.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct History {
    /// etcd's cluster id. It is derived from the configuration, so a second bootstrap has the same one.
    pub cluster: Option<u64>,
    /// The data directories of etcd's members. A member keeps its directory for life, so one difference separates two histories.
    pub dir_ids: DirIds,
    /// The data directories that [founded](crate::Founding) a ZooKeeper ensemble. A server may get a new directory under its
    /// old id, so differences prove nothing, and one common directory joins two histories.
    pub founders: DirIds,
    /// Known only under `quorate pod`.
    pub lineage: Option<Lineage>,
}

impl History {
    /// Fails if data of the two histories must not be mixed.
    pub fn compare(&self, other: &History) -> Result<(), Stranger> {
        if self.cluster.zip(other.cluster).is_some_and(|(own, theirs)| own != theirs) {
            return Err(Stranger::OtherCluster);
        }
        self.dir_ids.merge(&other.dir_ids).map_err(Stranger::Diverged)?;

        match self.lineage.zip(other.lineage) {
            Some((own, theirs)) if !own.is_compatible(theirs) => return Err(Stranger::OtherCluster),
            Some((own, theirs)) if own.id == theirs.id && own.id != 0 => return Ok(()),
            _ => {}
        }

        let has_common_founder = self.founders.iter().any(|(member, dir_id)| other.founders.get(member) == Some(dir_id));
        if self.is_founded() && other.is_founded() && !has_common_founder { Err(Stranger::OtherCluster) } else { Ok(()) }
    }

    pub fn is_founded(&self) -> bool {
        self.founders.iter().next().is_some()
    }
}

/// One bootstrap or recovery of a StatefulSet's cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Lineage {
    /// Random. Zero for a cluster that was started in another way.
    pub id: u64,
    /// The lineage from which a recovery continued.
    pub parent: Option<u64>,
    /// The parent's ancestors, latest first. Version 0.2.0 omits them.
    #[serde(default)]
    pub earlier: [Option<u64>; 3],
}

impl Lineage {
    pub fn new(id: u64) -> Lineage {
        Lineage { id, ..Lineage::default() }
    }

    /// The lineage after a recovery from this one.
    #[must_use]
    pub fn recovered_as(self, id: u64) -> Lineage {
        Lineage { id, parent: Some(self.id), earlier: [self.parent, self.earlier[0], self.earlier[1]] }
    }

    /// Whether an operator has abandoned `other` for this lineage.
    pub fn supersedes(self, other: Lineage) -> bool {
        self.ancestors().any(|id| id == other.id)
    }

    pub fn is_compatible(self, other: Lineage) -> bool {
        let is_unknown = self.id == 0 || other.id == 0;
        self.id == other.id || is_unknown && !self.supersedes(other) && !other.supersedes(self)
    }

    pub(crate) fn ancestors(self) -> impl Iterator<Item = u64> {
        [self.parent].into_iter().chain(self.earlier).flatten()
    }
}
