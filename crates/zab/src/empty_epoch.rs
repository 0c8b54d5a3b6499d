//! The synchronization of a Java server that has extra transactions, in an epoch that has none yet.
//!
//! A Java server saves a snapshot of its whole log when it wins an election
//! (`ZooKeeperServer.loadData`), even if no quorum then follows it. Neither sync mode removes
//! uncommitted transactions from such a server:
//!
//! - After TRUNC, it reloads that snapshot.
//! - After SNAP, it saves the leader's tree under a lower zxid, and loads the other snapshot at its
//!   next start.
//!
//! The leader therefore commits a write without effect first. The server then gets SNAP, and saves
//! it under a zxid of the new epoch. Java's leader sends TRUNC instead. So does this one until the
//! epoch is established, because its quorum may need that server.

use crate::StepDownReason;
use crate::lead::Leader;
use crate::learner::Stage;
use alloc::vec::Vec;
use consensus::{EntryKind, NodeId, Output, Position, SideMessage};

impl Leader<'_> {
    /// The stage of a learner that has accepted the epoch, and whose log ends at `last`.
    pub(crate) fn stage_after_ack_epoch(&self, id: NodeId, last: Option<Position>) -> Stage {
        let may_wait = self.is_empty_epoch()
            && self.polls.is_connected_java(id)
            && self.links.empty_write.is_some();
        let has_extra_entries = |last: Position| {
            last.index > 0 && self.leading.initial < last && last < self.leading.epoch_start()
        };
        match last {
            Some(last) if may_wait && has_extra_entries(last) => Stage::AwaitingCommit { last },
            _ => Stage::Elected { last },
        }
    }

    /// Requests a write for the waiting learners, or synchronizes them after its commit.
    pub(crate) fn advance_waiting_learners(&mut self) -> Result<(), StepDownReason> {
        let waiting =
            self.leading.learners.iter().filter_map(|(&id, learner)| match learner.stage {
                Stage::AwaitingCommit { last } => Some((id, last)),
                _ => None,
            });

        for (id, last) in waiting.collect::<Vec<_>>() {
            if self.is_empty_epoch() {
                self.check_first_proposal(id)?;
                self.request_empty_write(id);
            } else {
                let mut host = self.host();
                host.set_stage(id, Stage::Elected { last: Some(last) });
                host.begin_sync(id);
            }
        }
        Ok(())
    }

    fn is_empty_epoch(&self) -> bool {
        self.leading.is_established() && self.log.committed() <= self.leading.epoch_start()
    }

    /// Steps down if the first proposal has had no quorum for half a tick, because the waiting
    /// voter may be needed for one. The proposal is then part of the next epoch's initial history,
    /// so that voter gets SNAP at once.
    fn check_first_proposal(&self, waiting: NodeId) -> Result<(), StepDownReason> {
        let Some(&(position, proposed_at)) = self.leading.proposed.front() else { return Ok(()) };
        let lasted = self.now.since(proposed_at);
        if lasted < self.ensemble.config.tick / 2 || self.ensemble.lists.weight(waiting) == 0 {
            return Ok(());
        }

        let active = self.ensemble.count_voters(|id, me| me || self.leading.acked(id) >= position);
        Err(StepDownReason::QuorumLost { active, of: self.ensemble.voter_count(), lasted })
    }

    /// Repeats the request after half a tick until there is a proposal, because the driver may drop
    /// it.
    fn request_empty_write(&mut self, from: NodeId) {
        let has_proposal = self.log.last() > self.leading.epoch_start();
        if has_proposal
            || self.now < self.leading.empty_write_at
            || !self.leading.is_serving(self.applied)
        {
            return;
        }
        let Some(request) = self.links.empty_write.clone() else { return };

        self.leading.empty_write_at = self.now + self.ensemble.config.tick / 2;
        self.out.push(Output::SideMessageReceived {
            from,
            note: SideMessage::Request(Vec::from([(EntryKind::Command, request)])),
        });
    }
}
