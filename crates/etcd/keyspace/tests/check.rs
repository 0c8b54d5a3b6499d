//! Request validation returns the same errors as etcd.

use crate::kit::{bytes, compare, delete, put, range, txn};
use keyspace::{
    CompareFieldAndValue, CompareOperator, KeyspaceError, MAX_TXN_OPS, Op, PutRequest, TxnRequest,
    check_delete_range, check_put, check_range, check_txn,
};

fn txn_error(request: &TxnRequest) -> Option<KeyspaceError> {
    check_txn(request, MAX_TXN_OPS).err()
}

fn success_txn(ops: Vec<Op>) -> TxnRequest {
    txn(vec![], ops, vec![])
}

fn puts(keys: &[&str]) -> Vec<Op> {
    keys.iter().map(|key| Op::Put(put(key, ""))).collect()
}

fn del(key: &str, end: &str) -> Op {
    Op::DeleteRange(delete(key, end))
}

#[test]
fn empty_key_is_rejected() {
    assert_eq!(check_range(&range("", "x")), Err(KeyspaceError::EmptyKey));
    assert_eq!(check_delete_range(&delete("", "")), Err(KeyspaceError::EmptyKey));
    assert_eq!(
        check_put(&PutRequest { ignore_value: true, ..put("", "v") }),
        Err(KeyspaceError::EmptyKey)
    );
    assert_eq!(check_range(&range("a", "")), Ok(()));
}

#[test]
fn ignored_value_or_lease_must_be_unset() {
    let both = PutRequest { ignore_value: true, ignore_lease: true, lease: 1, ..put("a", "v") };
    assert_eq!(check_put(&both), Err(KeyspaceError::ValueProvided));
    assert_eq!(
        check_put(&PutRequest { value: bytes(""), ..both }),
        Err(KeyspaceError::LeaseProvided)
    );
}

#[test]
fn txn_op_limit_is_shared_across_nesting_levels() {
    let ranges = |count| (0..count).map(|_| Op::Range(range("a", ""))).collect::<Vec<_>>();
    let compares =
        |count| vec![compare("a", CompareFieldAndValue::Version(0), CompareOperator::Equal); count];
    assert_eq!(txn_error(&txn(compares(128), ranges(128), ranges(128))), None);
    for request in [
        txn(compares(129), vec![], vec![]),
        success_txn(ranges(129)),
        txn(vec![], vec![], ranges(129)),
    ] {
        assert_eq!(txn_error(&request), Some(KeyspaceError::TooManyOps));
    }
    // The nested transaction counts as one operation, which leaves 127 for its contents.
    assert_eq!(txn_error(&success_txn(vec![Op::Txn(success_txn(ranges(127)))])), None);
    assert_eq!(
        txn_error(&success_txn(vec![Op::Txn(success_txn(ranges(128)))])),
        Some(KeyspaceError::TooManyOps)
    );
    assert_eq!(
        txn_error(&success_txn(vec![
            Op::Txn(success_txn(ranges(100))),
            Op::Txn(success_txn(ranges(100)))
        ])),
        None
    );
}

#[test]
fn first_error_is_reported() {
    let no_key = compare("", CompareFieldAndValue::Version(0), CompareOperator::Equal);
    let too_many = success_txn(vec![Op::Empty; 129]);
    assert_eq!(
        txn_error(&too_many),
        Some(KeyspaceError::TooManyOps),
        "the op count is checked first"
    );
    assert_eq!(
        txn_error(&txn(vec![no_key], vec![Op::Empty], vec![])),
        Some(KeyspaceError::EmptyKey)
    );
    assert_eq!(
        txn_error(&txn(vec![], vec![Op::Empty], puts(&[""]))),
        Some(KeyspaceError::KeyNotFound)
    );
    let duplicate_and_empty_key = txn(vec![], puts(&["a", "a"]), puts(&[""]));
    assert_eq!(
        txn_error(&duplicate_and_empty_key),
        Some(KeyspaceError::EmptyKey),
        "ops are validated before the duplicate check"
    );
}

#[test]
fn duplicate_key_is_rejected() {
    let duplicate = Some(KeyspaceError::DuplicateKey);
    assert_eq!(txn_error(&success_txn(puts(&["a", "b"]))), None);
    assert_eq!(txn_error(&success_txn(puts(&["a", "b", "a"]))), duplicate);
    assert_eq!(
        txn_error(&txn(vec![], puts(&["a"]), puts(&["a"]))),
        None,
        "only one branch executes"
    );
    for (key, end, expected) in [
        ("b", "", duplicate.clone()),
        ("a", "c", duplicate.clone()),
        ("b", "c", duplicate.clone()),
        ("a", "b", None),
        ("c", "", None),
        ("c", "a", None),
        // etcd's check does not treat this range end as open-ended.
        ("a", "\0", None),
    ] {
        let request = success_txn(vec![Op::Put(put("b", "")), del(key, end)]);
        assert_eq!(txn_error(&request), expected, "delete [{key:?}, {end:?})");
    }
    assert_eq!(
        txn_error(&success_txn(vec![del("a", "c"), del("b", "d"), del("b", "")])),
        None,
        "deletes may overlap"
    );
}

#[test]
fn put_after_open_ended_delete_is_rejected() {
    let duplicate = Some(KeyspaceError::DuplicateKey);
    let put_ignoring_value = |key| Op::Put(PutRequest { ignore_value: true, ..put(key, "") });
    let nested = |success, failure| Op::Txn(txn(vec![], success, failure));
    for (ops, expected) in [
        (vec![del("a", "\0"), put_ignoring_value("b")], duplicate.clone()),
        (vec![del("b", "\0"), put_ignoring_value("b")], duplicate.clone()),
        (vec![del("c", "\0"), del("b", "\0"), put_ignoring_value("b")], duplicate.clone()),
        (vec![del("c", "\0"), put_ignoring_value("b")], None),
        (vec![put_ignoring_value("b"), del("a", "\0")], None),
        (vec![del("a", "\0"), Op::Put(put("b", ""))], duplicate.clone()),
        (vec![del("a", "\0"), nested(vec![], vec![put_ignoring_value("b")])], duplicate.clone()),
        (vec![nested(vec![del("a", "\0")], vec![]), put_ignoring_value("b")], duplicate),
        (vec![nested(vec![del("a", "\0")], vec![put_ignoring_value("b")])], None),
    ] {
        assert_eq!(txn_error(&success_txn(ops.clone())), expected, "{ops:?}");
        assert_eq!(txn_error(&txn(vec![], vec![], ops.clone())), expected, "{ops:?}");
    }
}

#[test]
fn overlapping_deletes_cover_their_union() {
    let spans = [("m", "p"), ("a", "c"), ("o", "r"), ("c", "e"), ("b", "d"), ("x", "y")];
    for key in ["a", "b", "c", "d", "e", "l", "m", "o", "q", "r", "w", "x", "y"] {
        let mut ops: Vec<_> = spans.iter().map(|(first, end)| del(first, end)).collect();
        ops.push(Op::Put(put(key, "")));
        let covered = spans.iter().any(|&(first, end)| first <= key && key < end);
        assert_eq!(txn_error(&success_txn(ops)).is_some(), covered, "{key}");
    }
}

#[test]
fn duplicate_key_is_rejected_across_nested_txns() {
    let duplicate = Some(KeyspaceError::DuplicateKey);
    let nested = |success, failure| Op::Txn(txn(vec![], success, failure));
    let put_in = |key| nested(puts(&[key]), vec![]);
    let del_in = |key| nested(vec![del(key, "")], vec![]);
    let outer = |ops: Vec<Op>| txn_error(&success_txn(ops));
    assert_eq!(
        outer(vec![nested(puts(&["a"]), puts(&["a"]))]),
        None,
        "two branches of one nested txn"
    );
    assert_eq!(outer(vec![put_in("a"), put_in("a")]), duplicate);
    assert_eq!(outer(vec![put_in("a"), Op::Put(put("a", ""))]), duplicate);
    assert_eq!(outer(vec![nested(vec![], puts(&["a"])), put_in("a")]), duplicate);
    assert_eq!(outer(vec![put_in("a"), del("a", "b")]), duplicate);
    assert_eq!(outer(vec![del_in("a"), put_in("a")]), duplicate);
    assert_eq!(outer(vec![Op::Put(put("a", "")), del_in("a")]), duplicate);
    assert_eq!(
        outer(vec![put_in("a"), del_in("a")]),
        None,
        "etcd checks a put before the deletes of later nested txns"
    );
    assert_eq!(
        outer(vec![Op::Txn(success_txn(vec![put_in("a")])), put_in("a")]),
        duplicate,
        "nested two levels deep"
    );
}

#[test]
fn large_txn_is_validated_quickly() {
    // Four nesting levels within the limit of 128: roughly 200,000 operations, as many as fit the
    // request size limit.
    fn level(depth: usize, number: &mut usize) -> TxnRequest {
        let mut ops = |count: usize| -> Vec<Op> {
            (0..count)
                .map(|_| {
                    *number += 1;
                    let key = format!("{:08}", number);
                    match depth {
                        0 if number.is_multiple_of(2) => Op::Put(put(&format!("x{key}"), "")),
                        0 => del(&key, &format!("{key}~")),
                        _ => Op::Txn(level(depth - 1, number)),
                    }
                })
                .collect()
        };
        success_txn(ops(24))
    }
    assert_eq!(txn_error(&level(3, &mut 0)), None);
}
