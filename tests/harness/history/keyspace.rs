//! The checks of a history of etcd's transactions, watches and leases. Times are nanoseconds.
//!
//! - The history is linearizable, and no acknowledged write is lost (`linearizability`).
//! - Every watcher received each event exactly once, in order (`watches`).
//! - No lease expired early by its client's clock (`leases`).

pub mod leases;
mod linearizability;
pub mod model;
mod tests;
pub mod watches;

use crate::harness::report::{Finding, Outcome};
use leases::{Deletion, LeaseHistory};
use linearizability::ObservedChange;
use model::{Key, Operation};
use std::collections::{BTreeSet, HashMap};
use watches::{Notification, WatchHistory};

/// The name of the watcher that receives every event of the cluster, and is the reference for all
/// checks.
pub const AUDIT: &str = "audit";

/// The histories that the clients have recorded.
#[derive(Default)]
pub struct Record {
    pub operations: Vec<Operation>,
    pub watches: Vec<WatchHistory>,
    pub leases: Vec<LeaseHistory>,
    pub deletions: HashMap<Key, Deletion>,
    /// The terms in which a Go member was seen to lead.
    pub go_terms: BTreeSet<u64>,
    /// Request time and revision of each compaction.
    pub compactions: Vec<(u64, i64)>,
    /// Responses that are invalid by themselves.
    pub malformed: Vec<String>,
}

impl Record {
    /// Returns a summary, or the first violation.
    pub fn check(&self) -> Result<String, Finding> {
        let finding = |outcome| move |subject| Finding { outcome, subject };
        if let Some(response) = self.malformed.first() {
            return Err(Finding { outcome: Outcome::WrongValue, subject: response.clone() });
        }

        let audit = self
            .watches
            .iter()
            .find(|history| history.name == AUDIT)
            .expect("the audit watcher is recorded");
        let log = linearizability::check(audit.start, &self.operations, &audit_log(audit))
            .map_err(finding(Outcome::OrderViolation))?;
        for history in &self.watches {
            watches::check(&log, history, &self.compactions)
                .map_err(finding(Outcome::OrderViolation))?;
        }
        let expired = leases::check(&log, &self.leases, &self.deletions, &self.go_terms)
            .map_err(finding(Outcome::WrongExpiry))?;
        Ok(self.summary(expired))
    }

    fn summary(&self, expired: u32) -> String {
        let completed =
            self.operations.iter().filter(|operation| operation.response.is_some()).count();
        let notifications = self.watches.iter().flat_map(|history| &history.notifications);
        format!(
            "checked {completed} responses, {} writes without one, {} events on {} streams, {} \
             compactions, {} renewals and {expired} expired leases",
            self.operations.len() - completed,
            notifications
                .filter(|notification| matches!(notification, Notification::Event { .. }))
                .count(),
            self.watches.iter().map(|history| history.resumed + 1).sum::<u32>(),
            self.compactions.len(),
            self.leases.iter().map(|lease| lease.renewals.len() - 1).sum::<usize>(),
        )
    }
}

/// Groups the audit watcher's events by revision.
fn audit_log(audit: &WatchHistory) -> Vec<(i64, Vec<ObservedChange>)> {
    let mut audit_log: Vec<(i64, Vec<ObservedChange>)> = Vec::new();
    for notification in &audit.notifications {
        let (revision, change) = match *notification {
            Notification::Event { revision, key, current, .. } => (revision, Some((key, current))),
            Notification::Foreign { revision } => (revision, None),
            Notification::Bookmark { .. } | Notification::Compacted { .. } => continue,
        };
        match audit_log.last_mut() {
            Some((last, changes)) if *last == revision => changes.extend(change),
            _ => audit_log.push((revision, change.into_iter().collect())),
        }
    }
    audit_log
}
