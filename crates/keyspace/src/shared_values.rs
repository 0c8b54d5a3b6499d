//! Decides which values share their memory with the log entry that brought them.
//!
//! A shared value keeps its whole entry alive. So it is shared only if it is large and makes up most of the entry. Any other is copied.

use crate::{Command, Op, PutRequest, TxnRequest};
use bytes::Bytes;

/// A put copies a shorter value. It stores a longer one as it is.
pub(crate) const SHARED_BYTES_MIN: usize = 1 << 10;

impl Command {
    /// Copies the large values that are less than half of the entry that this command was read from.
    pub fn unshare_minor_values(&mut self, entry_bytes: usize) {
        match self {
            _ if entry_bytes <= 2 * SHARED_BYTES_MIN => {}
            Command::Put(put) => unshare(put, entry_bytes),
            Command::Txn(txn) => unshare_all(txn, entry_bytes),
            Command::By(_, command) => command.unshare_minor_values(entry_bytes),
            _ => {}
        }
    }
}

fn unshare_all(txn: &mut TxnRequest, entry_bytes: usize) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match op {
            Op::Put(put) => unshare(put, entry_bytes),
            Op::Txn(txn) => unshare_all(txn, entry_bytes),
            _ => {}
        }
    }
}

fn unshare(put: &mut PutRequest, entry_bytes: usize) {
    if (SHARED_BYTES_MIN..entry_bytes / 2).contains(&put.value.len()) {
        put.value = Bytes::copy_from_slice(&put.value);
    }
}
