//! Benchmarks for encoding and decoding requests, log entries and append messages.

use bytes::{Bytes, BytesMut};
use consensus::{Entry, EntryKind, NodeId, Position};
use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use etcd_wire::codec;
use etcd_wire::pb::etcdserverpb as pb;
use etcd_wire::peer::{Envelope, ReceivedMessage, msgapp};
use keyspace::{Command, PutRequest};
use prost::Message as _;
use raft::{Body, Message};
use std::hint::black_box;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Entries per append.
const BATCH: u64 = 100;

/// A request id of realistic magnitude.
const REQUEST_ID: u64 = 0x1234_5678_9abc_def0;

fn put() -> Command {
    let key = Bytes::from_static(b"/registry/pods/default/000000000001");
    Command::Put(PutRequest { key, value: Bytes::from(vec![7; 256]), ..PutRequest::default() })
}

fn entry(index: u64) -> Entry {
    Entry {
        position: Position::new(3, index),
        kind: EntryKind::Command,
        data: codec::encode(REQUEST_ID + index, &put()),
    }
}

/// The append that follows the entries up to `after`.
fn append(after: u64) -> Envelope {
    let entries = (after + 1..=after + BATCH).map(entry).collect();
    let body = Body::Append { previous: Position::new(3, after), entries, commit: after };
    Envelope { from: NodeId(1), to: NodeId(2), message: Message { term: 3, body } }
}

fn entries(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("entry");
    group.throughput(Throughput::Elements(1));
    let command = put();
    group.bench_function("encode a put", |bencher| {
        bencher.iter(|| codec::encode(REQUEST_ID, black_box(&command)))
    });
    let entry = entry(1);
    group.bench_function("decode a put", |bencher| {
        bencher.iter(|| codec::decode(black_box(&entry)).expect("decode entry"))
    });
    group.finish();
}

fn requests(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("request");
    group.throughput(Throughput::Elements(1));
    let put = pb::PutRequest {
        key: "/registry/pods/default/000000000001".into(),
        value: vec![7; 256].into(),
        ..Default::default()
    };
    let bytes = Bytes::from(put.encode_to_vec());
    group.bench_function("decode a client's put", |bencher| {
        bencher.iter(|| {
            PutRequest::from(pb::PutRequest::decode(bytes.clone()).expect("decode request"))
        });
    });
    group.finish();
}

fn appends(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("append of a hundred entries");
    group.throughput(Throughput::Elements(BATCH));
    let first = append(0);
    let second = append(BATCH);
    // The first append on a stream is a full message. Later ones use the compact encoding.
    let setup = || {
        let mut encoder = msgapp::Encoder::new();
        encoder.encode(&first, &mut BytesMut::new());
        encoder
    };
    group.bench_function("encode", |bencher| {
        bencher.iter_batched(
            setup,
            |mut encoder| {
                let mut out = BytesMut::new();
                encoder.encode(black_box(&second), &mut out);
                out
            },
            BatchSize::SmallInput,
        );
    });
    let mut head = BytesMut::new();
    let mut bytes = BytesMut::new();
    let mut encoder = msgapp::Encoder::new();
    encoder.encode(&first, &mut head);
    encoder.encode(&second, &mut bytes);
    let setup = || {
        let mut decoder = msgapp::Decoder::new(NodeId(2), NodeId(1));
        assert!(matches!(decoder.decode(&mut &head[..]), Ok(Some(ReceivedMessage::Message(_)))));
        decoder
    };
    group.bench_function("decode", |bencher| {
        bencher.iter_batched(
            setup,
            |mut decoder| decoder.decode(&mut &bytes[..]).expect("decode append"),
            BatchSize::SmallInput,
        );
    });
    group.finish();
}

criterion_group!(benches, entries, requests, appends);
criterion_main!(benches);
