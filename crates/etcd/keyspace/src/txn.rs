//! Transactions.
//!
//! They run in the same four phases as in etcd, so that errors match and a failure has no partial
//! effect:
//!
//! 1. Evaluate the comparisons at every reached level against the initial state. This determines
//!    the execution path.
//! 2. Validate all puts on the path.
//! 3. Validate all ranges on the path: their revisions must be readable.
//! 4. Execute the path, which can no longer fail.

use crate::deferred::DeferredRead;
use crate::view::{BorrowedKeyspaceView, RangeFetch};
use crate::write::{DeletionProgress, WriteInProgress};
use crate::{
    Compare, CompareFieldAndValue, CompareOperator, KeyRange, KeyValue, Keyspace, KeyspaceError,
    KeyspaceResponse, Op, OpResult, RangeRequest, RangeResult, ReadValues, TxnRequest, TxnResult,
    ValueStore,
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
    results: Vec<OpResult>,
    /// One entry per completed range or delete.
    deferred: Vec<Option<DeferredRead>>,
    /// Progress of the current operation, if it is a delete or a range.
    deletion: DeletionProgress,
    range_fetch: Option<RangeFetch>,
}

impl<V: ValueStore> Keyspace<V> {
    /// Determines and validates the execution path. After this, the transaction cannot fail.
    pub(crate) fn plan_txn(&self, request: TxnRequest) -> Result<TxnCursor, KeyspaceError> {
        let path = self.checked_path(&request)?;
        Ok(TxnCursor {
            request,
            path,
            results: Vec::new(),
            deferred: Vec::new(),
            deletion: DeletionProgress::default(),
            range_fetch: None,
        })
    }

    fn checked_path(&self, request: &TxnRequest) -> Result<TxnBranches, KeyspaceError> {
        let view = self.view();
        let mut path = TxnBranches(Vec::new());
        view.evaluate_branches(request, &mut path);
        for_each_op(request, &mut path.0.iter(), &mut |op| match op {
            Op::Put(put) => self.check_ignore_flags(put).and_then(|()| self.check_lease(put)),
            _ => Ok(()),
        })?;
        for_each_op(request, &mut path.0.iter(), &mut |op| match op {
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
fn for_each_op<'a, 'r>(
    request: &'r TxnRequest,
    path: &mut impl Iterator<Item = &'a bool>,
    visit: &mut impl FnMut(&'r Op) -> Result<(), KeyspaceError>,
) -> Result<(), KeyspaceError> {
    for op in request.branch(next_branch(path)) {
        match op {
            Op::Txn(txn) => for_each_op(txn, path, visit)?,
            op => visit(op)?,
        }
    }
    Ok(())
}

fn next_branch<'a>(path: &mut impl Iterator<Item = &'a bool>) -> bool {
    *path.next().expect("path has an entry for each reached transaction")
}

impl<V: ValueStore> WriteInProgress<'_, V> {
    /// Executes operations until the step budget is spent. Returns `None` if unfinished.
    pub(crate) fn txn(&mut self, txn: &mut TxnCursor) -> Option<KeyspaceResponse> {
        let TxnCursor { request, path, results, deferred, deletion, range_fetch } = txn;
        let mut ops = Vec::new();
        let collected = for_each_op(request, &mut path.0.iter(), &mut |op| {
            ops.push(op);
            Ok(())
        });
        collected.expect("visitor is infallible");
        for op in &ops[results.len()..] {
            results.push(match op {
                Op::Range(range) => {
                    let (result, read) = self.read_range(range, range_fetch)?;
                    deferred.push(read);
                    OpResult::Range(result)
                }
                Op::Put(put) => OpResult::Put(self.put(put)),
                Op::DeleteRange(delete) => {
                    let (result, read) = self.delete_range(delete, deletion)?;
                    deferred.push(read);
                    OpResult::DeleteRange(result)
                }
                Op::Txn(_) => unreachable!("nested transactions are flattened"),
                Op::Empty => OpResult::Empty,
            });
        }
        let counts = &mut self.keyspace.counts;
        counts.ranges += ops.iter().filter(|op| matches!(op, Op::Range(_))).count() as u64;
        counts.txns += u64::from(ops.len() > 1);
        let result =
            assemble(request, &mut path.0.iter(), &mut core::mem::take(results).into_iter());
        Some(
            KeyspaceResponse::Txn(TxnResult { revision: self.revision(), ..result })
                .with_deferred(core::mem::take(deferred)),
        )
    }

    /// Runs one step of a range read. Returns `None` if unfinished. The values cannot be swept in
    /// between, because no compaction is applied before this command completes.
    fn read_range(
        &mut self,
        range: &RangeRequest,
        range_fetch: &mut Option<RangeFetch>,
    ) -> Option<(RangeResult, Option<DeferredRead>)> {
        if self.keyspace.step_budget == 0 && range.revision > 0 {
            return None;
        }
        if range_fetch.is_none()
            && let Some(read) = self.defer_range(range)
        {
            // Counting at a past revision may have visited every key.
            if range.revision > 0 {
                self.keyspace.step_budget =
                    self.keyspace.step_budget.saturating_sub(read.count as usize);
            }
            return Some((
                RangeResult {
                    revision: self.revision(),
                    count: read.count,
                    ..RangeResult::default()
                },
                Some(read),
            ));
        }
        let mut fetch = match range_fetch.take() {
            Some(fetch) => fetch,
            None => self.view().find(range).expect("ranges were checked before the first write"),
        };
        if fetch.fetch(&self.keyspace.values, &mut self.keyspace.step_budget) {
            return Some((fetch.finish(), None));
        }
        *range_fetch = Some(fetch);
        None
    }
}

/// Rebuilds the request's nesting from the flat list of results.
fn assemble<'a>(
    request: &TxnRequest,
    path: &mut impl Iterator<Item = &'a bool>,
    results: &mut impl Iterator<Item = OpResult>,
) -> TxnResult {
    let succeeded = next_branch(path);
    let responses = request.branch(succeeded).iter().map(|op| match op {
        Op::Txn(txn) => OpResult::Txn(assemble(txn, path, results)),
        _ => results.next().expect("every operation on the path has a result"),
    });
    TxnResult { revision: 0, succeeded, responses: responses.collect() }
}

impl<V: ReadValues> BorrowedKeyspaceView<'_, V> {
    /// Serves a read-only transaction.
    pub(crate) fn txn(&self, request: &TxnRequest) -> Result<TxnResult, KeyspaceError> {
        let (succeeded, ranges) = self.ranges_to_read(request)?;
        let responses = ranges
            .into_iter()
            .map(|range| self.range(range).map(OpResult::Range))
            .collect::<Result<_, _>>()?;
        Ok(TxnResult { revision: self.revision, succeeded, responses })
    }

    /// Evaluates a read-only transaction's comparisons. Returns the outcome and that branch's
    /// validated ranges.
    pub(crate) fn ranges_to_read<'r>(
        &self,
        request: &'r TxnRequest,
    ) -> Result<(bool, Vec<&'r RangeRequest>), KeyspaceError> {
        let succeeded = request.compare.iter().all(|compare| self.evaluate_compare(compare));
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

    fn evaluate_branches(&self, request: &TxnRequest, path: &mut TxnBranches) {
        let succeeded = request.compare.iter().all(|compare| self.evaluate_compare(compare));
        path.0.push(succeeded);
        for op in request.branch(succeeded) {
            if let Op::Txn(txn) = op {
                self.evaluate_branches(txn, path);
            }
        }
    }

    /// Whether a comparison holds for every key in its range. For an empty range, versions,
    /// revisions and leases compare as 0, and value comparisons fail.
    fn evaluate_compare(&self, compare: &Compare) -> bool {
        let mut any_key = false;
        for (_, history) in self.index.range(KeyRange::new(&compare.key, &compare.range_end)) {
            let Some(key_rev) = history.get(self.revision) else { continue };
            any_key = true;
            // The index has every field except the value. It also lacks the lease if a partially
            // applied command has changed the key.
            let from_index = KeyValue {
                create_revision: key_rev.created,
                mod_revision: key_rev.at.main,
                version: key_rev.version,
                lease: history.lease_at(key_rev).unwrap_or_default(),
                ..KeyValue::default()
            };
            let index_suffices = match compare.operand {
                CompareFieldAndValue::Value(_) => false,
                CompareFieldAndValue::Lease(_) => history.lease_at(key_rev).is_some(),
                _ => true,
            };
            let kv = if index_suffices { from_index } else { self.fetch(key_rev) };
            if !compare_kv(&kv, compare) {
                return false;
            }
        }
        any_key
            || (!matches!(compare.operand, CompareFieldAndValue::Value(_))
                && compare_kv(&KeyValue::default(), compare))
    }
}

fn compare_kv(kv: &KeyValue, compare: &Compare) -> bool {
    let ordering = match &compare.operand {
        CompareFieldAndValue::Version(version) => kv.version.cmp(version),
        CompareFieldAndValue::Create(revision) => kv.create_revision.cmp(revision),
        CompareFieldAndValue::Mod(revision) => kv.mod_revision.cmp(revision),
        CompareFieldAndValue::Value(value) => kv.value.cmp(value),
        CompareFieldAndValue::Lease(lease) => kv.lease.cmp(lease),
        CompareFieldAndValue::Undefined(_) => Ordering::Equal,
    };
    match compare.operator {
        CompareOperator::Equal => ordering.is_eq(),
        CompareOperator::NotEqual => ordering.is_ne(),
        CompareOperator::Greater => ordering.is_gt(),
        CompareOperator::Less => ordering.is_lt(),
        CompareOperator::Undefined(_) => true,
    }
}
