//! Checks random histories against the reference model.

use crate::kit::{Machine, all, bytes, complete};
use crate::model::Model;
use bytes::Bytes;
use consensus::{LongQueryId, Position, Restore, StateMachine};
use keyspace::{
    Command, CompactRequest, Compare, CompareFieldAndValue, CompareOperator, DeferredResponse,
    DeleteRangeRequest, KeyValue, Keyspace, KeyspaceError, KeyspaceResponse, KeyspaceResult,
    LeaseGrantRequest, MAX_TXN_OPS, MemoryValues, Op, PutRequest, Query, RangeRequest, RangeResult,
    ReadView, SnapshotCursor, SortOrder, SortTarget, TxnRequest, check_txn,
};
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Step {
    Apply(Command),
    Read(RangeRequest),
    /// Starts an incremental read, which advances with each later step.
    ReadIncrementally(RangeRequest),
    /// Takes a read view and reads it at the end of the history.
    ReadLater(RangeRequest),
    Sweep(usize),
    /// Starts a snapshot or continues the current one.
    Snapshot(usize),
}

fn key() -> BoxedStrategy<Bytes> {
    prop_oneof![Just("a"), Just("b"), Just("ba"), Just("c"), Just("d"), Just("\0"), Just("e")]
        .prop_map(bytes)
        .boxed()
}

fn range_end() -> BoxedStrategy<Bytes> {
    prop_oneof![4 => Just("").prop_map(bytes), 1 => Just("\0").prop_map(bytes), 3 => key()].boxed()
}

fn value() -> BoxedStrategy<Bytes> {
    prop_oneof![Just(""), Just("1"), Just("2"), Just("long enough to be seen")]
        .prop_map(bytes)
        .boxed()
}

fn lease() -> BoxedStrategy<i64> {
    prop_oneof![4 => Just(0i64), 3 => 1i64..4].boxed()
}

/// Generates low revisions, which short histories can reach.
fn revision() -> BoxedStrategy<i64> {
    prop_oneof![4 => Just(0i64), 1 => Just(-1i64), 6 => 1i64..20, 2 => 20i64..60].boxed()
}

fn number() -> BoxedStrategy<i64> {
    prop_oneof![3 => Just(0i64), 4 => 1i64..4, 2 => 4i64..30].boxed()
}

fn put() -> BoxedStrategy<PutRequest> {
    (key(), value(), lease(), any::<bool>(), 0..4u8)
        .prop_map(|(key, value, lease, prev_kv, ignore)| PutRequest {
            key,
            value: if ignore & 1 == 1 { Bytes::new() } else { value },
            lease: if ignore & 2 == 2 { 0 } else { lease },
            prev_kv,
            ignore_value: ignore & 1 == 1,
            ignore_lease: ignore & 2 == 2,
        })
        .boxed()
}

fn plain_put() -> BoxedStrategy<PutRequest> {
    (key(), value(), lease())
        .prop_map(|(key, value, lease)| PutRequest { key, value, lease, ..PutRequest::default() })
        .boxed()
}

fn delete() -> BoxedStrategy<DeleteRangeRequest> {
    (key(), range_end(), any::<bool>())
        .prop_map(|(key, range_end, prev_kv)| DeleteRangeRequest { key, range_end, prev_kv })
        .boxed()
}

fn range() -> BoxedStrategy<RangeRequest> {
    let order =
        prop_oneof![Just(SortOrder::None), Just(SortOrder::Ascend), Just(SortOrder::Descend)];
    let target = prop_oneof![
        Just(SortTarget::Key),
        Just(SortTarget::Version),
        Just(SortTarget::Create),
        Just(SortTarget::Mod),
        Just(SortTarget::Value)
    ];
    let bound = || prop_oneof![5 => Just(0i64), 1 => 1i64..20];
    let filters = (bound(), bound(), bound(), bound());
    let limit = prop_oneof![2 => Just(0i64), 2 => 1i64..5, 1 => Just(-1i64)];
    let range_end = prop_oneof![1 => range_end(), 1 => Just(bytes("\0"))];
    (key(), range_end, limit, revision(), order, target, (any::<bool>(), 0..5u8), filters)
        .prop_map(
            |(
                key,
                range_end,
                limit,
                revision,
                sort_order,
                sort_target,
                (keys_only, count),
                filters,
            )| RangeRequest {
                key,
                range_end,
                limit,
                revision,
                sort_order,
                sort_target,
                serializable: false,
                keys_only,
                count_only: count == 0,
                min_mod_revision: filters.0,
                max_mod_revision: filters.1,
                min_create_revision: filters.2,
                max_create_revision: filters.3,
            },
        )
        .boxed()
}

fn compare() -> BoxedStrategy<Compare> {
    let relation = prop_oneof![
        Just(CompareOperator::Equal),
        Just(CompareOperator::NotEqual),
        Just(CompareOperator::Greater),
        Just(CompareOperator::Less)
    ];
    let operand = prop_oneof![
        number().prop_map(CompareFieldAndValue::Version),
        number().prop_map(CompareFieldAndValue::Create),
        number().prop_map(CompareFieldAndValue::Mod),
        number().prop_map(CompareFieldAndValue::Lease),
        value().prop_map(CompareFieldAndValue::Value),
    ];
    (key(), range_end(), relation, operand)
        .prop_map(|(key, range_end, relation, operand)| Compare {
            key,
            range_end,
            operator: relation,
            operand,
        })
        .boxed()
}

fn txn() -> BoxedStrategy<TxnRequest> {
    let op = prop_oneof![
        3 => plain_put().prop_map(Op::Put),
        1 => put().prop_map(Op::Put),
        2 => delete().prop_map(Op::DeleteRange),
        2 => range().prop_map(|mut range| {
            // Otherwise most transactions would fail on this revision.
            range.revision = if range.revision < 10 { 0 } else { range.revision };
            Op::Range(range)
        }),
    ];
    let ops = |op: BoxedStrategy<Op>| prop::collection::vec(op, 0..4);
    let compares = || prop::collection::vec(compare(), 0..3);
    let flat = (compares(), ops(op.clone().boxed()), ops(op.clone().boxed()))
        .prop_map(|(compare, success, failure)| TxnRequest { compare, success, failure });
    flat.prop_recursive(3, 24, 4, move |inner| {
        let op = prop_oneof![2 => op.clone(), 1 => inner.prop_map(Op::Txn)];
        (compares(), ops(op.clone().boxed()), ops(op.boxed()))
            .prop_map(|(compare, success, failure)| TxnRequest { compare, success, failure })
    })
    .boxed()
}

fn step() -> BoxedStrategy<Step> {
    prop_oneof![
        8 => plain_put().prop_map(|put| Step::Apply(Command::Put(put))),
        4 => put().prop_map(|put| Step::Apply(Command::Put(put))),
        4 => delete().prop_map(|delete| Step::Apply(Command::DeleteRange(delete))),
        8 => txn().prop_map(|txn| Step::Apply(Command::Txn(txn))),
        6 => range().prop_map(Step::Read),
        3 => range().prop_map(Step::ReadIncrementally),
        3 => range().prop_map(Step::ReadLater),
        1 => range().prop_map(|range| Step::Apply(Command::Range(range))),
        2 => (-2i64..40).prop_map(|revision| Step::Apply(Command::Compact(CompactRequest { revision, physical: false }))),
        3 => (1i64..4, 5i64..9).prop_map(|(id, ttl)| Step::Apply(Command::LeaseGrant(LeaseGrantRequest { id, ttl }))),
        2 => (1i64..4).prop_map(|id| Step::Apply(Command::LeaseRevoke { id })),
        1 => (0usize..20).prop_map(Step::Sweep),
        3 => (0usize..300).prop_map(Step::Snapshot),
    ]
    .boxed()
}

/// Compares all readable state with the model.
fn compare_all(machine: &Machine, model: &Model) -> Result<(), TestCaseError> {
    compare_keys(machine, model)?;
    for (&id, &ttl) in &model.leases {
        match machine.keyspace.read(Query::Lease { id, keys: true }) {
            Ok(KeyspaceResponse::Lease { lease: Some(lease), .. }) => {
                prop_assert_eq!((lease.granted_ttl, lease.keys), (ttl, model.attached(id)));
            }
            other => panic!("{other:?}"),
        }
    }
    Ok(())
}

/// Like [`compare_all`], but skips the leases' key lists, which are not updated atomically.
fn compare_keys(machine: &Machine, model: &Model) -> Result<(), TestCaseError> {
    prop_assert_eq!(machine.keyspace.revision(), model.revision());
    prop_assert_eq!(machine.keyspace.status().compacted, model.compacted());
    prop_assert_eq!(machine.keyspace.status().keys as i64, model.range(&all()).unwrap().count);
    for revision in 1..=model.revision() {
        let request = RangeRequest { revision, ..all() };
        prop_assert_eq!(machine.range(request.clone()), model.range(&request));
    }
    for kv in model.range(&all()).unwrap().kvs {
        let lease_compare = Compare {
            key: kv.key,
            range_end: Bytes::new(),
            operator: CompareOperator::Equal,
            operand: CompareFieldAndValue::Lease(kv.lease),
        };
        let txn = TxnRequest { compare: vec![lease_compare], ..TxnRequest::default() };
        let response = machine.keyspace.read(Query::Txn(txn));
        prop_assert!(
            matches!(&response, Ok(KeyspaceResponse::Txn(txn)) if txn.succeeded),
            "{:?}",
            response
        );
    }
    match machine.keyspace.read(Query::Leases) {
        Ok(KeyspaceResponse::Leases { ids, .. }) => {
            prop_assert_eq!(ids, model.leases.keys().copied().collect::<Vec<_>>())
        }
        other => panic!("{other:?}"),
    }
    Ok(())
}

/// Applies a command incrementally. Between steps, readers must see the previous state, even while
/// a sweep runs.
fn apply_incrementally(
    machine: &mut Machine,
    model: &Model,
    command: Command,
) -> Result<KeyspaceResult, TestCaseError> {
    let Position { epoch, index } = machine.keyspace.applied();
    let mut response =
        machine.keyspace.begin_apply(Position::new(epoch, index + 1), command, &mut Vec::new());
    loop {
        if let Some(response) = response {
            return Ok(response);
        }
        prop_assert_eq!(machine.keyspace.applied(), Position::new(epoch, index));
        compare_keys(machine, model)?;
        machine.keyspace.sweep(1);
        response = machine.keyspace.continue_apply(&mut Vec::new());
    }
}

/// Advances each pending read by one step. Writes and sweeps since its start must not affect its
/// result.
fn advance_reads(
    machine: &mut Machine,
    pending_reads: &mut Vec<(LongQueryId, KeyspaceResult)>,
) -> Result<(), TestCaseError> {
    for (query, expected) in std::mem::take(pending_reads) {
        match machine.keyspace.continue_read(query) {
            Some(response) => prop_assert_eq!(response, expected),
            None => pending_reads.push((query, expected)),
        }
    }
    Ok(())
}

fn read_chunked(
    view: &ReadView<MemoryValues>,
    request: RangeRequest,
) -> Result<RangeResult, KeyspaceError> {
    let (KeyspaceResponse::Range(mut response), mut cursors) =
        view.begin_chunked(&Query::Range(request), 0)?
    else {
        panic!("expected a range response")
    };
    let mut cursor = cursors.remove(0);
    let mut measured = Vec::new();
    view.measure(&mut cursor.clone(), &mut |bytes| measured.push(bytes))?;
    while !cursor.is_done() {
        response.kvs.extend(view.next_chunk(&mut cursor, 1)?);
    }
    let encoded_bytes = |kv: &KeyValue| {
        let mut row = Vec::new();
        let at = keyspace::Revision::new(kv.mod_revision, 0);
        let key_bytes = keyspace::etcd_row(at, &keyspace::KeyChange::Put(kv.clone()), &mut row);
        row.len() - key_bytes
    };
    let mut expected: Vec<usize> = response.kvs.iter().map(encoded_bytes).collect();
    measured.sort_unstable();
    expected.sort_unstable();
    assert_eq!(measured, expected);
    Ok(response)
}

/// Takes a snapshot and restores it.
fn restored(machine: &mut Machine) -> Machine {
    let mut cursor = machine.keyspace.begin_snapshot();
    let chunks: Vec<_> =
        std::iter::from_fn(|| machine.keyspace.snapshot_chunk(&mut cursor, 100)).collect();
    machine.keyspace.end_snapshot(cursor);
    Machine { keyspace: Keyspace::restore(&mut chunks.into_iter()).unwrap() }
}

/// A snapshot in progress and its expected contents.
struct PendingSnapshot {
    cursor: SnapshotCursor,
    chunks: Vec<Bytes>,
    expected: Model,
}

fn run(steps: Vec<Step>, keys_per_step: usize, undeferred_max: usize) -> Result<(), TestCaseError> {
    let mut machine = Machine::default();
    let mut model = Model::new();
    machine.keyspace.set_keys_per_step(keys_per_step);
    machine.keyspace.defer_reads_above(undeferred_max);
    let mut deferred: Vec<(DeferredResponse, KeyspaceResult)> = Vec::new();
    let mut pending_snapshot: Option<PendingSnapshot> = None;
    let mut pending_reads = Vec::new();
    let mut views = Vec::new();
    for step in steps {
        advance_reads(&mut machine, &mut pending_reads)?;
        let earlier = deferred.len();
        match step {
            Step::Apply(Command::Txn(txn)) if check_txn(&txn, MAX_TXN_OPS).is_err() => {}
            Step::Apply(command) => {
                let response = apply_incrementally(&mut machine, &model, command.clone())?;
                match response {
                    Ok(KeyspaceResponse::Deferred(result)) if command.may_defer() => {
                        deferred.push((*result, model.apply(command)))
                    }
                    immediate => prop_assert_eq!(immediate, model.apply(command)),
                }
            }
            Step::Read(request) => {
                prop_assert_eq!(machine.range(request.clone()), model.range(&request))
            }
            Step::ReadIncrementally(request) => {
                let expected = model.range(&request).map(KeyspaceResponse::Range);
                match machine.keyspace.begin_read(Query::Range(request)) {
                    Ok(result) => prop_assert_eq!(result, expected),
                    Err(query) => pending_reads.push((query, expected)),
                }
            }
            Step::ReadLater(request) => {
                views.push((machine.keyspace.read_view(), model.range(&request), request))
            }
            Step::Sweep(budget) => {
                machine.keyspace.sweep(budget);
            }
            Step::Snapshot(budget) => {
                let mut snapshot = pending_snapshot.take().unwrap_or_else(|| PendingSnapshot {
                    cursor: machine.keyspace.begin_snapshot(),
                    chunks: Vec::new(),
                    expected: model.clone(),
                });
                match machine.keyspace.snapshot_chunk(&mut snapshot.cursor, budget) {
                    Some(chunk) => {
                        snapshot.chunks.push(chunk);
                        pending_snapshot = Some(snapshot);
                    }
                    None => {
                        machine.keyspace.end_snapshot(snapshot.cursor);
                        let restored = Keyspace::restore(&mut snapshot.chunks.into_iter()).unwrap();
                        compare_all(&Machine { keyspace: restored }, &snapshot.expected)?;
                    }
                }
            }
        }
        // A deferred response must be correct. Only one from an earlier step may fail with
        // `Compacted` instead.
        for (number, (result, expected)) in deferred.iter().enumerate() {
            let completed = complete(&machine.keyspace.unswept_view(), result.clone());
            if number >= earlier || completed != Err(KeyspaceError::Compacted) {
                prop_assert_eq!(&completed, expected);
            }
        }
    }
    while !pending_reads.is_empty() {
        advance_reads(&mut machine, &mut pending_reads)?;
    }
    if let Some(mut pending_snapshot) = pending_snapshot {
        while let Some(chunk) = machine.keyspace.snapshot_chunk(&mut pending_snapshot.cursor, 100) {
            pending_snapshot.chunks.push(chunk);
        }
        machine.keyspace.end_snapshot(pending_snapshot.cursor);
        let restored = Keyspace::restore(&mut pending_snapshot.chunks.into_iter()).unwrap();
        compare_all(&Machine { keyspace: restored }, &pending_snapshot.expected)?;
    }
    compare_all(&machine, &model)?;
    while machine.keyspace.sweep(3) {}
    compare_all(&machine, &model)?;
    for (view, expected, request) in views {
        prop_assert_eq!(&read_chunked(&view, request.clone()), &expected);
        prop_assert_eq!(view.read(&Query::Range(request)), expected.map(KeyspaceResponse::Range));
    }
    // Neither a snapshot nor a fully swept state machine contains compacted versions.
    prop_assert_eq!(restored(&mut machine).keyspace.status(), machine.keyspace.status());
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn keyspace_matches_model(steps in prop::collection::vec(step(), 1..80), keys_per_step in 1usize..5) {
        run(steps, keys_per_step, usize::MAX)?;
    }

    #[test]
    fn deferred_reads_match_model(steps in prop::collection::vec(step(), 1..80), keys_per_step in 1usize..5, undeferred_max in prop_oneof![Just(0), 0usize..400]) {
        run(steps, keys_per_step, undeferred_max)?;
    }

    /// Overlapping ranges at several levels share one scan.
    #[test]
    fn many_comparisons_match_model(
        puts in prop::collection::vec(plain_put(), 0..20),
        levels in prop::collection::vec(prop::collection::vec(compare(), 0..3), 1..40),
        keys_per_step in 1usize..20,
    ) {
        let level = |compare| Op::Txn(TxnRequest { compare, ..TxnRequest::default() });
        let txn = TxnRequest { success: levels.into_iter().map(level).collect(), ..TxnRequest::default() };
        let grants = (1..4).map(|id| Command::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }));
        let commands = grants.chain(puts.into_iter().map(Command::Put)).chain([Command::Txn(txn)]);
        run(commands.map(Step::Apply).collect(), keys_per_step, usize::MAX)?;
    }

    /// The log may contain an unvalidated transaction. Members must still agree on its result and
    /// must not crash.
    #[test]
    fn unvalidated_txns_apply_deterministically(txns in prop::collection::vec(txn(), 1..10)) {
        let mut one = Machine::default();
        let mut other = Machine::default();
        for txn in txns {
            prop_assert_eq!(one.txn(txn.clone()), other.txn(txn));
        }
        prop_assert_eq!(restored(&mut one).range(all()), other.range(all()));
    }
}
