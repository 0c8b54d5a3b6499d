//! Transactions.

use crate::kit::{Machine, all, bytes, compare, delete, keys, put, range, txn};
use consensus::StateMachine;
use keyspace::{
    AlarmAction, AlarmKind, AlarmRequest, Command, Compare, CompareFieldAndValue, CompareOperator,
    KeyspaceError, KeyspaceResponse, Op, OpResult, PutRequest, Query, RangeRequest, TxnRequest,
    TxnResult,
};

/// Puts `a` at revision 2, `b` at 3, and `a` again at 4 with lease 7.
fn machine() -> Machine {
    let mut machine = Machine::default();
    machine.grant(7, 60).unwrap();
    machine.put(put("a", "1")).unwrap();
    machine.put(put("b", "2")).unwrap();
    machine.put(PutRequest { lease: 7, ..put("a", "3") }).unwrap();
    machine
}

fn evaluate(machine: &mut Machine, compare: Compare) -> bool {
    machine.txn(txn(vec![compare], vec![], vec![])).unwrap().succeeded
}

#[test]
fn every_target_supports_every_operator() {
    let mut machine = machine();
    use CompareOperator::{Equal, Greater, Less, NotEqual};
    type Target = (&'static str, fn(i64) -> CompareFieldAndValue, i64);
    let targets: [Target; 4] = [
        ("version", CompareFieldAndValue::Version, 2),
        ("create", CompareFieldAndValue::Create, 2),
        ("mod", CompareFieldAndValue::Mod, 4),
        ("lease", CompareFieldAndValue::Lease, 7),
    ];
    for (name, operand, actual) in targets {
        for (relation, vs_smaller, vs_equal, vs_larger) in [
            (Equal, false, true, false),
            (NotEqual, true, false, true),
            (Greater, true, false, false),
            (Less, false, false, true),
        ] {
            let results = [actual - 1, actual, actual + 1]
                .map(|value| evaluate(&mut machine, compare("a", operand(value), relation)));
            assert_eq!(results, [vs_smaller, vs_equal, vs_larger], "{name} {relation:?}");
        }
    }
    for (relation, expected) in [
        (Equal, [false, true, false]),
        (Greater, [true, false, false]),
        (Less, [false, false, true]),
    ] {
        let results = ["2", "3", "30"].map(|value| {
            evaluate(
                &mut machine,
                compare("a", CompareFieldAndValue::Value(bytes(value)), relation),
            )
        });
        assert_eq!(results, expected, "value {relation:?}");
    }
}

#[test]
fn missing_key_compares_as_zero_except_by_value() {
    let mut machine = machine();
    assert!(evaluate(
        &mut machine,
        compare("x", CompareFieldAndValue::Create(0), CompareOperator::Equal)
    ));
    assert!(evaluate(
        &mut machine,
        compare("x", CompareFieldAndValue::Version(1), CompareOperator::Less)
    ));
    assert!(evaluate(
        &mut machine,
        compare("x", CompareFieldAndValue::Lease(7), CompareOperator::NotEqual)
    ));
    for relation in
        [CompareOperator::Equal, CompareOperator::NotEqual, CompareOperator::Undefined(9)]
    {
        assert!(!evaluate(
            &mut machine,
            compare("x", CompareFieldAndValue::Value(bytes("")), relation)
        ));
    }
}

#[test]
fn range_compare_must_hold_for_all_keys() {
    let mut machine = machine();
    let over_all =
        |operand, relation| Compare { range_end: bytes("\0"), ..compare("\0", operand, relation) };
    assert!(evaluate(
        &mut machine,
        over_all(CompareFieldAndValue::Mod(2), CompareOperator::Greater)
    ));
    assert!(!evaluate(
        &mut machine,
        over_all(CompareFieldAndValue::Mod(3), CompareOperator::Greater)
    ));
    assert!(!evaluate(
        &mut machine,
        over_all(CompareFieldAndValue::Value(bytes("3")), CompareOperator::Equal)
    ));
    assert!(evaluate(
        &mut machine,
        Compare {
            range_end: bytes("z"),
            ..compare("x", CompareFieldAndValue::Create(0), CompareOperator::Equal)
        }
    ));
}

#[test]
fn undefined_enum_values_compare_as_in_etcd() {
    let mut machine = machine();
    assert!(evaluate(
        &mut machine,
        compare("a", CompareFieldAndValue::Version(99), CompareOperator::Undefined(9))
    ));
    assert!(evaluate(
        &mut machine,
        compare("a", CompareFieldAndValue::Undefined(9), CompareOperator::Equal)
    ));
    assert!(!evaluate(
        &mut machine,
        compare("a", CompareFieldAndValue::Undefined(9), CompareOperator::Less)
    ));
}

#[test]
fn compares_are_anded_and_choose_the_branch() {
    let mut machine = machine();
    let passing = || compare("a", CompareFieldAndValue::Version(2), CompareOperator::Equal);
    let failing = || compare("a", CompareFieldAndValue::Version(3), CompareOperator::Equal);
    for (compares, expected) in [
        (vec![], true),
        (vec![passing(), passing()], true),
        (vec![passing(), failing()], false),
        (vec![failing(), passing()], false),
    ] {
        let branches = txn(
            compares,
            vec![Op::Range(range("a", ""))],
            vec![Op::Range(range("b", "")), Op::Range(all())],
        );
        let response = machine.txn(branches).unwrap();
        assert_eq!(
            (response.succeeded, response.responses.len()),
            (expected, if expected { 1 } else { 2 })
        );
    }
}

#[test]
fn txn_uses_one_revision_and_reads_its_own_writes() {
    let mut machine = machine();
    let response = machine
        .txn(txn(
            vec![],
            vec![
                Op::Range(all()),
                Op::DeleteRange(delete("x", "")),
                Op::Put(put("c", "4")),
                Op::Range(all()),
                Op::DeleteRange(delete("a", "c")),
                Op::Range(all()),
                Op::DeleteRange(delete("a", "c")),
            ],
            vec![],
        ))
        .unwrap();
    assert_eq!(response.revision, 5);
    let summaries: Vec<_> = response.responses.iter().map(summarize).collect();
    // Op headers carry the old revision until the transaction's first write.
    assert_eq!(
        summaries,
        ["4: a b", "4: deleted 0", "5: put", "5: a b c", "5: deleted 2", "5: c", "5: deleted 0"]
    );
    assert_eq!(machine.keys(all()), "c");
    assert_eq!(machine.keys(RangeRequest { revision: 4, ..all() }), "a b");
    assert_eq!(machine.keyspace.revision(), 5);
}

fn summarize(response: &OpResult) -> String {
    match response {
        OpResult::Range(range) => format!("{}: {}", range.revision, keys(range)),
        OpResult::Put(put) => format!("{}: put", put.revision),
        OpResult::DeleteRange(delete) => format!("{}: deleted {}", delete.revision, delete.deleted),
        OpResult::Txn(txn) => {
            format!(
                "{}: {} [{}]",
                txn.revision,
                txn.succeeded,
                txn.responses.iter().map(summarize).collect::<Vec<_>>().join(", ")
            )
        }
        OpResult::Empty => "nothing".to_string(),
    }
}

#[test]
fn noop_txn_keeps_revision() {
    let mut machine = machine();
    for request in [
        txn(vec![], vec![], vec![]),
        txn(vec![], vec![Op::Range(all())], vec![]),
        txn(vec![], vec![Op::DeleteRange(delete("x", ""))], vec![Op::Put(put("a", ""))]),
    ] {
        assert_eq!(machine.txn(request).unwrap().revision, 4);
    }
    assert_eq!(machine.keyspace.revision(), 4);
}

#[test]
fn nested_compares_see_pre_txn_state() {
    let mut machine = machine();
    let inner = |key| {
        let absent = compare(key, CompareFieldAndValue::Create(0), CompareOperator::Equal);
        Op::Txn(txn(
            vec![absent],
            vec![Op::Put(put(&format!("{key}2"), "absent"))],
            vec![Op::Put(put(&format!("{key}2"), "there"))],
        ))
    };
    let response = machine
        .txn(txn(vec![], vec![Op::Put(put("c", "")), inner("c"), inner("a"), Op::Empty], vec![]))
        .unwrap();
    let summaries: Vec<_> = response.responses.iter().map(summarize).collect();
    assert_eq!(summaries, ["5: put", "0: true [5: put]", "0: false [5: put]", "nothing"]);
    assert_eq!(machine.value("c2", 0).unwrap(), "absent");
    assert_eq!(machine.value("a2", 0).unwrap(), "there");
}

#[test]
fn deeply_nested_txn_takes_correct_branches() {
    let mut machine = Machine::default();
    let failing = || compare("nothing", CompareFieldAndValue::Version(1), CompareOperator::Equal);
    let mut request = txn(vec![], vec![Op::Put(put("deep", "")), Op::Range(all())], vec![]);
    for level in 0..50 {
        let decoy = Op::Txn(txn(vec![], vec![Op::Put(put(&format!("decoy{level}"), ""))], vec![]));
        request = txn(
            vec![failing()],
            vec![decoy.clone()],
            vec![Op::Txn(request), Op::Txn(txn(vec![failing()], vec![decoy], vec![]))],
        );
    }
    assert_eq!(machine.txn(request).unwrap().revision, 2);
    assert_eq!(machine.keys(all()), "deep");
}

#[test]
fn txn_with_invalid_op_writes_nothing() {
    let mut machine = machine();
    machine.compact(3).unwrap();
    let read = |revision| Op::Range(RangeRequest { revision, ..all() });
    let write = || Op::Put(put("new", ""));
    let put_ignoring_value =
        |lease| Op::Put(PutRequest { ignore_value: true, lease, ..put("x", "") });
    let nested = |op| Op::Txn(txn(vec![], vec![op], vec![]));
    for (ops, expected) in [
        (vec![write(), read(2)], KeyspaceError::Compacted),
        (vec![write(), nested(read(2))], KeyspaceError::Compacted),
        (vec![write(), read(-2)], KeyspaceError::Compacted),
        // The transaction's own revision still counts as a future revision.
        (vec![write(), read(5)], KeyspaceError::FutureRevision),
        (vec![write(), put_ignoring_value(0)], KeyspaceError::KeyNotFound),
        (vec![write(), nested(put_ignoring_value(0))], KeyspaceError::KeyNotFound),
        (
            vec![write(), Op::Put(PutRequest { lease: 8, ..put("a", "") })],
            KeyspaceError::LeaseNotFound,
        ),
        // A standalone put would report the missing lease first.
        (vec![put_ignoring_value(8)], KeyspaceError::KeyNotFound),
        // All puts are validated before any range, each kind in op order.
        (vec![read(2), put_ignoring_value(0)], KeyspaceError::KeyNotFound),
        (vec![read(5), read(2)], KeyspaceError::FutureRevision),
    ] {
        assert_eq!(machine.txn(txn(vec![], ops, vec![])), Err(expected));
    }
    assert_eq!((machine.keyspace.revision(), machine.keys(all()).as_str()), (4, "a b"));
    // The branch not taken is not validated.
    assert!(machine.txn(txn(vec![], vec![write()], vec![read(2), put_ignoring_value(8)])).is_ok());
}

#[test]
fn ignore_value_fails_for_key_created_in_same_txn() {
    let mut machine = machine();
    let put_ignoring_value = Op::Put(PutRequest { ignore_value: true, ..put("x", "") });
    let ops = vec![Op::Txn(txn(vec![], vec![Op::Put(put("x", ""))], vec![])), put_ignoring_value];
    assert_eq!(machine.txn(txn(vec![], ops, vec![])), Err(KeyspaceError::KeyNotFound));
}

#[test]
fn put_after_open_ended_delete_recreates_key() {
    // etcd's validation accepts this, and its store behaves the same way.
    let mut machine = machine();
    machine
        .txn(txn(
            vec![],
            vec![Op::DeleteRange(delete("a", "\0")), Op::Put(put("a", "new"))],
            vec![],
        ))
        .unwrap();
    let kv = machine.range(range("a", "")).unwrap().kvs[0].clone();
    assert_eq!((kv.create_revision, kv.mod_revision, kv.version, kv.lease), (5, 5, 1, 0));
    assert_eq!(machine.keys(all()), "a");
}

#[test]
fn read_only_txn_can_run_as_query() {
    let machine = machine();
    let read = |request: TxnRequest| machine.keyspace.read(Query::Txn(request));
    let request = txn(vec![], vec![Op::Range(all())], vec![Op::Range(range("x", ""))]);
    assert!(request.is_read_only());
    match read(request) {
        Ok(KeyspaceResponse::Txn(TxnResult { revision, succeeded, responses })) => {
            assert_eq!((revision, succeeded, responses.len()), (4, true, 1));
        }
        other => panic!("{other:?}"),
    }
    let future = Op::Range(RangeRequest { revision: 5, ..all() });
    assert_eq!(read(txn(vec![], vec![future], vec![])), Err(KeyspaceError::FutureRevision));
    assert!(read(txn(vec![], vec![Op::Put(put("a", ""))], vec![])).is_err());
}

#[test]
fn classifies_read_only_and_serializable_txns() {
    let local = Op::Range(RangeRequest { serializable: true, ..all() });
    let linearizable = Op::Range(all());
    let nested = Op::Txn(txn(vec![], vec![], vec![]));
    for (success, failure, read_only, serializable) in [
        (vec![], vec![], true, true),
        (vec![local.clone()], vec![local.clone()], true, true),
        (vec![local.clone()], vec![linearizable], true, false),
        (vec![local.clone(), nested], vec![], false, false),
        (vec![], vec![Op::Put(put("a", ""))], false, false),
    ] {
        let request = txn(vec![], success, failure);
        assert_eq!((request.is_read_only(), request.is_serializable()), (read_only, serializable));
    }
}

#[test]
fn wrapped_txn_behaves_like_original() {
    let at = |revision| Op::Range(RangeRequest { revision, ..all() });
    let put_in = |key: &str| Op::Txn(txn(vec![], vec![Op::Put(put(key, "new"))], vec![]));
    let failing = compare("a", CompareFieldAndValue::Version(9), CompareOperator::Equal);
    for (request, expected) in [
        (txn(vec![], vec![at(3), Op::Put(put("c", "new"))], vec![]), true),
        (txn(vec![], vec![at(2), Op::Put(put("c", "new"))], vec![]), true),
        (txn(vec![], vec![at(99), Op::Put(put("c", "new"))], vec![]), true),
        (
            txn(
                vec![failing.clone()],
                vec![Op::Put(put("c", "new"))],
                vec![at(3), Op::DeleteRange(delete("b", ""))],
            ),
            true,
        ),
        (txn(vec![failing], vec![Op::DeleteRange(delete("b", ""))], vec![put_in("c")]), true),
        (txn(vec![], vec![put_in("c"), put_in("d")], vec![]), true),
        (txn(vec![], vec![Op::DeleteRange(delete("a", "")), Op::Range(all())], vec![]), false),
        (txn(vec![], vec![put_in("c"), Op::Put(put("d", "new"))], vec![]), false),
    ] {
        assert_eq!(request.may_diverge(false), expected, "{request:?}");
        // With auth enabled, any transaction that reads can diverge between members.
        let reads =
            request.success.iter().chain(&request.failure).any(|op| matches!(op, Op::Range(_)));
        assert_eq!(request.may_diverge(true), expected || reads, "{request:?}");
        let [mut plain, mut wrapped] = [machine(), machine()];
        for machine in [&mut plain, &mut wrapped] {
            machine.compact(3).unwrap();
        }
        let response = plain.txn(request.clone());
        assert_eq!(wrapped.txn(request.wrapped()).map(TxnResult::unwrapped), response);
        assert_eq!(
            wrapped.keyspace.read(Query::HashKv { revision: 0 }),
            plain.keyspace.read(Query::HashKv { revision: 0 })
        );
    }
}

#[test]
fn nospace_alarm_rejects_wrapped_puts() {
    let nested =
        txn(vec![], vec![], vec![Op::Txn(txn(vec![], vec![Op::Put(put("c", "new"))], vec![]))]);
    let deletes = txn(
        vec![],
        vec![Op::Txn(txn(vec![], vec![Op::DeleteRange(delete("a", ""))], vec![]))],
        vec![],
    );
    let mut machine = machine();
    let raise =
        AlarmRequest { action: AlarmAction::Activate, member: 1, alarm: AlarmKind::NoSpace };
    machine.apply(Command::Alarm(raise)).unwrap();
    assert_eq!(machine.txn(nested.wrapped()), Err(KeyspaceError::NoSpace));
    assert!(machine.txn(deletes.wrapped()).is_ok());
}
