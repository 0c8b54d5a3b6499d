//! Leases: key attachment and revocation.

use crate::kit::{Machine, all, bytes, delete, put, range, txn};
use consensus::StateMachine;
use keyspace::{
    Command, KeyspaceError, KeyspaceResponse, LeaseCheckpoint, Op, PutRequest, Query, RangeRequest,
};

fn leased(key: &str, lease: i64) -> PutRequest {
    PutRequest { lease, ..put(key, "") }
}

fn keys_of(machine: &Machine, id: i64) -> Option<Vec<String>> {
    match machine.keyspace.read(Query::Lease { id, keys: true }).unwrap() {
        KeyspaceResponse::Lease { lease, .. } => lease.map(|lease| {
            lease.keys.iter().map(|key| String::from_utf8(key.to_vec()).unwrap()).collect()
        }),
        other => panic!("{other:?}"),
    }
}

fn revoke(machine: &mut Machine, id: i64) -> Result<i64, KeyspaceError> {
    match machine.apply(Command::LeaseRevoke { id })? {
        KeyspaceResponse::LeaseRevoke { revision } => Ok(revision),
        other => panic!("{other:?}"),
    }
}

#[test]
fn grant_rejects_duplicate_id_and_bounds_ttl() {
    let mut machine = Machine::default();
    assert_eq!(machine.grant(7, 1), Ok(2), "raised to the minimum TTL");
    assert_eq!(machine.grant(7, 60), Err(KeyspaceError::LeaseExists));
    assert_eq!(machine.grant(8, 9_000_000_001), Err(KeyspaceError::LeaseTtlTooLarge));
    machine.keyspace.set_min_lease_ttl(10);
    assert_eq!(machine.grant(8, 1), Ok(10));
    assert_eq!(machine.keyspace.revision(), 1, "a grant does not bump the revision");
    match machine.keyspace.read(Query::Leases) {
        Ok(KeyspaceResponse::Leases { ids, .. }) => assert_eq!(ids, [7, 8]),
        other => panic!("{other:?}"),
    }
}

#[test]
fn put_with_unknown_lease_fails() {
    let mut machine = Machine::default();
    assert_eq!(machine.put(leased("a", 7)), Err(KeyspaceError::LeaseNotFound));
    assert_eq!(machine.keyspace.revision(), 1);
}

#[test]
fn put_moves_key_between_leases() {
    let mut machine = Machine::default();
    machine.grant(7, 60).unwrap();
    machine.grant(8, 60).unwrap();
    machine.put(leased("a", 7)).unwrap();
    machine.put(leased("b", 7)).unwrap();
    assert_eq!(keys_of(&machine, 7).unwrap(), ["a", "b"]);
    machine.put(leased("a", 8)).unwrap();
    machine.put(leased("b", 7)).unwrap();
    assert_eq!(
        (keys_of(&machine, 7).unwrap(), keys_of(&machine, 8).unwrap()),
        (vec!["b".into()], vec!["a".into()])
    );
    machine.put(put("a", "")).unwrap();
    machine.delete(delete("b", ""));
    assert_eq!((keys_of(&machine, 7).unwrap().len(), keys_of(&machine, 8).unwrap().len()), (0, 0));
}

#[test]
fn revoke_deletes_keys_in_one_revision() {
    let mut machine = Machine::default();
    machine.grant(7, 60).unwrap();
    for key in ["c", "a", "b"] {
        machine.put(leased(key, 7)).unwrap();
    }
    machine.put(put("d", "")).unwrap();
    assert_eq!(revoke(&mut machine, 7), Ok(6));
    assert_eq!(machine.keys(all()), "d");
    assert_eq!(machine.keys(RangeRequest { revision: 5, ..all() }), "a b c d");
    assert_eq!(revoke(&mut machine, 7), Err(KeyspaceError::LeaseNotFound));
    assert_eq!(keys_of(&machine, 7), None);
}

#[test]
fn revoking_empty_lease_keeps_revision() {
    let mut machine = Machine::default();
    machine.grant(7, 60).unwrap();
    assert_eq!(revoke(&mut machine, 7), Ok(1));
}

#[test]
fn reused_lease_id_inherits_no_keys() {
    let mut machine = Machine::default();
    machine.grant(7, 60).unwrap();
    machine.put(leased("a", 7)).unwrap();
    revoke(&mut machine, 7).unwrap();
    machine.grant(7, 60).unwrap();
    machine.put(put("a", "")).unwrap();
    assert_eq!(keys_of(&machine, 7).unwrap().len(), 0);
    assert_eq!(machine.range(range("a", "")).unwrap().kvs[0].lease, 0);
}

#[test]
fn transactions_attach_and_detach_in_order() {
    let mut machine = Machine::default();
    machine.grant(7, 60).unwrap();
    machine.put(leased("a", 7)).unwrap();
    let ops = vec![Op::DeleteRange(delete("a", "")), Op::Put(leased("b", 7))];
    machine.txn(txn(vec![], ops, vec![])).unwrap();
    assert_eq!(keys_of(&machine, 7).unwrap(), ["b"]);
}

#[test]
fn checkpoints_are_stored() {
    let mut machine = Machine::default();
    machine.grant(7, 60).unwrap();
    let checkpoint = |id| LeaseCheckpoint { id, remaining_ttl: 30 };
    let response = machine.apply(Command::LeaseCheckpoint(vec![checkpoint(7), checkpoint(8)]));
    assert_eq!(response, Ok(KeyspaceResponse::LeaseCheckpoint { revision: 1 }));
    match machine.keyspace.read(Query::Lease { id: 7, keys: false }) {
        Ok(KeyspaceResponse::Lease { lease: Some(lease), .. }) => {
            assert_eq!((lease.granted_ttl, lease.remaining_ttl), (60, 30))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn stored_key_does_not_retain_request_buffer() {
    let mut machine = Machine::default();
    let message = bytes(&"x".repeat(1000));
    let request =
        PutRequest { key: message.slice(..1), value: message.slice(1..2), ..PutRequest::default() };
    machine.put(request).unwrap();
    assert!(message.is_unique(), "the store still references the message");
}

#[test]
fn value_shares_entry_buffer_only_if_it_fills_most_of_it() {
    for (value_bytes, is_shared) in [(1_000, false), (4_000, false), (6_000, true)] {
        let mut machine = Machine::default();
        let entry = bytes(&"x".repeat(10_000));
        let put = PutRequest {
            key: entry.slice(..1),
            value: entry.slice(..value_bytes),
            ..PutRequest::default()
        };
        let mut command = Command::Put(put);
        command.unshare_minor_values(entry.len());
        let Command::Put(put) = command else { panic!("expected a put") };
        machine.put(put).unwrap();
        assert_eq!(!entry.is_unique(), is_shared, "{value_bytes} bytes");
    }
}
