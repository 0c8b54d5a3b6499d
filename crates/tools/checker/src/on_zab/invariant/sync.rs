//! Invariant 11: a sync completes only if a quorum has followed the leader of its epoch since the
//! sync arrived (`zab::read`).
//!
//! This does not depend on another leader happening to commit a write meanwhile.

use crate::checker::{Checker, member_index};
use crate::invariant::Invariant;
use crate::on_zab::ZabRules;
use crate::on_zab::input_record::InputSummary;
use consensus::{Dropped, NodeId, Output, Position, ReadId};
use zab::{Decision, Message, Packet};

/// The cluster's state at the arrival of a sync.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SyncArrival {
    /// Number of syncs, including this one.
    sync_count: u64,
    /// Version of the latest committed membership.
    membership: Position,
}

impl Checker<ZabRules> {
    /// Checks a step of a server whose currentEpoch is `epoch`.
    pub(crate) fn check_sync_quorums(
        &mut self,
        member: usize,
        epoch: u64,
        input: InputSummary,
        outputs: &[Output<Message, Decision>],
    ) {
        if let InputSummary::Read(id) = input {
            self.protocol.sync_count += 1;
            let arrival = SyncArrival {
                sync_count: self.protocol.sync_count,
                membership: self.protocol.active_version,
            };
            self.members[member].protocol.syncs.insert(id, arrival);
        }
        if self.protocol.sync_count == 0 {
            return;
        }

        if self.is_or_was_leader(member) || outputs.iter().any(is_evidence) {
            self.protocol.confirmed_sync_counts.insert((epoch, member), self.protocol.sync_count);
        }
        for output in outputs {
            match output {
                Output::ReadReady { id } => self.check_sync_quorum(member, epoch, *id),
                Output::Drop { what: Dropped::Read(id), .. } => {
                    self.members[member].protocol.syncs.remove(id);
                }
                _ => {}
            }
        }
    }

    fn check_sync_quorum(&mut self, member: usize, epoch: u64, id: ReadId) {
        let Some(arrival) = self.members[member].protocol.syncs.remove(&id) else { return };
        let has_confirmed = |voter: NodeId| {
            self.protocol
                .confirmed_sync_counts
                .get(&(epoch, member_index(voter)))
                .is_some_and(|&count| count >= arrival.sync_count)
        };
        let is_quorum = if arrival.membership == Position::ZERO {
            self.is_quorum(has_confirmed)
        } else {
            let mut memberships = self
                .protocol
                .memberships
                .iter()
                .filter(|&(&version, _)| version >= arrival.membership);
            memberships.any(|(_, configuration)| configuration.is_quorum(has_confirmed))
        };
        if !is_quorum {
            let detail = format!(
                "member {} completed a sync, but no quorum has confirmed epoch {epoch} since its \
                 arrival",
                member + 1
            );
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }
}

/// Whether this output can tell a leader that the sender still follows it.
fn is_evidence(output: &Output<Message, Decision>) -> bool {
    matches!(
        output,
        Output::Send {
            message: Message::Packet(
                Packet::SyncRequest | Packet::Ping { .. } | Packet::Ack { .. }
            ),
            ..
        }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ZabCheckerState, id};
    use consensus::{Configuration, Role};

    /// Whether the leader of epoch 2 may complete a sync after a follower has sent a PING in each
    /// of these epochs.
    fn may_complete(epochs_before: &[u64], epochs_after: &[u64]) -> bool {
        let mut checker = Checker::<ZabRules>::new(
            3,
            3,
            Configuration::of((0..3).map(id)),
            ZabCheckerState::default(),
            |_| 0,
        );
        checker.members[0].role = Role::Leader;
        let ping = |checker: &mut Checker<ZabRules>, epoch| {
            let message =
                Message::Packet(Packet::Ping { last: Position::ZERO, touched: Vec::new() });
            checker.check_sync_quorums(
                1,
                epoch,
                InputSummary::Other,
                &[Output::Send { to: id(0), message }],
            );
        };

        checker.check_sync_quorums(0, 2, InputSummary::Read(ReadId(1)), &[]);
        epochs_before.iter().for_each(|&epoch| ping(&mut checker, epoch));
        checker.check_sync_quorums(0, 2, InputSummary::Read(ReadId(2)), &[]);
        epochs_after.iter().for_each(|&epoch| ping(&mut checker, epoch));
        checker.check_sync_quorums(
            0,
            2,
            InputSummary::Other,
            &[Output::ReadReady { id: ReadId(2) }],
        );
        checker.violation.is_none()
    }

    #[test]
    fn sync_needs_later_evidence_of_its_epoch() {
        assert!(may_complete(&[], &[2]));
        assert!(may_complete(&[], &[2, 3]));
        assert!(!may_complete(&[2], &[]));
        assert!(!may_complete(&[], &[3]));
    }
}
