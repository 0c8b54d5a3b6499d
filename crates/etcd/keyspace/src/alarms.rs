//! Alarms and the restrictions they impose.

use crate::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, KeyspaceError, Op};
use alloc::vec;
use alloc::vec::Vec;
use consensus::SmallSet;

/// The active alarms. They affect how later commands are applied, so they are replicated through the log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Alarms {
    raised: SmallSet<Alarm>,
    guard: AlarmRestriction,
}

/// The restriction that the active alarms impose.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum AlarmRestriction {
    #[default]
    Open,
    /// Rejects commands that add data.
    Capped,
    /// Rejects all key operations, lease grants and revocations.
    Corrupt,
}

impl AlarmRestriction {
    /// The restriction that a Go member derives at startup, when the activation order is no longer known (etcd's restoreAlarms).
    pub(crate) fn after_a_start(raised: &SmallSet<Alarm>) -> AlarmRestriction {
        let is_raised = |kind| raised.iter().any(|raised| raised.alarm == kind);
        if is_raised(AlarmKind::Corrupt) {
            AlarmRestriction::Corrupt
        } else if is_raised(AlarmKind::NoSpace) {
            AlarmRestriction::Capped
        } else {
            AlarmRestriction::Open
        }
    }
}

impl Alarms {
    pub(crate) fn from_parts(raised: SmallSet<Alarm>, guard: AlarmRestriction) -> Alarms {
        Alarms { raised, guard }
    }

    pub(crate) fn raised(&self) -> impl ExactSizeIterator<Item = &Alarm> {
        self.raised.iter()
    }

    pub(crate) fn guard(&self) -> AlarmRestriction {
        self.guard
    }

    /// Activates, deactivates or lists alarms. Exactly as in etcd, the first alarm of a kind replaces the current restriction,
    /// and clearing the last one of a kind lifts it, even if an alarm of the other kind is active.
    pub(crate) fn apply(&mut self, request: AlarmRequest) -> Vec<Alarm> {
        let AlarmRequest { action, member, alarm } = request;
        let asked = Alarm { alarm, member };
        match action {
            AlarmAction::Get => {
                self.raised.iter().filter(|raised| alarm == AlarmKind::None || raised.alarm == alarm).copied().collect()
            }
            AlarmAction::Activate => {
                let guard = match alarm {
                    AlarmKind::None => return Vec::new(),
                    AlarmKind::NoSpace => AlarmRestriction::Capped,
                    AlarmKind::Corrupt => AlarmRestriction::Corrupt,
                };
                if !self.is_raised(alarm) {
                    self.guard = guard;
                }
                self.raised.insert(asked);
                vec![asked]
            }
            AlarmAction::Deactivate => {
                if !self.raised.remove(&asked) {
                    return Vec::new();
                }
                if !self.is_raised(alarm) {
                    self.guard = AlarmRestriction::Open;
                }
                vec![asked]
            }
        }
    }

    /// Returns the error if the restriction forbids `command`. For NOSPACE, only a transaction's top-level puts count: etcd does
    /// not inspect nested transactions.
    pub(crate) fn refuse(&self, command: &Command) -> Option<KeyspaceError> {
        match (self.guard, command) {
            (AlarmRestriction::Open, _) => None,
            (AlarmRestriction::Capped, Command::Put(_) | Command::LeaseGrant(_)) => Some(KeyspaceError::NoSpace),
            (AlarmRestriction::Capped, Command::Txn(txn)) => {
                let puts = txn.success.iter().chain(&txn.failure).any(|op| matches!(op, Op::Put(_)));
                puts.then_some(KeyspaceError::NoSpace)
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

    fn is_raised(&self, alarm: AlarmKind) -> bool {
        self.raised.iter().any(|raised| raised.alarm == alarm)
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
    fn without_space_nothing_is_stored_but_deleting_goes_on() {
        let mut alarms = Alarms::default();
        let put = Command::Put(PutRequest::default());
        assert_eq!(alarms.refuse(&put), None);
        alarms.apply(alarm(AlarmAction::Activate, 1, AlarmKind::NoSpace));
        alarms.apply(alarm(AlarmAction::Activate, 2, AlarmKind::NoSpace));
        assert_eq!(alarms.refuse(&put), Some(KeyspaceError::NoSpace));
        assert_eq!(alarms.refuse(&Command::DeleteRange(DeleteRangeRequest::default())), None);
        assert_eq!(alarms.apply(alarm(AlarmAction::Get, 0, AlarmKind::None)).len(), 2);
        alarms.apply(alarm(AlarmAction::Deactivate, 1, AlarmKind::NoSpace));
        assert_eq!(alarms.refuse(&put), Some(KeyspaceError::NoSpace));
        alarms.apply(alarm(AlarmAction::Deactivate, 2, AlarmKind::NoSpace));
        assert_eq!(alarms.refuse(&put), None);
    }
}
