//! Random keyspace commands, and queries that cover the observable state.

#![allow(dead_code, reason = "fuzz targets and benchmarks use only a subset")]

use bytes::Bytes;
use consensus::{Position, Rng, StateMachine};
use keyspace::{
    Command, CompactRequest, DeleteRangeRequest, Keyspace, KeyspaceResponse, KeyspaceResult,
    LeaseCheckpoint, LeaseGrantRequest, Member, MemberChange, Op, PutRequest, Query, RangeRequest,
    TxnRequest, ValueStore,
};

fn key(rng: &mut Rng) -> Bytes {
    Bytes::from(format!("/registry/{:02}", rng.below(40)))
}

fn put(rng: &mut Rng, number: u64) -> PutRequest {
    let length = if rng.one_in(1, 30) { 9_000 } else { rng.below(200) as usize };
    let mut value = format!("{number:08}").into_bytes();
    value.resize(8 + length, [0, 1, 0xff][rng.below(3) as usize]);
    let lease = if rng.one_in(1, 5) { 1 + rng.below(4) as i64 } else { 0 };
    PutRequest { key: key(rng), value: value.into(), lease, ..PutRequest::default() }
}

/// Generates command `number` of a history. The keyspace may reject it, which is also a valid test.
pub(crate) fn command(rng: &mut Rng, number: u64, revision: i64) -> Command {
    match rng.below(30) {
        0..=19 => Command::Put(put(rng, number)),
        20..=22 => {
            let a = key(rng);
            let b = key(rng);
            Command::DeleteRange(DeleteRangeRequest { key: a, range_end: b, prev_kv: false })
        }
        23..=24 => {
            let success = (0..1 + rng.below(5))
                .map(|_| Op::Put(PutRequest { lease: 0, ..put(rng, number) }))
                .collect();
            Command::Txn(TxnRequest { compare: Vec::new(), success, failure: Vec::new() })
        }
        25 => Command::LeaseGrant(LeaseGrantRequest { id: 1 + rng.below(4) as i64, ttl: 60 }),
        26 => Command::LeaseRevoke { id: 1 + rng.below(4) as i64 },
        27 => Command::LeaseCheckpoint(vec![LeaseCheckpoint {
            id: 1 + rng.below(4) as i64,
            remaining_ttl: number as i64,
        }]),
        28 => {
            let revision = revision - rng.below(30) as i64;
            Command::Compact(CompactRequest { revision, physical: false })
        }
        _ => {
            let id = 1 + rng.below(5);
            let urls = vec![format!("http://peer{number}")];
            Command::Member(MemberChange::Add(Member { id, peer_urls: urls, ..Member::default() }))
        }
    }
}

pub(crate) fn apply<V: ValueStore>(machine: &mut Keyspace<V>, command: Command) -> KeyspaceResult {
    let Position { epoch, index } = machine.applied();
    machine.apply(Position::new(epoch.max(1), index + 1), command, &mut Vec::new())
}

/// Queries the observable state of `machine`, for comparison.
pub(crate) fn observable_state<V: ValueStore>(machine: &Keyspace<V>) -> Vec<KeyspaceResult> {
    let read = |query| machine.read(query);
    let mut responses = vec![read(Query::Members), read(Query::Leases)];
    for id in 1..5 {
        responses.push(read(Query::Lease { id, keys: true }));
    }
    let all = RangeRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        ..RangeRequest::default()
    };
    let newest = machine.revision();
    for revision in [newest, newest - 1, newest - 7, newest - 25] {
        let revision = revision.max(1);
        responses.push(read(Query::Range(RangeRequest { revision, ..all.clone() })));
        responses.push(read(Query::HashKv { revision }));
    }
    if let Ok(KeyspaceResponse::Status(mut status)) = read(Query::Status) {
        // These sizes are member-local estimates.
        status.db_size = 0;
        status.db_size_in_use = 0;
        responses.push(Ok(KeyspaceResponse::Status(status)));
    }
    responses
}
