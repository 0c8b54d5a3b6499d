//! A client that raises, lists and disarms alarms, and a reference model of their effect.

use super::server::EtcdEvent;
use super::{EtcdWorld, Requester, send_command};
use crate::topology::pick;
use keyspace::{Alarm, AlarmAction, AlarmKind, AlarmRequest, Command, KeyspaceError, Op};
use std::collections::BTreeSet;

/// The cluster version from which the most severe alarm applies.
const SEVERITY_VERSION: &str = "3.6.0";

#[derive(Debug, Default)]
pub(super) struct AlarmModel {
    pub(super) active: BTreeSet<Alarm>,
    /// etcd 3.5 enforces the kind that became active last, until any kind becomes inactive.
    latest: Option<AlarmKind>,
    enforces_most_severe: bool,
}

/// Alarms are short and infrequent, because they block the other clients. After the faults, all are
/// disarmed.
pub(super) fn on_alarm_client(world: &mut EtcdWorld) {
    world.clients.schedule_soon(&mut world.time, EtcdEvent::AlarmClientActs);
    let Some(member) = world.clients.random_member(&world.members) else { return };
    let active: Vec<Alarm> =
        world.clients.keyspace_checker.borrow().alarms.active.iter().copied().collect();
    let is_calm = !world.faults.is_active() || world.workload.is_stopped;
    let rng = &mut world.clients.rng;
    let request =
        |action, Alarm { alarm, member }| Command::Alarm(AlarmRequest { action, member, alarm });
    let random = Alarm {
        alarm: pick(rng, &[AlarmKind::NoSpace, AlarmKind::Corrupt]),
        member: 1 + rng.below(2),
    };
    let command = match rng.below(200) {
        roll if !active.is_empty() && (is_calm || roll >= 160) => {
            request(AlarmAction::Deactivate, pick(rng, &active))
        }
        _ if is_calm => return,
        0 => Command::ClusterVersion(SEVERITY_VERSION.to_owned()),
        1..9 => request(AlarmAction::Activate, random),
        9..20 if !active.is_empty() => request(AlarmAction::Activate, random),
        20..30 => request(AlarmAction::Get, random),
        _ => return,
    };
    send_command(world, member, Requester::Stateless, command);
}

impl AlarmModel {
    pub(super) fn set_cluster_version(&mut self, version: &str) {
        self.enforces_most_severe = version == SEVERITY_VERSION;
    }

    /// Returns the alarms in the response.
    pub(super) fn apply(
        &mut self,
        AlarmRequest { action, member, alarm: kind }: AlarmRequest,
    ) -> Vec<Alarm> {
        let alarm = Alarm { alarm: kind, member };
        let before = self.of_kind(kind);
        match action {
            AlarmAction::Get => return before,
            AlarmAction::Deactivate if !before.contains(&alarm) => return Vec::new(),
            AlarmAction::Deactivate => self.active.remove(&alarm),
            AlarmAction::Activate => self.active.insert(alarm),
        };
        if before.is_empty() != self.of_kind(kind).is_empty() {
            self.latest = before.is_empty().then_some(kind);
        }
        vec![alarm]
    }

    pub(super) fn admit(&self, command: &Command) -> Result<(), KeyspaceError> {
        let adds_data = match command {
            Command::Put(_) | Command::LeaseGrant(_) => true,
            Command::Txn(txn) => {
                txn.success.iter().chain(&txn.failure).any(|op| matches!(op, Op::Put(_)))
            }
            Command::DeleteRange(_) | Command::Compact(_) | Command::LeaseRevoke { .. } => false,
            _ => return Ok(()),
        };
        match if self.enforces_most_severe {
            self.active.last().map(|alarm| alarm.alarm)
        } else {
            self.latest
        } {
            Some(AlarmKind::Corrupt) => Err(KeyspaceError::Corrupt),
            Some(AlarmKind::NoSpace) if adds_data => Err(KeyspaceError::NoSpace),
            _ => Ok(()),
        }
    }

    fn of_kind(&self, kind: AlarmKind) -> Vec<Alarm> {
        self.active.iter().filter(|alarm| alarm.alarm == kind).copied().collect()
    }
}
