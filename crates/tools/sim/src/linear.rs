//! Checks linearizability: each operation must take effect atomically between its invocation and
//! its response.
//!
//! The general problem takes exponential time. Here it is cheap, because each response carries its
//! log ordinal and the committed log orders all writes. The operations are replayed in that order
//! against a model, and a single sweep then checks that the order is consistent with real time. The
//! checker's log supplies the outcome of writes that got no response.

use crate::registers::{self, Change};
use checker::real_time_violations;
use consensus::{Instant, SmallMap};

/// An operation with its timestamps, result and linearization point.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ClientOperationRecord {
    pub(crate) op: u64,
    pub(crate) key: u16,
    /// `None` for a read.
    pub(crate) change: Option<Change>,
    pub(crate) invoked_at: Instant,
    /// [`Instant::NEVER`] if the client did not learn the outcome.
    pub(crate) completed_at: Instant,
    /// The register value in the response, if any.
    pub(crate) observed: Option<u64>,
    /// The register's write count in the response, if any.
    pub(crate) version: Option<u64>,
    /// The ordinal of a write's entry, or of the last entry visible to a read.
    pub(crate) ordinal: u64,
}

/// Returns the first violation as an error.
pub(crate) fn check(mut operations: Vec<ClientOperationRecord>) -> Result<(), String> {
    // Reads sort after the write with the same ordinal. This sort is fast on the nearly sorted
    // input.
    operations.sort_by_key(|operation| {
        (operation.ordinal, operation.change.is_none(), operation.invoked_at, operation.op)
    });
    replay(&operations)?;
    sweep(&operations)
}

fn replay(operations: &[ClientOperationRecord]) -> Result<(), String> {
    let mut registers: SmallMap<u16, (u64, u64)> = SmallMap::new();
    for operation in operations {
        let (register, version) = registers.get_or_insert_with(operation.key, || (0, 0));
        if let Some(observed) = operation.observed
            && observed != *register
        {
            let op = operation.op;
            let key = operation.key;
            let ordinal = operation.ordinal;
            return Err(format!(
                "operation {op} observed value {observed} in register {key} at {ordinal}; expected \
                 {register}"
            ));
        }
        if let Some(change) = operation.change {
            *register = registers::change(*register, change);
            *version += 1;
        }
        if let Some(observed_version) = operation.version
            && observed_version != *version
        {
            let op = operation.op;
            let key = operation.key;
            let ordinal = operation.ordinal;
            return Err(format!(
                "operation {op} observed version {observed_version} of register {key} at \
                 {ordinal}; expected {version}"
            ));
        }
    }
    Ok(())
}

/// Checks real-time order: an operation invoked after another completed must take effect after it.
fn sweep(operations: &[ClientOperationRecord]) -> Result<(), String> {
    // Reads at the same ordinal may take effect in any order.
    let effect =
        |operation: &ClientOperationRecord| (operation.ordinal, operation.change.is_none());
    let groups = operations.chunk_by(|one, other| effect(one) == effect(other));
    let violations =
        real_time_violations(groups, |operation| (operation.invoked_at, operation.completed_at));
    let Some((operation, later)) = violations.first() else { return Ok(()) };
    Err(format!(
        "operation {} took effect at {}, before operation {} at {}, but was invoked at {}, after \
         the latter completed at {}",
        operation.op,
        operation.ordinal,
        later.op,
        later.ordinal,
        operation.invoked_at,
        later.completed_at
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn operation(
        op: u64,
        change: Option<u64>,
        invoked_at: u64,
        completed_at: u64,
        observed: u64,
        ordinal: u64,
    ) -> ClientOperationRecord {
        ClientOperationRecord {
            op,
            key: 1,
            change: change.map(Change::Put),
            invoked_at: Instant::from_nanos(invoked_at),
            completed_at: Instant::from_nanos(completed_at),
            observed: Some(observed),
            version: None,
            ordinal,
        }
    }

    #[test]
    fn accepts_read_after_write() {
        assert_eq!(
            check(vec![operation(1, Some(7), 0, 10, 0, 1), operation(2, None, 11, 12, 7, 1)]),
            Ok(())
        );
    }

    #[test]
    fn detects_stale_read() {
        let result = check(vec![
            operation(1, Some(7), 0, 10, 0, 1),
            operation(2, Some(8), 11, 20, 7, 2),
            operation(3, None, 21, 30, 7, 1),
        ]);
        assert!(result.unwrap_err().contains("operation 3 took effect at 1"));
    }

    #[test]
    fn detects_incorrect_response() {
        let result =
            check(vec![operation(1, Some(7), 0, 10, 0, 1), operation(2, None, 11, 12, 9, 1)]);
        assert!(result.unwrap_err().contains("observed value 9"));
    }

    #[test]
    fn indeterminate_write_may_take_effect_late() {
        let lost = ClientOperationRecord {
            completed_at: Instant::NEVER,
            observed: None,
            ..operation(1, Some(7), 0, 0, 0, 2)
        };
        assert_eq!(
            check(vec![
                lost,
                operation(2, Some(5), 50, 60, 0, 1),
                operation(3, None, 70, 80, 7, 2)
            ]),
            Ok(())
        );
    }
}
