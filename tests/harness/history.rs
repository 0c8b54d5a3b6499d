//! The record of one round's clients, and the checks of the guarantees. Times are microseconds of
//! one monotonic clock.

pub mod keyspace;
pub mod register;

use super::report::{Finding, Outcome, Report};
use checker::real_time_violations;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct History {
    pub operations: Vec<Operation>,
    /// Whether the clients give up so early that their stalls say nothing about the cluster.
    pub is_impatient: bool,
    pub holds: Vec<Hold>,
    /// The keys that client libraries have created. The ledger has those of the other clients.
    pub created: Vec<String>,
    /// Such keys of all rounds on each member, after the repair.
    pub stored: Vec<BTreeSet<String>>,
    /// Broken guarantees that a workload detected itself.
    pub violations: Vec<Finding>,
    pub harms: Vec<Harm>,
    /// The error output of the clients that exited.
    pub client_log: String,
}

/// An acknowledged write or linearizable read.
#[derive(Clone, Debug)]
pub struct Operation {
    pub client: usize,
    pub is_write: bool,
    pub start: u64,
    pub end: u64,
    /// The revision or zxid of the response.
    pub version: u64,
}

/// A time during which a client was entitled to act as the holder of a lock.
#[derive(Debug)]
pub struct Hold {
    pub lock: String,
    pub start: u64,
    pub end: u64,
}

pub struct Harm {
    pub outcome: Outcome,
    /// The kind of client.
    pub client: String,
    /// The only member that the client uses, or `None` if it knows all.
    pub member: Option<usize>,
}

impl History {
    pub fn harm(&mut self, outcome: Outcome, client: &str, member: Option<usize>) {
        self.harms.push(Harm { outcome, client: client.to_owned(), member });
    }

    pub fn violation(&mut self, outcome: Outcome, evidence: String) {
        self.violations.push(Finding { outcome, subject: evidence });
    }

    /// Checks the guarantees. `acknowledged` has the keys of earlier rounds; it gains the new ones
    /// and loses the lost ones.
    pub fn check(&self, acknowledged: &mut BTreeSet<String>, report: &mut Report) {
        let writes = || self.operations.iter().filter(|operation| operation.is_write);
        report.writes += writes().count();
        report.client_log += &self.client_log;

        acknowledged.extend(self.created.iter().cloned());
        for key in acknowledged.clone() {
            if let Some(member) = self.stored.iter().position(|keys| !keys.contains(&key)) {
                report.add(Outcome::LostWrite, format!("{key} on member {}", member + 1));
                acknowledged.remove(&key);
            }
        }
        order_violations(&self.operations)
            .into_iter()
            .for_each(|evidence| report.add(Outcome::OrderViolation, evidence));
        self.violations
            .iter()
            .for_each(|finding| report.add(finding.outcome, finding.subject.clone()));
        for (index, hold) in self.holds.iter().enumerate() {
            if let Some(other) = self.holds[..index]
                .iter()
                .find(|it| it.lock == hold.lock && it.start < hold.end && hold.start < it.end)
            {
                report.add(Outcome::TwoLockHolders, format!("{hold:?} and {other:?}"));
            }
        }
        let mut previous = BTreeMap::new();
        let stalls = writes()
            .filter_map(|write| Some(write.end - previous.insert(write.client, write.end)?));
        report.stall_ms =
            report.stall_ms.max(stalls.max().filter(|_| !self.is_impatient).unwrap_or(0) / 1_000);
    }
}

/// An operation that starts after another has ended must not precede it in the order of versions.
fn order_violations(operations: &[Operation]) -> Vec<String> {
    let mut by_version: Vec<&Operation> = operations.iter().collect();
    // A write precedes the reads of its version. Of two writes with one version, the earlier comes
    // last, so that it is a violation.
    by_version.sort_by_key(|it| {
        (it.version, !it.is_write, if it.is_write { u64::MAX - it.end } else { it.end })
    });

    let describe = |(operation, earlier): (&&Operation, &&Operation)| {
        let kind = if operation.is_write { "write" } else { "read" };
        format!("stale {kind}: {operation:?} after {earlier:?}")
    };
    real_time_violations(by_version.chunks(1), |operation| (operation.start, operation.end))
        .into_iter()
        .map(describe)
        .collect()
}

mod tests {
    use super::*;

    fn operation(is_write: bool, start: u64, end: u64, version: u64) -> Operation {
        Operation { client: 0, is_write, start, end, version }
    }

    fn outcomes(history: &History, acknowledged: &[&str]) -> Vec<Outcome> {
        let mut report = Report::default();
        history.check(&mut acknowledged.iter().map(|key| key.to_string()).collect(), &mut report);
        report.findings.keys().map(|finding| finding.outcome).collect()
    }

    #[test]
    fn every_member_must_have_the_writes_of_earlier_rounds() {
        let history = History {
            stored: vec![["a".to_owned()].into(), BTreeSet::new()],
            ..History::default()
        };
        assert_eq!(outcomes(&history, &[]), []);
        assert_eq!(outcomes(&history, &["a"]), [Outcome::LostWrite]);
    }

    #[test]
    fn versions_must_follow_real_time() {
        let after_write = |next| {
            outcomes(
                &History { operations: vec![operation(true, 0, 2, 7), next], ..History::default() },
                &[],
            )
        };
        assert_eq!(after_write(operation(false, 3, 4, 7)), []);
        assert_eq!(after_write(operation(false, 1, 4, 6)), []);
        assert_eq!(after_write(operation(false, 3, 4, 6)), [Outcome::OrderViolation]);
        assert_eq!(after_write(operation(true, 3, 4, 7)), [Outcome::OrderViolation]);
    }

    #[test]
    fn holds_of_one_lock_must_not_overlap() {
        let hold = |lock: &str, start, end| Hold { lock: lock.to_owned(), start, end };
        let beside = |other| {
            outcomes(&History { holds: vec![hold("a", 0, 5), other], ..History::default() }, &[])
        };
        assert_eq!(beside(hold("a", 5, 9)), []);
        assert_eq!(beside(hold("b", 4, 9)), []);
        assert_eq!(beside(hold("a", 4, 9)), [Outcome::TwoLockHolders]);
    }
}
