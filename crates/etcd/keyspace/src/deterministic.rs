//! Rewrites transactions so that every member of a cluster applies them the same way.
//!
//! Members of other kinds and versions apply what clients of this one ask for, and they do not all look at the same parts of a transaction:
//!
//! | a transaction | etcd's members |
//! |---|---|
//! | reads at a revision that is compacted, or not there yet | the one whose client asks refuses it. The others (before 3.7) leave out the reads of its outermost level first, and carry out the writes |
//! | reads, while rights are judged | the one whose client asks judges the reads. The others have left them out by then, and carry out the writes |
//! | puts within a nested transaction only, while the alarm NOSPACE is raised | 3.5.33 and newer refuse it, older ones carry it out |
//!
//! What lies one level down all of them read, and a put in the outermost level all of them see. So such a transaction goes into the log within
//! another one, which always does its first branch:
//!
//! ```text
//! if nothing   then [ the transaction ]   else [ a put of a key that it puts, or one of its deletions ]
//! ```

use crate::{DeleteRangeRequest, Op, OpAnswer, PutRequest, TxnAnswer, TxnRequest};
use alloc::vec::Vec;
use bytes::Bytes;

impl TxnRequest {
    /// Whether members might differ about this transaction as it is. It is for one that goes into the log. `judged`: rights are.
    pub fn is_read_differently(&self, judged: bool) -> bool {
        let mut outermost = self.success.iter().chain(&self.failure);
        let reads = outermost.clone().any(|op| matches!(op, Op::Range(range) if judged || range.revision != 0));
        reads || (!outermost.any(|op| matches!(op, Op::Put(_))) && self.put_key().is_some())
    }

    /// The same transaction, as all members read it alike. What it answers comes out with [`TxnAnswer::unwrapped`].
    pub fn wrapped(self) -> TxnRequest {
        // It is never done: it says that this transaction stores something, or else that it deletes. Who may not do that may not do the transaction either.
        let put = |key: &Bytes| Op::Put(PutRequest { key: key.clone(), ..PutRequest::default() });
        let sign = self.put_key().map(put).or_else(|| self.deletion().cloned().map(Op::DeleteRange));
        let failure = sign.into_iter().collect();
        TxnRequest { compare: Vec::new(), success: Vec::from([Op::Txn(self)]), failure }
    }

    /// Something that it deletes, at any level.
    fn deletion(&self) -> Option<&DeleteRangeRequest> {
        self.success.iter().chain(&self.failure).find_map(|op| match op {
            Op::DeleteRange(delete) => Some(delete),
            Op::Txn(txn) => txn.deletion(),
            Op::Put(_) | Op::Range(_) | Op::Empty => None,
        })
    }

    /// A key that it puts, at any level.
    fn put_key(&self) -> Option<&Bytes> {
        self.success.iter().chain(&self.failure).find_map(|op| match op {
            Op::Put(put) => Some(&put.key),
            Op::Txn(txn) => txn.put_key(),
            Op::Range(_) | Op::DeleteRange(_) | Op::Empty => None,
        })
    }
}

impl TxnAnswer {
    /// What a transaction that was [`TxnRequest::wrapped`] answers to its client.
    pub fn unwrapped(mut self) -> TxnAnswer {
        match self.responses.pop() {
            Some(OpAnswer::Txn(answer)) if self.responses.is_empty() => TxnAnswer { revision: self.revision, ..answer },
            other => panic!("a wrapped transaction answers with its own answer alone, not {other:?}"),
        }
    }
}
