//! Invariant 19: the leader's replication progress is consistent.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;

impl Checker<RaftRules> {
    pub(crate) fn check_progress(&mut self, member: usize, raft: &raft::Raft) {
        let last = raft.last().index;
        let mut invalid = None;
        let record = &mut self.members[member];
        for (id, progress) in raft.progress() {
            let index = id.0 as usize - 1;
            let matched = progress.matched();
            let next = progress.next();
            if matched >= next || matched > last || matched < record.protocol.matched[index] {
                invalid = Some((id, matched, next, record.protocol.matched[index]));
            }
            record.protocol.matched[index] = matched;
        }
        if let Some((id, matched, next, before)) = invalid {
            let detail = format!(
                "leader {} with last index {last} has invalid progress for {id}: match {matched} \
                 (previously {before}), next {next}",
                member + 1
            );
            self.violate(Invariant::ProgressIsSound, detail);
        }
    }
}
