//! Reads take only the bytes that they need.

use crate::cleaner::{flush, open, put};
use crate::memory::MemoryDisk;
use consensus::StateMachine;
use keyspace::{KeyspaceResponse, Query, RangeRequest};

const KEYS: usize = 400;
const VALUE_BYTES: usize = 3_000;

#[test]
fn startup_reads_no_values_and_a_list_only_its_own() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk());
    for number in 0..KEYS {
        put(&mut store, format!("{:03}", number * 173 % KEYS), vec![1; VALUE_BYTES]);
    }
    flush(&mut store);
    drop(store);

    let disk = disk.copy();
    let store = open(&disk.disk());
    assert!(disk.bytes_read() < (KEYS * VALUE_BYTES / 10) as u64, "{}", disk.bytes_read());

    let before = disk.bytes_read();
    let list = RangeRequest { key: "1".into(), range_end: "2".into(), ..RangeRequest::default() };
    let Ok(KeyspaceResponse::Range(found)) = store.machine.read_view().read(&Query::Range(list))
    else {
        panic!("expected a range")
    };
    assert_eq!((found.kvs.len(), found.revision), (100, store.machine.revision()));
    assert!(disk.bytes_read() - before < 100 * VALUE_BYTES as u64 * 3 / 2);
    assert_eq!(store.machine.applied().index, KEYS as u64);
}
