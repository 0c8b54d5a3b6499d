//! Every message is legal in the state of its sender. ACK, COMMIT and PROPOSAL come in the order of zxids.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_zab::{Stack, Zab};
use consensus::Position;
use zab::Packet;

impl<S: Stack> Checker<Zab<S>> {
    /// A learner sends a packet to its leader.
    pub(crate) fn check_learner_says(&mut self, member: usize, leader: usize, packet: &Packet) {
        let record = &self.members[member];
        let (promise, synced, acknowledged) = (record.promise, record.promise_synced, record.protocol.sync.acknowledged);
        if record.is_leader() {
            return self.illegal(member, leader, packet, "it leads itself");
        }
        match *packet {
            Packet::LearnerInfo { accepted, .. } if accepted != promise.epoch => {
                self.illegal(member, leader, packet, "that is not its acceptedEpoch");
            }
            Packet::AckEpoch { .. } if synced.epoch != promise.epoch => {
                let what = format!("member {} accepted epoch {}; on its disk is {}", member + 1, promise.epoch, synced.epoch);
                self.violate(Invariant::EpochsAreDurable, what);
            }
            Packet::Ack { position } if position.index == 0 => self.check_synchronized(member, leader, position.epoch),
            Packet::Ack { position } => {
                self.members[member].protocol.sync.acknowledged = position;
                if position < acknowledged {
                    return self.illegal(member, leader, packet, "it has acknowledged more");
                }
                if self.histories.place(position).is_none_or(|place| !self.holds_synced(member, place, position)) {
                    let what = format!("member {} acknowledged {position}, which its log has not synced", member + 1);
                    self.violate(Invariant::SyncedBeforeSaid, what);
                }
            }
            _ => {}
        }
    }

    /// A leader sends a packet to a learner, or a follower to its observer.
    pub(crate) fn check_leader_says(&mut self, member: usize, to: usize, packet: &Packet) {
        let is_master = self.is_master_of(member, to);
        if !self.is_or_was_leader(member) && !is_master {
            return self.illegal(member, to, packet, "it does not lead");
        }
        let record = &self.members[member];
        let (term, established) = (record.term, is_master || record.protocol.established_epoch == record.term);
        let mut sent = record.protocol.sent[to];
        let observes = sent.to_observer;
        let wrong = match packet {
            Packet::LeaderInfo { epoch } => {
                if !is_master {
                    self.record_initial_history(member, *epoch);
                }
                let wrong = sent.epoch || *epoch != term || self.members[member].promise_synced.epoch != *epoch;
                sent.epoch = true;
                wrong.then_some("out of turn, or not its epoch, or not on its disk")
            }
            Packet::Diff { .. } | Packet::Truncate { .. } | Packet::Snapshot { .. } => {
                let wrong = !sent.epoch || sent.sync_started;
                sent.sync_started = true;
                sent.proposed = match packet {
                    Packet::Snapshot { position } => *position,
                    _ => Position::ZERO,
                };
                sent.committed = sent.proposed;
                wrong.then_some("out of turn")
            }
            Packet::Proposal { entry } => {
                let wrong = !sent.sync_started || entry.position <= sent.proposed || observes && sent.new_leader;
                sent.proposed = entry.position;
                wrong.then_some("out of turn, or out of order")
            }
            Packet::Inform { entry } => {
                let wrong = !sent.new_leader || entry.position <= sent.proposed || !observes;
                sent.proposed = entry.position;
                sent.committed = entry.position;
                wrong.then_some("out of turn, or out of order, or not for a voter")
            }
            Packet::Commit { position } | Packet::Activate { position } => {
                let wrong = *position <= sent.committed || *position > sent.proposed;
                sent.committed = *position;
                wrong.then_some("out of order, or never proposed")
            }
            Packet::NewLeader { epoch } => {
                let wrong = !sent.sync_started || sent.new_leader || *epoch != term;
                sent.new_leader = true;
                wrong.then_some("out of turn")
            }
            Packet::UpToDate => {
                let wrong = !sent.new_leader || sent.up_to_date || !established;
                sent.up_to_date = true;
                wrong.then_some("out of turn, or before its epoch is established")
            }
            Packet::Ping { .. } => (!sent.new_leader).then_some("before NEWLEADER"),
            Packet::Sync => (!sent.up_to_date).then_some("before UPTODATE"),
            _ => Some("nobody asked for that"),
        };
        self.members[member].protocol.sent[to] = sent;
        if let Some(why) = wrong {
            return self.illegal(member, to, packet, why);
        }
        self.check_leader_holds(member, to, packet);
    }

    /// What a leader sends is in its log, and what it calls committed during the broadcast is committed.
    fn check_leader_holds(&mut self, member: usize, to: usize, packet: &Packet) {
        let (position, commits) = match packet {
            Packet::Proposal { entry } => (entry.position, false),
            Packet::Inform { entry } => (entry.position, true),
            Packet::Commit { position } | Packet::Activate { position } => {
                (*position, self.members[member].protocol.sent[to].new_leader)
            }
            _ => return,
        };
        let place = self.histories.place(position).unwrap_or(u64::MAX);
        let held =
            self.members[member].log.get((place as usize).wrapping_sub(1)).is_some_and(|logged| logged.position == position);
        if !held {
            return self.illegal(member, to, packet, "that is not in its log");
        }
        if self.is_master_of(member, to) {
            if self.committed.get(place as usize - 1).is_none_or(|logged| logged.position != position) {
                self.illegal(member, to, packet, "a follower tells its observers only what is committed");
            }
            return;
        }
        // The leader's own commit index is checked after the step, because this step may have raised it.
        if commits && self.members[member].protocol.established_epoch == 0 && !self.members[member].protocol.led_before_step {
            self.illegal(member, to, packet, "it has established no epoch");
        }
    }

    fn illegal(&mut self, member: usize, to: usize, packet: &Packet, why: &str) {
        let what = format!("member {} said to member {}: {packet:?}; {why}", member + 1, to + 1);
        self.violate(Invariant::MessagesAreLegal, what);
    }
}
