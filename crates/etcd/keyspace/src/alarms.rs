//! Alarms and the restrictions they impose.

use crate::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, KeyspaceError, Op};
use alloc::vec;
use alloc::vec::Vec;
use consensus::SmallSet;

/// The active alarms. They affect how later commands are applied, so they are replicated through the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Alarms {
    active: SmallSet<Alarm>,
    restriction: AlarmRestriction,
}

/// The restriction that the active alarms impose.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum AlarmRestriction {
    #[default]
    Unrestricted,
    /// Rejects commands that add data.
    Capped,
    /// Rejects all key operations, lease grants and revocations.
    Corrupt,
}

/// The etcd release whose rules decide which commands an alarm rejects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AlarmRules {
    /// The restriction depends on the order of alarm changes, and NOSPACE ignores nested puts.
    Until35,
    /// The most severe active alarm applies, and NOSPACE rejects puts at any depth (etcd 3.6.14).
    Since36,
}

impl AlarmRestriction {
    /// The restriction that a Go member derives at startup, when the activation order is no longer known (etcd's restoreAlarms).
    pub(crate) fn at_startup(active: &SmallSet<Alarm>) -> AlarmRestriction {
        let is_active = |kind| active.iter().any(|active| active.alarm == kind);
        if is_active(AlarmKind::Corrupt) {
            AlarmRestriction::Corrupt
        } else if is_active(AlarmKind::NoSpace) {
            AlarmRestriction::Capped
        } else {
            AlarmRestriction::Unrestricted
        }
    }
}

impl Alarms {
    pub(crate) fn from_parts(active: SmallSet<Alarm>, restriction: AlarmRestriction) -> Alarms {
        Alarms { active, restriction }
    }

    pub(crate) fn active(&self) -> impl ExactSizeIterator<Item = &Alarm> {
        self.active.iter()
    }

    pub(crate) fn restriction(&self) -> AlarmRestriction {
        self.restriction
    }

    /// Updates the restriction after a change of the alarms or the rules.
    pub(crate) fn adopt(&mut self, rules: AlarmRules) {
        if rules == AlarmRules::Since36 {
            self.restriction = AlarmRestriction::at_startup(&self.active);
        }
    }

    /// Activates, deactivates or lists alarms. As in etcd 3.5, the first alarm of a kind replaces the current restriction,
    /// and clearing the last one of a kind lifts it, even if an alarm of the other kind is active.
    pub(crate) fn apply(&mut self, request: AlarmRequest) -> Vec<Alarm> {
        let AlarmRequest { action, member, alarm } = request;
        let requested = Alarm { alarm, member };
        match action {
            AlarmAction::Get => {
                self.active.iter().filter(|active| alarm == AlarmKind::None || active.alarm == alarm).copied().collect()
            }
            AlarmAction::Activate => {
                let restriction = match alarm {
                    AlarmKind::None => return Vec::new(),
                    AlarmKind::NoSpace => AlarmRestriction::Capped,
                    AlarmKind::Corrupt => AlarmRestriction::Corrupt,
                };
                if !self.is_active(alarm) {
                    self.restriction = restriction;
                }
                self.active.insert(requested);
                vec![requested]
            }
            AlarmAction::Deactivate => {
                if !self.active.remove(&requested) {
                    return Vec::new();
                }
                if !self.is_active(alarm) {
                    self.restriction = AlarmRestriction::Unrestricted;
                }
                vec![requested]
            }
        }
    }

    /// Returns the error if the restriction forbids `command`.
    pub(crate) fn rejection(&self, command: &Command, rules: impl FnOnce() -> AlarmRules) -> Option<KeyspaceError> {
        match (self.restriction, command) {
            (AlarmRestriction::Unrestricted, _) => None,
            (AlarmRestriction::Capped, Command::Put(_) | Command::LeaseGrant(_)) => Some(KeyspaceError::NoSpace),
            (AlarmRestriction::Capped, Command::Txn(txn)) => {
                let has_put = match rules() {
                    AlarmRules::Until35 => txn.success.iter().chain(&txn.failure).any(|op| matches!(op, Op::Put(_))),
                    AlarmRules::Since36 => txn.first_put_key().is_some(),
                };
                has_put.then_some(KeyspaceError::NoSpace)
            }
            (AlarmRestriction::Capped, _) => None,
            (
                AlarmRestriction::Corrupt,
                Command::Put(_)
                | Command::Range(_)
                | Command::DeleteRange(_)
                | Command::Txn(_)
                | Command::Compact(_)
                | Command::LeaseGrant(_)
                | Command::LeaseRevoke { .. },
            ) => Some(KeyspaceError::Corrupt),
            (AlarmRestriction::Corrupt, _) => None,
        }
    }

    fn is_active(&self, alarm: AlarmKind) -> bool {
        self.active.iter().any(|active| active.alarm == alarm)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DeleteRangeRequest, PutRequest};

    fn alarm(action: AlarmAction, member: u64, alarm: AlarmKind) -> AlarmRequest {
        AlarmRequest { action, member, alarm }
    }

    #[test]
    fn nospace_rejects_puts_but_allows_deletes() {
        let mut alarms = Alarms::default();
        let rules = || AlarmRules::Until35;
        let put = Command::Put(PutRequest::default());
        assert_eq!(alarms.rejection(&put, rules), None);
        alarms.apply(alarm(AlarmAction::Activate, 1, AlarmKind::NoSpace));
        alarms.apply(alarm(AlarmAction::Activate, 2, AlarmKind::NoSpace));
        assert_eq!(alarms.rejection(&put, rules), Some(KeyspaceError::NoSpace));
        assert_eq!(alarms.rejection(&Command::DeleteRange(DeleteRangeRequest::default()), rules), None);
        assert_eq!(alarms.apply(alarm(AlarmAction::Get, 0, AlarmKind::None)).len(), 2);
        alarms.apply(alarm(AlarmAction::Deactivate, 1, AlarmKind::NoSpace));
        assert_eq!(alarms.rejection(&put, rules), Some(KeyspaceError::NoSpace));
        alarms.apply(alarm(AlarmAction::Deactivate, 2, AlarmKind::NoSpace));
        assert_eq!(alarms.rejection(&put, rules), None);
    }
}
