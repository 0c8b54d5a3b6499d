//! The rules of `raft::change` from which invariant 13 follows. A broken rule produces disjoint
//! quorums only after several more faults, so each is checked directly.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use consensus::{EntryKind, Persist, Position};

impl Checker<RaftRules> {
    /// The membership changes in a member's log after `index`.
    pub fn changes_after(&self, member: usize, index: u64) -> impl Iterator<Item = Position> {
        let changes = &self.protocol.change_positions;
        let log = &self.members[member].log;
        let later =
            changes[changes.partition_point(|change| change.index <= index)..].iter().copied();
        later
            .take_while(move |change| change.index <= log.len() as u64)
            .filter(move |change| log[change.index as usize - 1].position == *change)
    }

    /// Records and checks the membership changes in a write that is already in the member's record.
    pub(crate) fn check_appended_changes(&mut self, member: usize, persist: &Persist) {
        if let Some(hard_state) = persist.hard_state {
            self.members[member].protocol.written_commit = hard_state.committed;
        }

        let entries = persist.append.iter().flat_map(|append| &append.entries);
        for position in entries
            .filter(|entry| entry.kind == EntryKind::Configuration)
            .map(|entry| entry.position)
        {
            let changes = &mut self.protocol.change_positions;
            if !changes.contains(&position) {
                changes.insert(
                    changes.partition_point(|change| change.index <= position.index),
                    position,
                );
            }
            let record = &self.members[member];
            let follows_change =
                |index| self.changes_after(member, index).any(|change| change < position);
            let committed = record.log.get((record.commit as usize).wrapping_sub(1));
            let broken_rule = if record.is_leader()
                && committed.is_none_or(|logged| logged.position.epoch != record.term)
            {
                "before committing an entry of its term"
            } else if record.is_leader() && follows_change(record.protocol.reported_applied) {
                "before applying the previous change"
            } else if !record.corrupt
                && follows_change(record.protocol.written_commit.max(record.snapshot))
            {
                "without persisting that the previous change is committed"
            } else {
                continue;
            };
            let detail = format!(
                "member {} appended the membership change {position} {broken_rule}",
                member + 1
            );
            self.violate(Invariant::ConfigurationsOverlap, detail);
        }
    }

    /// A member applies every change that it knows to be committed before it campaigns.
    pub(crate) fn check_changes_applied(&mut self, member: usize) {
        let record = &self.members[member];
        let unapplied = self.changes_after(member, record.protocol.reported_applied).next();
        if let Some(change) = unapplied.filter(|change| change.index <= record.commit) {
            let detail = format!(
                "member {} campaigns before applying the committed membership change {change}",
                member + 1
            );
            self.violate(Invariant::ConfigurationsOverlap, detail);
        }
    }

    /// A member writes the commit of a change before it has applied the change. After a restart, no
    /// peer may be left to repeat it.
    pub(crate) fn check_commit_written(&mut self, member: usize, applied: Position) {
        let record = &self.members[member];
        let known = record.protocol.written_commit.max(record.protocol.reported_applied);
        let unwritten = self.changes_after(member, known).next();
        if let Some(change) = unwritten.filter(|change| change.index <= applied.index) {
            let detail = format!(
                "member {} applied the membership change {change} without writing its commit",
                member + 1
            );
            self.violate(Invariant::ConfigurationsOverlap, detail);
        }
    }

    /// A member's configuration is the result of the changes that it has applied, even after a
    /// snapshot or a restart. A leader tracks exactly its members.
    pub(crate) fn check_configuration(&mut self, member: usize, raft: &raft::Raft) {
        let actual = raft.configuration();
        let expected = self.configuration_of(member);
        let is_tracked = |id| raft.progress().any(|(tracked, _)| tracked == id);
        let detail = if actual != expected {
            format!(
                "member {} uses {actual:?}, but its applied entries result in {expected:?}",
                member + 1
            )
        } else if raft.progress().any(|(id, _)| !expected.contains(id))
            || self.members[member].is_leader()
                && expected.members().any(|id| id != raft.id() && !is_tracked(id))
        {
            format!(
                "leader {} does not replicate to exactly the members of {expected:?}",
                member + 1
            )
        } else {
            return;
        };
        self.violate(Invariant::ConfigurationsOverlap, detail);
    }
}
