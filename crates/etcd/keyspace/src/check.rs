//! Validates requests before they are processed.
//!
//! These are the checks of etcd's gRPC layer (api/v3rpc/key.go) in the same order, so a request
//! with several problems gets the same error. The server runs them before proposing a client
//! request. Logs written by Go members contain only requests that passed them.

use crate::{DeleteRangeRequest, KeyspaceError, Op, PutRequest, RangeRequest, TxnRequest};
use alloc::collections::{BTreeMap, BTreeSet};
use bytes::Bytes;
use core::ops::Bound;

/// Default maximum number of operations per transaction (`--max-txn-ops`).
pub const MAX_TXN_OPS: usize = 128;

/// Validates a range request.
pub fn check_range(request: &RangeRequest) -> Result<(), KeyspaceError> {
    check_key(&request.key)
}

/// Validates a delete request.
pub fn check_delete_range(request: &DeleteRangeRequest) -> Result<(), KeyspaceError> {
    check_key(&request.key)
}

/// Validates a put request.
pub fn check_put(request: &PutRequest) -> Result<(), KeyspaceError> {
    check_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(KeyspaceError::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(KeyspaceError::LeaseProvided);
    }
    Ok(())
}

/// Validates a transaction. `max_ops` limits the longest of the three top-level lists, and nested
/// transactions get the remaining budget.
pub fn check_txn(request: &TxnRequest, max_ops: usize) -> Result<(), KeyspaceError> {
    check_txn_requests(request, max_ops)?;
    // Run the superlinear checks only once the size is known to be bounded.
    write_set(&request.success)?;
    write_set(&request.failure)?;
    check_put_after_open_delete(&request.success, None)?;
    check_put_after_open_delete(&request.failure, None)?;
    Ok(())
}

fn check_key(key: &Bytes) -> Result<(), KeyspaceError> {
    if key.is_empty() { Err(KeyspaceError::EmptyKey) } else { Ok(()) }
}

fn check_txn_requests(request: &TxnRequest, max_ops: usize) -> Result<(), KeyspaceError> {
    let ops = request.compare.len().max(request.success.len()).max(request.failure.len());
    // An empty level consumes no budget. The codec limits the nesting depth.
    let Some(remaining) = max_ops.checked_sub(ops) else { return Err(KeyspaceError::TooManyOps) };
    for compare in &request.compare {
        check_key(&compare.key)?;
    }
    for op in request.success.iter().chain(&request.failure) {
        match op {
            Op::Range(range) => check_range(range)?,
            Op::Put(put) => check_put(put)?,
            Op::DeleteRange(delete) => check_delete_range(delete)?,
            Op::Txn(txn) => check_txn_requests(txn, remaining)?,
            Op::Empty => return Err(KeyspaceError::KeyNotFound),
        }
    }
    Ok(())
}

/// The keys that a list of operations may modify.
#[derive(Default)]
struct TxnWriteSet<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: DeletedSpans<'a>,
}

/// The keys covered by deletes: single keys and disjoint half-open spans.
#[derive(Default)]
struct DeletedSpans<'a> {
    single: BTreeSet<&'a [u8]>,
    spans: BTreeMap<&'a [u8], &'a [u8]>,
}

impl<'a> DeletedSpans<'a> {
    /// etcd compares `range_end` literally here, so an open-ended delete (`"\0"`) looks reversed
    /// and covers nothing. This quirk is kept for compatibility.
    fn add(&mut self, request: &'a DeleteRangeRequest) {
        if request.range_end.is_empty() {
            self.single.insert(&request.key);
        } else if request.key < request.range_end {
            self.add_span(&request.key, &request.range_end);
        }
    }

    fn add_span(&mut self, mut start: &'a [u8], mut end: &'a [u8]) {
        // Merge overlapping and adjacent spans. They are disjoint, so each is merged once.
        while let Some((other_start, other_end)) = self.span_before(end) {
            if other_end < start {
                break;
            }
            self.spans.remove(other_start);
            start = start.min(other_start);
            end = end.max(other_end);
        }
        self.spans.insert(start, end);
    }

    /// Like [`union`], it moves the smaller set.
    fn union(&mut self, mut other: DeletedSpans<'a>) {
        union(&mut self.single, other.single);
        if self.spans.len() < other.spans.len() {
            core::mem::swap(&mut self.spans, &mut other.spans);
        }
        for (start, end) in other.spans {
            self.add_span(start, end);
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.single.contains(key) || self.span_before(key).is_some_and(|(_, end)| key < end)
    }

    /// Whether any of `keys` is deleted. Iterates over the smaller side.
    fn intersects(&self, keys: &BTreeSet<&'a [u8]>) -> bool {
        if keys.len() <= self.spans.len() {
            return keys.iter().any(|key| self.contains(key));
        }
        !self.single.is_disjoint(keys)
            || self
                .spans
                .iter()
                .any(|(&start, &end)| keys.range::<&[u8], _>(start..end).next().is_some())
    }

    /// The last span that begins at or before `key`.
    fn span_before(&self, key: &[u8]) -> Option<(&'a [u8], &'a [u8])> {
        let bounds = (Bound::Unbounded, Bound::Included(key));
        self.spans.range::<[u8], _>(bounds).next_back().map(|(&start, &end)| (start, end))
    }
}

/// Computes the write set of `ops`. Fails if a key may be put twice, or both put and deleted.
/// Deletes may overlap. The branches of a nested transaction are mutually exclusive, so both may
/// put the same key. As in etcd, a put in one nested transaction does not conflict with a delete in
/// a later one.
fn write_set(ops: &[Op]) -> Result<TxnWriteSet<'_>, KeyspaceError> {
    let mut changes = TxnWriteSet::default();
    for op in ops {
        if let Op::DeleteRange(delete) = op {
            changes.deletes.add(delete);
        }
    }
    for op in ops {
        let Op::Txn(txn) = op else { continue };
        let on_success = write_set(&txn.success)?;
        let on_failure = write_set(&txn.failure)?;
        let mut puts = on_success.puts;
        union(&mut puts, on_failure.puts);
        if !changes.puts.is_disjoint(&puts) || changes.deletes.intersects(&puts) {
            return Err(KeyspaceError::DuplicateKey);
        }
        union(&mut changes.puts, puts);
        changes.deletes.union(on_success.deletes);
        changes.deletes.union(on_failure.deletes);
    }
    for op in ops {
        let Op::Put(put) = op else { continue };
        if changes.deletes.contains(&put.key) || !changes.puts.insert(&put.key[..]) {
            return Err(KeyspaceError::DuplicateKey);
        }
    }
    Ok(changes)
}

/// Moves the smaller set into the larger one, so that a key is not moved again at every level of
/// nesting.
fn union<'a>(keys: &mut BTreeSet<&'a [u8]>, mut other: BTreeSet<&'a [u8]>) {
    if keys.len() < other.len() {
        core::mem::swap(keys, &mut other);
    }
    keys.extend(other);
}

/// Rejects a put of a key covered by an earlier open-ended delete, which etcd's check misses
/// ([`DeletedSpans::add`]). Such a transaction harms Go members. If the put keeps the old value or
/// lease, they all crash, and again on every restart. A compaction at exactly that revision loses
/// the new value, and reading it crashes them.
///
/// All keys from `deleted_from` on are already deleted. Returns the updated bound after `ops`.
fn check_put_after_open_delete<'a>(
    ops: &'a [Op],
    mut deleted_from: Option<&'a [u8]>,
) -> Result<Option<&'a [u8]>, KeyspaceError> {
    let min_bound = |a: Option<&'a [u8]>, b: Option<&'a [u8]>| {
        if a.is_some() && b.is_some() { a.min(b) } else { a.or(b) }
    };
    for op in ops {
        match op {
            Op::DeleteRange(delete) if delete.range_end[..] == *b"\0" => {
                deleted_from = min_bound(deleted_from, Some(&delete.key))
            }
            Op::Put(put) if deleted_from.is_some_and(|start| start <= &put.key[..]) => {
                return Err(KeyspaceError::DuplicateKey);
            }
            Op::Txn(txn) => {
                deleted_from = min_bound(
                    check_put_after_open_delete(&txn.success, deleted_from)?,
                    check_put_after_open_delete(&txn.failure, deleted_from)?,
                )
            }
            Op::Put(_) | Op::DeleteRange(_) | Op::Range(_) | Op::Empty => {}
        }
    }
    Ok(deleted_from)
}
