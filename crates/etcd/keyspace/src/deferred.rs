//! Defers a command's large reads to a read view: ranges in a transaction, and the previous values
//! of a delete.
//!
//! The state machine records only the range and the sub-revision to read it at. Later commands
//! therefore do not wait for the values, and members without a waiting client never read them.

use crate::write::WriteInProgress;
use crate::{
    Command, DeleteRangeRequest, KeyRange, KeyValue, KeyspaceResponse, Op, OpResult, RangeRequest,
    Revision, TxnRequest, ValueStore,
};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// Maximum number of keys that cost about as much to sort or filter as reading one page. A lock and
/// its waiters are a typical example.
const SHORT_SCAN_KEYS: i64 = 1_000;

/// A command's response with some keys still unread. [`crate::ReadView::begin_deferred`] reads
/// them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeferredResponse {
    pub(crate) response: KeyspaceResponse,
    /// One entry per list in [`KeyspaceResponse::key_lists`]. `None` if that list is complete.
    pub(crate) reads: Vec<Option<DeferredRead>>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeferredRead {
    pub(crate) request: RangeRequest,
    /// The last visible change, which may be in the middle of a transaction.
    pub(crate) upto: Revision,
    /// The number of keys in the range at `upto`.
    pub(crate) count: i64,
}

/// The key-value list of one range or delete within a response.
pub struct KeyList<'a> {
    /// The key-value pairs.
    pub kvs: &'a mut Vec<KeyValue>,
    /// The range's `more` flag. `None` for a delete.
    pub(crate) more: Option<&'a mut bool>,
}

impl DeferredResponse {
    /// The response without the unread keys.
    pub fn partial(&self) -> &KeyspaceResponse {
        &self.response
    }

    /// See [`crate::Query::is_scan`].
    pub fn is_scan(&self) -> bool {
        self.reads
            .iter()
            .flatten()
            .any(|read| !read.request.is_in_key_order() && read.count > SHORT_SCAN_KEYS)
    }
}

impl Command {
    /// Whether the command reads multi-key ranges, which may be deferred.
    pub fn may_defer(&self) -> bool {
        match self.inner() {
            Command::DeleteRange(deletion) => deletion.reads_span(),
            Command::Txn(txn) => txn.reads_spans(),
            _ => false,
        }
    }
}

impl DeleteRangeRequest {
    fn reads_span(&self) -> bool {
        self.prev_kv && !self.range_end.is_empty()
    }
}

impl TxnRequest {
    fn reads_spans(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            Op::Range(range) => !range.range_end.is_empty(),
            Op::DeleteRange(deletion) => deletion.reads_span(),
            Op::Txn(txn) => txn.reads_spans(),
            Op::Put(_) | Op::Empty => false,
        })
    }
}

impl KeyspaceResponse {
    /// The key lists of all ranges and deletes at any depth, in request order.
    pub fn key_lists(&mut self) -> Vec<KeyList<'_>> {
        match self {
            KeyspaceResponse::Range(range) => {
                Vec::from([KeyList { kvs: &mut range.kvs, more: Some(&mut range.more) }])
            }
            KeyspaceResponse::DeleteRange(deletion) => {
                Vec::from([KeyList { kvs: &mut deletion.prev_kvs, more: None }])
            }
            KeyspaceResponse::Txn(txn) => key_lists(&mut txn.responses),
            _ => Vec::new(),
        }
    }

    pub(crate) fn with_deferred(self, reads: Vec<Option<DeferredRead>>) -> KeyspaceResponse {
        if reads.iter().all(Option::is_none) {
            self
        } else {
            KeyspaceResponse::Deferred(Box::new(DeferredResponse { response: self, reads }))
        }
    }
}

fn key_lists(ops: &mut [OpResult]) -> Vec<KeyList<'_>> {
    let mut lists = Vec::new();
    for op in ops {
        match op {
            OpResult::Range(range) => {
                lists.push(KeyList { kvs: &mut range.kvs, more: Some(&mut range.more) })
            }
            OpResult::DeleteRange(deletion) => {
                lists.push(KeyList { kvs: &mut deletion.prev_kvs, more: None })
            }
            OpResult::Txn(txn) => lists.append(&mut key_lists(&mut txn.responses)),
            OpResult::Put(_) | OpResult::Empty => {}
        }
    }
    lists
}

impl<V: ValueStore> WriteInProgress<'_, V> {
    /// Defers a range at the current sub-revision if it would exceed the command's inline read
    /// budget. The range's revision must already be validated.
    pub(crate) fn defer_range(&mut self, request: &RangeRequest) -> Option<DeferredRead> {
        if request.range_end.is_empty() || request.count_only {
            return None;
        }
        let upto = match self.at() {
            _ if request.revision > 0 => Revision::end_of(request.revision),
            Revision { main, sub: 0 } => Revision::end_of(main - 1),
            Revision { main, sub } => Revision::new(main, sub - 1),
        };
        let count =
            self.keyspace.index.count(KeyRange::new(&request.key, &request.range_end), upto.main);
        if let Some(remaining) = self
            .keyspace
            .inline_read_keys_left
            .checked_sub(request.scan_limit().min(count as usize))
        {
            self.keyspace.inline_read_keys_left = remaining;
            return None;
        }
        Some(DeferredRead { request: request.clone(), upto, count })
    }

    /// Like `defer_range`, for the previous values of a delete that has not started yet.
    pub(crate) fn defer_prev_kvs(&mut self, request: &DeleteRangeRequest) -> Option<DeferredRead> {
        let DeleteRangeRequest { key, range_end, prev_kv: true } = request else { return None };
        self.defer_range(&RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            ..RangeRequest::default()
        })
    }
}
