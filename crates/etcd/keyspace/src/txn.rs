//! Transactions.
//!
//! They run in the same four phases as in etcd, so that errors match and a failure has no partial effect:
//!
//! 1. Evaluate the comparisons at every reached level against the initial state. This determines the execution path.
//! 2. Validate all puts on the path.
//! 3. Validate all ranges on the path: their revisions must be readable.
//! 4. Execute the path, which can no longer fail.

use crate::deferred::DeferredRead;
use crate::view::{BorrowedKeyspaceView, RangeFetch};
use crate::write::{DeletionProgress, WriteInProgress};
use crate::{
    Answer, Compare, CompareFieldAndValue, CompareOperator, KeyRange, KeyValue, Keyspace, KeyspaceError, Op, OpAnswer,
    RangeAnswer, RangeRequest, ReadValues, TxnAnswer, TxnRequest, ValueStore,
};
use alloc::vec::Vec;
use core::cmp::Ordering;

/// The comparison results of the transaction and of each nested transaction reached, in order.
struct TxnBranches(Vec<bool>);

/// The execution state of a validated transaction.
pub(crate) struct TxnCursor {
    request: TxnRequest,
    path: TxnBranches,
    /// The results of the completed operations.
    answers: Vec<OpAnswer>,
    /// One entry per completed range or delete.
    deferred: Vec<Option<DeferredRead>>,
    /// Progress of the current operation, if it is a delete or a range.
    deletion: DeletionProgress,
    found: Option<RangeFetch>,
}

impl<V: ValueStore> Keyspace<V> {
    /// Determines and validates the execution path. After this, the transaction cannot fail.
    pub(crate) fn decide(&self, request: TxnRequest) -> Result<TxnCursor, KeyspaceError> {
        let path = self.checked_path(&request)?;
        Ok(TxnCursor {
            request,
            path,
            answers: Vec::new(),
            deferred: Vec::new(),
            deletion: DeletionProgress::default(),
            found: None,
        })
    }

    fn checked_path(&self, request: &TxnRequest) -> Result<TxnBranches, KeyspaceError> {
        let view = self.view();
        let mut path = TxnBranches(Vec::new());
        view.decide(request, &mut path);
        on_path(request, &mut path.0.iter(), &mut |op| match op {
            Op::Put(put) => self.check_ignored(put).and_then(|()| self.check_lease(put)),
            _ => Ok(()),
        })?;
        on_path(request, &mut path.0.iter(), &mut |op| match op {
            Op::Range(range) => view.check_revision(range),
            _ => Ok(()),
        })?;
        Ok(path)
    }
}

impl TxnRequest {
    fn branch(&self, succeeded: bool) -> &[Op] {
        if succeeded { &self.success } else { &self.failure }
    }
}

/// Calls `visit` on each operation on the path, in order.
fn on_path<'a, 'r>(
    request: &'r TxnRequest,
    path: &mut impl Iterator<Item = &'a bool>,
    check: &mut impl FnMut(&'r Op) -> Result<(), KeyspaceError>,
) -> Result<(), KeyspaceError> {
    for op in request.branch(next(path)) {
        match op {
            Op::Txn(txn) => on_path(txn, path, check)?,
            op => check(op)?,
        }
    }
    Ok(())
}

fn next<'a>(path: &mut impl Iterator<Item = &'a bool>) -> bool {
    *path.next().expect("path has an entry for each reached transaction")
}

impl<V: ValueStore> WriteInProgress<'_, V> {
    /// Executes operations until the step budget is spent. Returns `None` if unfinished.
    pub(crate) fn walk(&mut self, walk: &mut TxnCursor) -> Option<Answer> {
        let TxnCursor { request, path, answers, deferred, deletion, found } = walk;
        let mut steps = Vec::new();
        let all = on_path(request, &mut path.0.iter(), &mut |op| {
            steps.push(op);
            Ok(())
        });
        all.expect("visitor is infallible");
        for op in &steps[answers.len()..] {
            answers.push(match op {
                Op::Range(range) => {
                    let (answer, read) = self.read_range(range, found)?;
                    deferred.push(read);
                    OpAnswer::Range(answer)
                }
                Op::Put(put) => OpAnswer::Put(self.put(put)),
                Op::DeleteRange(delete) => {
                    let (answer, read) = self.delete_range(delete, deletion)?;
                    deferred.push(read);
                    OpAnswer::DeleteRange(answer)
                }
                Op::Txn(_) => unreachable!("nested transactions are flattened"),
                Op::Empty => OpAnswer::Empty,
            });
        }
        let tally = &mut self.keyspace.tally;
        tally.ranges += steps.iter().filter(|step| matches!(step, Op::Range(_))).count() as u64;
        tally.txns += u64::from(steps.len() > 1);
        let answer = assemble(request, &mut path.0.iter(), &mut core::mem::take(answers).into_iter());
        Some(Answer::Txn(TxnAnswer { revision: self.revision(), ..answer }).with_deferred(core::mem::take(deferred)))
    }

    /// Runs one step of a range read. Returns `None` if unfinished. The values cannot be swept in between, because no compaction
    /// is applied before this command completes.
    fn read_range(
        &mut self,
        range: &RangeRequest,
        found: &mut Option<RangeFetch>,
    ) -> Option<(RangeAnswer, Option<DeferredRead>)> {
        if self.keyspace.room == 0 && range.revision > 0 {
            return None;
        }
        if found.is_none()
            && let Some(read) = self.defer_range(range)
        {
            // Counting at a past revision may have visited every key.
            if range.revision > 0 {
                self.keyspace.room = self.keyspace.room.saturating_sub(read.count as usize);
            }
            return Some((RangeAnswer { revision: self.revision(), count: read.count, ..RangeAnswer::default() }, Some(read)));
        }
        let mut reading = match found.take() {
            Some(reading) => reading,
            None => self.view().find(range).expect("ranges were checked before the first write"),
        };
        if reading.fetch(&self.keyspace.values, &mut self.keyspace.room) {
            return Some((reading.finish(), None));
        }
        *found = Some(reading);
        None
    }
}

/// Rebuilds the request's nesting from the flat list of results.
fn assemble<'a>(
    request: &TxnRequest,
    path: &mut impl Iterator<Item = &'a bool>,
    answers: &mut impl Iterator<Item = OpAnswer>,
) -> TxnAnswer {
    let succeeded = next(path);
    let responses = request.branch(succeeded).iter().map(|op| match op {
        Op::Txn(txn) => OpAnswer::Txn(assemble(txn, path, answers)),
        _ => answers.next().expect("every operation on the path has a result"),
    });
    TxnAnswer { revision: 0, succeeded, responses: responses.collect() }
}

impl<V: ReadValues> BorrowedKeyspaceView<'_, V> {
    /// Serves a read-only transaction.
    pub(crate) fn txn(&self, request: &TxnRequest) -> Result<TxnAnswer, KeyspaceError> {
        let (succeeded, ranges) = self.ranges_to_read(request)?;
        let responses = ranges.into_iter().map(|range| self.range(range).map(OpAnswer::Range)).collect::<Result<_, _>>()?;
        Ok(TxnAnswer { revision: self.revision, succeeded, responses })
    }

    /// Evaluates a read-only transaction's comparisons. Returns the outcome and that branch's validated ranges.
    pub(crate) fn ranges_to_read<'r>(&self, request: &'r TxnRequest) -> Result<(bool, Vec<&'r RangeRequest>), KeyspaceError> {
        let succeeded = request.compare.iter().all(|compare| self.holds(compare));
        let ranges = request.branch(succeeded).iter().map(|op| match op {
            Op::Range(range) => self.check_revision(range).map(|()| range),
            _ => Err(KeyspaceError::Unsupported("a write in a read-only transaction".into())),
        });
        Ok((succeeded, ranges.collect::<Result<_, _>>()?))
    }

    fn check_revision(&self, range: &RangeRequest) -> Result<(), KeyspaceError> {
        match range.revision {
            0 => Ok(()),
            revision if revision > self.revision => Err(KeyspaceError::FutureRevision),
            revision if revision < self.compacted => Err(KeyspaceError::Compacted),
            _ => Ok(()),
        }
    }

    fn decide(&self, request: &TxnRequest, path: &mut TxnBranches) {
        let succeeded = request.compare.iter().all(|compare| self.holds(compare));
        path.0.push(succeeded);
        for op in request.branch(succeeded) {
            if let Op::Txn(txn) = op {
                self.decide(txn, path);
            }
        }
    }

    /// Whether a comparison holds for every key in its range. For an empty range, versions, revisions and leases compare as 0,
    /// and value comparisons fail.
    fn holds(&self, compare: &Compare) -> bool {
        let mut found = false;
        for (_, history) in self.index.range(KeyRange::new(&compare.key, &compare.range_end)) {
            let Some(mark) = history.get(self.revision) else { continue };
            found = true;
            // The index has every field except the value. It also lacks the lease if a partially applied command has changed the
            // key.
            let known = KeyValue {
                create_revision: mark.created,
                mod_revision: mark.at.main,
                version: mark.version,
                lease: history.lease_at(mark).unwrap_or_default(),
                ..KeyValue::default()
            };
            let is_known = match compare.operand {
                CompareFieldAndValue::Value(_) => false,
                CompareFieldAndValue::Lease(_) => history.lease_at(mark).is_some(),
                _ => true,
            };
            let kv = if is_known { known } else { self.fetch(mark) };
            if !relates(&kv, compare) {
                return false;
            }
        }
        found || (!matches!(compare.operand, CompareFieldAndValue::Value(_)) && relates(&KeyValue::default(), compare))
    }
}

fn relates(kv: &KeyValue, compare: &Compare) -> bool {
    let ordering = match &compare.operand {
        CompareFieldAndValue::Version(version) => kv.version.cmp(version),
        CompareFieldAndValue::Create(revision) => kv.create_revision.cmp(revision),
        CompareFieldAndValue::Mod(revision) => kv.mod_revision.cmp(revision),
        CompareFieldAndValue::Value(value) => kv.value.cmp(value),
        CompareFieldAndValue::Lease(lease) => kv.lease.cmp(lease),
        CompareFieldAndValue::Undefined(_) => Ordering::Equal,
    };
    match compare.relation {
        CompareOperator::Equal => ordering.is_eq(),
        CompareOperator::NotEqual => ordering.is_ne(),
        CompareOperator::Greater => ordering.is_gt(),
        CompareOperator::Less => ordering.is_lt(),
        CompareOperator::Undefined(_) => true,
    }
}
