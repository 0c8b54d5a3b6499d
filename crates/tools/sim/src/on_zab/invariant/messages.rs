//! Every message is legal in its sender's state. ACK, COMMIT and PROPOSAL are sent in zxid order.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_zab::{Stack, Zab};
use consensus::Position;
use zab::Packet;

impl<S: Stack> Checker<Zab<S>> {
    /// Checks a packet from a learner to its leader.
    pub(crate) fn check_learner_says(&mut self, member: usize, leader: usize, packet: &Packet) {
        let record = &self.members[member];
        let (promise, synced, acknowledged) = (record.promise, record.promise_synced, record.protocol.sync.acknowledged);
        if record.is_leader() {
            return self.illegal(member, leader, packet, "sender is a leader");
        }
        match *packet {
            Packet::LearnerInfo { accepted, .. } if accepted != promise.epoch => {
                self.illegal(member, leader, packet, "epoch differs from the sender's acceptedEpoch");
            }
            Packet::AckEpoch { .. } if synced.epoch != promise.epoch => {
                let what = format!("member {} acknowledged epoch {}, but its synced acceptedEpoch is {}", member + 1, promise.epoch, synced.epoch);
                self.violate(Invariant::EpochsAreDurable, what);
            }
            Packet::Ack { position } if position.index == 0 => self.check_synchronized(member, leader, position.epoch),
            Packet::Ack { position } => {
                self.members[member].protocol.sync.acknowledged = position;
                if position < acknowledged {
                    return self.illegal(member, leader, packet, "a later zxid was already acknowledged");
                }
                if self.histories.place(position).is_none_or(|place| !self.holds_synced(member, place, position)) {
                    let what = format!("member {} acknowledged {position} before syncing it", member + 1);
                    self.violate(Invariant::SyncedBeforeSaid, what);
                }
            }
            _ => {}
        }
    }

    /// Checks a packet from a leader to a learner, or from a follower to its observer.
    pub(crate) fn check_leader_says(&mut self, member: usize, to: usize, packet: &Packet) {
        let is_master = self.is_master_of(member, to);
        if !self.is_or_was_leader(member) && !is_master {
            return self.illegal(member, to, packet, "sender is not the leader");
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
                wrong.then_some("duplicate, wrong epoch, or epoch not synced")
            }
            Packet::Diff { .. } | Packet::Truncate { .. } | Packet::Snapshot { .. } => {
                let wrong = !sent.epoch || sent.sync_started;
                sent.sync_started = true;
                sent.proposed = match packet {
                    Packet::Snapshot { position } => *position,
                    _ => Position::ZERO,
                };
                sent.committed = sent.proposed;
                wrong.then_some("wrong protocol phase")
            }
            Packet::Proposal { entry } => {
                let wrong = !sent.sync_started || entry.position <= sent.proposed || observes && sent.new_leader;
                sent.proposed = entry.position;
                wrong.then_some("wrong protocol phase, or out of zxid order")
            }
            Packet::Inform { entry } => {
                let wrong = !sent.new_leader || entry.position <= sent.proposed || !observes;
                sent.proposed = entry.position;
                sent.committed = entry.position;
                wrong.then_some("wrong protocol phase, out of zxid order, or sent to a voter")
            }
            Packet::Commit { position } | Packet::Activate { position } => {
                let wrong = *position <= sent.committed || *position > sent.proposed;
                sent.committed = *position;
                wrong.then_some("out of order, or never proposed")
            }
            Packet::NewLeader { epoch } => {
                let wrong = !sent.sync_started || sent.new_leader || *epoch != term;
                sent.new_leader = true;
                wrong.then_some("wrong protocol phase or epoch")
            }
            Packet::UpToDate => {
                let wrong = !sent.new_leader || sent.up_to_date || !established;
                sent.up_to_date = true;
                wrong.then_some("wrong protocol phase, or epoch not established")
            }
            Packet::Ping { .. } => (!sent.new_leader).then_some("before NEWLEADER"),
            Packet::Sync => (!sent.up_to_date).then_some("before UPTODATE"),
            _ => Some("unexpected packet type"),
        };
        self.members[member].protocol.sent[to] = sent;
        if let Some(why) = wrong {
            return self.illegal(member, to, packet, why);
        }
        self.check_leader_holds(member, to, packet);
    }

    /// Checks that a leader sends only entries from its log, and that commits in the broadcast phase are genuine.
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
            return self.illegal(member, to, packet, "entry is not in the sender's log");
        }
        if self.is_master_of(member, to) {
            if self.committed.get(place as usize - 1).is_none_or(|logged| logged.position != position) {
                self.illegal(member, to, packet, "a follower may send only committed entries to observers");
            }
            return;
        }
        // The leader's own commit index is checked after the step, because this step may have raised it.
        if commits && self.members[member].protocol.established_epoch == 0 && !self.members[member].protocol.led_before_step {
            self.illegal(member, to, packet, "sender has not established an epoch");
        }
    }

    fn illegal(&mut self, member: usize, to: usize, packet: &Packet, why: &str) {
        let what = format!("member {} sent an illegal packet to member {}: {packet:?}; {why}", member + 1, to + 1);
        self.violate(Invariant::MessagesAreLegal, what);
    }
}
