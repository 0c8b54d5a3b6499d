//! Checks linearizability: each operation must take effect atomically between its invocation and its response.
//!
//! The general problem takes exponential time. Here it is cheap, because each response carries its log ordinal and the committed
//! log orders all writes. The operations are replayed in that order against a model, and a single sweep then checks that the
//! order is consistent with real time. The checker's log supplies the outcome of writes that got no response.

use crate::registers::{self, Change};
use consensus::{Instant, SmallMap};

/// An operation with its timestamps, result and linearization point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClientOperationRecord {
    pub(crate) op: u64,
    pub(crate) key: u16,
    /// `None` for a read.
    pub(crate) change: Option<Change>,
    pub(crate) called: Instant,
    /// [`Instant::NEVER`] if the client did not learn the outcome.
    pub(crate) answered: Instant,
    /// The register value in the response, if any.
    pub(crate) held: Option<u64>,
    /// The register's write count in the response, if any.
    pub(crate) version: Option<u64>,
    /// The ordinal of a write's entry, or of the last entry visible to a read.
    pub(crate) place: u64,
}

/// Returns the first violation as an error.
pub(crate) fn check(mut operations: Vec<ClientOperationRecord>) -> Result<(), String> {
    // Reads sort after the write with the same ordinal. This sort is fast on the nearly sorted input.
    operations.sort_by_key(|operation| (operation.place, operation.change.is_none(), operation.called, operation.op));
    replay(&operations)?;
    sweep(&operations)
}

fn replay(operations: &[ClientOperationRecord]) -> Result<(), String> {
    let mut registers: SmallMap<u16, (u64, u64)> = SmallMap::new();
    for operation in operations {
        let (register, version) = registers.get_or_insert_with(operation.key, || (0, 0));
        if let Some(held) = operation.held
            && held != *register
        {
            let (op, key, place) = (operation.op, operation.key, operation.place);
            return Err(format!("operation {op} observed value {held} in register {key} at {place}; expected {register}"));
        }
        if let Some(change) = operation.change {
            *register = registers::change(*register, change);
            *version += 1;
        }
        if let Some(said) = operation.version
            && said != *version
        {
            let (op, key, place) = (operation.op, operation.key, operation.place);
            return Err(format!(
                "operation {op} observed version {said} of register {key} at {place}; expected {version}"
            ));
        }
    }
    Ok(())
}

/// Checks real-time order: an operation invoked after another completed must take effect after it. Iterates backward, comparing
/// each invocation with the earliest response among the operations that take effect later.
fn sweep(operations: &[ClientOperationRecord]) -> Result<(), String> {
    // Reads at the same ordinal may take effect in any order, so each such group is compared only with later groups.
    let mut earliest: Option<ClientOperationRecord> = None;
    let mut group: Option<ClientOperationRecord> = None;
    let mut at = None;
    for operation in operations.iter().rev() {
        let effect = (operation.place, operation.change.is_none());
        if at != Some(effect) {
            earliest = sooner(earliest, group.take());
            at = Some(effect);
        }
        if let Some(later) = earliest
            && later.answered < operation.called
        {
            return Err(format!(
                "operation {} took effect at {}, before operation {} at {}, but was invoked at {}, after the latter \
                 completed at {}",
                operation.op, operation.place, later.op, later.place, operation.called, later.answered
            ));
        }
        group = sooner(group, Some(*operation));
    }
    Ok(())
}

fn sooner(one: Option<ClientOperationRecord>, other: Option<ClientOperationRecord>) -> Option<ClientOperationRecord> {
    match (one, other) {
        (Some(one), Some(other)) => Some(if other.answered < one.answered { other } else { one }),
        (one, other) => one.or(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(op: u64, change: Option<u64>, called: u64, answered: u64, held: u64, place: u64) -> ClientOperationRecord {
        ClientOperationRecord {
            op,
            key: 1,
            change: change.map(Change::Put),
            called: Instant::from_nanos(called),
            answered: Instant::from_nanos(answered),
            held: Some(held),
            version: None,
            place,
        }
    }

    #[test]
    fn a_read_that_sees_the_write_is_fine() {
        assert_eq!(check(vec![operation(1, Some(7), 0, 10, 0, 1), operation(2, None, 11, 12, 7, 1)]), Ok(()));
    }

    #[test]
    fn a_stale_read_is_found() {
        let wrong = check(vec![
            operation(1, Some(7), 0, 10, 0, 1),
            operation(2, Some(8), 11, 20, 7, 2),
            operation(3, None, 21, 30, 7, 1),
        ]);
        assert!(wrong.unwrap_err().contains("operation 3 took effect at 1"));
    }

    #[test]
    fn a_wrong_answer_is_found() {
        let wrong = check(vec![operation(1, Some(7), 0, 10, 0, 1), operation(2, None, 11, 12, 9, 1)]);
        assert!(wrong.unwrap_err().contains("observed value 9"));
    }

    #[test]
    fn a_write_whose_outcome_nobody_learned_may_take_effect_late() {
        let lost = ClientOperationRecord { answered: Instant::NEVER, held: None, ..operation(1, Some(7), 0, 0, 0, 2) };
        assert_eq!(check(vec![lost, operation(2, Some(5), 50, 60, 0, 1), operation(3, None, 70, 80, 7, 2)]), Ok(()));
    }
}
