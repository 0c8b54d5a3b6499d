//! Measures how long large queries and commands block a member's event loop, on a real data file.
//! Ignored by default; run it with:
//!
//! ```text
//!   cargo test -p etcd-storage --test storage -- --ignored --nocapture large::
//! ```

use crate::keys::apply;
use crate::workload::IDENTITY;
use bytes::Bytes;
use consensus::{HardState, StateMachine};
use etcd_storage::{DataFileOptions, Machine, OpenOutcome, open_keyspace};
use keyspace::{Command, DeleteRangeRequest, KeyspaceResponse, PutRequest, Query, RangeRequest};
use std::time::Instant;
use storage::{Disk, LogOptions};

const KEYS: usize = 200_000;
const VALUE_BYTES: usize = 5_000;
const PAGE: i64 = 1_000;

fn timed<T>(label: &str, work: impl FnOnce() -> T) -> T {
    let start = Instant::now();
    let result = work();
    println!("{label:<40} {:>10.1} ms", start.elapsed().as_secs_f64() * 1e3);
    result
}

fn read(machine: &Machine, request: RangeRequest) -> keyspace::RangeResult {
    match machine.read(Query::Range(request)) {
        Ok(KeyspaceResponse::Range(response)) => response,
        other => panic!("{other:?}"),
    }
}

fn flush(machine: &mut Machine) {
    let flush = machine.flush();
    machine.values().file().write(&flush).unwrap();
    machine.flushed();
}

#[test]
#[ignore = "writes 1 GB and prints timings"]
fn large_queries_and_commands() {
    let dir = std::env::temp_dir().join(format!("quorate-large-{}", std::process::id()));
    let Ok(OpenOutcome::Blank(blank)) =
        open_keyspace(Disk::real(&dir), LogOptions::default(), DataFileOptions::default())
    else {
        panic!("expected a blank directory")
    };
    let mut store = blank
        .create_keyspace(IDENTITY, HardState::default(), Vec::new(), DataFileOptions::default())
        .unwrap();
    let machine = &mut store.machine;
    for number in 0..KEYS {
        let key = Bytes::from(format!("/registry/things/{:08}", number * 7_919 % KEYS));
        let value = Bytes::from(vec![number as u8; VALUE_BYTES]);
        apply(machine, Command::Put(PutRequest { key, value, ..PutRequest::default() })).unwrap();
        if number % 10_000 == 9_999 {
            flush(machine);
        }
    }
    let key = Bytes::from_static(b"/registry/");
    let range_end = Bytes::from_static(b"/registry0");
    let all =
        RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() };

    let counted =
        timed("count", || read(machine, RangeRequest { count_only: true, ..all.clone() }));
    assert_eq!(counted.count, KEYS as i64);
    let keys =
        timed("keys only", || read(machine, RangeRequest { keys_only: true, ..all.clone() }));
    assert_eq!(keys.kvs.len(), KEYS);
    timed("all keys in pages of 1,000", || {
        let mut from = key.clone();
        let mut found = 0;
        loop {
            let page = read(
                machine,
                RangeRequest { key: from, keys_only: true, limit: PAGE, ..all.clone() },
            );
            found += page.kvs.len();
            assert_eq!(page.count as usize, KEYS - found + page.kvs.len());
            if !page.more {
                break;
            }
            from = [&page.kvs.last().unwrap().key[..], b"\0"].concat().into();
        }
        assert_eq!(found, KEYS);
    });
    let delete = DeleteRangeRequest { key, range_end, prev_kv: false };
    timed("delete", || apply(machine, Command::DeleteRange(delete)).unwrap());
    let flush = timed("prepare flush", || machine.flush());
    timed("write flush (off the event loop)", || machine.values().file().write(&flush).unwrap());
    timed("complete flush", || machine.flushed());
    drop(store);
    std::fs::remove_dir_all(&dir).unwrap();
}
