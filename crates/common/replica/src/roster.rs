//! A replicated membership with addresses, and the rules for changing it.
//!
//! A member starts as a learner, so an addition never changes a quorum. A removed id is never used
//! again, because its earlier votes and acknowledgements would count for the new member. Every
//! change is idempotent.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use consensus::{Configuration, DirId, DirIds, NodeId, Position};
use core::fmt;
use serde::{Deserialize, Serialize};

/// The members of a cluster. The field names are a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Roster {
    /// The index of the last change, which is committed. 0 for the initial members.
    pub index: u64,
    /// The term of the last change.
    pub term: u64,
    /// The address of each voter and learner.
    pub addresses: BTreeMap<u64, String>,
    pub voters: BTreeSet<u64>,
    pub removed: BTreeSet<u64>,
    /// The data directory with which each later voter was promoted. No other may vote under its id.
    pub dir_ids: BTreeMap<u64, u64>,
}

/// A change of one member. The names are a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RosterChange {
    AddLearner { id: u64, address: String },
    Promote { id: u64, dir_id: Option<u64> },
    Remove { id: u64 },
    // The member has moved already. This only frees its previous address.
    Move { id: u64, address: String },
}

/// Why a change is invalid. Each variant names a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RosterError {
    Unknown(u64),
    Removed(u64),
    IdInUse(u64),
    AddressInUse(u64),
    LastVoter(u64),
}

impl Roster {
    /// The initial members, which all vote.
    pub fn new(addresses: BTreeMap<u64, String>) -> Roster {
        let voters = addresses.keys().copied().collect();
        Roster {
            index: 0,
            term: 0,
            voters,
            addresses,
            removed: BTreeSet::new(),
            dir_ids: BTreeMap::new(),
        }
    }

    /// Applies a committed change, unless it was checked against another roster than this one.
    /// Returns whether it did.
    pub fn apply(&mut self, position: Position, checked_index: u64, change: &RosterChange) -> bool {
        if checked_index != self.index {
            return false;
        }
        let Ok(next) = self.after(change) else { return false };
        *self = Roster { index: position.index, term: position.epoch, ..next };
        true
    }

    /// The members after `change`. They equal `self` if the change has been made already.
    pub fn after(&self, change: &RosterChange) -> Result<Roster, RosterError> {
        let mut next = self.clone();
        match *change {
            RosterChange::AddLearner { id, .. } | RosterChange::Promote { id, .. }
                if self.removed.contains(&id) =>
            {
                return Err(RosterError::Removed(id));
            }
            RosterChange::AddLearner { id, ref address } => {
                if let Some((&owner, _)) =
                    self.addresses.iter().find(|&(&owner, used)| owner != id && used == address)
                {
                    return Err(RosterError::AddressInUse(owner));
                }
                if next
                    .addresses
                    .insert(id, address.clone())
                    .is_some_and(|previous| previous != *address)
                {
                    return Err(RosterError::IdInUse(id));
                }
            }

            // A repeated removal succeeds, so this arm precedes the check for unknown members.
            RosterChange::Remove { id } if self.removed.contains(&id) => {}
            RosterChange::Promote { id, .. }
            | RosterChange::Remove { id }
            | RosterChange::Move { id, .. }
                if !self.addresses.contains_key(&id) =>
            {
                return Err(RosterError::Unknown(id));
            }

            RosterChange::Move { id, ref address } => {
                drop(next.addresses.insert(id, address.clone()))
            }
            RosterChange::Promote { id, dir_id } => {
                if next.voters.insert(id) {
                    next.dir_ids.extend(dir_id.map(|dir_id| (id, dir_id)));
                }
            }
            RosterChange::Remove { id } => {
                next.addresses.remove(&id);
                next.voters.remove(&id);
                next.dir_ids.remove(&id);
                next.removed.insert(id);
                if next.voters.is_empty() {
                    return Err(RosterError::LastVoter(id));
                }
            }
        }
        Ok(next)
    }

    /// The changes that make `survivor` the only member, after the loss of a majority.
    pub fn recovery(&self, survivor: u64) -> impl Iterator<Item = RosterChange> {
        let promotion = (!self.voters.contains(&survivor))
            .then_some(RosterChange::Promote { id: survivor, dir_id: None });
        let others = self.addresses.keys().filter(move |&&id| id != survivor);
        promotion.into_iter().chain(others.map(|&id| RosterChange::Remove { id }))
    }

    /// Whether a recovery of `survivor` would split a cluster that can continue: it has a quorum
    /// with these `running` peers.
    pub fn needs_no_recovery(&self, survivor: u64, running: &BTreeSet<u64>) -> bool {
        let has_running_voter = !self.voters.is_disjoint(running);
        has_running_voter
            && self.configuration().is_quorum(|id| id.0 == survivor || running.contains(&id.0))
    }

    /// Whether a process on this data directory may act as `member`.
    pub fn admits(&self, member: NodeId, dir_id: Option<DirId>) -> bool {
        self.dir_ids.get(&member.0).is_none_or(|&promoted| DirId::new(promoted) == dir_id)
    }

    pub fn committed_dir_ids(&self) -> DirIds {
        let pairs = self
            .dir_ids
            .iter()
            .filter_map(|(&id, &dir_id)| Some((NodeId(id), DirId::new(dir_id)?)));
        pairs.fold(DirIds::default(), |dir_ids, (id, dir_id)| dir_ids.with_dir_id(id, dir_id))
    }

    /// The entry beyond `committed` that this roster proves to be committed, if the log has it.
    /// Until a member commits a removal, its election may need the vote of the removed member.
    pub fn proven_commit(
        &self,
        committed: u64,
        log_contains: impl FnOnce(Position) -> bool,
    ) -> Option<Position> {
        let change = Position::new(self.term, self.index);
        (committed < change.index && log_contains(change)).then_some(change)
    }

    /// Whether the removed `member` may stop permanently: every quorum includes a voter that has
    /// stored its removal.
    pub fn releases(&self, member: u64, informed: &BTreeSet<u64>) -> bool {
        self.removed.contains(&member)
            && self.voters.intersection(informed).count() * 2 >= self.voters.len()
    }

    pub fn configuration(&self) -> Configuration {
        let learners = self
            .addresses
            .keys()
            .filter(|id| !self.voters.contains(id))
            .copied()
            .map(NodeId)
            .collect();
        Configuration { learners, ..Configuration::of(self.voters.iter().copied().map(NodeId)) }
    }
}

impl fmt::Display for RosterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RosterError::Unknown(id) => write!(f, "the cluster has no member {id}"),
            RosterError::Removed(id) => write!(f, "member {id} was removed; use a new id"),
            RosterError::IdInUse(id) => {
                write!(f, "member {id} exists with another address; use a new id")
            }
            RosterError::AddressInUse(id) => {
                write!(f, "member {id} has this address; remove it first, or use another address")
            }
            RosterError::LastVoter(id) => {
                write!(f, "member {id} is the last voter; promote another member first")
            }
        }
    }
}

impl core::error::Error for RosterError {}
