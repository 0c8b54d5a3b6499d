//! Linearizability of one key in a store without revisions.
//!
//! Each value is unique and carries a version. The clients ensure that a write can only replace the
//! preceding version: they use compare-and-swap, or are the key's only writer. The versions thus
//! give the order that [`History`] checks against real time.

use super::{History, Operation};
use crate::harness::report::{Outcome, Report};
use std::collections::{BTreeMap, BTreeSet};

/// The default stands for an absent key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Value {
    pub version: u64,
    pub write_id: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Response {
    Read,
    Written,
    /// A compare-and-swap did not find the preceding version, which its client had read.
    Mismatch,
    NotApplied,
    Unknown,
}

#[derive(Clone, Copy, Debug)]
pub struct Call {
    pub client: usize,
    pub start: u64,
    pub end: u64,
    /// The value that was read, or was to be written.
    pub value: Value,
    pub response: Response,
}

/// Checks all calls on a key. They must end with a read.
pub fn check(key: &str, calls: &[Call], report: &mut Report) {
    let writes: BTreeMap<Value, &Call> = calls
        .iter()
        .filter(|call| call.response != Response::Read)
        .map(|call| (call.value, call))
        .collect();
    let successful =
        calls.iter().filter(|call| matches!(call.response, Response::Read | Response::Written));
    let visible: BTreeSet<Value> =
        successful.map(|call| call.value).filter(|&value| value != Value::default()).collect();

    let mut applied: BTreeMap<u64, &Call> = BTreeMap::new();
    for value in visible {
        match writes.get(&value).copied() {
            Some(write) if matches!(write.response, Response::Written | Response::Unknown) => {
                if let Some(other) = applied.insert(value.version, write) {
                    report.add(
                        Outcome::LostWrite,
                        format!("{key}: {write:?} and {other:?} replaced the same version"),
                    );
                }
            }
            write => report.add(
                Outcome::WrongValue,
                format!("{key}: {value:?} is visible, but its write is {write:?}"),
            ),
        }
    }

    for call in calls.iter().filter(|call| call.response == Response::Mismatch) {
        if applied.get(&call.value.version).is_none_or(|winner| winner.start > call.end) {
            report.add(Outcome::OrderViolation, format!("{key}: no other write explains {call:?}"));
        }
    }

    let operation = |call: &Call| Operation {
        client: call.client,
        is_write: call.response != Response::Read,
        start: call.start,
        end: if call.response == Response::Unknown { u64::MAX } else { call.end },
        version: call.value.version,
    };
    let reads = calls.iter().filter(|call| call.response == Response::Read);
    let mut operations: Vec<Operation> =
        reads.chain(applied.into_values()).map(operation).collect();
    operations.sort_by_key(|operation| operation.end);
    History { operations, is_impatient: true, ..History::default() }
        .check(&mut BTreeSet::new(), report);
}

mod tests {
    use super::Response::{Mismatch, NotApplied, Read, Unknown, Written};
    use super::*;

    const ABSENT: Value = Value { version: 0, write_id: 0 };
    const FIRST: Value = Value { version: 1, write_id: 1 };
    const RIVAL: Value = Value { version: 1, write_id: 2 };

    /// Checks calls that do not overlap.
    fn outcomes(calls: &[(Response, Value)]) -> Vec<Outcome> {
        let timed = calls.iter().zip(0..).map(|(&(response, value), time)| Call {
            client: 0,
            start: time,
            end: time,
            value,
            response,
        });
        let mut report = Report::default();
        check("key", &timed.collect::<Vec<_>>(), &mut report);
        report.findings.keys().map(|finding| finding.outcome).collect()
    }

    #[test]
    fn rejected_and_invented_values_must_not_be_visible() {
        assert_eq!(outcomes(&[(NotApplied, FIRST), (Read, ABSENT)]), []);
        assert_eq!(outcomes(&[(NotApplied, FIRST), (Read, FIRST)]), [Outcome::WrongValue]);
        assert_eq!(outcomes(&[(Read, FIRST)]), [Outcome::WrongValue]);
    }

    #[test]
    fn acknowledged_write_must_stay() {
        assert_eq!(outcomes(&[(Written, FIRST), (Read, ABSENT)]), [Outcome::OrderViolation]);
        assert_eq!(
            outcomes(&[(Written, FIRST), (Written, RIVAL), (Read, RIVAL)]),
            [Outcome::LostWrite]
        );
    }

    #[test]
    fn unknown_write_may_apply_late_but_must_then_stay() {
        assert_eq!(outcomes(&[(Unknown, FIRST), (Read, ABSENT), (Read, FIRST)]), []);
        assert_eq!(
            outcomes(&[(Unknown, FIRST), (Read, FIRST), (Read, ABSENT)]),
            [Outcome::OrderViolation]
        );
        assert_eq!(
            outcomes(&[(Read, FIRST), (Unknown, FIRST), (Read, FIRST)]),
            [Outcome::OrderViolation]
        );
    }

    #[test]
    fn mismatch_needs_an_earlier_write() {
        assert_eq!(outcomes(&[(Written, FIRST), (Mismatch, RIVAL), (Read, FIRST)]), []);
        assert_eq!(
            outcomes(&[(Mismatch, RIVAL), (Written, FIRST), (Read, FIRST)]),
            [Outcome::OrderViolation]
        );
    }
}
