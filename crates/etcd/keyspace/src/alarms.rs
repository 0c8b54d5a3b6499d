//! Alarms and the restrictions they impose.

use crate::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, KeyspaceError, Op};
use alloc::vec;
use alloc::vec::Vec;
use consensus::SmallSet;

/// The active alarms. They affect how later commands are applied, so they are replicated through
/// the log.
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
    /// Like `Capped`, but no permissions are checked: see [`AlarmRules::suspends_auth`].
    CappedWithoutAuth,
    /// The same for `Corrupt`.
    CorruptWithoutAuth,
}

/// The effects of an alarm that depend on the etcd release.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct AlarmRules {
    /// Otherwise the restriction depends on the order of alarm changes.
    pub(crate) most_severe_applies: bool,
    pub(crate) rejects_nested_puts: bool,
    /// Whether a Go member that sees an alarm raised checks no permissions until the alarm is
    /// cleared or the member restarts.
    pub(crate) suspends_auth: bool,
}

impl AlarmRestriction {
    /// The same restriction, with permission checks.
    pub(crate) fn with_auth(self) -> AlarmRestriction {
        match self {
            AlarmRestriction::CappedWithoutAuth => AlarmRestriction::Capped,
            AlarmRestriction::CorruptWithoutAuth => AlarmRestriction::Corrupt,
            restriction => restriction,
        }
    }

    /// The restriction that a Go member derives at startup, when the activation order is no longer
    /// known (etcd's restoreAlarms).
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
        if rules.most_severe_applies {
            self.restriction = AlarmRestriction::at_startup(&self.active);
        }
    }

    pub(crate) fn is_auth_suspended(&self) -> bool {
        self.restriction != self.restriction.with_auth()
    }

    /// Called when a member starts, or the membership changes. A Go member checks permissions again
    /// once it has restarted, and the last one may have been replaced.
    pub(crate) fn resume_auth(&mut self) {
        self.restriction = self.restriction.with_auth();
    }

    /// Activates, deactivates or lists alarms. As in etcd 3.5, the first alarm of a kind replaces
    /// the current restriction, and clearing the last one of a kind lifts it, even if an alarm of
    /// the other kind is active.
    pub(crate) fn apply(&mut self, request: AlarmRequest, rules: AlarmRules) -> Vec<Alarm> {
        let AlarmRequest { action, member, alarm } = request;
        let requested = Alarm { alarm, member };
        match action {
            AlarmAction::Get => self
                .active
                .iter()
                .filter(|active| alarm == AlarmKind::None || active.alarm == alarm)
                .copied()
                .collect(),
            AlarmAction::Activate => {
                let restriction = match alarm {
                    AlarmKind::None => return Vec::new(),
                    AlarmKind::NoSpace => AlarmRestriction::CappedWithoutAuth,
                    AlarmKind::Corrupt => AlarmRestriction::CorruptWithoutAuth,
                };
                if !self.is_active(alarm) {
                    self.restriction =
                        if rules.suspends_auth { restriction } else { restriction.with_auth() };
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
    pub(crate) fn rejection(
        &self,
        command: &Command,
        rules: impl FnOnce() -> AlarmRules,
    ) -> Option<KeyspaceError> {
        match (self.restriction.with_auth(), command) {
            (AlarmRestriction::Capped, Command::Put(_) | Command::LeaseGrant(_)) => {
                Some(KeyspaceError::NoSpace)
            }
            (AlarmRestriction::Capped, Command::Txn(txn)) => {
                let has_put = if rules().rejects_nested_puts {
                    txn.first_put_key().is_some()
                } else {
                    txn.success.iter().chain(&txn.failure).any(|op| matches!(op, Op::Put(_)))
                };
                has_put.then_some(KeyspaceError::NoSpace)
            }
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
            _ => None,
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
        let rules = AlarmRules::default;
        let put = Command::Put(PutRequest::default());
        assert_eq!(alarms.rejection(&put, rules), None);
        alarms.apply(alarm(AlarmAction::Activate, 1, AlarmKind::NoSpace), rules());
        alarms.apply(alarm(AlarmAction::Activate, 2, AlarmKind::NoSpace), rules());
        assert_eq!(alarms.rejection(&put, rules), Some(KeyspaceError::NoSpace));
        assert_eq!(
            alarms.rejection(&Command::DeleteRange(DeleteRangeRequest::default()), rules),
            None
        );
        assert_eq!(alarms.apply(alarm(AlarmAction::Get, 0, AlarmKind::None), rules()).len(), 2);
        alarms.apply(alarm(AlarmAction::Deactivate, 1, AlarmKind::NoSpace), rules());
        assert_eq!(alarms.rejection(&put, rules), Some(KeyspaceError::NoSpace));
        alarms.apply(alarm(AlarmAction::Deactivate, 2, AlarmKind::NoSpace), rules());
        assert_eq!(alarms.rejection(&put, rules), None);
    }
}
