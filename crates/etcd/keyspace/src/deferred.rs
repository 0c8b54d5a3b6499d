//! Leaves the large reads of a command to a view: ranges in a transaction, and the previous values of a deletion.
//!
//! The machine only notes what is to be read, and between which two changes. So the commands behind it do not wait for the values, and a
//! member that has no client for the answer never reads them.

use crate::write::WriteInProgress;
use crate::{
    Answer, Command, DeleteRangeRequest, KeyRange, KeyValue, Op, OpAnswer, RangeRequest, Revision, TxnRequest, ValueStore,
};
use alloc::boxed::Box;
use alloc::vec::Vec;

/// To sort or filter up to so many keys takes about as long as to read a page. A lock with its waiters is such a range.
const SHORT_SCAN_KEYS: i64 = 1_000;

/// The answer to a command that lacks some of its keys. [`crate::ReadView::begin_deferred`] reads them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeferredAnswer {
    pub(crate) answer: Answer,
    /// One for each of the answer's [`Answer::key_lists`]. `None`: that list is complete.
    pub(crate) reads: Vec<Option<DeferredRead>>,
}

/// A range that is still to be read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DeferredRead {
    pub(crate) request: RangeRequest,
    /// The last change that it sees. That may be in the middle of a transaction.
    pub(crate) upto: Revision,
    /// How many keys its span had then.
    pub(crate) count: i64,
}

/// The keys of a range or of a deletion, within an answer.
pub struct KeyList<'a> {
    /// The keys.
    pub kvs: &'a mut Vec<KeyValue>,
    /// Whether a limit left any out. A deletion has no such flag.
    pub(crate) more: Option<&'a mut bool>,
}

impl DeferredAnswer {
    /// See [`crate::Query::is_scan`].
    pub fn is_scan(&self) -> bool {
        self.reads.iter().flatten().any(|read| !read.request.is_in_key_order() && read.count > SHORT_SCAN_KEYS)
    }
}

impl Command {
    /// Whether it reads spans, so that its answer may be deferred.
    pub fn may_defer(&self) -> bool {
        match self.wanted() {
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

impl Answer {
    /// The lists of keys of its ranges and deletions, at any depth, in the order of the request.
    pub fn key_lists(&mut self) -> Vec<KeyList<'_>> {
        match self {
            Answer::Range(range) => Vec::from([KeyList { kvs: &mut range.kvs, more: Some(&mut range.more) }]),
            Answer::DeleteRange(deletion) => Vec::from([KeyList { kvs: &mut deletion.prev_kvs, more: None }]),
            Answer::Txn(txn) => key_lists(&mut txn.responses),
            _ => Vec::new(),
        }
    }

    pub(crate) fn with_deferred(self, reads: Vec<Option<DeferredRead>>) -> Answer {
        if reads.iter().all(Option::is_none) { self } else { Answer::Deferred(Box::new(DeferredAnswer { answer: self, reads })) }
    }
}

fn key_lists(ops: &mut [OpAnswer]) -> Vec<KeyList<'_>> {
    let mut lists = Vec::new();
    for op in ops {
        match op {
            OpAnswer::Range(range) => lists.push(KeyList { kvs: &mut range.kvs, more: Some(&mut range.more) }),
            OpAnswer::DeleteRange(deletion) => lists.push(KeyList { kvs: &mut deletion.prev_kvs, more: None }),
            OpAnswer::Txn(txn) => lists.append(&mut key_lists(&mut txn.responses)),
            OpAnswer::Put(_) | OpAnswer::Empty => {}
        }
    }
    lists
}

impl<V: ValueStore> WriteInProgress<'_, V> {
    /// Defers a range at this point of the write, if the command would read too many keys with it. Its revision was checked.
    pub(crate) fn defer_range(&mut self, request: &RangeRequest) -> Option<DeferredRead> {
        if request.range_end.is_empty() || request.count_only {
            return None;
        }
        let upto = match self.at() {
            _ if request.revision > 0 => Revision::end_of(request.revision),
            Revision { main, sub: 0 } => Revision::end_of(main - 1),
            Revision { main, sub } => Revision::new(main, sub - 1),
        };
        let count = self.keyspace.index.count(KeyRange::new(&request.key, &request.range_end), upto.main);
        if let Some(left) = self.keyspace.undeferred_keys_left.checked_sub(request.keys_to_find().min(count as usize)) {
            self.keyspace.undeferred_keys_left = left;
            return None;
        }
        Some(DeferredRead { request: request.clone(), upto, count })
    }

    /// The same for the previous values of a deletion that is about to begin.
    pub(crate) fn defer_previous(&mut self, request: &DeleteRangeRequest) -> Option<DeferredRead> {
        let DeleteRangeRequest { key, range_end, prev_kv: true } = request else { return None };
        self.defer_range(&RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() })
    }
}
