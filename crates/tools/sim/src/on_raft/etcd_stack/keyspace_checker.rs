//! Checks keyspaces against a reference model that applies every committed command once, in order.
//!
//! For each entry, every member must produce the same result as the model. Client responses and
//! watch events are compared with the model as well.

use super::alarms::AlarmModel;
use super::auth_model::AuthModel;
use super::checked_keyspace::op_of;
use super::model::{Model, ReadableRevisions};
use checker::Invariant;
use consensus::{Instant, Position, SmallMap};
use keyspace::{
    Caller, Command, KeyChange, KeyspaceError, KeyspaceResponse, KeyspaceResult, Query, Revision,
};
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

/// The keyspace checker of a run, shared by all members.
pub(crate) type SharedKeyspaceChecker = Rc<RefCell<KeyspaceChecker>>;

/// The model and the result of each committed entry.
#[derive(Debug, Default)]
pub(crate) struct KeyspaceChecker {
    pub(super) model: Model,
    pub(super) auth: Rc<AuthModel>,
    pub(super) alarms: AlarmModel,
    /// Register writes that an alarm has rejected, until the workload is notified.
    pub(super) rejected_operations: Vec<u64>,
    /// Results in log order, starting at index 1.
    entries: Vec<AppliedEntry>,
    /// The index at which each request was applied, by request id.
    by_id: HashMap<u64, u64>,
    /// Term and time of each timer-driven command issued by a leader, by request id.
    issued: HashMap<u64, (u64, Instant)>,
    /// Earliest allowed expiry of each lease, based on its last acknowledged keep-alive.
    earliest_expiry: SmallMap<i64, Instant>,
    /// The highest term whose leader has started its lease timers.
    pub(super) timers_term: u64,
    /// Clock faults are enabled, so times are not comparable across members.
    pub(super) clocks_are_faulty: bool,
    /// Maximum drift of healthy clocks, in parts per thousand.
    pub(super) drift: u32,
    /// The first violation.
    pub(super) violation: Option<(Invariant, String)>,
    /// Number of times each check ran.
    pub(super) checks: SmallMap<&'static str, u64>,
}

/// The result of applying an entry.
#[derive(Clone, Debug)]
struct AppliedEntry {
    position: Position,
    /// The revisions readable after this entry.
    revisions: ReadableRevisions,
    auth: Rc<AuthModel>,
    response: Option<KeyspaceResult>,
    changes: Vec<(Revision, KeyChange)>,
}

impl KeyspaceChecker {
    pub(super) fn violate(&mut self, invariant: Invariant, detail: impl Into<String>) {
        if self.violation.is_none() {
            self.violation = Some((invariant, detail.into()));
        }
    }

    pub(super) fn violate_lease_ttl(&mut self, detail: String) {
        self.violate(Invariant::LeaseTtlPreserved, detail);
    }

    pub(super) fn violate_unneeded_read(&mut self, detail: String) {
        self.violate(Invariant::NoUnneededValueReads, detail);
    }

    pub(super) fn violate_early_expiry(&mut self, detail: String) {
        self.violate(Invariant::NoEarlyLeaseExpiry, detail);
    }

    pub(super) fn count(&mut self, name: &'static str) {
        *self.checks.get_or_default(name) += 1;
    }

    pub(super) fn on_timers_started(&mut self, term: u64) {
        self.timers_term = self.timers_term.max(term);
        self.count("terms with lease timers");
    }

    /// Checks an entry that a member has applied. The first member to apply it also advances the
    /// model.
    #[allow(clippy::too_many_arguments, reason = "all arguments describe the applied entry")]
    pub(super) fn applied(
        &mut self,
        member: usize,
        time: Instant,
        position: Position,
        id: u64,
        command: &Command,
        response: &KeyspaceResult,
        changes: &[(Revision, KeyChange)],
    ) {
        if position.index == self.entries.len() as u64 + 1 {
            self.apply_to_model(position, id, command, time);
        }
        let Some(entry) = self.entry(position) else { return };
        let matches_model = entry.response.as_ref().is_none_or(|expected| expected == response)
            && entry.changes == changes;
        if !matches_model {
            let detail = format!(
                "member {} applied {command:?} at {position}: got {response:?} and {changes:?}, \
                 expected {:?} and {:?}",
                member + 1,
                entry.response,
                entry.changes
            );
            let is_revoke = matches!(command.inner(), Command::LeaseRevoke { .. });
            let invariant = if is_revoke {
                Invariant::AtomicLeaseRevocation
            } else {
                Invariant::StateMachineSafety
            };
            self.violate(
                rejection_invariant(entry.response.as_ref(), response).unwrap_or(invariant),
                detail,
            );
        }
    }

    fn apply_to_model(&mut self, position: Position, id: u64, command: &Command, time: Instant) {
        self.count("commands");
        let before = self.model.revisions.revision;
        let response = self.execute(position.index, id, command).transpose();
        let revisions = self.model.revisions;
        let changes = if revisions.revision > before {
            self.model.events[revisions.revision as usize].clone()
        } else {
            Vec::new()
        };
        if id != 0 && self.by_id.insert(id, position.index).is_some() {
            self.violate(
                Invariant::AppliedOnce,
                format!("request {id:x} was applied a second time at {position}"),
            );
        }
        match (command.inner(), &response) {
            (Command::LeaseGrant(grant), Some(Ok(KeyspaceResponse::LeaseGrant { ttl, .. }))) => {
                self.guarantee_ttl(grant.id, time, *ttl)
            }
            (Command::LeaseRevoke { id: lease }, Some(Ok(_))) => {
                self.count(if self.issued.contains_key(&id) {
                    "leases expired"
                } else {
                    "leases revoked"
                });
                self.check_expiry(id, *lease);
            }
            (Command::LeaseCheckpoint(_), _) => self.count("lease checkpoints"),
            (Command::Txn(_), _) => self.count("transactions"),
            (Command::Compact(_), Some(Ok(_))) => self.count("compactions"),
            _ => {}
        }
        if let Some(&(term, _)) = self.issued.get(&id)
            && term != position.epoch
        {
            let detail = format!(
                "{command:?} was issued in term {term} but logged in term {}",
                position.epoch
            );
            self.violate(Invariant::LeasesExpireInLeaderTerm, detail);
        }
        self.entries.push(AppliedEntry {
            position,
            revisions,
            auth: self.auth.clone(),
            response,
            changes,
        });
    }

    /// Applies a command to the models. Returns `Ok(None)` if its response is not modeled.
    fn execute(
        &mut self,
        index: u64,
        id: u64,
        command: &Command,
    ) -> Result<Option<KeyspaceResponse>, KeyspaceError> {
        let caller = if let Command::AsUser(caller, _) = command {
            caller.clone()
        } else {
            Caller::default()
        };
        let command = command.inner();
        self.alarms.admit(command).inspect_err(|_| {
            self.count("commands rejected by alarms");
            self.rejected_operations.extend(Some(op_of(id)).filter(|&op| op != 0));
        })?;
        self.auth
            .authorize(&caller, command, &self.model)
            .inspect_err(|_| self.count("commands denied"))?;
        if self.auth.is_enabled && caller.user != keyspace::ROOT {
            self.count("commands permitted");
        }
        Ok(Some(match command {
            Command::Alarm(request) => KeyspaceResponse::Alarm(self.alarms.apply(*request)),
            Command::ClusterVersion(version) => {
                self.alarms.set_cluster_version(version);
                KeyspaceResponse::Done
            }
            Command::Auth(request) => {
                let response = Rc::make_mut(&mut self.auth).apply(index, request)?;
                KeyspaceResponse::Auth { revision: self.model.revisions.revision, response }
            }
            _ => return self.model.apply(command).transpose(),
        }))
    }

    /// Records a skipped empty entry.
    pub(super) fn skipped(&mut self, position: Position) {
        if position.index == self.entries.len() as u64 + 1 {
            self.entries.push(AppliedEntry {
                position,
                revisions: self.model.revisions,
                auth: self.auth.clone(),
                response: None,
                changes: Vec::new(),
            });
        }
    }

    fn entry(&self, position: Position) -> Option<&AppliedEntry> {
        let entry = self.entries.get(position.index.checked_sub(1)? as usize)?;
        (entry.position == position).then_some(entry)
    }

    /// The revisions that are readable after an entry.
    pub(super) fn revisions(&self, position: Position) -> ReadableRevisions {
        self.entry(position)
            .map_or(ReadableRevisions { revision: 1, compacted: -1 }, |entry| entry.revisions)
    }

    /// The index at which a request was applied, if any.
    pub(super) fn committed_at(&self, id: u64) -> Option<u64> {
        self.by_id.get(&id).copied()
    }

    /// Checks the response to a write.
    pub(super) fn check_response(
        &mut self,
        id: u64,
        position: Position,
        response: &KeyspaceResult,
    ) {
        self.count("responses");
        let entry = self.entry(position);
        let same = entry.is_some_and(|entry| {
            entry.response.as_ref().is_none_or(|expected| expected == response)
        });
        if !same || self.committed_at(id) != Some(position.index) {
            let detail = format!(
                "request {id:x} was acknowledged at {position} with {response:?}, but the model \
                 has {:?} there and the request at {:?}",
                entry.map(|entry| &entry.response),
                self.committed_at(id)
            );
            self.violate(Invariant::ResponsesAreDurable, detail);
        }
    }

    /// Checks the response to a read of the state at `position`.
    pub(super) fn check_read(
        &mut self,
        query: &Query,
        position: Position,
        response: &KeyspaceResult,
    ) {
        self.count("reads");
        let mut expected = self.model.read(query.inner(), self.revisions(position));
        if let (Query::AsUser { user, revision, .. }, Query::Range(range), Some(entry)) =
            (query, query.inner(), self.entry(position))
            && let Err(error) = entry.auth.authorize_read(user, *revision, range)
        {
            self.count("reads denied");
            expected = Some(Err(error.into()));
        }
        if expected.as_ref().is_some_and(|expected| expected != response) {
            let detail =
                format!("{query:?} at {position} returned {response:?}, expected {expected:?}");
            self.violate(
                rejection_invariant(expected.as_ref(), response)
                    .unwrap_or(Invariant::Linearizability),
                detail,
            );
        }
    }

    // ---- leases ----

    /// Records a timer-driven command issued by a leader at simulated `time`. A deposed leader may
    /// issue one too, but it has no effect.
    pub(super) fn issued(&mut self, id: u64, term: u64, time: Instant) {
        self.issued.insert(id, (term, time));
    }

    /// Checks that a lease revoked on expiry lasted its guaranteed TTL.
    fn check_expiry(&mut self, id: u64, lease: i64) {
        let (Some(until), Some(&(_, time))) =
            (self.earliest_expiry.remove(&lease), self.issued.get(&id))
        else {
            return;
        };
        if self.clocks_are_faulty {
            return;
        }
        self.count("lease TTL guarantees");
        if time < until {
            let early = until.since(time);
            let detail = format!(
                "lease {lease:x} expired {early:?} too early for its last acknowledged keep-alive"
            );
            self.violate(Invariant::NoEarlyLeaseExpiry, detail);
        }
    }

    /// Records an acknowledged grant or keep-alive that reached the leader at `time`. The lease
    /// must last its full TTL from then.
    pub(super) fn guarantee_ttl(&mut self, lease: i64, time: Instant, ttl: i64) {
        let ttl = Duration::from_secs(ttl.unsigned_abs());
        let until = time + ttl - ttl * self.drift / 1_000;
        let earliest_expiry = self.earliest_expiry.get_or_insert_with(lease, || until);
        *earliest_expiry = (*earliest_expiry).max(until);
    }
}

/// The violated invariant, if two results differ in a rejection by an alarm or by a permission
/// check.
fn rejection_invariant(
    expected: Option<&KeyspaceResult>,
    actual: &KeyspaceResult,
) -> Option<Invariant> {
    expected.into_iter().chain([actual]).find_map(|result| match result {
        Err(KeyspaceError::NoSpace | KeyspaceError::Corrupt) => Some(Invariant::AlarmsAreEnforced),
        Err(KeyspaceError::Auth(_)) => Some(Invariant::PermissionsAreEnforced),
        _ => None,
    })
}
