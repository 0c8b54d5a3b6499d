//! Invariant 17: a snapshot of any term contains only committed entries, so a member that lacks
//! them must install it.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use consensus::{Consensus, Output, Position, Role};
use raft::{Body, Decision, Message};

impl Checker<RaftRules> {
    /// The sender of a snapshot retains the entries after it, or the receiver would need another
    /// one.
    pub(crate) fn check_log_retained(
        &mut self,
        member: usize,
        message: &Message,
        raft: &raft::Raft,
    ) {
        if let Body::InstallSnapshot { snapshot } = &message.body
            && raft.log_held_after() > snapshot.position.index.max(raft.base().index)
        {
            let detail = format!(
                "leader {} sends the snapshot at {} without retaining the log after it",
                member + 1,
                snapshot.position
            );
            self.violate(Invariant::Liveness, detail);
        }
    }

    /// Checks the step in which a member received a snapshot.
    pub(crate) fn check_snapshot_accepted(
        &mut self,
        member: usize,
        position: Position,
        outputs: &[Output<Message, Decision>],
        raft: &raft::Raft,
    ) {
        let accepted =
            outputs.iter().any(|output| matches!(output, Output::InstallSnapshot { .. }));
        let already_installing = self.members[member].protocol.before_snapshot.is_some();
        let is_leader = matches!(raft.role(), Role::Leader);
        let awaits_report = crate::on_raft::sends_report(outputs);
        if !accepted
            && !awaits_report
            && !already_installing
            && !is_leader
            && raft.committed().index < position.index
        {
            let detail = format!(
                "member {} with commit position {} discarded the snapshot at {position}",
                member + 1,
                raft.committed()
            );
            self.violate(Invariant::SnapshotIntegrity, detail);
        }
    }
}
