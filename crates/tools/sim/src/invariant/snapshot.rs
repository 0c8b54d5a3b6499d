//! 17: a snapshot never replaces newer state. It is installed completely or not at all.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::system_under_test::SystemUnderTest;
use consensus::Position;

impl<P: SystemUnderTest> Checker<P> {
    /// A member begins to install a snapshot.
    pub(crate) fn on_install(&mut self, member: usize, position: Position) {
        let commit = self.members[member].commit;
        let committed = self.histories.place(position).filter(|&place| {
            self.committed.get((place as usize).wrapping_sub(1)).is_some_and(|logged| logged.position == position)
        });
        let Some(place) = committed else {
            let what = format!("member {} installs a snapshot of {position}, which is not committed", member + 1);
            return self.violate(Invariant::SnapshotsAreWhole, what);
        };
        if place <= commit {
            let what = format!("member {}, which knows more to be committed, installs a snapshot of {position}", member + 1);
            self.violate(Invariant::SnapshotsAreWhole, what);
        }
        // Until the snapshot is installed, the disk still holds the old log. Its entries count as far as they are committed.
        let record = &mut self.members[member];
        let both = record.log.len().min(place as usize);
        let agreed = (commit as usize..both).take_while(|&at| record.log[at] == self.committed[at]).count() as u64;
        record.truncate(commit + agreed);
        record.log.clear();
        record.log.extend_from_slice(&self.committed[..place as usize]);
    }

    /// The snapshot is installed and durable.
    pub(crate) fn on_installed(&mut self, member: usize, position: Position) {
        let place = self.histories.place(position);
        let record = &mut self.members[member];
        if place == Some(record.applied) {
            record.synced = record.synced.max(record.applied);
            record.snapshot = record.snapshot.max(record.applied);
            record.installs += 1;
        } else {
            let what = format!("member {} installed a snapshot of {position}, and its machine holds another place", member + 1);
            self.violate(Invariant::SnapshotsAreWhole, what);
        }
    }

    /// A state machine was restored from a snapshot.
    pub(crate) fn restored(&mut self, member: usize, position: Position, digest: Option<u64>) {
        let place = self.histories.place(position);
        if digest.is_some_and(|digest| !self.histories.digest_agrees(position, digest)) {
            let what = format!("the snapshot of member {} at {position} does not hold what was applied up to there", member + 1);
            self.violate(Invariant::SnapshotsAreWhole, what);
        }
        self.members[member].applied = place.unwrap_or(0);
    }

    /// A member was told that its own snapshot is durable.
    pub(crate) fn snapshot_saved(&mut self, member: usize, position: Position) {
        let place = self.histories.place(position).unwrap_or(0);
        let record = &mut self.members[member];
        record.snapshot = record.snapshot.max(place);
    }
}
