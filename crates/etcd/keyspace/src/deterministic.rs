//! Rewrites transactions so that every member of a cluster applies them the same way.
//!
//! In a mixed cluster, members do not all inspect the same parts of a transaction:
//!
//! | Transaction | Behavior of Go members |
//! |---|---|
//! | reads a compacted or future revision | The receiving member rejects it. Others (before 3.7) strip top-level reads and apply the writes. |
//! | reads while auth is enabled | The receiving member authorizes the reads. Others have stripped them and apply the writes. |
//! | has only nested puts during a NOSPACE alarm | 3.5.33, 3.6.14 and 3.7.1 reject it. Older patch releases apply it. |
//!
//! All members execute nested reads and detect top-level puts. Such a transaction is therefore
//! logged inside a wrapper that always takes its success branch:
//!
//! ```text
//! if true   then [ the transaction ]   else [ a put of one of its keys, or one of its deletes ]
//! ```

use crate::{DeleteRangeRequest, Op, OpResult, PutRequest, TxnRequest, TxnResult};
use alloc::vec::Vec;
use bytes::Bytes;

impl TxnRequest {
    /// Whether members could diverge if this transaction were logged unwrapped.
    pub fn may_diverge(&self, auth_enabled: bool) -> bool {
        let mut top_level = self.success.iter().chain(&self.failure);
        let reads = top_level
            .clone()
            .any(|op| matches!(op, Op::Range(range) if auth_enabled || range.revision != 0));
        reads || (!top_level.any(|op| matches!(op, Op::Put(_))) && self.first_put_key().is_some())
    }

    /// Wraps the transaction so that all members apply it identically. Use [`TxnResult::unwrapped`]
    /// on the result.
    pub fn wrapped(self) -> TxnRequest {
        // The failure branch never runs. It only marks the transaction as putting or deleting, and
        // requires no additional permissions.
        let put = |key: &Bytes| Op::Put(PutRequest { key: key.clone(), ..PutRequest::default() });
        let marker = self
            .first_put_key()
            .map(put)
            .or_else(|| self.first_delete().cloned().map(Op::DeleteRange));
        let failure = marker.into_iter().collect();
        TxnRequest { compare: Vec::new(), success: Vec::from([Op::Txn(self)]), failure }
    }

    /// The first delete at any depth.
    fn first_delete(&self) -> Option<&DeleteRangeRequest> {
        self.success.iter().chain(&self.failure).find_map(|op| match op {
            Op::DeleteRange(delete) => Some(delete),
            Op::Txn(txn) => txn.first_delete(),
            Op::Put(_) | Op::Range(_) | Op::Empty => None,
        })
    }

    /// The key of the first put at any depth.
    pub(crate) fn first_put_key(&self) -> Option<&Bytes> {
        self.success.iter().chain(&self.failure).find_map(|op| match op {
            Op::Put(put) => Some(&put.key),
            Op::Txn(txn) => txn.first_put_key(),
            Op::Range(_) | Op::DeleteRange(_) | Op::Empty => None,
        })
    }
}

impl TxnResult {
    /// Extracts the client's result from that of a [`TxnRequest::wrapped`] transaction.
    pub fn unwrapped(mut self) -> TxnResult {
        match self.responses.pop() {
            Some(OpResult::Txn(inner)) if self.responses.is_empty() => {
                TxnResult { revision: self.revision, ..inner }
            }
            other => panic!("expected exactly one nested transaction result, got {other:?}"),
        }
    }
}
