//! One established leader per epoch, durable epochs, and leader completeness.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_zab::ZabRules;
use consensus::{HardState, NodeId, Persist, Role};

impl Checker<ZabRules> {
    /// Checks a newly established epoch: a quorum must have acknowledged its initial history.
    pub(crate) fn on_leader_elected(&mut self, member: usize, epoch: u64) {
        let record = &mut self.members[member];
        record.protocol.established_epoch = epoch;
        // The leader may step down in this step, before its packets are checked.
        record.protocol.was_established = true;
        // The leader may have started from an uncommitted snapshot. That is now committed, although
        // the leader's commit position does not advance.
        record.commit = record.commit.min(self.committed.len() as u64);
        let id = record.id;
        let incarnation = record.incarnation;
        let last = record.last();
        self.leader_changes += 1;
        if let Some(&(other, other_incarnation)) = self.leaders.get(&epoch) {
            let detail = format!(
                "two leaders in epoch {epoch}: {other} (incarnation {other_incarnation}) and {id} \
                 (incarnation {incarnation})"
            );
            self.violate(Invariant::OneLeaderPerTerm, detail);
        }
        self.leaders.insert(epoch, (id, incarnation));
        self.last_led_epoch = self.last_led_epoch.max(epoch);
        let has_synced = |voter: NodeId| {
            self.member_of(voter).is_some_and(|voter| self.has_synced_epoch(voter, epoch, id))
        };
        let is_quorum = match &self.protocol.active_membership {
            Some(configuration) if self.last_led_epoch == epoch => {
                configuration.is_quorum(has_synced)
            }
            _ => self.is_quorum(has_synced),
        };
        if !is_quorum {
            let synced_on: Vec<NodeId> =
                self.members.iter().map(|record| record.id).filter(|&id| has_synced(id)).collect();
            let detail = format!(
                "{id} established epoch {epoch} without a quorum: history and currentEpoch synced \
                 only on {synced_on:?}"
            );
            self.violate(Invariant::SyncBeforeAck, detail);
        }
        // With frozen clocks, the last ack may arrive after later leaders were elected.
        let before = self.committed.partition_point(|logged| logged.position.epoch < epoch);
        if let Some(&logged) = self.committed[..before].last()
            && self.members[member].log.get(before - 1) != Some(&logged)
        {
            let detail = format!(
                "leader {id} of epoch {epoch} with last entry {last} lacks committed entry {}",
                logged.position
            );
            self.violate(Invariant::LeaderCompleteness, detail);
        }
    }

    /// Whether a member has synced this epoch and its initial history, or had when it acknowledged
    /// them before moving to a later epoch.
    fn has_synced_epoch(&self, member: usize, epoch: u64, leader: NodeId) -> bool {
        let record = &self.members[member];
        // A leader may still count an ack from a member that has since lost its data.
        record.corrupt
            || record.hard_state_synced.current == epoch
                && self.has_initial_history(member, epoch, leader, record.synced) != Some(false)
            || record.hard_state_synced.current > epoch
                && self.protocol.acknowledged.contains(&(epoch, leader, record.id))
    }

    /// Whether the first `upto` entries of a member's log contain the initial history of an epoch.
    /// `None` if that history is unknown.
    pub(super) fn has_initial_history(
        &self,
        member: usize,
        epoch: u64,
        leader: NodeId,
        upto: u64,
    ) -> Option<bool> {
        match self.protocol.initial.get(&(epoch, leader))? {
            (ordinal, Some(logged)) => Some(
                upto >= *ordinal
                    && self.members[member].log.get(*ordinal as usize - 1) == Some(logged),
            ),
            (_, None) => Some(true),
        }
    }

    /// A primary proposes only in its own epoch, and only after it has applied the initial history.
    pub(crate) fn check_primary(&mut self, member: usize, persist: &Persist) {
        let record = &self.members[member];
        let first = persist.append.as_ref().and_then(|append| append.entries.first());
        let Some(first) = first else { return };
        if !record.is_leader() {
            return;
        }
        let initial =
            self.protocol.initial.get(&(record.term, record.id)).map_or(0, |initial| initial.0);
        if first.position.epoch != record.protocol.established_epoch || record.applied < initial {
            let detail = format!(
                "leader {} of epoch {} proposed {} after applying {} of the {initial} entries in \
                 its initial history",
                member + 1,
                record.protocol.established_epoch,
                first.position,
                record.applied
            );
            self.violate(Invariant::PrimaryIntegrity, detail);
        }
    }

    /// Records a prospective leader's log as the initial history of `epoch`.
    pub(crate) fn record_initial_history(&mut self, member: usize, epoch: u64) {
        let record = &self.members[member];
        let initial = (record.log.len() as u64, record.log.last().copied());
        self.protocol.initial.entry((epoch, record.id)).or_insert(initial);
    }

    /// A member may write currentEpoch only when its log contains the initial history of that
    /// epoch.
    pub(crate) fn check_epochs(&mut self, member: usize, before: HardState, hard_state: HardState) {
        if hard_state.current > hard_state.epoch {
            let detail = format!(
                "member {} has currentEpoch {} and acceptedEpoch {}",
                member + 1,
                hard_state.current,
                hard_state.epoch
            );
            self.violate(Invariant::EpochsAreDurable, detail);
        }
        if hard_state.current == before.current {
            return;
        }
        if self.members[member].is_leader() {
            self.record_initial_history(member, hard_state.current);
        }
        let Some(leader) = self.members[member].role.leader(self.members[member].id) else {
            return;
        };
        let leader = match (&self.members[member].role, self.leaders.get(&hard_state.current)) {
            // An observer's master may itself have failed to establish this epoch, with another
            // history.
            (Role::Learner { .. }, Some(&(established, _))) => established,
            _ => leader,
        };
        let upto = self.members[member].log.len() as u64;
        if self.has_initial_history(member, hard_state.current, leader, upto) == Some(false) {
            let detail = format!(
                "member {} set currentEpoch {} without the initial history of leader {leader}",
                member + 1,
                hard_state.current
            );
            self.violate(Invariant::EpochsAreDurable, detail);
        }
    }
}
