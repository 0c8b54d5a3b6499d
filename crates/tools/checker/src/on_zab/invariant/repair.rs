//! Invariant 22: a server with damaged files neither leads, serves nor understates its history
//! until a leader has repaired it.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::liveness::Standing;
use crate::on_zab::ZabRules;
use consensus::{Configuration, Position};
use zab::Packet;

/// The history that a server had synced before it began a repair from a leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostHistory {
    /// currentEpoch and the last transaction.
    summary: (u64, Position),
    /// The length of its committed prefix.
    committed: u64,
    /// The upper bound that the server knows.
    bound: Position,
}

impl Checker<ZabRules> {
    /// Records damage to a server's files. Its next startup may repair it.
    pub fn on_damaged(&mut self, member: usize) {
        self.protocol.damaged.insert(member);
    }

    /// Whether a server has damage that no startup has examined yet, or waits for a leader's
    /// history.
    pub fn is_damaged(&self, member: usize) -> bool {
        self.protocol.damaged.contains(&member) || self.protocol.lost.contains_key(&member)
    }

    /// What a server with these memberships contributes to a recovery. Damage counts once a startup
    /// has found it.
    pub fn standing(&self, member: usize, memberships: Vec<(Position, Configuration)>) -> Standing {
        let record = &self.members[member];
        let current = record.hard_state.current;
        let lost_rank = self.protocol.lost.get(&member).map(|lost| (current, lost.bound));
        Standing {
            id: record.id,
            rank: (current, record.last()),
            lost_rank,
            memberships,
            shares_commits: true,
        }
    }

    /// Records the result of a startup. A server without a `repair_bound` must have all its synced
    /// data, as after any crash.
    pub fn on_recovered(&mut self, member: usize, repair_bound: Option<Position>) {
        let was_damaged = self.protocol.damaged.contains(&member);
        let was_repairing = self.protocol.lost.contains_key(&member);
        self.protocol.damaged.remove(&member);
        if was_damaged || was_repairing {
            self.members[member].snapshot = 0;
        }
        let Some(bound) = repair_bound else { return };
        if let Some(lost) = self.protocol.lost.get_mut(&member) {
            lost.bound = bound;
        } else {
            let record = &self.members[member];
            let last = self.synced_prefix(member);
            let committed = record
                .log
                .iter()
                .zip(&self.committed)
                .take_while(|(own, committed)| own == committed)
                .count() as u64;
            let lost = LostHistory {
                summary: (record.hard_state_synced.current, last),
                committed: committed.min(record.synced),
                bound,
            };
            self.protocol.lost.insert(member, lost);
            if !was_damaged || bound < last {
                let detail = format!(
                    "member {} synced {last}, and repairs up to {bound}; damaged: {was_damaged}",
                    member + 1
                );
                self.violate(Invariant::AbstainAfterDataLoss, detail);
            }
        }
        self.on_corrupted(member);
    }

    /// An ACKEPOCH that counts must not understate the lost history.
    pub(crate) fn check_repair_packet(&mut self, member: usize, packet: &Packet) {
        if let Packet::AckEpoch { current: Some(current), last: Some(last) } = *packet
            && self.members[member].log.is_empty()
            && let Some(&LostHistory { summary, .. }) = self.protocol.lost.get(&member)
            && (current, last) < summary
        {
            let detail = format!("member {} lost {summary:?}, but sent {packet:?}", member + 1);
            self.violate(Invariant::AbstainAfterDataLoss, detail);
        }
    }

    /// A server neither leads nor serves during a repair, and a voter has its committed entries
    /// again afterwards.
    pub(crate) fn check_repair(&mut self, member: usize, lost: LostHistory, zab: &zab::Zab) {
        let record = &mut self.members[member];
        if zab.is_repairing() {
            if record.is_leader() || consensus::Consensus::serving(zab) || zab.serves_read_only() {
                self.violate(
                    Invariant::AbstainAfterDataLoss,
                    format!("member {} leads or serves during its repair", member + 1),
                );
            }
        } else if record.pending.iter().all(|pending| pending.hard_state.is_none()) {
            // No quorum counts on an observer, so a lagging observer master may repair it.
            let active =
                zab.memberships().next().map_or(Position::ZERO, |membership| membership.version);
            let was_pending = |version: Position| active < version && version <= lost.summary.1;
            let is_voter =
                |configuration: &Configuration| configuration.voters.contains(&record.id);
            let has_voted = is_voter(zab.configuration())
                || self
                    .protocol
                    .memberships
                    .iter()
                    .any(|(&version, logged)| was_pending(version) && is_voter(logged));

            record.committed_at_start = has_voted.then_some(lost.committed);
            self.protocol.lost.remove(&member);
            self.protocol.repairs += 1;
            self.check_abstention(member, false);
        }
    }
}
