//! The rules of `zab::memberships` that make quorums intersect. A broken rule loses data only after
//! several more faults, so each is checked directly.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_zab::ZabRules;
use crate::on_zab::input_record::InputSummary;
use consensus::{Consensus, NodeId, Output, Position};
use zab::{Decision, Message, Packet};

impl Checker<ZabRules> {
    /// Checks a step whose writes are already in the server's record.
    pub(crate) fn check_reconfig_rules(
        &mut self,
        member: usize,
        input: InputSummary,
        outputs: &[Output<Message, Decision>],
        zab: &zab::Zab,
    ) {
        let record = &mut self.members[member].protocol;
        match input {
            InputSummary::AckEpoch(peer, _) => record.epoch_acks |= 1 << peer,
            InputSummary::AckNewLeader(peer) => record.new_leader_acks |= 1 << peer,
            InputSummary::SnapshotInstalled(_) => {
                self.check_pending_are_logged(member, zab.accepted_epoch(), zab)
            }
            _ => {}
        }
        let mut may_have_changed = false;
        for output in outputs {
            let is_leader = self.members[member].is_leader();
            let record = &mut self.members[member].protocol;
            let epoch_acks = record.epoch_acks;
            let new_leader_acks = record.new_leader_acks;
            match output {
                Output::ChangeRole { .. } => (record.epoch_acks, record.new_leader_acks) = (0, 0),
                Output::Persist(persist)
                    if is_leader
                        && persist
                            .hard_state
                            .is_some_and(|epochs| epochs.current == epochs.epoch) =>
                {
                    self.check_all_quorums(member, epoch_acks, "ACKEPOCH");
                }
                Output::Explain(Decision::Leads { .. }) => {
                    self.check_all_quorums(member, new_leader_acks, "the ACK of NEWLEADER")
                }
                Output::Send { message: Message::Packet(Packet::Ack { position }), .. } => {
                    may_have_changed |=
                        position.index == 0 || self.protocol.memberships.contains_key(position);
                    if position.index == 0 {
                        self.check_pending_are_logged(member, position.epoch, zab);
                    }
                }
                Output::Apply { .. } => may_have_changed = true,
                _ => {}
            }
        }
        let known = &mut self.members[member].protocol.memberships;
        if !zab
            .memberships()
            .map(|membership| membership.version)
            .eq(known.iter().map(|membership| membership.version))
        {
            *known = zab.memberships().cloned().collect();
            may_have_changed = true;
        }
        if may_have_changed {
            self.check_logged_are_known(member, zab);
        }
    }

    /// Each phase of a new epoch needs a quorum of the active and of every pending membership.
    fn check_all_quorums(&mut self, leader: usize, acks: u64, packet: &str) {
        let has_acked = |id: NodeId| (acks | 1 << leader) >> (id.0 - 1) & 1 == 1;
        let memberships = &self.members[leader].protocol.memberships;
        if let Some(lacking) =
            memberships.iter().find(|membership| !membership.configuration.is_quorum(has_acked))
        {
            let voters = &lacking.configuration.voters;
            let detail = format!(
                "leader {} proceeded without {packet} from a quorum of {voters:?}",
                leader + 1
            );
            self.violate(Invariant::ConfigurationsOverlap, detail);
        }
    }

    /// After synchronizing with the leader of `epoch`, no earlier reconfig is pending that the
    /// leader's history lacks.
    fn check_pending_are_logged(&mut self, member: usize, epoch: u64, zab: &zab::Zab) {
        let mut pending = zab.memberships().skip(1).map(|membership| membership.version);
        let logged = zab
            .memberships()
            .map(|membership| membership.version)
            .filter(|&version| self.has_logged(member, version));
        // A reconfig that a later one supersedes is never activated.
        let latest = logged.max().unwrap_or(Position::ZERO);
        if let Some(stale) =
            pending.find(|&version| version > latest && version.index > 0 && version.epoch < epoch)
        {
            let detail = format!(
                "member {} keeps the reconfig {stale} pending, which is not in its history",
                member + 1
            );
            self.violate(Invariant::ConfigurationsOverlap, detail);
        }
    }

    /// A server knows the last reconfig in its history, and has activated it if it serves and knows
    /// it to be committed. Only one is pending at a leader.
    fn check_logged_are_known(&mut self, member: usize, zab: &zab::Zab) {
        let Some(active) = zab.memberships().next().map(|membership| membership.version) else {
            return;
        };
        let later =
            self.protocol.memberships.keys().copied().rev().take_while(|&version| version > active);
        let Some(logged) = later.filter(|&version| self.has_logged(member, version)).max() else {
            return;
        };
        // A history that contradicts a committed entry can never pass discovery.
        let committed = self
            .histories
            .ordinal(logged)
            .and_then(|ordinal| self.committed.get(ordinal as usize - 1));
        let broken_rule = if committed.is_some_and(|committed| committed.position != logged) {
            return;
        } else if zab.memberships().all(|membership| membership.version != logged) {
            "does not know it"
        } else if zab.serving() && logged <= zab.committed() {
            "has not activated it after its commit"
        } else if self.protocol.validates_reconfigs
            && zab.established().is_some()
            && zab.memberships().count() > 2
        {
            "has two pending"
        } else {
            return;
        };
        let detail = format!(
            "member {} has the reconfig {logged} in its history, but {broken_rule}",
            member + 1
        );
        self.violate(Invariant::ConfigurationsOverlap, detail);
    }

    fn has_logged(&self, member: usize, position: Position) -> bool {
        self.members[member].log.binary_search_by_key(&position, |logged| logged.position).is_ok()
    }
}
