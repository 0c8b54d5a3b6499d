//! Lists of servers that the log changes (`reconfig`). What is committed is on a quorum of the list that counts for it, and a change on a quorum of
//! the list before it, too. Nobody goes by a list alone that is not committed.

use crate::checker::Checker;
use crate::history::EntryRecord;
use crate::invariant::Invariant;
use crate::on_zab::{Stack, Zab};
use consensus::{NodeId, Position};
use zab::Membership;

impl<S: Stack> Checker<Zab<S>> {
    /// A server goes by these lists from now on: the one in force, and then those that are pending.
    pub(crate) fn on_memberships(&mut self, member: usize, memberships: &[Membership]) {
        for Membership { version, configuration, .. } in memberships {
            if *version > Position::ZERO && !self.protocol.lists.contains_key(version) {
                self.protocol.lists.insert(*version, configuration.clone());
                self.configurations.push(configuration.clone());
            }
        }
        let present = memberships.first().map_or(Position::ZERO, |membership| membership.version);
        if present != Position::ZERO && !self.is_in_force(present) {
            let what = format!("member {} goes by the list of {present} alone, which is not committed", member + 1);
            self.violate(Invariant::ConfigurationsOverlap, what);
        }
    }

    /// The first server that tries to lead numbers the list from zoo.cfg with its epoch. A later leader may be the first to establish that list. All
    /// other lists have the number of their transaction.
    fn is_in_force(&self, version: Position) -> bool {
        if version.index == 0 {
            return self.last_led_epoch >= version.epoch;
        }
        let place = self.histories.place(version).unwrap_or(0) as usize;
        self.committed.get(place.wrapping_sub(1)).is_some_and(|logged| logged.position == version)
    }

    /// An entry is committed, as the checker learns for the first time.
    pub(crate) fn check_list_quorum(&mut self, place: u64, logged: EntryRecord) {
        let Some(present) = &self.protocol.in_force else { return };
        let new = self.protocol.lists.get(&logged.position);
        let keepers = self.members.iter().filter(|record| record.may_have_acknowledged(place, logged));
        let keepers: Vec<NodeId> = keepers.map(|record| record.id).collect();
        let missing = [present].into_iter().chain(new).find(|list| !list.is_quorum(|id| keepers.contains(&id)));
        let what = missing.map(|list| {
            let position = logged.position;
            format!("{position} is committed and on the disks of {keepers:?}, which are no quorum of {:?}", list.voters)
        });
        if let Some(new) = new {
            self.protocol.in_force = Some(new.clone());
        }
        if let Some(what) = what {
            self.violate(Invariant::SyncedBeforeSaid, what);
        }
    }
}
