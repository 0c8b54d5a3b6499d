//! Checks each step of a ZooKeeper server.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_zab::ZabRules;
use crate::on_zab::input_record::InputSummary;
use crate::on_zab::record::{ReceivedFromLeader, SentToLearner};
use consensus::{Consensus, FetchRecipient, NodeId, Output, Position, Role};
use zab::{Decision, Message, Packet, State, StepDownReason};

/// Whether a server that has lost its disk may still lack its history. With peer records, it learns
/// of the loss from the first notification, so it must know before it follows or leads.
pub fn may_lack_history(zab: &zab::Zab) -> bool {
    let has_no_vote = matches!(zab.state(), State::Looking | State::Observing);
    !zab.is_trusted() || zab.peer_records().is_some() && has_no_vote && !zab.serving()
}

impl Checker<ZabRules> {
    pub(super) fn on_step(
        &mut self,
        member: usize,
        input_record: InputSummary,
        outputs: &[Output<Message, Decision>],
        zab: &zab::Zab,
    ) {
        let record = &mut self.members[member];
        record.protocol.was_leader = record.is_leader();
        record.protocol.was_established = record.protocol.established_epoch != 0;
        record.protocol.was_master =
            std::mem::replace(&mut record.protocol.is_master, zab.is_observer_master());
        self.on_input(member, input_record);
        self.check_sync_quorums(member, zab.current_epoch(), input_record, outputs);
        for output in outputs {
            match output {
                Output::Persist(persist) => {
                    self.check_primary(member, persist);
                    self.on_persist(member, persist);
                }
                Output::Send { to, message } | Output::SendSnapshot { to, message } => {
                    self.on_send(member, *to, message)
                }
                Output::ChangeRole { epoch, role } => self.on_role(member, *epoch, *role),
                Output::Apply { entries } => {
                    let last = entries.last().map_or(Position::ZERO, |entry| entry.position);
                    self.record_read_only_replay(member, last);
                }
                // The fetched entries may arrive after read-only mode has ended.
                Output::Fetch(fetch) if fetch.reader == FetchRecipient::Machine => {
                    self.record_read_only_replay(member, Position::from_zxid(fetch.last));
                }
                Output::InstallSnapshot { snapshot, entries } => {
                    self.on_merge(member, snapshot.position, entries)
                }
                Output::Explain(Decision::Leads { epoch, .. }) => {
                    self.on_leader_elected(member, *epoch)
                }
                Output::Explain(Decision::StoppedLeading {
                    because: StepDownReason::EpochFull { .. },
                    ..
                }) => self.protocol.epochs_exhausted += 1,
                _ => {}
            }
        }
        self.check_commit_of(member, zab.committed());
        if self.protocol.active_membership.is_some() {
            self.check_reconfig_rules(member, input_record, outputs, zab);
        }
        if let Some(&lost) = self.protocol.lost.get(&member) {
            self.check_repair(member, lost, zab);
        } else if self.members[member].corrupt {
            self.check_abstention(member, may_lack_history(zab));
        }
    }

    fn record_read_only_replay(&mut self, member: usize, last: Position) {
        let record = &mut self.members[member];
        if self.protocol.has_read_only_mode && record.role == Role::Candidate {
            record.read_only_limit = record.read_only_limit.max(last);
        }
    }

    fn on_input(&mut self, member: usize, input_record: InputSummary) {
        let protocol = &mut self.members[member].protocol;
        match input_record {
            InputSummary::QuorumLinkChanged(peer) => {
                protocol.sent[peer] = SentToLearner::default();
                protocol.sync = ReceivedFromLeader::default();
            }
            InputSummary::LearnerInfo(peer, is_observer) => {
                protocol.sent[peer].to_observer = is_observer
            }
            InputSummary::Extended(position) | InputSummary::Truncated(position) => {
                protocol.sync.history_end = Some(position)
            }
            InputSummary::NewLeader => {
                protocol.sync.history_at_new_leader = protocol.sync.history_end
            }
            InputSummary::SnapshotInstalled(position) => self.on_merged(member, position),
            InputSummary::AckEpoch(peer, last) => protocol.sent[peer].learner_last = last,
            InputSummary::AckNewLeader(_) | InputSummary::Read(_) | InputSummary::Other => {}
        }
    }

    fn on_send(&mut self, member: usize, to: NodeId, message: &Message) {
        let Some(to) = self.member_of(to).filter(|&to| to != member) else {
            return self.violate(
                Invariant::NoCrash,
                format!(
                    "member {} sent a message to itself or to an unknown member ({to})",
                    member + 1
                ),
            );
        };
        let Message::Packet(packet) = message else { return };
        match packet {
            Packet::LearnerInfo { .. }
            | Packet::AckEpoch { .. }
            | Packet::Ack { .. }
            | Packet::SyncRequest
            | Packet::Request(_) => {
                self.check_learner_packet(member, to, packet);
                self.check_repair_packet(member, packet);
            }
            Packet::LeaderInfo { .. }
            | Packet::Diff { .. }
            | Packet::Truncate { .. }
            | Packet::Snapshot { .. }
            | Packet::NewLeader { .. }
            | Packet::UpToDate
            | Packet::Proposal { .. }
            | Packet::Commit { .. }
            | Packet::Inform { .. }
            | Packet::Sync
            | Packet::Activate { .. } => self.check_leader_packet(member, to, packet),
            Packet::Ping { .. }
                if self.is_or_was_leader(member) || self.is_master_of(member, to) =>
            {
                self.check_leader_packet(member, to, packet);
            }
            Packet::Ping { .. } | Packet::Revalidate(_) => {}
        }
    }

    /// Whether a member is the leader, or was at the start of the current step.
    pub(super) fn is_or_was_leader(&self, member: usize) -> bool {
        self.members[member].is_leader() || self.members[member].protocol.was_leader
    }

    /// Whether `member` is the observer master of `observer`, or was at the start of the current
    /// step.
    pub(super) fn is_master_of(&self, member: usize, observer: usize) -> bool {
        let record = &self.members[member].protocol;
        (record.is_master || record.was_master) && record.sent[observer].to_observer
    }

    fn on_role(&mut self, member: usize, epoch: u64, role: Role) {
        let record = &mut self.members[member];
        let before = record.term;
        if role != record.role {
            record.protocol.established_epoch = 0;
        }
        record.term = epoch;
        record.role = role;
        if epoch < before {
            let detail =
                format!("epoch of member {} regressed from {before} to {epoch}", member + 1);
            self.violate(Invariant::MonotonicState, detail);
        }
    }
}
