//! Every message is legal in its sender's state. ACK, COMMIT and PROPOSAL are sent in zxid order.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_zab::ZabRules;
use consensus::Position;
use zab::Packet;

impl Checker<ZabRules> {
    /// Checks a packet from a learner to its leader.
    pub(crate) fn check_learner_packet(&mut self, member: usize, leader: usize, packet: &Packet) {
        let record = &self.members[member];
        let hard_state = record.hard_state;
        let synced = record.hard_state_synced;
        let acknowledged = record.protocol.sync.acknowledged;
        if record.is_leader() {
            return self.report_illegal(member, leader, packet, "sender is a leader");
        }
        match *packet {
            Packet::LearnerInfo { accepted, .. } if accepted != hard_state.epoch => {
                self.report_illegal(
                    member,
                    leader,
                    packet,
                    "epoch differs from the sender's acceptedEpoch",
                );
            }
            Packet::AckEpoch { .. } if synced.epoch != hard_state.epoch => {
                let detail = format!(
                    "member {} acknowledged epoch {}, but its synced acceptedEpoch is {}",
                    member + 1,
                    hard_state.epoch,
                    synced.epoch
                );
                self.violate(Invariant::EpochsAreDurable, detail);
            }
            Packet::Ack { position } if position.index == 0 => {
                self.check_synchronized(member, leader, position.epoch)
            }
            Packet::Ack { position } => {
                self.members[member].protocol.sync.acknowledged = position;
                if position < acknowledged {
                    return self.report_illegal(
                        member,
                        leader,
                        packet,
                        "a later zxid was already acknowledged",
                    );
                }
                if self
                    .histories
                    .ordinal(position)
                    .is_none_or(|ordinal| !self.is_synced(member, ordinal, position))
                {
                    let detail =
                        format!("member {} acknowledged {position} before syncing it", member + 1);
                    self.violate(Invariant::SyncBeforeAck, detail);
                }
            }
            _ => {}
        }
    }

    /// Checks a packet from a leader to a learner, or from a follower to its observer.
    pub(crate) fn check_leader_packet(&mut self, member: usize, to: usize, packet: &Packet) {
        let is_master = self.is_master_of(member, to);
        if !self.is_or_was_leader(member) && !is_master {
            return self.report_illegal(member, to, packet, "sender is not the leader");
        }
        let record = &self.members[member];
        let term = record.term;
        let established = is_master
            || record.protocol.established_epoch == term
            || record.protocol.was_established;
        let mut sent = record.protocol.sent[to];
        let to_observer = sent.to_observer;
        let invalid = match packet {
            Packet::LeaderInfo { epoch } => {
                if !is_master {
                    self.record_initial_history(member, *epoch);
                }
                let invalid = sent.epoch
                    || *epoch != term
                    || self.members[member].hard_state_synced.epoch != *epoch;
                sent.epoch = true;
                invalid.then_some("duplicate, wrong epoch, or epoch not synced")
            }
            Packet::Diff { .. } | Packet::Truncate { .. } | Packet::Snapshot { .. } => {
                let invalid = !sent.epoch || sent.sync_started;
                sent.sync_started = true;
                sent.proposed = match packet {
                    Packet::Snapshot { position } => *position,
                    _ => Position::ZERO,
                };
                sent.committed = sent.proposed;
                invalid.then_some("wrong protocol phase")
            }
            Packet::Proposal { entry } => {
                let invalid = !sent.sync_started
                    || entry.position <= sent.proposed
                    || to_observer && sent.new_leader;
                sent.proposed = entry.position;
                invalid.then_some("wrong protocol phase, or out of zxid order")
            }
            Packet::Inform { entry } => {
                let invalid = !sent.new_leader || entry.position <= sent.proposed || !to_observer;
                sent.proposed = entry.position;
                sent.committed = entry.position;
                invalid.then_some("wrong protocol phase, out of zxid order, or sent to a voter")
            }
            Packet::Commit { position } | Packet::Activate { position } => {
                let invalid = *position <= sent.committed || *position > sent.proposed;
                sent.committed = *position;
                invalid.then_some("out of order, or never proposed")
            }
            Packet::NewLeader { epoch } => {
                let invalid = !sent.sync_started || sent.new_leader || *epoch != term;
                sent.new_leader = true;
                invalid.then_some("wrong protocol phase or epoch")
            }
            Packet::UpToDate => {
                let invalid = !sent.new_leader || sent.up_to_date || !established;
                sent.up_to_date = true;
                invalid.then_some("wrong protocol phase, or epoch not established")
            }
            Packet::Ping { .. } => (!sent.new_leader).then_some("before NEWLEADER"),
            Packet::Sync => (!sent.up_to_date).then_some("before UPTODATE"),
            _ => Some("unexpected packet type"),
        };
        self.members[member].protocol.sent[to] = sent;
        if let Some(reason) = invalid {
            return self.report_illegal(member, to, packet, reason);
        }
        if matches!(packet, Packet::Truncate { .. }) {
            self.check_truncation(member, to);
        }
        self.check_sent_entry(member, to, packet);
    }

    /// Checks that a leader sends only entries from its log, and that commits in the broadcast
    /// phase are genuine.
    fn check_sent_entry(&mut self, member: usize, to: usize, packet: &Packet) {
        let (position, commits) = match packet {
            Packet::Proposal { entry } => (entry.position, false),
            Packet::Inform { entry } => (entry.position, true),
            Packet::Commit { position } | Packet::Activate { position } => {
                (*position, self.members[member].protocol.sent[to].new_leader)
            }
            _ => return,
        };
        let ordinal = self.histories.ordinal(position).unwrap_or(u64::MAX);
        let in_log = self.members[member]
            .log
            .get((ordinal as usize).wrapping_sub(1))
            .is_some_and(|logged| logged.position == position);
        if !in_log {
            return self.report_illegal(member, to, packet, "entry is not in the sender's log");
        }
        if self.is_master_of(member, to) {
            if self
                .committed
                .get(ordinal as usize - 1)
                .is_none_or(|logged| logged.position != position)
            {
                self.report_illegal(
                    member,
                    to,
                    packet,
                    "a follower may send only committed entries to observers",
                );
            }
            return;
        }
        // The leader's own commit index is checked after the step, because this step may have
        // raised it.
        if commits
            && self.members[member].protocol.established_epoch == 0
            && !self.members[member].protocol.was_leader
        {
            self.report_illegal(member, to, packet, "sender has not established an epoch");
        }
    }

    fn report_illegal(&mut self, member: usize, to: usize, packet: &Packet, reason: &str) {
        let detail = format!(
            "member {} sent an illegal packet to member {}: {packet:?}; {reason}",
            member + 1,
            to + 1
        );
        self.violate(Invariant::MessagesAreLegal, detail);
    }
}
