//! Checks whether a transaction is part of a tree's history.
//!
//! Independently bootstrapped ensembles all number their transactions and epochs from 1, so zxids
//! alone cannot distinguish their histories. But a node stores the zxid *and* the leader's
//! timestamp of the transactions that created and last modified it. If both match, the transaction
//! is the same, and so is all earlier history.

use crate::{Change, Header, Tree, Txn};

impl Tree {
    /// Whether this transaction created or last modified a node in the tree. `false` is
    /// inconclusive: the change may have been overwritten, and many transactions leave no such
    /// evidence.
    pub fn reflects_txn(&self, txn: &Txn) -> bool {
        self.reflects_change(&txn.header, &txn.change)
    }

    fn reflects_change(&self, header: &Header, change: &Change) -> bool {
        let stamp = (header.position.zxid() as i64, header.time);
        let stat = |path: &str| self.stat(path).unwrap_or_default();
        match change {
            Change::Create { path, .. } => {
                let stat = stat(path);
                (stat.czxid, stat.ctime) == stamp
            }
            Change::SetData { path, .. } => {
                let stat = stat(path);
                (stat.mzxid, stat.mtime) == stamp
            }
            Change::Multi(changes) => {
                changes.iter().any(|(_, change)| self.reflects_change(header, change))
            }
            _ => false,
        }
    }
}
