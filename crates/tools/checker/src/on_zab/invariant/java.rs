//! A Java server gets no TRUNC of an earlier epoch's transactions once a later epoch has committed
//! one.
//!
//! It may have saved a snapshot with those transactions, which it reloads after TRUNC
//! (`zab::sync`).

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_zab::ZabRules;

impl Checker<ZabRules> {
    /// Declares that a server behaves like Java, whether or not its peers know that.
    pub fn set_java_server(&mut self, member: usize) {
        self.protocol.java_servers.insert(member);
    }

    /// Checks a TRUNC from a leader or an observer master.
    pub(crate) fn check_truncation(&mut self, member: usize, learner: usize) {
        let record = &self.members[member];
        let Some(last) = record.protocol.sent[learner].learner_last else { return };
        // The ACKs of NEWLEADER commit the whole log of a prospective leader.
        let is_prospective = record.is_leader() && !record.protocol.was_established;
        let committed = if is_prospective {
            record.log.last()
        } else {
            record.log.get((record.commit as usize).wrapping_sub(1))
        };
        if let Some(committed) = committed.map(|logged| logged.position)
            && committed.epoch > last.epoch
            && self.protocol.java_servers.contains(&learner)
        {
            let detail = format!(
                "member {} has committed {committed}, but sent TRUNC to the Java server {}, which \
                 may have a snapshot at {last}",
                member + 1,
                learner + 1
            );
            self.violate(Invariant::HistoryIsPrefix, detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{EntryRecord, ZabCheckerState, id};
    use consensus::{Configuration, Position};

    fn may_truncate(is_java: bool, committed: u64) -> bool {
        let mut checker = Checker::<ZabRules>::new(
            3,
            3,
            Configuration::of((0..3).map(id)),
            ZabCheckerState::default(),
            |_| 0,
        );
        if is_java {
            checker.set_java_server(1);
        }
        let sender = &mut checker.members[0];
        sender.log = [1, 2]
            .map(|epoch| EntryRecord { position: Position::new(epoch, 1), prefix_hash: 0, op: 0 })
            .into();
        sender.commit = committed;
        sender.protocol.sent[1].learner_last = Some(Position::new(1, 2));

        checker.check_truncation(0, 1);
        checker.violation.is_none()
    }

    #[test]
    fn java_server_gets_no_trunc_after_a_later_commit() {
        assert!(!may_truncate(true, 2));
        assert!(may_truncate(true, 1));
        assert!(may_truncate(false, 2));
    }
}
