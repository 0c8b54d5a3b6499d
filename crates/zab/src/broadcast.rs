//! The leader's side of broadcast: proposals out, acknowledgements in, commits out
//! (`Leader.propose`, `Leader.processAck`, `Leader.tryToCommit`; Zab paper, phase 3).

use crate::lead::{Leader, Leading};
use crate::learner::Stage;
use crate::log::Log;
use crate::{Config, DropLearnerReason, Packet, pacing};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{
    DropReason, Dropped, Entry, EntryKind, Instant, NodeId, Output, Position, SessionMessage,
    SideMessage,
};

/// Minimum number of pings per `inflight_bytes_max` of commits. An observer reports its progress
/// only in response to a ping: with timed pings alone, a burst of writes would disconnect an
/// observer that keeps up.
const PINGS_PER_INFLIGHT_LIMIT: usize = 8;

impl Leader<'_> {
    /// Sends proposals to all synchronized followers, in parallel with the local write (Zab paper,
    /// step l.3.1).
    pub(crate) fn on_propose(&mut self, commands: Vec<Bytes>) {
        // The whole batch must fit in the 32-bit counter of a zxid.
        let next =
            next_position(self.leading, &self.ensemble.config, self.log, self.applied, self.now)
                .filter(|next| next.index + commands.len() as u64 <= u64::from(u32::MAX));
        let Some(mut position) = next else {
            return self
                .out
                .push(Output::Drop { what: Dropped::Proposal, reason: DropReason::NotLeader });
        };
        if commands.is_empty() {
            return;
        }

        for data in commands {
            let entry = Entry { position, kind: EntryKind::Command, data };
            self.ensemble.track_reconfig(self.log, &entry);
            self.log.append(entry.clone());
            for (&to, learner) in &self.leading.learners {
                if learner.is_participant && learner.stage.is_forwarding() {
                    self.out.send(to, Packet::Proposal { entry: entry.clone() });
                }
            }
            position.index += 1;
        }

        self.leading.proposed.push_back((self.log.last(), self.now));
        self.drop_lagging_learners();
    }

    /// Handles a learner's cumulative ACK.
    pub(crate) fn on_ack(&mut self, from: NodeId, position: Position) {
        let last = self.log.last();
        let epoch_start = self.leading.epoch_start();
        let Some(learner) = self.leading.learners.get_mut(&from) else { return };

        match learner.stage {
            Stage::Synchronized if position == epoch_start => {
                learner.stage = Stage::Acked;
                learner.acked = position.max(learner.acked);
                learner.acked_at = self.now;
                learner.acked_bytes =
                    self.log.history().bytes_upto(self.log.committed().max(self.leading.initial));
                self.establish();
                self.send_up_to_date();
            }
            // Ignore the redundant ACK of UPTODATE, and ACKs from observers.
            Stage::Acked | Stage::Serving if position.index == 0 || !learner.is_participant => {}
            // Java followers up to 3.8.4 acknowledge every transaction received during
            // synchronization, including those of earlier epochs, and sometimes before NEWLEADER
            // (ZOOKEEPER-4646). These transactions are durable, but their ACKs do not affect the
            // commit position.
            Stage::Synchronized | Stage::Acked | Stage::Serving
                if position.index > 0 && learner.is_participant && position <= last =>
            {
                if position.epoch == epoch_start.epoch && position > learner.acked {
                    learner.acked = position;
                    learner.acked_at = self.now;
                    learner.acked_bytes = self.log.history().bytes_upto(position);
                }
            }
            _ => {
                return self.host().drop_learner(
                    from,
                    DropLearnerReason::ProtocolViolation { what: "unexpected ACK" },
                );
            }
        }

        self.advance_commit();
    }

    /// Commits the entries that are durable on a quorum; the leader counts after its own fsync (Zab
    /// paper, step l.3.2). Sends one COMMIT per transaction, in order, to followers, and an INFORM
    /// to observers.
    pub(crate) fn advance_commit(&mut self) {
        // Entries after a reconfig need a quorum of the new membership only, and are committed by
        // the designated leader.
        while let Some(committable) = self.committable() {
            let change = self.ensemble.next_change().filter(|&change| change <= committable);
            if let Some(change) = change {
                self.ensemble.designate_leader(self.leading, self.now, change);
            }
            self.commit(change.unwrap_or(committable), change);
            if change
                .is_none_or(|change| !self.ensemble.activate_committed(self.log, self.out, change))
            {
                return;
            }
        }
    }

    /// The highest position that is durable on a quorum, if it exceeds the commit position.
    fn committable(&self) -> Option<Position> {
        let me = self.ensemble.id();
        if !self.leading.is_established() || self.leading.successor.is_some() {
            return None;
        }

        let local = self.log.disk.synced();
        let acked = |id| if id == me { local } else { self.leading.acked(id) };
        let committable = self.ensemble.lists.quorum_value(acked);
        Some(committable.min(self.log.last()))
            .filter(|&committable| committable > self.log.committed())
    }

    fn commit(&mut self, upto: Position, change: Option<Position>) {
        for entry in self.log.history().between(self.log.committed(), upto) {
            let position = entry.position;
            for (&to, learner) in self
                .leading
                .learners
                .iter_mut()
                .filter(|(_, learner)| learner.stage.is_forwarding())
            {
                let packet = match learner.is_participant {
                    true if change == Some(position) => Packet::Activate { position },
                    true => Packet::Commit { position },
                    false => Packet::Inform { entry: entry.clone() },
                };

                // This commit confirms the syncs that arrived before its proposal. SYNC must
                // precede the COMMIT (`Leader.tryToCommit`): a Java learner replies to its clients
                // in this order.
                while learner.syncs.front().is_some_and(|sync| sync.last < position) {
                    learner.syncs.pop_front();
                    self.out.send(to, Packet::Sync);
                }
                self.out.send(to, packet);
            }
            self.leading.bytes_since_ping += entry.data.len();
        }

        self.log.commit(upto);
        if self.leading.bytes_since_ping
            > self.ensemble.config.inflight_bytes_max / PINGS_PER_INFLIGHT_LIMIT
        {
            self.ping();
        }
    }

    /// Once the leader is serving, sends UPTODATE to each learner that has acknowledged NEWLEADER.
    pub(crate) fn send_up_to_date(&mut self) {
        if !self.leading.is_serving(self.applied) {
            return;
        }
        for (&to, learner) in
            self.leading.learners.iter_mut().filter(|(_, learner)| learner.stage == Stage::Acked)
        {
            learner.stage = Stage::Serving;
            learner.last_contact = self.now;
            self.out.send(to, Packet::UpToDate);
            self.unleased.on_learner_serving();
            if self.has_detector {
                // The learner monitors this leader from the first heartbeat on.
                self.out.send(to, Packet::HEARTBEAT);
                self.leading.heartbeat_at = self
                    .leading
                    .heartbeat_at
                    .min(self.now + self.ensemble.config.heartbeat_interval());
            }
        }
    }

    /// Handles a ping reply and the sessions that it touches (`LearnerHandler.run`).
    pub(crate) fn on_ping_reply(&mut self, from: NodeId, last: Position, touched: Vec<(i64, i32)>) {
        if self.unleased.on_lease_report(
            &self.ensemble.config,
            self.now,
            self.leading.learners.get_mut(&from),
            last,
            &touched,
        ) {
            return;
        }

        let Some(learner) =
            self.leading.learners.get_mut(&from).filter(|learner| learner.stage.has_acked())
        else {
            return self.host().drop_learner(
                from,
                DropLearnerReason::ProtocolViolation { what: "unexpected PING" },
            );
        };
        if last == pacing::APPLIED_REPORT {
            learner.pacing = pacing::PacingRequest::decode(self.now, &touched);
            return;
        }

        learner.probe.on_ping(last);
        learner.transfer.on_ping(last);
        learner.heartbeats.on_ping(last);

        // Observers send no ACKs, but a ping reply shows that all earlier packets arrived.
        if !learner.is_participant && last > learner.acked && last <= self.log.last() {
            learner.acked = last;
            learner.acked_bytes = self.log.history().bytes_upto(last);
        }

        if !touched.is_empty() {
            self.out.push(Output::SideMessageReceived {
                from,
                note: SideMessage::Sessions(SessionMessage::Touched(touched)),
            });
        }
    }

    /// Passes a client request from a learner to the driver.
    pub(crate) fn on_side_message(&mut self, from: NodeId, message: SideMessage) {
        if self.serving(from) {
            self.out.push(Output::SideMessageReceived { from, note: message });
        }
    }

    pub(crate) fn serving(&mut self, learner: NodeId) -> bool {
        let serving = self
            .leading
            .learners
            .get(&learner)
            .is_some_and(|learner| learner.stage == Stage::Serving);
        if !serving {
            self.host().drop_learner(
                learner,
                DropLearnerReason::ProtocolViolation {
                    what: "received a client request before UPTODATE",
                },
            );
        }
        serving
    }

    /// Drops learners with too much unacknowledged data. They reconnect and catch up in chunks.
    pub(crate) fn drop_lagging_learners(&mut self) {
        let bytes = self.log.history().bytes();
        let lag = |acked_bytes: u64| (bytes - acked_bytes) as usize;
        let lagging: Vec<(NodeId, usize)> = self
            .leading
            .learners
            .iter()
            .filter(|(_, learner)| learner.stage.has_acked())
            .map(|(&id, learner)| (id, lag(learner.acked_bytes)))
            .filter(|&(_, bytes)| bytes > self.ensemble.config.inflight_bytes_max)
            .collect();

        for (learner, bytes) in lagging {
            self.host().drop_learner(learner, DropLearnerReason::Lags { bytes });
        }
    }
}

/// The position of the next proposal.
pub(crate) fn next_position(
    leading: &Leading,
    config: &Config,
    log: &Log,
    applied: Position,
    now: Instant,
) -> Option<Position> {
    // Entries from earlier epochs must be applied before new transactions can be prepared.
    if !leading.is_serving(applied) || leading.successor.is_some() {
        return None;
    }

    // The log ends in an earlier epoch until this leader's first proposal.
    let epoch_start = leading.epoch_start();
    let next = Position::new(epoch_start.epoch, log.last().max(epoch_start).index + 1);

    // Uncommitted entries stay in memory, so a slow quorum must stop the proposals.
    let uncommitted = log.history().bytes() - log.history().bytes_upto(log.committed());
    let has_capacity =
        uncommitted < config.uncommitted_bytes_max as u64 && next.index <= config.epoch_entries_max;
    (has_capacity
        && !leading.transfer_stops_proposals()
        && !pacing::waits_for_forwarder(leading, config, log, now)
        && !pacing::waits_for_machine(leading, config, log, applied, now))
    .then_some(next)
}
