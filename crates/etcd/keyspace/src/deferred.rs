//! Defers a command's reads to a read view: the ranges in a transaction, and the previous values of
//! a put or a delete.
//!
//! The state machine records only the range and the sub-revision to read it at. Later commands
//! therefore do not wait for the values. It reads a few kilobytes itself, where the index shows
//! that they suffice. A member without a waiting client skips the reads, and leaves their results
//! empty.

use crate::history::KeyHistory;
use crate::value_length::ValueLength;
use crate::write::WriteInProgress;
use crate::{
    Command, KeyRange, KeyValue, KeyspaceResponse, MAX_TXN_OPS, Op, OpResult, RangeRequest,
    RangeResult, ReadError, Revision, SortTarget, TxnRequest, ValueStore,
};
use alloc::boxed::Box;
use alloc::vec::Vec;
use bytes::Bytes;

/// Maximum number of keys that cost about as much to sort or filter as reading one page. A lock and
/// its waiters are a typical example.
const SHORT_SCAN_KEYS: i64 = 1_000;

/// Cost of visiting a deleted key, in bytes of the inline budget.
const DELETED_KEY_BYTES: usize = 8;
/// Assumed size of a value whose length is not in the index.
const UNKNOWN_VALUE_BYTES: usize = 2 << 20;

/// A command's response with some keys still unread. [`crate::ReadView::begin_deferred`] reads
/// them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeferredResponse {
    pub(crate) response: KeyspaceResponse,
    /// The incomplete lists, in order, by their position in [`KeyspaceResponse::key_lists`].
    pub(crate) reads: Vec<(usize, DeferredRead)>,
    /// The number of reads that [`crate::ReadView::count_deferred`] has counted.
    pub(crate) counted: usize,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeferredRead {
    pub(crate) request: RangeRequest,
    /// The last visible change, which may be in the middle of a transaction.
    pub(crate) upto: Revision,
    /// The number of keys in the range at `upto`. Always known in the middle of a transaction,
    /// where a view could not count them.
    pub(crate) count: Option<i64>,
    /// The number of keys that pass the filters, once they are counted.
    pub(crate) matching: Option<usize>,
}

/// The place for the keys of one operation within a response.
pub enum KeyList<'a> {
    /// The result of a range.
    Range(&'a mut RangeResult),
    /// The previous value of a put.
    Overwritten(&'a mut Option<KeyValue>),
    /// The previous values of a delete.
    Deleted(&'a mut Vec<KeyValue>),
}

impl KeyList<'_> {
    /// Appends key-value pairs. A put has at most one.
    pub fn append(&mut self, mut kvs: Vec<KeyValue>) {
        match self {
            KeyList::Range(range) => range.kvs.append(&mut kvs),
            KeyList::Overwritten(kv) => **kv = kvs.pop().or(kv.take()),
            KeyList::Deleted(list) => list.append(&mut kvs),
        }
    }
}

impl DeferredResponse {
    /// The response without the unread keys.
    pub fn partial(&self) -> &KeyspaceResponse {
        &self.response
    }

    /// See [`crate::Query::is_scan`].
    pub fn is_scan(&self) -> bool {
        let scans = |DeferredRead { request, count, .. }: &DeferredRead| {
            !request.is_in_key_order() && count.is_none_or(|count| count > SHORT_SCAN_KEYS)
        };
        self.reads.len() > MAX_TXN_OPS || self.reads.iter().any(|(_, read)| scans(read))
    }
}

impl Command {
    /// Whether the command reads keys, which may be deferred.
    pub fn may_defer(&self) -> bool {
        self.has_read(|_| true)
    }

    /// Whether the command reads a range of several keys.
    pub fn reads_span(&self) -> bool {
        self.has_read(|range_end| !range_end.is_empty())
    }

    /// Whether `matches` accepts the `range_end` of any read.
    fn has_read(&self, matches: fn(&[u8]) -> bool) -> bool {
        match self.inner() {
            Command::Range(range) => matches(&range.range_end),
            Command::Put(put) => put.prev_kv && matches(b""),
            Command::DeleteRange(deletion) => deletion.prev_kv && matches(&deletion.range_end),
            Command::Txn(txn) => txn.has_read(matches),
            _ => false,
        }
    }
}

impl TxnRequest {
    fn has_read(&self, matches: fn(&[u8]) -> bool) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Range(range) => matches(&range.range_end),
            Op::Put(put) => put.prev_kv && matches(b""),
            Op::DeleteRange(deletion) => deletion.prev_kv && matches(&deletion.range_end),
            Op::Txn(txn) => txn.has_read(matches),
            Op::Empty => false,
        })
    }
}

impl KeyspaceResponse {
    /// The key lists of all ranges, puts and deletes at any depth, in request order.
    pub fn key_lists(&mut self) -> Vec<KeyList<'_>> {
        let mut lists = Vec::new();
        match self {
            KeyspaceResponse::Range(range) => lists.push(KeyList::Range(range)),
            KeyspaceResponse::Put(put) => lists.push(KeyList::Overwritten(&mut put.prev_kv)),
            KeyspaceResponse::DeleteRange(deletion) => {
                lists.push(KeyList::Deleted(&mut deletion.prev_kvs))
            }
            KeyspaceResponse::Txn(txn) => add_key_lists(&mut txn.responses, &mut lists),
            _ => {}
        }
        lists
    }

    pub(crate) fn with_deferred(self, reads: Vec<(usize, DeferredRead)>) -> KeyspaceResponse {
        if reads.is_empty() {
            return self;
        }
        KeyspaceResponse::Deferred(Box::new(DeferredResponse { response: self, reads, counted: 0 }))
    }

    /// Like `with_deferred`, for a response with one key list.
    pub(crate) fn with_read(self, read: Option<DeferredRead>) -> KeyspaceResponse {
        self.with_deferred(Vec::from_iter(read.map(|read| (0, read))))
    }
}

fn add_key_lists<'a>(ops: &'a mut [OpResult], lists: &mut Vec<KeyList<'a>>) {
    for op in ops {
        match op {
            OpResult::Range(range) => lists.push(KeyList::Range(range)),
            OpResult::Put(put) => lists.push(KeyList::Overwritten(&mut put.prev_kv)),
            OpResult::DeleteRange(deletion) => lists.push(KeyList::Deleted(&mut deletion.prev_kvs)),
            OpResult::Txn(txn) => add_key_lists(&mut txn.responses, lists),
            OpResult::Empty => {}
        }
    }
}

impl<V: ValueStore> WriteInProgress<'_, V> {
    /// Reads a range at the current sub-revision, or defers it. Either takes little time and
    /// memory. The range's revision must already be validated.
    pub(crate) fn read(
        &mut self,
        request: &RangeRequest,
    ) -> Result<(RangeResult, Option<DeferredRead>), ReadError> {
        if !self.keyspace.is_response_awaited {
            return Ok(Default::default());
        }
        if self.fits_inline(request) {
            let mut fetch = self.view().find(request).expect("the revision was validated");
            fetch.fetch(&self.keyspace.values, &mut usize::MAX.clone())?;
            return Ok((fetch.finish(), None));
        }

        // A count at a past revision may visit every key.
        let revision = self.revision();
        let range = KeyRange::new(&request.key, &request.range_end);
        let count = (request.revision <= 0).then(|| self.keyspace.index.count(range, revision));
        let result = RangeResult { revision, count: count.unwrap_or(0), ..RangeResult::default() };
        if count.is_some_and(|count| count == 0 || request.count_only) {
            return Ok((result, None));
        }

        let upto = match self.at() {
            _ if request.revision > 0 => Revision::end_of(request.revision),
            Revision { main, sub: 0 } => Revision::end_of(main - 1),
            Revision { main, sub } => Revision::new(main, sub - 1),
        };
        Ok((result, Some(DeferredRead { request: request.clone(), upto, count, matching: None })))
    }

    /// Like `read`, for the keys that a put or a delete is about to change.
    pub(crate) fn read_previous(
        &mut self,
        key: &Bytes,
        range_end: &Bytes,
    ) -> Result<(Vec<KeyValue>, Option<DeferredRead>), ReadError> {
        let (result, deferred) = self.read(&RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            ..RangeRequest::default()
        })?;
        Ok((result.kvs, deferred))
    }

    /// Charges the entire range to the command's inline budget. A range that does not fit exhausts
    /// the budget, so that the failed attempts are bounded too.
    fn fits_inline(&mut self, request: &RangeRequest) -> bool {
        let at = if request.revision > 0 { request.revision } else { self.revision() };
        let left = &mut self.keyspace.inline_read_bytes_left;
        let range = KeyRange::new(&request.key, &request.range_end);
        *left > 0
            && self.keyspace.index.range(range).all(|(key, history)| {
                *left = left.saturating_sub(read_bytes(request, key, history, at));
                *left > 0
            })
    }
}

/// The bytes that a range reads for one entry of the index.
fn read_bytes(request: &RangeRequest, key: &Bytes, history: &KeyHistory, at: i64) -> usize {
    let Some(key_rev) = history.get(at) else { return DELETED_KEY_BYTES };
    let index_suffices = request.count_only
        || request.keys_only
            && request.sort_target != SortTarget::Value
            && history.lease_at(key_rev).is_some();
    let value_bytes = match history.value_length_at(key_rev).and_then(ValueLength::get) {
        _ if index_suffices => 0,
        length => length.unwrap_or(UNKNOWN_VALUE_BYTES),
    };
    size_of::<KeyValue>() + key.len() + value_bytes
}
