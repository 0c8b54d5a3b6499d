//! Invariant 22: a member whose WAL lost entries votes as if it still had them.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use consensus::{HardState, Position};

impl Checker<RaftRules> {
    /// Permits the changes of a WAL repair, which recovered this hard state and the bound `lost` of
    /// the lost entries. A member that reports no loss must still have all synced entries.
    pub fn on_corrupt_wal_opened(
        &mut self,
        member: usize,
        lost: Option<Position>,
        recovered: HardState,
    ) {
        let record = &mut self.members[member];
        // A repair that cannot prove the commit index enters the next term, even if the snapshot
        // covers every entry. A member may do that at any time, as it does when its election timer
        // fires (Raft §5.2).
        let next_term =
            HardState { epoch: record.hard_state_synced.epoch + 1, vote: None, ..recovered };
        if lost.is_none() && recovered == next_term {
            record.hard_state_synced =
                HardState { committed: record.hard_state_synced.committed, ..next_term };
        }
        if lost.is_none() {
            return;
        }
        record.hard_state_synced.committed = 0;
        if recovered.epoch > record.hard_state_synced.epoch {
            record.hard_state_synced = recovered;
        }
        let synced = &record.log[..std::mem::take(&mut record.synced) as usize];
        if let Some(last) = synced.last().filter(|last| Some(last.position) > record.protocol.lost)
        {
            record.protocol.lost = Some(last.position);
            record.lost_entries = synced.to_vec();
        }
    }

    /// Checks a member's vote, also for itself, for a log that ends at `last`.
    pub(crate) fn check_vote_after_loss(&mut self, member: usize, last: Position) {
        if let Some(lost) = self.members[member].protocol.lost.filter(|&lost| last < lost) {
            let detail = format!(
                "member {} lost entries up to {lost}, but supports a log that ends at {last}",
                member + 1
            );
            self.violate(Invariant::AbstainAfterDataLoss, detail);
        }
    }

    /// Lifts the restriction once the member has synced as much as it lost.
    pub(crate) fn update_lost_entries(&mut self, member: usize) {
        let record = &mut self.members[member];
        record.protocol.lost.take_if(|lost| {
            record.log[..record.synced as usize].last().is_some_and(|last| last.position >= *lost)
        });
    }
}
