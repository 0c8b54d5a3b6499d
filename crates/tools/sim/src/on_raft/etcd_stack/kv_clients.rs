//! Clients that send transactions, puts, deletes and compactions, and read current and historical
//! revisions.

use super::model::ReadableRevisions;
use super::server::EtcdEvent;
use super::{EtcdClientsAndServers, EtcdWorld, Requester, send_command, send_query};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::{Instant, Rng};
use keyspace::{
    Command, CompactRequest, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest,
    KeyspaceResponse, KeyspaceResult, Op, PutRequest, RangeRequest, TxnRequest,
};
use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub(super) struct KvClient {
    /// Token and send time of the pending request.
    pending: Option<(u64, Instant)>,
    /// Highest revision seen in a response.
    seen: i64,
}

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Number of distinct keys.
const KEY_COUNT: u64 = 8;
/// Number of uncompacted revisions above which clients compact, as etcd users do. Each member's
/// digest scans the whole history, so an unbounded history would dominate the run time.
const HISTORY_MAX: i64 = 1_000;
/// Number of revisions that such a compaction retains, for historical reads and lagging watches.
const HISTORY_KEPT: i64 = 500;

/// Inputs for generating the next request.
struct KnownRevisionsAndLeases {
    seen: i64,
    /// The cluster's latest revision.
    head: i64,
    /// The revision of the last compaction.
    compacted: i64,
    leases: Vec<i64>,
}

enum NextKvRequest {
    Write(Command),
    Read(RangeRequest),
}

pub(super) fn on_kv_client(world: &mut EtcdWorld, client: usize) {
    world.clients.schedule_soon(&mut world.time, EtcdEvent::KvClientActs(client));
    let is_pending = world.clients.kv_clients[client]
        .pending
        .is_some_and(|(_, since)| world.time.now().since(since) < REQUEST_TIMEOUT);
    if world.workload.is_stopped || is_pending {
        return;
    }
    let Some(member) = world.clients.random_member(&world.members) else { return };
    let known = {
        let model = &world.clients.keyspace_checker.borrow().model;
        let leases = model.leases.keys().copied().collect();
        let ReadableRevisions { revision: head, compacted } = model.revisions;
        KnownRevisionsAndLeases {
            seen: world.clients.kv_clients[client].seen,
            head,
            compacted,
            leases,
        }
    };
    let mut operation = operation(&mut world.clients.rng, &known);
    if let NextKvRequest::Write(Command::Compact(compaction)) = &mut operation
        && world.clients.rng.one_in(1, 3)
    {
        // Pipeline writes and their compaction, so that one iteration applies them before any
        // watcher is notified.
        for _ in 0..3 {
            let key = key(&mut world.clients.rng);
            let command = Command::Put(put(&mut world.clients.rng, key, &[]));
            send_command(world, member, Requester::KvClient(client), command);
            if world.members[member].process.is_none() {
                return;
            }
        }
        compaction.revision = known.head + 3;
    }
    let since = world.time.now();
    // The response may arrive synchronously.
    world.clients.kv_clients[client].pending = None;
    let token = match operation {
        NextKvRequest::Write(command) => {
            let command = world.clients.as_random_user(&world.plan, command);
            send_command(world, member, Requester::KvClient(client), command)
        }
        NextKvRequest::Read(range) => {
            let serializable = range.serializable;
            let query = world.clients.read_as_random_user(&world.plan, range);
            send_query(world, member, Requester::KvClient(client), query, serializable)
        }
    };
    if world.clients.pending.contains_key(&token) {
        world.clients.kv_clients[client].pending = Some((token, since));
    }
}

fn revision(response: &KeyspaceResponse) -> i64 {
    match response {
        KeyspaceResponse::Put(put) => put.revision,
        KeyspaceResponse::DeleteRange(delete) => delete.revision,
        KeyspaceResponse::Txn(txn) => txn.revision,
        KeyspaceResponse::Range(range) => range.revision,
        KeyspaceResponse::Compact { revision } => *revision,
        _ => 0,
    }
}

fn operation(rng: &mut Rng, known: &KnownRevisionsAndLeases) -> NextKvRequest {
    let KnownRevisionsAndLeases { seen, head, compacted, ref leases } = *known;
    if head - compacted > HISTORY_MAX {
        return NextKvRequest::Write(Command::Compact(CompactRequest {
            revision: head - HISTORY_KEPT,
            physical: false,
        }));
    }
    match rng.below(100) {
        0..35 => NextKvRequest::Write(Command::Txn(txn(rng, known))),
        35..55 => {
            let key = key(rng);
            NextKvRequest::Write(Command::Put(put(rng, key, leases)))
        }
        55..63 => {
            let (key, range_end) = key_range(rng);
            NextKvRequest::Write(Command::DeleteRange(DeleteRangeRequest {
                key,
                range_end,
                prev_kv: rng.one_in(1, 2),
            }))
        }
        63..70 if seen > 1 => {
            let back = [0, 3, 20, 100][rng.below(4) as usize];
            // Other clients may have written since. Compacting near the latest revision can remove
            // events that watchers have not received yet.
            let ahead = [0, 1, 3, 10][rng.below(4) as usize];
            let base = if rng.one_in(1, 2) { seen } else { head };
            let revision = (base + rng.below(ahead + 1) as i64 - rng.below(back + 1) as i64).max(1);
            NextKvRequest::Write(Command::Compact(CompactRequest { revision, physical: false }))
        }
        _ => NextKvRequest::Read(RangeRequest {
            serializable: rng.one_in(1, 2),
            ..range(rng, known)
        }),
    }
}

pub(super) fn key(rng: &mut Rng) -> Bytes {
    format!("t/{}", rng.below(KEY_COUNT)).into()
}

fn key_range(rng: &mut Rng) -> (Bytes, Bytes) {
    let key = key(rng);
    match rng.below(3) {
        0 => (key, Bytes::new()),
        1 => (key, Bytes::from_static(b"t/6")),
        _ => (key, Bytes::from_static(b"t0")),
    }
}

fn put(rng: &mut Rng, key: Bytes, leases: &[i64]) -> PutRequest {
    let mut value = BytesMut::new();
    value.put_u64(rng.next_u64());
    let padding = [0, 40, 400][rng.below(3) as usize];
    value.put_bytes(b'.', padding);
    let lease = match rng.below(8) {
        0 if !leases.is_empty() => leases[rng.below(leases.len() as u64) as usize],
        // A lease that does not exist.
        1 => 7,
        _ => 0,
    };
    PutRequest {
        key,
        value: value.freeze(),
        lease,
        prev_kv: rng.one_in(1, 2),
        ..PutRequest::default()
    }
}

fn range(
    rng: &mut Rng,
    &KnownRevisionsAndLeases { seen, compacted, .. }: &KnownRevisionsAndLeases,
) -> RangeRequest {
    let (key, range_end) = if rng.one_in(1, 4) {
        // All registers and their padding keys.
        (Bytes::from_static(b"r"), Bytes::from_static(b"t"))
    } else {
        key_range(rng)
    };
    let revision = match rng.below(5) {
        // A revision at the compaction boundary, which may or may not be readable.
        4 => (compacted + rng.below(3) as i64 - 1).max(0),
        0 => (seen - rng.below(40) as i64).max(0),
        1 if rng.one_in(1, 4) => seen + rng.below(40) as i64,
        _ => 0,
    };
    RangeRequest {
        key,
        range_end,
        revision,
        limit: if rng.one_in(1, 4) { 1 + rng.below(4) as i64 } else { 0 },
        keys_only: rng.one_in(1, 8),
        count_only: rng.one_in(1, 8),
        ..RangeRequest::default()
    }
}

fn txn(rng: &mut Rng, known: &KnownRevisionsAndLeases) -> TxnRequest {
    let compare = (0..rng.below(3)).map(|_| compare(rng, known)).collect();
    TxnRequest { compare, success: txn_ops(rng, known), failure: txn_ops(rng, known) }
}

fn compare(
    rng: &mut Rng,
    &KnownRevisionsAndLeases { seen, ref leases, .. }: &KnownRevisionsAndLeases,
) -> Compare {
    let operand = match rng.below(5) {
        0 => CompareFieldAndValue::Version(rng.below(4) as i64),
        1 => CompareFieldAndValue::Create((seen - rng.below(20) as i64).max(0)),
        2 => CompareFieldAndValue::Mod((seen - rng.below(20) as i64).max(0)),
        3 => CompareFieldAndValue::Lease(leases.first().copied().unwrap_or(0)),
        _ => CompareFieldAndValue::Value(Bytes::from_static(b"m")),
    };
    let relation = [
        CompareOperator::Equal,
        CompareOperator::NotEqual,
        CompareOperator::Less,
        CompareOperator::Greater,
    ][rng.below(4) as usize];
    Compare { key: key(rng), range_end: Bytes::new(), operator: relation, operand }
}

/// Operations of a transaction. No two write the same key: etcd rejects such transactions before
/// they reach the log.
fn txn_ops(rng: &mut Rng, known: &KnownRevisionsAndLeases) -> Vec<Op> {
    let first = rng.below(KEY_COUNT);
    (0..rng.below(4))
        .map(|offset| {
            let key: Bytes = format!("t/{}", (first + offset) % KEY_COUNT).into();
            match rng.below(4) {
                0 => Op::Range(range(rng, known)),
                1 => Op::DeleteRange(DeleteRangeRequest {
                    key,
                    range_end: Bytes::new(),
                    prev_kv: rng.one_in(1, 2),
                }),
                _ => Op::Put(put(rng, key, &known.leases)),
            }
        })
        .collect()
}

impl EtcdClientsAndServers {
    pub(super) fn on_kv_response(
        &mut self,
        client: usize,
        token: u64,
        response: &replica::RequestResult<KeyspaceResult>,
    ) {
        let kv_client = &mut self.kv_clients[client];
        if kv_client.pending.is_some_and(|(pending_token, _)| pending_token == token) {
            kv_client.pending = None;
        }
        if let replica::RequestResult::Applied(_, Ok(response))
        | replica::RequestResult::Read(_, Ok(response)) = response
        {
            kv_client.seen = kv_client.seen.max(revision(response));
        }
    }
}
