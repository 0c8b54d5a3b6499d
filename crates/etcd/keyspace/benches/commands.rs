//! Throughput of puts, ranges and transactions on an in-memory keyspace with 100,000 keys.

use bytes::Bytes;
use consensus::{Position, StateMachine};
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use keyspace::{
    Command, Compare, CompareFieldAndValue, CompareOperator, Keyspace, MemoryValues, Op,
    PutRequest, Query, RangeRequest, TxnRequest,
};
use std::hint::black_box;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const KEYS: u64 = 100_000;

/// A keyspace and its last applied index.
struct Store {
    machine: Keyspace<MemoryValues>,
    applied: u64,
    value: Bytes,
}

fn key(number: u64) -> Bytes {
    format!("/registry/pods/default/{number:012}").into()
}

/// Maps sequential numbers to pseudo-random keys, like a client workload.
fn scattered(number: u64) -> u64 {
    number.wrapping_mul(2_654_435_761) % KEYS
}

impl Store {
    fn populated() -> Store {
        let mut store =
            Store { machine: Keyspace::new(), applied: 0, value: Bytes::from(vec![7; 256]) };
        for number in 0..KEYS {
            store.apply(store.put(key(number)));
        }
        store
    }

    fn put(&self, key: Bytes) -> Command {
        Command::Put(PutRequest { key, value: self.value.clone(), ..PutRequest::default() })
    }

    fn apply(&mut self, command: Command) {
        self.applied += 1;
        let response = self.machine.apply(Position::new(1, self.applied), command, &mut Vec::new());
        black_box(response.expect("command succeeds"));
    }

    fn read(&self, query: Query) {
        black_box(self.machine.read(query).expect("query succeeds"));
    }
}

fn commands(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("keyspace");
    group.throughput(Throughput::Elements(1));

    let mut store = Store::populated();
    let mut number = 0;
    group.bench_function("put of a key that exists", |bencher| {
        bencher.iter(|| {
            number += 1;
            store.apply(store.put(key(scattered(number))));
        });
    });
    let mut store = Store::populated();
    group.bench_function("put of a new key", |bencher| {
        bencher.iter(|| {
            number += 1;
            store.apply(store.put(key(KEYS + number)));
        });
    });
    let mut store = Store::populated();
    group.bench_function("txn that creates or updates", |bencher| {
        bencher.iter(|| {
            number += 1;
            let key = key(scattered(number));
            let absent = Compare {
                operator: CompareOperator::Equal,
                operand: CompareFieldAndValue::Create(0),
                key: key.clone(),
                range_end: Bytes::new(),
            };
            let put = || {
                Op::Put(PutRequest {
                    key: key.clone(),
                    value: store.value.clone(),
                    ..PutRequest::default()
                })
            };
            let txn =
                TxnRequest { compare: vec![absent], success: vec![put()], failure: vec![put()] };
            store.apply(Command::Txn(txn));
        });
    });
    let store = Store::populated();
    group.bench_function("range of one key", |bencher| {
        bencher.iter(|| {
            number += 1;
            store.read(Query::Range(RangeRequest {
                key: key(scattered(number)),
                ..RangeRequest::default()
            }));
        });
    });
    group.throughput(Throughput::Elements(100));
    group.bench_function("range of a hundred keys", |bencher| {
        bencher.iter(|| {
            number += 1;
            let from = scattered(number).min(KEYS - 100);
            let request = RangeRequest {
                key: key(from),
                range_end: key(from + 100),
                ..RangeRequest::default()
            };
            store.read(Query::Range(request));
        });
    });
    group.finish();
}

criterion_group!(benches, commands);
criterion_main!(benches);
