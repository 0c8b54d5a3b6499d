//! Invariant 17: a snapshot of any term contains only committed entries, so a member that lacks them must install it.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::{Raft, Stack};
use consensus::{Consensus, Output, Position, Role};
use raft::{Decision, Message};

impl<S: Stack> Checker<Raft<S>> {
    /// Checks the step in which a member received a snapshot.
    pub(crate) fn check_snapshot_taken(
        &mut self,
        member: usize,
        position: Position,
        outputs: &[Output<Message, Decision>],
        raft: &raft::Raft,
    ) {
        let taken = outputs.iter().any(|output| matches!(output, Output::InstallSnapshot { .. }));
        let another = self.members[member].protocol.before_snapshot.is_some();
        let leads = matches!(raft.role(), Role::Leader);
        if !taken && !another && !leads && raft.committed().index < position.index {
            let what = format!(
                "member {} with commit position {} discarded the snapshot at {position}",
                member + 1,
                raft.committed()
            );
            self.violate(Invariant::SnapshotsAreWhole, what);
        }
    }
}
