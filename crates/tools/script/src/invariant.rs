//! Invariants that are checked after every command, against a record kept outside the members.
//!
//! These are for clusters without replicas, which the `checker` crate cannot follow: it knows no
//! joint consensus, no log that a script wrote, and no history that is allowed to fork.

use crate::disk::DiskImage;
use crate::display;
use crate::members::ClusterMembership;
use consensus::{Entry, HardState, NodeId, Position, SmallMap};
use core::fmt;
use std::error::Error;

/// Global history of the cluster, which no single member can observe.
#[derive(Clone, Default)]
pub(crate) struct InvariantChecker {
    /// Every committed entry, in order.
    committed: Vec<Entry>,
    /// The leader of each epoch.
    leaders: SmallMap<u64, NodeId>,
    /// Votes, keyed by voter and epoch.
    votes: SmallMap<(NodeId, u64), NodeId>,
    /// The highest epoch that each member has persisted.
    epochs: SmallMap<NodeId, u64>,
    /// The last position that was verified as synced on a quorum when a member reported it
    /// committed.
    verified_commit: Position,
    /// Whether a disk was lost.
    pub(crate) disk_lost: bool,
    /// Whether the members' histories may differ, so that they are not compared.
    pub(crate) allows_fork: bool,
}

/// A violated invariant of the protocol: always a bug.
#[derive(Debug)]
pub enum Violation {
    /// Two leaders in one epoch (Raft: Election Safety).
    TwoLeaders { epoch: u64, first: NodeId, second: NodeId },
    /// Two votes in one epoch.
    TwoVotes { voter: NodeId, epoch: u64 },
    /// A member's persisted epoch decreased.
    HardStateRegressed { member: NodeId },
    /// A member's commit position decreased.
    CommitRegressed { member: NodeId },
    /// Two members applied different entries at the same index (Raft: State Machine Safety).
    DivergentApply {
        member: NodeId,
        /// The entry that `member` applied.
        entry: Entry,
        /// The entry previously applied at that index.
        expected: Entry,
    },
    /// A position was committed before a quorum had synced it.
    NotOnQuorum { member: NodeId, position: Position },
    /// A new leader lacks a committed entry (Raft: Leader Completeness).
    LeaderMissingEntry { leader: NodeId, entry: Entry },
    /// Two logs hold different entries at one position (Raft: Log Matching).
    LogsDiffer {
        one: NodeId,
        other: NodeId,
        /// A position present in both logs. They differ at or before it.
        position: Position,
    },
    /// A linearizable read missed an entry that was committed before the read arrived.
    StaleRead { member: NodeId, entry: Entry },
    /// One of the simulator's invariants.
    Checked { invariant: checker::Invariant, detail: String },
    /// Members that [must recover](checker::must_recover) did not.
    NoRecovery { detail: String },
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let one = |entry: &Entry| display::entries(core::slice::from_ref(entry));
        match self {
            Violation::TwoLeaders { epoch, first, second } => {
                write!(f, "{first} and {second} are both leader in epoch {epoch}")
            }
            Violation::TwoVotes { voter, epoch } => {
                write!(f, "{voter} voted twice in epoch {epoch}")
            }
            Violation::HardStateRegressed { member } => {
                write!(f, "the persisted epoch of {member} decreased")
            }
            Violation::CommitRegressed { member } => {
                write!(f, "the commit position of {member} decreased")
            }
            Violation::DivergentApply { member, entry, expected } => {
                write!(
                    f,
                    "{member} applied {}, but other members applied {}",
                    one(entry),
                    one(expected)
                )
            }
            Violation::NotOnQuorum { member, position } => {
                write!(f, "{member} committed {position} before a quorum synced it")
            }
            Violation::LeaderMissingEntry { leader, entry } => {
                write!(f, "leader {leader} is missing committed entry {}", one(entry))
            }
            Violation::LogsDiffer { one, other, position } => {
                write!(
                    f,
                    "the logs of {one} and {other} both contain {position}, but differ at or \
                     before it"
                )
            }
            Violation::StaleRead { member, entry } => {
                write!(f, "{member} served a stale read that misses committed entry {}", one(entry))
            }
            Violation::Checked { invariant, detail } => {
                write!(f, "invariant {invariant} violated: {detail}")
            }
            Violation::NoRecovery { detail } => {
                write!(f, "a healthy quorum did not recover: {detail}")
            }
        }
    }
}

impl Error for Violation {}

impl InvariantChecker {
    /// Every committed entry, in order.
    pub(crate) fn committed(&self) -> &[Entry] {
        &self.committed
    }

    /// Among the first `upto` committed entries, returns the oldest one missing from a state
    /// machine that has applied `count`.
    pub(crate) fn missing(&self, count: usize, upto: usize) -> Option<&Entry> {
        self.committed[..upto].get(count)
    }

    /// Like `missing`, but returns the newest such entry, preferring one with data.
    pub(crate) fn newest_missing(&self, count: usize, upto: usize) -> Option<&Entry> {
        let missing = self.committed[..upto].get(count..)?;
        missing.iter().rfind(|entry| !entry.data.is_empty()).or(missing.last())
    }

    /// Clears the recorded hard state of a member that lost its disk.
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.votes.retain(|(voter, _), _| *voter != member);
        self.epochs.remove(&member);
        self.disk_lost = true;
    }

    /// Checks Election Safety and Leader Completeness for a new leader.
    pub(crate) fn check_leader(
        &mut self,
        member: NodeId,
        epoch: u64,
        log: &DiskImage,
    ) -> Result<(), Violation> {
        if self.allows_fork {
            return Ok(());
        }
        let first = *self.leaders.get_or_insert_with(epoch, || member);
        if first != member {
            return Err(Violation::TwoLeaders { epoch, first, second: member });
        }
        match self.committed.iter().find(|entry| !log.contains(entry.position)) {
            Some(entry) => {
                Err(Violation::LeaderMissingEntry { leader: member, entry: entry.clone() })
            }
            None => Ok(()),
        }
    }

    /// Checks a hard state that `member` has synced. Unsynced hard state is not binding.
    pub(crate) fn check_hard_state(
        &mut self,
        member: NodeId,
        hard_state: &HardState,
    ) -> Result<(), Violation> {
        let epoch = self.epochs.get_or_default(member);
        if hard_state.epoch < *epoch {
            return Err(Violation::HardStateRegressed { member });
        }
        *epoch = hard_state.epoch;
        if let Some(candidate) = hard_state.vote
            && *self.votes.get_or_insert_with((member, hard_state.epoch), || candidate) != candidate
        {
            return Err(Violation::TwoVotes { voter: member, epoch: hard_state.epoch });
        }
        Ok(())
    }

    /// Checks State Machine Safety for `entry`, which `member` applies after `count` earlier
    /// entries.
    pub(crate) fn check_apply(
        &mut self,
        member: NodeId,
        count: usize,
        entry: &Entry,
    ) -> Result<(), Violation> {
        match self.committed.get(count) {
            _ if self.allows_fork => Ok(()),
            Some(expected) if expected != entry => Err(Violation::DivergentApply {
                member,
                entry: entry.clone(),
                expected: expected.clone(),
            }),
            Some(_) => Ok(()),
            None => {
                assert_eq!(count, self.committed.len(), "{member} skipped an entry when applying");
                self.committed.push(entry.clone());
                Ok(())
            }
        }
    }

    /// Checks that a quorum of `members` has synced `position`, which `member` reports as
    /// committed.
    pub(crate) fn check_commit(
        &mut self,
        member: NodeId,
        position: Position,
        members: &ClusterMembership,
        synced: &SmallMap<NodeId, &DiskImage>,
    ) -> Result<(), Violation> {
        if position <= self.verified_commit {
            return Ok(());
        }
        self.verified_commit = position;
        if members.is_quorum(|id| synced.get(&id).is_some_and(|log| log.contains(position))) {
            Ok(())
        } else {
            Err(Violation::NotOnQuorum { member, position })
        }
    }
}

/// Checks Log Matching: logs that contain the same position are identical up to it.
pub(crate) fn logs_match(logs: &SmallMap<NodeId, &DiskImage>) -> Result<(), Violation> {
    for (&one, a) in logs {
        for (&other, b) in logs.range(one..).skip(1) {
            let base = a.base.max(b.base);
            let above = |log: &DiskImage| {
                log.entries
                    .iter()
                    .filter(|entry| entry.position > base)
                    .cloned()
                    .collect::<Vec<_>>()
            };
            let a = above(a);
            let b = above(b);
            let shared = a
                .iter()
                .rposition(|entry| b.iter().any(|theirs| theirs.position == entry.position));
            let Some(end) = shared.map(|at| at + 1) else { continue };
            if b.len() < end || a[..end] != b[..end] {
                return Err(Violation::LogsDiffer { one, other, position: a[end - 1].position });
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use consensus::{Configuration, EntryKind};

    fn entry(epoch: u64, index: u64, data: &'static str) -> Entry {
        Entry {
            position: Position::new(epoch, index),
            kind: EntryKind::Command,
            data: Bytes::from_static(data.as_bytes()),
        }
    }

    fn log(entries: &[Entry]) -> DiskImage {
        DiskImage { entries: entries.to_vec(), ..DiskImage::default() }
    }

    #[test]
    fn checks_election_safety_and_leader_completeness() {
        let mut checker = InvariantChecker::default();
        checker.check_apply(NodeId(1), 0, &entry(1, 1, "x")).unwrap();
        let full = log(&[entry(1, 1, "x")]);
        checker.check_leader(NodeId(1), 2, &full).unwrap();
        checker.check_leader(NodeId(1), 2, &full).unwrap();
        assert!(matches!(
            checker.check_leader(NodeId(2), 2, &full),
            Err(Violation::TwoLeaders { .. })
        ));
        assert!(matches!(
            checker.check_leader(NodeId(2), 3, &log(&[])),
            Err(Violation::LeaderMissingEntry { .. })
        ));
    }

    #[test]
    fn detects_double_vote_and_epoch_regression() {
        let mut checker = InvariantChecker::default();
        let hard_state =
            |epoch, vote| HardState { epoch, vote: Some(NodeId(vote)), ..HardState::default() };
        checker.check_hard_state(NodeId(1), &hard_state(3, 1)).unwrap();
        assert!(matches!(
            checker.check_hard_state(NodeId(1), &hard_state(3, 2)),
            Err(Violation::TwoVotes { .. })
        ));
        assert!(matches!(
            checker.check_hard_state(NodeId(1), &hard_state(2, 2)),
            Err(Violation::HardStateRegressed { .. })
        ));
        checker.check_hard_state(NodeId(1), &hard_state(4, 2)).unwrap();
    }

    #[test]
    fn detects_divergent_apply() {
        let mut checker = InvariantChecker::default();
        checker.check_apply(NodeId(1), 0, &entry(1, 1, "x")).unwrap();
        checker.check_apply(NodeId(2), 0, &entry(1, 1, "x")).unwrap();
        assert!(matches!(
            checker.check_apply(NodeId(3), 0, &entry(1, 1, "y")),
            Err(Violation::DivergentApply { .. })
        ));
        assert_eq!(checker.missing(0, 1), Some(&entry(1, 1, "x")));
        assert_eq!(checker.missing(1, 1), None);
    }

    #[test]
    fn committed_means_synced_on_a_quorum() {
        let full = log(&[entry(1, 1, "x")]);
        let empty = log(&[]);
        let members =
            ClusterMembership::initial(&Configuration::of([NodeId(1), NodeId(2), NodeId(3)]));
        let mut one =
            SmallMap::from([(NodeId(1), &full), (NodeId(2), &empty), (NodeId(3), &empty)]);
        let commit = |synced: &SmallMap<NodeId, &DiskImage>| {
            InvariantChecker::default().check_commit(
                NodeId(1),
                Position::new(1, 1),
                &members,
                synced,
            )
        };
        assert!(matches!(commit(&one), Err(Violation::NotOnQuorum { .. })));
        one.insert(NodeId(3), &full);
        commit(&one).unwrap();
    }

    #[test]
    fn checks_log_matching() {
        let a = log(&[entry(1, 1, "x"), entry(2, 2, "y")]);
        let b = log(&[entry(1, 1, "x"), entry(2, 2, "y"), entry(2, 3, "z")]);
        let c = log(&[entry(1, 1, "other"), entry(2, 2, "y")]);
        let compacted = DiskImage {
            base: Position::new(1, 1),
            entries: vec![entry(2, 2, "y")],
            ..DiskImage::default()
        };
        logs_match(&SmallMap::from([(NodeId(1), &a), (NodeId(2), &b), (NodeId(3), &compacted)]))
            .unwrap();
        let differ = logs_match(&SmallMap::from([(NodeId(1), &a), (NodeId(2), &c)]));
        assert!(matches!(differ, Err(Violation::LogsDiffer { .. })));
    }
}
