//! Invariant 17: a snapshot of any term contains only committed entries, so a member that lacks them must install it.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::{Raft, Stack};
use consensus::{Consensus, Output, Position, Role};
use raft::{Decision, Message};

impl<S: Stack> Checker<Raft<S>> {
    /// Checks the step in which a member received a snapshot.
    pub(crate) fn check_snapshot_accepted(
        &mut self,
        member: usize,
        position: Position,
        outputs: &[Output<Message, Decision>],
        raft: &raft::Raft,
    ) {
        let accepted = outputs.iter().any(|output| matches!(output, Output::InstallSnapshot { .. }));
        let already_installing = self.members[member].protocol.before_snapshot.is_some();
        let is_leader = matches!(raft.role(), Role::Leader);
        if !accepted && !already_installing && !is_leader && raft.committed().index < position.index {
            let detail =
                format!("member {} with commit position {} discarded the snapshot at {position}", member + 1, raft.committed());
            self.violate(Invariant::SnapshotIntegrity, detail);
        }
    }
}
