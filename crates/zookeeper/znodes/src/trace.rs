//! Checks whether a transaction is part of a tree's history.
//!
//! Servers that go back to different beginnings all count their transactions from 1 and their epochs, too: by zxids alone their histories
//! cannot be distinguished. But a node keeps the zxid *and* the leader's clock of the transactions that created it and last set it. Where
//! both agree it was the same transaction, and so was everything before it.

use crate::{Change, Header, Tree, Txn};

impl Tree {
    /// Whether a node here was created or last set by this transaction. False says nothing: what a transaction did may have been done
    /// over since, and many leave no such trace.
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
