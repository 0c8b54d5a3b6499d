//! Invariants of dynamic reconfiguration (`reconfig`). A committed entry is on a quorum of its membership, and a membership
//! change is also on a quorum of the previous one. No server relies solely on an uncommitted membership.

use crate::checker::Checker;
use crate::history::EntryRecord;
use crate::invariant::Invariant;
use crate::on_zab::{Stack, Zab};
use consensus::{NodeId, Position};
use zab::Membership;

impl<S: Stack> Checker<Zab<S>> {
    /// Records a server's memberships: the active one, followed by the pending ones.
    pub(crate) fn on_memberships(&mut self, member: usize, memberships: &[Membership]) {
        for Membership { version, configuration, .. } in memberships {
            if *version > Position::ZERO && !self.protocol.lists.contains_key(version) {
                self.protocol.lists.insert(*version, configuration.clone());
                self.configurations.push(configuration.clone());
            }
        }
        let present = memberships.first().map_or(Position::ZERO, |membership| membership.version);
        if present != Position::ZERO && !self.is_in_force(present) {
            let what = format!("member {} activated the uncommitted membership {present}", member + 1);
            self.violate(Invariant::ConfigurationsOverlap, what);
        }
    }

    /// The membership from zoo.cfg is versioned with the epoch of the first prospective leader, though a later leader may be the
    /// first to establish it. Every other version is the zxid of its transaction.
    fn is_in_force(&self, version: Position) -> bool {
        if version.index == 0 {
            return self.last_led_epoch >= version.epoch;
        }
        let place = self.histories.place(version).unwrap_or(0) as usize;
        self.committed.get(place.wrapping_sub(1)).is_some_and(|logged| logged.position == version)
    }

    /// Checks the quorums of a newly committed entry.
    pub(crate) fn check_list_quorum(&mut self, place: u64, logged: EntryRecord) {
        let Some(present) = &self.protocol.in_force else { return };
        let new = self.protocol.lists.get(&logged.position);
        let keepers = self.members.iter().filter(|record| record.may_have_acknowledged(place, logged));
        let keepers: Vec<NodeId> = keepers.map(|record| record.id).collect();
        let missing = [present].into_iter().chain(new).find(|list| !list.is_quorum(|id| keepers.contains(&id)));
        let what = missing.map(|list| {
            let position = logged.position;
            format!("{position} is committed, but synced only on {keepers:?}, not a quorum of {:?}", list.voters)
        });
        if let Some(new) = new {
            self.protocol.in_force = Some(new.clone());
        }
        if let Some(what) = what {
            self.violate(Invariant::SyncedBeforeSaid, what);
        }
    }
}
