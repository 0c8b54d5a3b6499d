//! Linearizability checker.
//!
//! Checking linearizability takes exponential time in general, but each response carries its
//! revision, so no search is needed. Operations are sorted by revision and replayed on a model,
//! each response is compared, and one sweep checks that order against real time, in O(n log n)
//! overall. Indeterminate writes are resolved from the audit watcher's events.
//!
//! The sweep is the simulator's. The replay differs, because a client cannot see the log.

use super::model::{Change, Entry, Key, Operation, State, Step};
use crate::harness::history::{self, order_violations};
use std::collections::{BTreeMap, HashMap};

/// A change observed by a watcher, without the previous value.
pub type ObservedChange = (Key, Option<Entry>);

/// All changes, by revision. The revisions of other workloads have none.
#[derive(Debug)]
pub struct Log {
    /// The revision of the first element of `changes`.
    pub first: i64,
    changes: Vec<Vec<Change>>,
}

impl Log {
    pub fn head(&self) -> i64 {
        self.first - 1 + self.changes.len() as i64
    }

    pub fn from(&self, revision: i64) -> impl Iterator<Item = (i64, &Change)> {
        let skipped = (revision - self.first).max(0) as usize;
        (self.first + skipped as i64..)
            .zip(self.changes.iter().skip(skipped))
            .flat_map(|(revision, changes)| changes.iter().map(move |change| (revision, change)))
    }
}

/// Replays `operations` against `audit_log`, the observed changes of every revision from `first`
/// on. Fails with the first violation.
pub fn check(
    first: i64,
    operations: &[Operation],
    audit_log: &[(i64, Vec<ObservedChange>)],
) -> Result<Log, String> {
    let indeterminate = IndeterminateWrites::of(operations);
    let mut writes: BTreeMap<i64, usize> = BTreeMap::new();
    let mut reads: Vec<(i64, usize)> = Vec::new();
    for (index, operation) in operations.iter().enumerate() {
        let Some((_, response)) = &operation.response else { continue };
        if !response.wrote() {
            reads.push((
                if operation.call.revision > 0 {
                    operation.call.revision
                } else {
                    response.revision
                },
                index,
            ));
        } else if let Some(other) = writes.insert(response.revision, index) {
            return Err(format!(
                "two writes were acknowledged at revision {}: {:?} and {:?}",
                response.revision, operations[other], operation
            ));
        }
    }
    reads.sort_unstable();
    let mut reads = reads.into_iter().peekable();
    let mut effects = Vec::new();
    let mut state = State::default();
    let mut log = Log { first, changes: Vec::new() };
    let check_reads =
        |state: &State,
         upto: i64,
         reads: &mut std::iter::Peekable<std::vec::IntoIter<(i64, usize)>>| {
            while let Some((_, index)) = reads.next_if(|&(revision, _)| revision <= upto) {
                compare(state, &operations[index])?;
            }
            Ok::<(), String>(())
        };
    check_reads(&state, first - 1, &mut reads)?;
    for (revision, observed) in audit_log {
        if *revision <= log.head() {
            return Err(format!(
                "audit watcher received revision {revision} after {}: duplicated or out of order",
                log.head()
            ));
        } else if *revision != log.head() + 1 {
            return Err(format!(
                "audit log is missing revision {}; the next is {revision}",
                log.head() + 1
            ));
        }
        let changes = match writes.remove(revision) {
            Some(index) => {
                let operation = &operations[index];
                let changes = compare(&state, operation)?;
                let matches = changes.len() == observed.len()
                    && changes.iter().zip(observed).all(|(c, s)| (c.key, c.current) == *s);
                if !matches {
                    return Err(format!(
                        "revision {revision} was acknowledged as {operation:?}, but observed as \
                         {observed:?}"
                    ));
                }
                changes
            }
            None => {
                let (changes, invoked_at) = indeterminate.resolve(&state, *revision, observed)?;
                let version = revision.cast_unsigned();
                effects.push(history::Operation {
                    client: 0,
                    is_write: true,
                    start: invoked_at,
                    end: u64::MAX,
                    version,
                });
                changes
            }
        };
        state.apply(&changes);
        log.changes.push(changes);
        check_reads(&state, *revision, &mut reads)?;
    }
    if let Some((revision, index)) = writes.pop_first() {
        return Err(format!(
            "lost write: revision {revision} was acknowledged, but the history ends at {}: {:?}",
            log.head(),
            operations[index]
        ));
    }
    if let Some((revision, index)) = reads.next() {
        return Err(format!(
            "a read saw revision {revision}, but the history ends at {}: {:?}",
            log.head(),
            operations[index]
        ));
    }
    check_applied_once(&log)?;
    effects.extend(operations.iter().filter_map(effect));
    order_violations(&effects).into_iter().next().map_or(Ok(log), Err)
}

/// Checks a response against the model and returns the operation's changes.
fn compare(state: &State, operation: &Operation) -> Result<Vec<Change>, String> {
    let (_, actual) = operation.response.as_ref().expect("only completed operations are compared");
    let (mut expected, changes) = state.evaluate(&operation.call, actual.revision);
    // `succeeded` is meaningless without comparisons.
    if operation.call.guards.is_empty() {
        expected.succeeded = actual.succeeded;
    }
    if expected == *actual {
        return Ok(changes);
    }
    let kind =
        if changes.is_empty() { "stale or incorrect read" } else { "incorrect write response" };
    Err(format!(
        "{kind} at revision {}: client {} called {:?}\n  received {:?}\n  expected {:?}",
        actual.revision, operation.client, operation.call, actual, expected
    ))
}

/// Writes for which the client received no response.
struct IndeterminateWrites {
    puts: HashMap<u64, u64>,
    deletes: Vec<(Key, Key, u64)>,
}

impl IndeterminateWrites {
    fn of(operations: &[Operation]) -> IndeterminateWrites {
        let mut indeterminate = IndeterminateWrites { puts: HashMap::new(), deletes: Vec::new() };
        for operation in operations.iter().filter(|operations| operations.response.is_none()) {
            for step in operation.call.steps() {
                match *step {
                    Step::Put { value, .. } => {
                        indeterminate.puts.insert(value, operation.invoked_at);
                    }
                    Step::Delete { from, to } => {
                        indeterminate.deletes.push((from, to, operation.invoked_at))
                    }
                    Step::Range { .. } => {}
                }
            }
        }
        indeterminate
    }

    /// Attributes each change of an unacknowledged revision to an indeterminate write or the end of
    /// a lease. Returns the changes and the earliest time at which they could have been applied.
    fn resolve(
        &self,
        state: &State,
        revision: i64,
        observed: &[ObservedChange],
    ) -> Result<(Vec<Change>, u64), String> {
        let mut changes = Vec::new();
        let mut earliest = 0;
        for &(key, current) in observed {
            let previous = state.get(key);
            match current {
                Some(entry) => {
                    let Some(&invoked_at) = self.puts.get(&entry.value) else {
                        return Err(format!(
                            "no client wrote the value at revision {revision}: {key:08} = {entry:?}"
                        ));
                    };
                    earliest = earliest.max(invoked_at);
                    let (created, version) = previous
                        .map_or((revision, 1), |entry| (entry.create_revision, entry.version + 1));
                    if (entry.create_revision, entry.mod_revision, entry.version)
                        != (created, revision, version)
                    {
                        return Err(format!(
                            "{key:08} was observed as {entry:?} at revision {revision}, after \
                             {previous:?}"
                        ));
                    }
                }
                None => {
                    let Some(entry) = previous else {
                        return Err(format!(
                            "{key:08} was deleted at revision {revision}, but did not exist"
                        ));
                    };
                    let first_delete = self
                        .deletes
                        .iter()
                        .filter(|(from, to, _)| (*from..*to).contains(&key))
                        .map(|&(_, _, invoked_at)| invoked_at)
                        .min();
                    match first_delete {
                        Some(invoked_at) if entry.lease == 0 => earliest = earliest.max(invoked_at),
                        None if entry.lease == 0 => {
                            return Err(format!(
                                "no client deleted {key:08}, which disappeared at revision \
                                 {revision}: {entry:?}"
                            ));
                        }
                        _ => {}
                    }
                }
            }
            changes.push(Change { key, current, previous });
        }
        Ok((changes, earliest))
    }
}

/// Every put has a unique value, so a repeated value means that a proposal was applied twice.
fn check_applied_once(log: &Log) -> Result<(), String> {
    let mut written: HashMap<u64, i64> = HashMap::new();
    for (revision, change) in log.from(log.first) {
        if let Some(entry) = change.current
            && let Some(previous) = written.insert(entry.value, revision)
        {
            return Err(format!(
                "the same put was applied twice, at {previous} and at {revision}: {:08} = {}",
                change.key, entry.value
            ));
        }
    }
    Ok(())
}

/// An operation's position in revision order and its real-time interval. Serializable reads may be
/// stale, so they have none.
fn effect(operation: &Operation) -> Option<history::Operation> {
    let (completed_at, response) =
        operation.response.as_ref().filter(|_| !operation.call.serializable)?;
    Some(history::Operation {
        client: operation.client as usize,
        is_write: response.wrote(),
        start: operation.invoked_at,
        end: *completed_at,
        version: response.revision.cast_unsigned(),
    })
}
