//! Invariant 17: a snapshot is installed atomically and never replaces newer state.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::rules::Rules;
use consensus::Position;

impl<R: Rules> Checker<R> {
    /// Checks the start of a snapshot installation.
    pub(crate) fn on_install(&mut self, member: usize, position: Position) {
        let commit = self.members[member].commit;
        let committed = self.histories.ordinal(position).filter(|&ordinal| {
            self.committed
                .get((ordinal as usize).wrapping_sub(1))
                .is_some_and(|logged| logged.position == position)
        });
        let Some(ordinal) = committed else {
            let detail = format!(
                "member {} is installing a snapshot at uncommitted position {position}",
                member + 1
            );
            return self.violate(Invariant::SnapshotIntegrity, detail);
        };
        if ordinal <= commit {
            let detail = format!(
                "member {} is installing a snapshot at {position}, which it has already committed",
                member + 1
            );
            self.violate(Invariant::SnapshotIntegrity, detail);
        }
        // The old log stays on disk until the snapshot is installed. Only its committed prefix
        // counts as synced.
        let record = &mut self.members[member];
        let overlap = record.log.len().min(ordinal as usize);
        let matching = (commit as usize..overlap)
            .take_while(|&index| record.log[index] == self.committed[index])
            .count() as u64;
        record.truncate(commit + matching);
        record.log.clear();
        record.log.extend_from_slice(&self.committed[..ordinal as usize]);
    }

    /// Records that a snapshot is installed and durable.
    pub(crate) fn on_installed(&mut self, member: usize, position: Position) {
        let ordinal = self.histories.ordinal(position);
        let record = &mut self.members[member];
        if ordinal == Some(record.applied) {
            record.synced = record.synced.max(record.applied);
            // It also replaces a later snapshot of uncommitted transactions, which read-only mode
            // can take.
            record.snapshot = record.applied;
            record.installs += 1;
        } else {
            let detail = format!(
                "member {} installed a snapshot at {position}, but its state machine is at a \
                 different position",
                member + 1
            );
            self.violate(Invariant::SnapshotIntegrity, detail);
        }
    }

    /// Checks a state machine restored from a snapshot.
    pub fn restored(&mut self, member: usize, position: Position, digest: Option<u64>) {
        let ordinal = self.histories.ordinal(position);
        if digest.is_some_and(|digest| !self.histories.digest_matches(position, digest)) {
            let detail = format!(
                "snapshot of member {} at {position} does not match the applied state",
                member + 1
            );
            self.violate(Invariant::SnapshotIntegrity, detail);
        }
        let record = &mut self.members[member];
        record.applied = ordinal.unwrap_or(0);
        record.restored = record.applied;
    }

    /// Checks the start of a snapshot or a flush, which must not get ahead of the durable log or of
    /// an installed snapshot.
    pub fn check_stored_state(&mut self, member: usize, position: Position) {
        let record = &self.members[member];
        if !record.corrupt
            && self
                .histories
                .ordinal(position)
                .is_some_and(|ordinal| ordinal > record.synced.max(record.restored))
        {
            self.violate(
                Invariant::SnapshotIntegrity,
                format!("member {} stores its state at {position} before its log", member + 1),
            );
        }
    }

    /// Records that a local snapshot was reported to the member as durable.
    pub fn snapshot_saved(&mut self, member: usize, position: Position) {
        let ordinal = self.histories.ordinal(position).unwrap_or(0);
        let record = &mut self.members[member];
        record.snapshot = record.snapshot.max(ordinal);
    }

    /// Records that a member's snapshot or data file is corrupt, so that it may start on an older
    /// state.
    pub fn on_snapshot_lost(&mut self, member: usize) {
        self.members[member].snapshot = 0;
    }

    /// Records that a repair has installed the snapshot at the Raft index `index`. Only conflicting
    /// entries may be discarded.
    pub fn on_snapshot_replaced(&mut self, member: usize, index: u64) {
        let record = &mut self.members[member];
        let covered = self.committed.iter().take(index as usize);
        if let Some(conflict) =
            record.log.iter().zip(covered).position(|(own, committed)| own != committed)
        {
            record.synced = record.synced.min(conflict as u64);
        }
    }
}
