//! The key-value store, with its state in redb.

use raft_node::{ApplyError, Snapshot, StateMachine};
use redb::{Database, Durability, ReadableDatabase, ReadableTable, TableDefinition};
use std::io::{self, BufRead};
use std::path::Path;

const PAIRS: TableDefinition<'_, &str, &str> = TableDefinition::new("pairs");
const APPLIED: TableDefinition<'_, (), u64> = TableDefinition::new("applied");

pub(crate) struct Store {
    db: Database,
    index_at_open: u64,
}

impl Store {
    pub(crate) fn open(path: impl AsRef<Path>) -> Result<Store, redb::Error> {
        let db = Database::create(path)?;
        let txn = db.begin_write()?;
        txn.open_table(PAIRS)?;
        let index_at_open = txn.open_table(APPLIED)?.get(())?.map_or(0, |index| index.value());
        txn.commit()?;
        Ok(Store { db, index_at_open })
    }

    fn get(&self, key: &str) -> Result<String, redb::Error> {
        let value = self.db.begin_read()?.open_table(PAIRS)?.get(key)?;
        Ok(value.map_or("none".into(), |value| format!("value {}", value.value())))
    }

    fn replace(&self, input: &mut dyn BufRead) -> Result<(), ApplyError> {
        let txn = self.db.begin_write()?;
        txn.delete_table(APPLIED)?;
        txn.delete_table(PAIRS)?;

        let mut pairs = txn.open_table(PAIRS)?;
        for line in input.lines() {
            let line = line?;
            let ["put", key, value] = line.split(' ').collect::<Vec<_>>()[..] else {
                return Err("unknown snapshot format".into());
            };
            pairs.insert(key, value)?;
        }
        drop(pairs);
        Ok(txn.commit()?)
    }
}

impl StateMachine for Store {
    type Query = String;
    type Response = String;

    fn applied_index(&self) -> Option<u64> {
        Some(self.index_at_open)
    }

    fn try_apply(&mut self, index: u64, command: &[u8]) -> Result<String, ApplyError> {
        let mut txn = self.db.begin_write()?;
        // The member's log is durable, and repeats what a crash undoes.
        txn.set_durability(if index.is_multiple_of(100) {
            Durability::Immediate
        } else {
            Durability::None
        })?;
        txn.open_table(APPLIED)?.insert((), index)?;

        let mut pairs = txn.open_table(PAIRS)?;
        let response = match str::from_utf8(command)?.split_whitespace().collect::<Vec<_>>()[..] {
            ["cas", key, old, _] if pairs.get(key)?.is_none_or(|value| value.value() != old) => {
                "mismatch"
            }
            ["put", key, value] | ["cas", key, _, value] => {
                pairs.insert(key, value).map(|_| "ok")?
            }
            _ => return Err("unknown command; upgrade this member".into()),
        };
        drop(pairs);

        txn.commit()?;
        Ok(response.into())
    }

    fn query(&self, key: String) -> String {
        self.get(&key).unwrap_or_else(|error| format!("not applied: {error}"))
    }

    fn snapshot(&self) -> Snapshot {
        // Begin the transaction here: the function runs later, while further commands are applied.
        let txn = self.db.begin_read();
        Snapshot::new(move |output| {
            let pairs =
                txn.map_err(io::Error::other)?.open_table(PAIRS).map_err(io::Error::other)?;
            for pair in pairs.iter().map_err(io::Error::other)? {
                let (key, value) = pair.map_err(io::Error::other)?;
                writeln!(output, "put {} {}", key.value(), value.value())?;
            }
            Ok(())
        })
    }

    fn restore(&mut self, input: &mut dyn BufRead) -> io::Result<()> {
        self.replace(input).map_err(io::Error::other)
    }
}
