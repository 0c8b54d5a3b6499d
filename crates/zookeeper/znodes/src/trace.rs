//! Checks whether a transaction is part of a tree's history.
//!
//! Independently bootstrapped ensembles all number their transactions and epochs from 1, so zxids alone cannot distinguish their
//! histories. But a node stores the zxid *and* the leader's timestamp of the transactions that created and last modified it. If
//! both match, the transaction is the same, and so is all earlier history.

use crate::{Change, Header, Tree, Txn};

impl Tree {
    /// Whether this transaction created or last modified a node in the tree. `false` is inconclusive: the change may have been
    /// overwritten, and many transactions leave no such evidence.
    pub fn bears_trace_of(&self, txn: &Txn) -> bool {
        self.bears_trace(&txn.header, &txn.change)
    }

    fn bears_trace(&self, header: &Header, change: &Change) -> bool {
        let made = (header.position.zxid() as i64, header.time);
        let stat = |path: &str| self.stat(path).unwrap_or_default();
        match change {
            Change::Create { path, .. } => {
                let stat = stat(path);
                (stat.czxid, stat.ctime) == made
            }
            Change::SetData { path, .. } => {
                let stat = stat(path);
                (stat.mzxid, stat.mtime) == made
            }
            Change::Multi(changes) => changes.iter().any(|(_, change)| self.bears_trace(header, change)),
            _ => false,
        }
    }
}
