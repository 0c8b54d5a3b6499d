//! Transactions.
//!
//! They run in the same four phases as in etcd, so that errors match and a failure has no partial
//! effect:
//!
//! 1. Evaluate the comparisons at every reached level against the initial state (`compare`). This
//!    determines the execution path.
//! 2. Validate all puts on the path.
//! 3. Validate all ranges on the path: their revisions must be readable.
//! 4. Execute the path, which can fail only at a read of the data file.
//!
//! The first and the last phase run in steps.

use crate::compare::Comparisons;
use crate::deferred::DeferredRead;
use crate::view::BorrowedKeyspaceView;
use crate::write::{DeletionProgress, Interrupted, WriteInProgress};
use crate::{
    Keyspace, KeyspaceError, KeyspaceResponse, MAX_TXN_OPS, Op, OpResult, RangeRequest, ReadError,
    ReadValues, TxnRequest, TxnResult, ValueStore,
};
use alloc::vec::{IntoIter, Vec};
use core::mem::take;

/// The progress of a transaction.
pub(crate) struct TxnCursor {
    /// The request during the first phase.
    comparing: Option<(TxnRequest, Comparisons)>,
    /// The outcomes of the nested transactions that have not begun.
    path: IntoIter<bool>,
    /// The transactions that have begun, outermost first.
    levels: Vec<Level>,
    /// The number of completed ranges, puts and deletes.
    executed: usize,
    /// Their deferred reads.
    deferred: Vec<(usize, DeferredRead)>,
    /// Progress of the current operation, if it is a delete.
    deletion: DeletionProgress,
}

/// The chosen branch of a transaction.
struct Level {
    /// The operations that are not complete.
    ops: IntoIter<Op>,
    result: TxnResult,
}

impl<V: ValueStore> Keyspace<V> {
    pub(crate) fn begin_txn(&self, request: TxnRequest) -> Result<TxnCursor, ReadError> {
        let comparisons = Comparisons::begin(&self.view(), &request)?;
        Ok(TxnCursor {
            comparing: Some((request, comparisons)),
            path: IntoIter::default(),
            levels: Vec::new(),
            executed: 0,
            deferred: Vec::new(),
            deletion: DeletionProgress::default(),
        })
    }

    /// Validates the execution path. After this, the transaction cannot fail.
    fn check_path(&self, request: &TxnRequest, path: &[bool]) -> Result<(), KeyspaceError> {
        for_each_op(request, &mut path.iter().copied(), &mut |op| match op {
            Op::Put(put) => self.check_ignore_flags(put).and_then(|()| self.check_lease(put)),
            _ => Ok(()),
        })?;
        for_each_op(request, &mut path.iter().copied(), &mut |op| match op {
            Op::Range(range) => self.view().check_revision(range),
            _ => Ok(()),
        })
    }
}

impl<V: ValueStore> WriteInProgress<'_, V> {
    /// Runs a transaction until the step budget is spent.
    pub(crate) fn txn(&mut self, txn: &mut TxnCursor) -> Result<KeyspaceResponse, Interrupted> {
        if let Some((request, comparisons)) = &mut txn.comparing {
            let mut budget = self.keyspace.step_budget;
            let is_decided = comparisons.step(&self.keyspace.view(), &mut budget)?;
            self.keyspace.step_budget = budget;
            if !is_decided {
                return Err(Interrupted::Paused);
            }

            let path = comparisons.path(request);
            self.keyspace.check_path(request, &path).map_err(Interrupted::Failed)?;
            txn.path = path.into_iter();
            txn.levels.push(Level::begin(take(request), &mut txn.path));
            txn.comparing = None;
        }

        let result = self.execute_path(txn)?;
        self.keyspace.counts.txns += u64::from(txn.executed > 1);
        let response = KeyspaceResponse::Txn(TxnResult { revision: self.revision(), ..result });
        Ok(response.with_deferred(take(&mut txn.deferred)))
    }

    fn execute_path(&mut self, txn: &mut TxnCursor) -> Result<TxnResult, Interrupted> {
        let TxnCursor { path, levels, executed, deferred, deletion, .. } = txn;
        loop {
            let level = levels.last_mut().expect("the outermost level ends the loop");
            let result = match level.ops.as_mut_slice().first_mut() {
                Some(Op::Txn(nested)) => {
                    let nested = Level::begin(take(nested), path);
                    levels.push(nested);
                    continue;
                }
                Some(Op::Empty) => OpResult::Empty,
                Some(op) => {
                    // An ordinary transaction is too short to be worth interrupting.
                    if *executed >= MAX_TXN_OPS && self.keyspace.step_budget == 0 {
                        return Err(Interrupted::Paused);
                    }
                    let (result, read) = self.execute_op(op, deletion)?;
                    self.charge(usize::from(*executed >= MAX_TXN_OPS));
                    deferred.extend(read.map(|read| (*executed, read)));
                    *executed += 1;
                    result
                }
                None => {
                    let result = take(&mut level.result);
                    levels.pop();
                    if levels.is_empty() {
                        return Ok(result);
                    }
                    OpResult::Txn(result)
                }
            };

            let level = levels.last_mut().expect("the outermost level ends the loop");
            level.ops.next();
            level.result.responses.push(result);
        }
    }

    fn execute_op(
        &mut self,
        op: &Op,
        deletion: &mut DeletionProgress,
    ) -> Result<(OpResult, Option<DeferredRead>), Interrupted> {
        match op {
            Op::Range(range) => {
                self.keyspace.counts.ranges += 1;
                let (result, read) = self.read(range)?;
                Ok((OpResult::Range(result), read))
            }
            Op::Put(put) => self.put(put).map(|(result, read)| (OpResult::Put(result), read)),
            Op::DeleteRange(delete) => self
                .delete_range(delete, deletion)
                .map(|(result, read)| (OpResult::DeleteRange(result), read)),
            Op::Txn(_) | Op::Empty => unreachable!("the caller handles operations without keys"),
        }
    }
}

impl Level {
    fn begin(request: TxnRequest, path: &mut IntoIter<bool>) -> Level {
        let succeeded = next_branch(path);
        let ops = if succeeded { request.success } else { request.failure };
        let responses = Vec::with_capacity(ops.len());
        Level { ops: ops.into_iter(), result: TxnResult { revision: 0, succeeded, responses } }
    }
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
        let mut comparisons = Comparisons::begin(self, request)?;
        while !comparisons.step(self, &mut usize::MAX.clone())? {}
        let succeeded = comparisons.path(request)[0];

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
}

impl TxnRequest {
    pub(crate) fn branch(&self, succeeded: bool) -> &[Op] {
        if succeeded { &self.success } else { &self.failure }
    }
}

/// Calls `visit` on each operation on the path, in order.
fn for_each_op(
    request: &TxnRequest,
    path: &mut impl Iterator<Item = bool>,
    visit: &mut impl FnMut(&Op) -> Result<(), KeyspaceError>,
) -> Result<(), KeyspaceError> {
    for op in request.branch(next_branch(path)) {
        match op {
            Op::Txn(txn) => for_each_op(txn, path, visit)?,
            op => visit(op)?,
        }
    }
    Ok(())
}

fn next_branch(path: &mut impl Iterator<Item = bool>) -> bool {
    path.next().expect("path has an entry for each reached transaction")
}
