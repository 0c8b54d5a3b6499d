//! Clients that send transactions, puts, deletes and compactions, and read current and historical revisions.

use super::model::ReadableRevisions;
use super::server::EtcdEvent;
use super::{EtcdWorld, Requester};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::{Chance, Instant};
use keyspace::{
    Answer, AnswerOrError, Command, CompactRequest, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest, Op,
    PutRequest, Query, RangeRequest, TxnRequest,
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
const KEYS: u64 = 8;
/// Number of uncompacted revisions above which clients compact, as etcd users do. Each member's digest scans the whole history,
/// so an unbounded history would dominate the run time.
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

impl EtcdWorld {
    pub(super) fn on_kv_client(&mut self, client: usize) {
        self.schedule_soon(EtcdEvent::KvClientActs(client));
        let waits = self.clients.kv_clients[client].pending.is_some_and(|(_, since)| self.now.since(since) < REQUEST_TIMEOUT);
        if self.clients_stopped || waits {
            return;
        }
        let Some(member) = self.random_member() else { return };
        let known = {
            let model = &self.clients.keyspace_checker.borrow().model;
            let leases = model.leases.keys().copied().collect();
            let ReadableRevisions { revision: head, compacted } = model.now;
            KnownRevisionsAndLeases { seen: self.clients.kv_clients[client].seen, head, compacted, leases }
        };
        let operation = operation(&mut self.clients.chance, &known);
        let since = self.now;
        // The response may arrive synchronously.
        self.clients.kv_clients[client].pending = None;
        let token = match operation {
            NextKvRequest::Write(command) => self.send_command(member, Requester::KvClient(client), command),
            NextKvRequest::Read(range) => {
                let serializable = range.serializable;
                self.send_query(member, Requester::KvClient(client), Query::Range(range), serializable)
            }
        };
        if self.clients.pending.contains_key(&token) {
            self.clients.kv_clients[client].pending = Some((token, since));
        }
    }

    pub(super) fn on_kv_answer(&mut self, client: usize, token: u64, answer: &replica::Answer<AnswerOrError>) {
        let kv_client = &mut self.clients.kv_clients[client];
        if kv_client.pending.is_some_and(|(waits, _)| waits == token) {
            kv_client.pending = None;
        }
        if let replica::Answer::Applied(_, Ok(answer)) | replica::Answer::Read(_, Ok(answer)) = answer {
            kv_client.seen = kv_client.seen.max(revision(answer));
        }
    }
}

fn revision(answer: &Answer) -> i64 {
    match answer {
        Answer::Put(put) => put.revision,
        Answer::DeleteRange(delete) => delete.revision,
        Answer::Txn(txn) => txn.revision,
        Answer::Range(range) => range.revision,
        Answer::Compact { revision } => *revision,
        _ => 0,
    }
}

fn operation(chance: &mut Chance, known: &KnownRevisionsAndLeases) -> NextKvRequest {
    let KnownRevisionsAndLeases { seen, head, compacted, ref leases } = *known;
    if head - compacted > HISTORY_MAX {
        return NextKvRequest::Write(Command::Compact(CompactRequest { revision: head - HISTORY_KEPT, physical: false }));
    }
    match chance.below(100) {
        0..35 => NextKvRequest::Write(Command::Txn(txn(chance, known))),
        35..55 => {
            let key = key(chance);
            NextKvRequest::Write(Command::Put(put(chance, key, leases)))
        }
        55..63 => {
            let (key, range_end) = span(chance);
            NextKvRequest::Write(Command::DeleteRange(DeleteRangeRequest { key, range_end, prev_kv: chance.one_in(1, 2) }))
        }
        63..70 if seen > 1 => {
            let back = [0, 3, 20, 100][chance.below(4) as usize];
            // Other clients may have written since. Compacting near the latest revision can remove events that watchers have not
            // received yet.
            let ahead = [0, 1, 3, 10][chance.below(4) as usize];
            let revision = (seen + chance.below(ahead + 1) as i64 - chance.below(back + 1) as i64).max(1);
            NextKvRequest::Write(Command::Compact(CompactRequest { revision, physical: false }))
        }
        _ => NextKvRequest::Read(RangeRequest { serializable: chance.one_in(1, 2), ..range(chance, known) }),
    }
}

pub(super) fn key(chance: &mut Chance) -> Bytes {
    format!("t/{}", chance.below(KEYS)).into()
}

fn span(chance: &mut Chance) -> (Bytes, Bytes) {
    let key = key(chance);
    match chance.below(3) {
        0 => (key, Bytes::new()),
        1 => (key, Bytes::from_static(b"t/6")),
        _ => (key, Bytes::from_static(b"t0")),
    }
}

fn put(chance: &mut Chance, key: Bytes, leases: &[i64]) -> PutRequest {
    let mut value = BytesMut::new();
    value.put_u64(chance.draw());
    let padding = [0, 40, 400][chance.below(3) as usize];
    value.put_bytes(b'.', padding);
    let lease = match chance.below(8) {
        0 if !leases.is_empty() => leases[chance.below(leases.len() as u64) as usize],
        // A lease that does not exist.
        1 => 7,
        _ => 0,
    };
    PutRequest { key, value: value.freeze(), lease, prev_kv: chance.one_in(1, 2), ..PutRequest::default() }
}

fn range(chance: &mut Chance, &KnownRevisionsAndLeases { seen, compacted, .. }: &KnownRevisionsAndLeases) -> RangeRequest {
    let (key, range_end) = if chance.one_in(1, 4) {
        // All registers and their padding keys.
        (Bytes::from_static(b"r"), Bytes::from_static(b"t"))
    } else {
        span(chance)
    };
    let revision = match chance.below(5) {
        // A revision at the compaction boundary, which may or may not be readable.
        4 => (compacted + chance.below(3) as i64 - 1).max(0),
        0 => (seen - chance.below(40) as i64).max(0),
        1 if chance.one_in(1, 4) => seen + chance.below(40) as i64,
        _ => 0,
    };
    RangeRequest {
        key,
        range_end,
        revision,
        limit: if chance.one_in(1, 4) { 1 + chance.below(4) as i64 } else { 0 },
        keys_only: chance.one_in(1, 8),
        count_only: chance.one_in(1, 8),
        ..RangeRequest::default()
    }
}

fn txn(chance: &mut Chance, known: &KnownRevisionsAndLeases) -> TxnRequest {
    let compare = (0..chance.below(3)).map(|_| compare(chance, known)).collect();
    TxnRequest { compare, success: steps(chance, known), failure: steps(chance, known) }
}

fn compare(chance: &mut Chance, &KnownRevisionsAndLeases { seen, ref leases, .. }: &KnownRevisionsAndLeases) -> Compare {
    let operand = match chance.below(5) {
        0 => CompareFieldAndValue::Version(chance.below(4) as i64),
        1 => CompareFieldAndValue::Create((seen - chance.below(20) as i64).max(0)),
        2 => CompareFieldAndValue::Mod((seen - chance.below(20) as i64).max(0)),
        3 => CompareFieldAndValue::Lease(leases.first().copied().unwrap_or(0)),
        _ => CompareFieldAndValue::Value(Bytes::from_static(b"m")),
    };
    let relation = [CompareOperator::Equal, CompareOperator::NotEqual, CompareOperator::Less, CompareOperator::Greater]
        [chance.below(4) as usize];
    Compare { key: key(chance), range_end: Bytes::new(), relation, operand }
}

/// Operations of a transaction. No two write the same key: etcd rejects such transactions before they reach the log.
fn steps(chance: &mut Chance, known: &KnownRevisionsAndLeases) -> Vec<Op> {
    let first = chance.below(KEYS);
    (0..chance.below(4))
        .map(|step| {
            let key: Bytes = format!("t/{}", (first + step) % KEYS).into();
            match chance.below(4) {
                0 => Op::Range(range(chance, known)),
                1 => Op::DeleteRange(DeleteRangeRequest { key, range_end: Bytes::new(), prev_kv: chance.one_in(1, 2) }),
                _ => Op::Put(put(chance, key, &known.leases)),
            }
        })
        .collect()
}
