//! Lists what a command may write, and the comparisons that decide it.

use keyspace::{Command, Compare, DeleteRangeRequest, Op, PutRequest, TxnRequest};

/// The operations in all branches of a command.
#[derive(Default)]
pub struct Writes<'a> {
    pub puts: Vec<&'a PutRequest>,
    pub deletes: Vec<&'a DeleteRangeRequest>,
    pub compares: Vec<&'a Compare>,
}

impl<'a> Writes<'a> {
    pub fn of(command: &'a Command) -> Writes<'a> {
        let mut writes = Writes::default();
        match command.inner() {
            Command::Put(put) => writes.puts.push(put),
            Command::DeleteRange(delete) => writes.deletes.push(delete),
            Command::Txn(txn) => writes.add(txn),
            _ => {}
        }
        writes
    }

    fn add(&mut self, txn: &'a TxnRequest) {
        self.compares.extend(&txn.compare);
        for op in txn.success.iter().chain(&txn.failure) {
            match op {
                Op::Put(put) => self.puts.push(put),
                Op::DeleteRange(delete) => self.deletes.push(delete),
                Op::Txn(nested) => self.add(nested),
                Op::Range(_) | Op::Empty => {}
            }
        }
    }
}
