//! One established leader an epoch, durable epochs, and complete logs of leaders.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_zab::{Stack, Zab};
use consensus::{NodeId, Persist, Promise};

impl<S: Stack> Checker<Zab<S>> {
    /// A member has established its epoch: a quorum has acknowledged the initial history.
    pub(crate) fn on_leader_elected(&mut self, member: usize, epoch: u64) {
        let record = &mut self.members[member];
        record.protocol.established_epoch = epoch;
        // It may have started from a snapshot that was not committed then. Now it is, though the member's own position does not move.
        record.commit = record.commit.min(self.committed.len() as u64);
        let (id, incarnation, last) = (record.id, record.incarnation, record.last());
        self.leader_changes += 1;
        if let Some(&(other, other_incarnation)) = self.leaders.get(&epoch) {
            let what = format!("{other} (life {other_incarnation}) and {id} (life {incarnation}) both led epoch {epoch}");
            self.violate(Invariant::OneLeaderATerm, what);
        }
        self.leaders.insert(epoch, (id, incarnation));
        self.last_led_epoch = self.last_led_epoch.max(epoch);
        let keeps = |voter: NodeId| self.member_of(voter).is_some_and(|voter| self.has_synced_epoch(voter, epoch, id));
        let is_quorum = match &self.protocol.in_force {
            Some(list) if self.last_led_epoch == epoch => list.is_quorum(keeps),
            _ => self.is_quorum(keeps),
        };
        if !is_quorum {
            let keepers: Vec<NodeId> = self.members.iter().map(|record| record.id).filter(|&id| keeps(id)).collect();
            let what =
                format!("{id} leads epoch {epoch}; its history and currentEpoch are on the disks of {keepers:?}, no quorum");
            self.violate(Invariant::SyncedBeforeSaid, what);
        }
        // If clocks stand still, the last acknowledgement may come so late that other leaders have followed.
        let before = self.committed.partition_point(|logged| logged.position.epoch < epoch);
        if let Some(&logged) = self.committed[..before].last()
            && self.members[member].log.get(before - 1) != Some(&logged)
        {
            let what =
                format!("{id} leads epoch {epoch} with a log up to {last}, and lacks {}, which is committed", logged.position);
            self.violate(Invariant::LeaderCompleteness, what);
        }
    }

    /// Whether a member has synced this epoch and its initial history. Also true if it had done so when it acknowledged them, and
    /// has a later epoch now.
    fn has_synced_epoch(&self, member: usize, epoch: u64, leader: NodeId) -> bool {
        let record = &self.members[member];
        // It may have lost what it acknowledged. The leader may still count it.
        record.damaged
            || record.promise_synced.current == epoch
                && self.has_initial_history(member, epoch, leader, record.synced) != Some(false)
            || record.promise_synced.current > epoch && self.protocol.acknowledged.contains(&(epoch, leader, record.id))
    }

    /// Whether the first `upto` entries of a member's log contain the initial history of an epoch. `None` if that history is
    /// unknown.
    pub(super) fn has_initial_history(&self, member: usize, epoch: u64, leader: NodeId, upto: u64) -> Option<bool> {
        match self.protocol.initial.get(&(epoch, leader))? {
            (place, Some(logged)) => Some(upto >= *place && self.members[member].log.get(*place as usize - 1) == Some(logged)),
            (_, None) => Some(true),
        }
    }

    /// A primary proposes only in its own epoch, and only after it has applied the initial history.
    pub(crate) fn check_primary(&mut self, member: usize, persist: &Persist) {
        let record = &self.members[member];
        let first = persist.append.as_ref().and_then(|append| append.entries.first());
        let Some(first) = first.filter(|_| record.is_leader()) else { return };
        let initial = self.protocol.initial.get(&(record.term, record.id)).map_or(0, |initial| initial.0);
        if first.position.epoch != record.protocol.established_epoch || record.applied < initial {
            let what = format!(
                "leader {} of epoch {} proposed {} with {} of the {initial} entries applied with which the epoch began",
                member + 1,
                record.protocol.established_epoch,
                first.position,
                record.applied
            );
            self.violate(Invariant::PrimaryIntegrity, what);
        }
    }

    /// A member is about to lead: its log is the initial history of the epoch.
    pub(crate) fn record_initial_history(&mut self, member: usize, epoch: u64) {
        let record = &self.members[member];
        let initial = (record.log.len() as u64, record.log.last().copied());
        self.protocol.initial.entry((epoch, record.id)).or_insert(initial);
    }

    /// A member may write currentEpoch only when its log contains the initial history of that epoch.
    pub(crate) fn check_epochs(&mut self, member: usize, before: Promise, promise: Promise) {
        if promise.current > promise.epoch {
            let what = format!("member {} has currentEpoch {} and acceptedEpoch {}", member + 1, promise.current, promise.epoch);
            self.violate(Invariant::EpochsAreDurable, what);
        }
        if promise.current == before.current {
            return;
        }
        if self.members[member].is_leader() {
            self.record_initial_history(member, promise.current);
        }
        let Some(leader) = self.members[member].role.leader(self.members[member].id) else { return };
        let upto = self.members[member].log.len() as u64;
        if self.has_initial_history(member, promise.current, leader, upto) == Some(false) {
            let what = format!(
                "member {} takes currentEpoch {} without the history with which {leader} begins it",
                member + 1,
                promise.current
            );
            self.violate(Invariant::EpochsAreDurable, what);
        }
    }
}
