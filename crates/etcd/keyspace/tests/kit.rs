//! Request builders, and a state machine wrapper that assigns log positions.

use bytes::Bytes;
use consensus::{Position, StateMachine};
use keyspace::{
    Command, CompactRequest, Compare, CompareFieldAndValue, CompareOperator, CreateWatchRequest,
    DeferredResponse, DeleteRangeRequest, DeleteRangeResult, KeyspaceError, KeyspaceResponse,
    KeyspaceResult, LeaseGrantRequest, MemoryValues, Op, PutRequest, PutResult, Query,
    RangeRequest, RangeResult, ReadView, TxnRequest, TxnResult,
};

pub(crate) fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

pub(crate) fn put(key: &str, value: &str) -> PutRequest {
    PutRequest { key: bytes(key), value: bytes(value), ..PutRequest::default() }
}

pub(crate) fn delete(key: &str, range_end: &str) -> DeleteRangeRequest {
    DeleteRangeRequest { key: bytes(key), range_end: bytes(range_end), prev_kv: false }
}

pub(crate) fn range(key: &str, range_end: &str) -> RangeRequest {
    RangeRequest { key: bytes(key), range_end: bytes(range_end), ..RangeRequest::default() }
}

/// A range over all keys.
pub(crate) fn all() -> RangeRequest {
    range("\0", "\0")
}

pub(crate) fn watch(key: &str, range_end: &str, start_revision: i64) -> CreateWatchRequest {
    CreateWatchRequest {
        key: bytes(key),
        range_end: bytes(range_end),
        start_revision,
        ..CreateWatchRequest::default()
    }
}

pub(crate) fn compare(
    key: &str,
    operand: CompareFieldAndValue,
    relation: CompareOperator,
) -> Compare {
    Compare { key: bytes(key), range_end: Bytes::new(), operator: relation, operand }
}

pub(crate) fn txn(compare: Vec<Compare>, success: Vec<Op>, failure: Vec<Op>) -> TxnRequest {
    TxnRequest { compare, success, failure }
}

/// Completes a deferred response, reading one key at a time.
pub(crate) fn complete(
    view: &ReadView<MemoryValues>,
    mut deferred: DeferredResponse,
) -> KeyspaceResult {
    let uncounted = view.begin_deferred(&deferred, 1).map(|(response, _)| response);
    while !view.count_deferred(&mut deferred) {}
    let (mut response, cursors) = view.begin_deferred(&deferred, 1)?;
    assert_eq!(uncounted.as_ref(), Ok(&response));
    for (mut list, mut cursor) in response.key_lists().into_iter().zip(cursors) {
        while !cursor.is_done() {
            list.append(view.next_chunk(&mut cursor, 1)?);
        }
    }
    Ok(response)
}

/// The state machine under test.
#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) keyspace: keyspace::Keyspace,
}

impl Machine {
    pub(crate) fn apply(&mut self, command: Command) -> KeyspaceResult {
        let Position { epoch, index } = self.keyspace.applied();
        self.keyspace.apply(Position::new(epoch, index + 1), command, &mut Vec::new())
    }

    pub(crate) fn put(&mut self, request: PutRequest) -> Result<PutResult, KeyspaceError> {
        match self.apply(Command::Put(request))? {
            KeyspaceResponse::Put(response) => Ok(response),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn delete(&mut self, request: DeleteRangeRequest) -> DeleteRangeResult {
        match self.apply(Command::DeleteRange(request)) {
            Ok(KeyspaceResponse::DeleteRange(response)) => response,
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn txn(&mut self, request: TxnRequest) -> Result<TxnResult, KeyspaceError> {
        match self.apply(Command::Txn(request))? {
            KeyspaceResponse::Txn(response) => Ok(response),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn compact(&mut self, revision: i64) -> Result<i64, KeyspaceError> {
        match self.apply(Command::Compact(CompactRequest { revision, physical: false }))? {
            KeyspaceResponse::Compact { revision } => Ok(revision),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn grant(&mut self, id: i64, ttl: i64) -> Result<i64, KeyspaceError> {
        match self.apply(Command::LeaseGrant(LeaseGrantRequest { id, ttl }))? {
            KeyspaceResponse::LeaseGrant { ttl, .. } => Ok(ttl),
            other => panic!("{other:?}"),
        }
    }

    pub(crate) fn range(&self, request: RangeRequest) -> Result<RangeResult, KeyspaceError> {
        match self.keyspace.read(Query::Range(request))? {
            KeyspaceResponse::Range(response) => Ok(response),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the matching keys in response order, separated by spaces.
    pub(crate) fn keys(&self, request: RangeRequest) -> String {
        keys(&self.range(request).unwrap())
    }

    /// Returns the value of `key` at `revision` (0 for the latest).
    pub(crate) fn value(&self, key: &str, revision: i64) -> Option<String> {
        let response = self.range(RangeRequest { revision, ..range(key, "") }).unwrap();
        response.kvs.first().map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
    }
}

pub(crate) fn keys(response: &RangeResult) -> String {
    let keys: Vec<_> = response.kvs.iter().map(|kv| str::from_utf8(&kv.key).unwrap()).collect();
    keys.join(" ")
}
