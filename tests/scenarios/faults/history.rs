//! The record of one round's clients, and the checks of the guarantees. Times are microseconds of one monotonic clock.

use super::report::{Outcome, Report};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct History {
    pub operations: Vec<Operation>,
    pub holds: Vec<Hold>,
    /// The keys of all rounds on each member, after the repair.
    pub stored: Vec<BTreeSet<String>>,
    /// Order violations that a client detected itself.
    pub misordered: Vec<String>,
    pub harms: Vec<Harm>,
    /// The error output of the clients that exited.
    pub client_log: String,
}

/// An acknowledged write or linearizable read.
#[derive(Clone, Debug)]
pub struct Operation {
    pub client: usize,
    /// The key that a write created.
    pub key: Option<String>,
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

    /// Checks the guarantees. `acknowledged` has the keys of earlier rounds; it gains the new ones and loses the lost ones.
    pub fn check(&self, acknowledged: &mut BTreeSet<String>) -> Report {
        let writes = || self.operations.iter().filter(|operation| operation.key.is_some());
        let mut report = Report { writes: writes().count(), ..Report::default() };
        acknowledged.extend(writes().filter_map(|write| write.key.clone()));
        for key in acknowledged.clone() {
            if let Some(member) = self.stored.iter().position(|keys| !keys.contains(&key)) {
                report.add(Outcome::LostWrite, format!("{key} on member {}", member + 1));
                acknowledged.remove(&key);
            }
        }
        for later in &self.operations {
            let version_before = later.version - u64::from(later.key.is_some());
            if let Some(earlier) = self.operations.iter().find(|it| it.end < later.start && it.version > version_before) {
                report.add(Outcome::OrderViolation, format!("{later:?} after {earlier:?}"));
            }
        }
        self.misordered.iter().for_each(|evidence| report.add(Outcome::OrderViolation, evidence.clone()));
        for (index, hold) in self.holds.iter().enumerate() {
            if let Some(other) =
                self.holds[..index].iter().find(|it| it.lock == hold.lock && it.start < hold.end && hold.start < it.end)
            {
                report.add(Outcome::TwoLockHolders, format!("{hold:?} and {other:?}"));
            }
        }
        let mut previous = BTreeMap::new();
        let stalls = writes().filter_map(|write| Some(write.end - previous.insert(write.client, write.end)?));
        report.stall_ms = stalls.max().unwrap_or(0) / 1_000;
        report
    }
}

mod tests {
    use super::*;

    fn operation(key: Option<&str>, start: u64, end: u64, version: u64) -> Operation {
        Operation { client: 0, key: key.map(str::to_owned), start, end, version }
    }

    fn outcomes(history: &History, acknowledged: &[&str]) -> Vec<Outcome> {
        let report = history.check(&mut acknowledged.iter().map(|key| key.to_string()).collect());
        report.findings.keys().map(|finding| finding.outcome).collect()
    }

    #[test]
    fn every_member_must_have_the_writes_of_earlier_rounds() {
        let history = History { stored: vec![["a".to_owned()].into(), BTreeSet::new()], ..History::default() };
        assert_eq!(outcomes(&history, &[]), []);
        assert_eq!(outcomes(&history, &["a"]), [Outcome::LostWrite]);
    }

    #[test]
    fn versions_must_follow_real_time() {
        let after_write =
            |next| outcomes(&History { operations: vec![operation(Some("a"), 0, 2, 7), next], ..History::default() }, &[]);
        assert_eq!(after_write(operation(None, 3, 4, 7)), []);
        assert_eq!(after_write(operation(None, 1, 4, 6)), []);
        assert_eq!(after_write(operation(None, 3, 4, 6)), [Outcome::OrderViolation]);
        assert_eq!(after_write(operation(Some("b"), 3, 4, 7)), [Outcome::OrderViolation]);
    }

    #[test]
    fn holds_of_one_lock_must_not_overlap() {
        let hold = |lock: &str, start, end| Hold { lock: lock.to_owned(), start, end };
        let beside = |other| outcomes(&History { holds: vec![hold("a", 0, 5), other], ..History::default() }, &[]);
        assert_eq!(beside(hold("a", 5, 9)), []);
        assert_eq!(beside(hold("b", 4, 9)), []);
        assert_eq!(beside(hold("a", 4, 9)), [Outcome::TwoLockHolders]);
    }
}
