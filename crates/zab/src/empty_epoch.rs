//! The synchronization of a Java server that has extra transactions, in an epoch that has none yet.
//!
//! A Java server saves a snapshot of its whole log when it wins an election (`ZooKeeperServer.loadData`), even if no quorum then
//! follows it. Neither sync mode removes uncommitted transactions from such a server:
//!
//! - After TRUNC, it reloads that snapshot.
//! - After SNAP, it saves the leader's tree under a lower zxid, and loads the other snapshot at its next start.
//!
//! The leader therefore commits a write without effect first. The server then gets SNAP, and saves it under a zxid of the new
//! epoch. Java's leader sends TRUNC instead. So does this one until the epoch is established, because its quorum may need that server.

use crate::lead::Leader;
use crate::learner::Stage;
use alloc::vec::Vec;
use consensus::{EntryKind, NodeId, Output, SideMessage};

impl Leader<'_> {
    /// Whether a learner's synchronization must wait for the first commit of the epoch.
    pub(crate) fn awaits_first_commit(&self, id: NodeId) -> bool {
        let Some(Stage::Elected { last: Some(last) }) = self.leading.learners.get(&id).map(|learner| learner.stage) else {
            return false;
        };

        let epoch_start = self.leading.epoch_start();
        let is_empty_epoch = self.leading.is_established() && self.log.committed() <= epoch_start;
        let has_extra_entries = last.index > 0 && self.leading.initial < last && last < epoch_start;
        is_empty_epoch && has_extra_entries && self.polls.is_connected_java(id) && self.links.empty_write.is_some()
    }

    /// Synchronizes the learners whose wait has ended, and requests a write for the others.
    pub(crate) fn advance_waiting_learners(&mut self) {
        if !self.leading.is_established() {
            return;
        }

        let waiting = self.leading.learners.iter().filter(|(_, learner)| matches!(learner.stage, Stage::Elected { .. }));
        for id in waiting.map(|(&id, _)| id).collect::<Vec<_>>() {
            if self.awaits_first_commit(id) {
                self.request_empty_write(id);
            } else {
                self.host().begin_sync(id);
            }
        }
    }

    /// Repeats the request at each half tick until there is a proposal, because the driver may drop it.
    fn request_empty_write(&mut self, from: NodeId) {
        let has_proposal = self.log.last() > self.leading.epoch_start();
        if has_proposal || self.now < self.leading.empty_write_at || !self.leading.is_serving(self.applied) {
            return;
        }
        let Some(request) = self.links.empty_write.clone() else { return };

        self.leading.empty_write_at = self.leading.half_tick_at;
        self.out.push(Output::Told { from, note: SideMessage::Request(Vec::from([(EntryKind::Command, request)])) });
    }
}
