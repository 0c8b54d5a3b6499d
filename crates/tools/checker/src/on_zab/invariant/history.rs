//! After synchronization a learner's log is a prefix of its leader's, in memory and on disk.

use crate::checker::Checker;
use crate::history::prefix_hash;
use crate::invariant::Invariant;
use crate::on_zab::ZabRules;
use consensus::{Entry, Position};

impl Checker<ZabRules> {
    /// Checks a learner's ack of NEWLEADER.
    pub(crate) fn check_synchronized(&mut self, member: usize, leader: usize, epoch: u64) {
        let record = &self.members[member];
        if record.hard_state_synced.current != epoch {
            let detail = format!(
                "member {} acknowledged NEWLEADER of epoch {epoch}, but its synced currentEpoch is \
                 {}",
                member + 1,
                record.hard_state_synced.current
            );
            return self.violate(Invariant::EpochsAreDurable, detail);
        }
        if let Some(last) = record.protocol.sync.history_at_new_leader
            && self
                .histories
                .ordinal(last)
                .is_none_or(|ordinal| !self.is_synced(member, ordinal, last))
        {
            let detail =
                format!("member {} acknowledged NEWLEADER before syncing up to {last}", member + 1);
            return self.violate(Invariant::SyncBeforeAck, detail);
        }
        let leader_record = &self.members[leader];
        let leader_id = leader_record.id;
        let learner_id = self.members[member].id;
        if self.has_initial_history(member, epoch, leader_id, self.members[member].synced)
            != Some(false)
        {
            self.protocol.acknowledged.insert((epoch, leader_id, learner_id));
        }
        let still_leader =
            leader_record.is_leader() && leader_record.term == epoch && leader_record.alive;
        let record = &self.members[member];
        let is_prefix = record
            .log
            .last()
            .is_none_or(|logged| leader_record.log.get(record.log.len() - 1) == Some(logged));
        if still_leader && !is_prefix {
            let detail = format!(
                "member {} acknowledged NEWLEADER from {}, but its log up to {} is not a prefix of \
                 the leader's",
                member + 1,
                leader + 1,
                record.last()
            );
            self.violate(Invariant::HistoryIsPrefix, detail);
        }
    }

    /// Whether the member's entry at `ordinal` is synced and has this `position`.
    pub(crate) fn is_synced(&self, member: usize, ordinal: u64, position: Position) -> bool {
        let record = &self.members[member];
        ordinal == 0
            || record.synced >= ordinal
                && record
                    .log
                    .get(ordinal as usize - 1)
                    .is_some_and(|logged| logged.position == position)
    }

    /// Checks a snapshot and the following entries that a learner starts to install.
    pub(crate) fn on_merge(&mut self, member: usize, position: Position, entries: &[Entry]) {
        let last = entries.last().map_or(position, |entry| entry.position);
        let valid = entries.iter().all(|entry| {
            let known = self
                .histories
                .hash_before(entry.position)
                .zip(self.histories.entry(entry.position));
            known.is_some_and(|(before, logged)| prefix_hash(before, entry) == logged.prefix_hash)
        });
        let Some(log) = self.histories.log_up_to(last).filter(|_| valid) else {
            let detail = format!(
                "member {} is installing a snapshot at {position} and entries up to {last} that \
                 match no known history",
                member + 1
            );
            return self.violate(Invariant::SnapshotIntegrity, detail);
        };
        // The old log stays on disk until the snapshot is installed. Only the common prefix counts
        // as synced.
        let record = &mut self.members[member];
        let matching =
            record.log.iter().zip(&log).take_while(|(old, new)| old == new).count() as u64;
        record.truncate(matching);
        record.log = log;
    }

    /// The end of the synced prefix that a member's log shares with the incoming snapshot's
    /// history.
    pub fn synced_prefix(&self, member: usize) -> Position {
        let record = &self.members[member];
        (record.synced as usize)
            .checked_sub(1)
            .and_then(|last| record.log.get(last))
            .map_or(Position::ZERO, |logged| logged.position)
    }

    /// Records that the snapshot and its entries are installed and durable.
    pub(crate) fn on_merged(&mut self, member: usize, position: Position) {
        self.on_installed(member, position);
        let record = &mut self.members[member];
        record.protocol.sync.history_end = Some(position);
        // A server that restarted on a snapshot from read-only mode has counted uncommitted
        // transactions.
        record.commit = record.commit.min(record.applied);
    }

    /// Checks the last position that a member knows to be committed. Before the first transaction
    /// of an epoch, the position (epoch, 0) stands for the last entry before it.
    pub(crate) fn check_commit_of(&mut self, member: usize, position: Position) {
        let position = match position.index {
            0 if position != Position::ZERO => {
                let log = &self.members[member].log;
                let before = log.partition_point(|logged| logged.position <= position);
                before.checked_sub(1).map_or(Position::ZERO, |last| log[last].position)
            }
            _ => position,
        };
        // A snapshot from read-only mode may contain uncommitted transactions. Its position is
        // reported until the next commit, although the leader's snapshot has replaced it.
        let record = &self.members[member];
        let is_replaced =
            record.log.last().is_some_and(|last| position.epoch < last.position.epoch);
        if is_replaced
            && self
                .histories
                .ordinal(position)
                .is_some_and(|ordinal| ordinal > record.log.len() as u64)
        {
            return;
        }
        self.check_commit(member, position);
    }
}
