//! Invariants of dynamic reconfiguration (`reconfig`). A committed entry is on a quorum of its
//! membership, and a membership change is also on a quorum of the previous one. No server relies
//! solely on an uncommitted membership.

use crate::checker::Checker;
use crate::history::EntryRecord;
use crate::invariant::Invariant;
use crate::on_zab::ZabRules;
use consensus::{NodeId, Position};
use zab::Membership;

impl Checker<ZabRules> {
    /// Records a server's memberships: the active one, followed by the pending ones.
    pub fn on_memberships(&mut self, member: usize, memberships: &[Membership]) {
        for Membership { version, configuration, .. } in memberships {
            if *version > Position::ZERO && !self.protocol.memberships.contains_key(version) {
                self.protocol.memberships.insert(*version, configuration.clone());
                self.configurations.push(configuration.clone());
            }
        }
        let active = memberships.first().map_or(Position::ZERO, |membership| membership.version);
        if active != Position::ZERO && !self.is_membership_committed(active) {
            let detail =
                format!("member {} activated the uncommitted membership {active}", member + 1);
            self.violate(Invariant::ConfigurationsOverlap, detail);
        }
    }

    /// The membership from zoo.cfg is versioned with the epoch of the first prospective leader,
    /// though a later leader may be the first to establish it. Every other version is the zxid of
    /// its transaction.
    fn is_membership_committed(&self, version: Position) -> bool {
        if version.index == 0 {
            return self.last_led_epoch >= version.epoch;
        }
        let ordinal = self.histories.ordinal(version).unwrap_or(0) as usize;
        self.committed.get(ordinal.wrapping_sub(1)).is_some_and(|logged| logged.position == version)
    }

    /// Checks the quorums of a newly committed entry.
    pub(crate) fn check_membership_quorum(&mut self, ordinal: u64, logged: EntryRecord) {
        let Some(active) = &self.protocol.active_membership else { return };
        let new = self.protocol.memberships.get(&logged.position);
        let synced_on =
            self.members.iter().filter(|record| record.may_have_acknowledged(ordinal, logged));
        let synced_on: Vec<NodeId> = synced_on.map(|record| record.id).collect();
        let missing = [active]
            .into_iter()
            .chain(new)
            .find(|configuration| !configuration.is_quorum(|id| synced_on.contains(&id)));
        let detail = missing.map(|configuration| {
            let position = logged.position;
            format!(
                "{position} is committed, but synced only on {synced_on:?}, not a quorum of {:?}",
                configuration.voters
            )
        });
        if let Some(new) = new {
            self.protocol.active_membership = Some(new.clone());
            self.protocol.active_version = logged.position;
        }
        if let Some(detail) = detail {
            self.violate(Invariant::SyncBeforeAck, detail);
        }
    }
}
