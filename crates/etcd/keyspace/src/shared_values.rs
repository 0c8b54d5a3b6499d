//! Decides which values share memory with their log entry.
//!
//! A shared value keeps its entire entry, or the block containing it, alive. A value is therefore
//! shared only if it is large and makes up most of that allocation. All others are copied.

use crate::{Command, Op, PutRequest, TxnRequest};
use bytes::Bytes;

/// Minimum value size that a put stores without copying.
pub(crate) const SHARED_BYTES_MIN: usize = 1 << 10;

impl Command {
    /// Copies the large values that are less than half of `retained_bytes`, the allocation that
    /// they would keep alive.
    pub fn unshare_minor_values(&mut self, retained_bytes: usize) {
        match self {
            _ if retained_bytes <= 2 * SHARED_BYTES_MIN => {}
            Command::Put(put) => unshare(put, retained_bytes),
            Command::Txn(txn) => unshare_all(txn, retained_bytes),
            Command::AsUser(_, command) | Command::AsRelease(_, command) => {
                command.unshare_minor_values(retained_bytes)
            }
            _ => {}
        }
    }
}

fn unshare_all(txn: &mut TxnRequest, retained_bytes: usize) {
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match op {
            Op::Put(put) => unshare(put, retained_bytes),
            Op::Txn(txn) => unshare_all(txn, retained_bytes),
            _ => {}
        }
    }
}

fn unshare(put: &mut PutRequest, retained_bytes: usize) {
    if (SHARED_BYTES_MIN..retained_bytes / 2).contains(&put.value.len()) {
        put.value = Bytes::copy_from_slice(&put.value);
    }
}
