//! Compares HashKV with etcd 3.5.16's responses after the same commands (`/members/hashkv` on its
//! peer port).

use crate::kit::{Machine, delete, put, txn};
use consensus::StateMachine;
use keyspace::{
    Command, HashKv, KeyspaceError, KeyspaceResponse, KeyspaceResult, Op, PutRequest, Query,
};

fn hash(machine: &Machine, revision: i64) -> Result<HashKv, KeyspaceError> {
    match machine.keyspace.read(Query::HashKv { revision })? {
        KeyspaceResponse::HashKv(hash) => Ok(hash),
        other => panic!("{other:?}"),
    }
}

/// Returns (current revision, hash, compact revision).
fn hash_summary(machine: &Machine, revision: i64) -> (i64, u32, i64) {
    let hash = hash(machine, revision).unwrap();
    (hash.revision, hash.hash, hash.compact_revision)
}

fn revoke(machine: &mut Machine, id: i64) -> KeyspaceResult {
    machine.apply(Command::LeaseRevoke { id })
}

#[test]
fn hash_matches_etcd() {
    let leased = |key, value| PutRequest { lease: 7, ..put(key, value) };
    let mut machine = Machine::default();
    assert_eq!(hash_summary(&machine, 0), (1, 1_084_519_789, -1));
    machine.grant(7, 60).unwrap();
    machine.put(put("a", "1")).unwrap();
    machine.put(leased("b", "2")).unwrap();
    machine.put(put("a", "3")).unwrap();
    machine.delete(delete("a", ""));
    machine
        .txn(txn(vec![], vec![Op::Put(leased("c", "4")), Op::Put(put("d", ""))], vec![]))
        .unwrap();
    assert_eq!(hash_summary(&machine, 0), (6, 1_043_219_220, -1));
    assert_eq!(hash_summary(&machine, 4), (6, 2_719_140_733, -1));

    machine.compact(5).unwrap();
    assert_eq!(hash_summary(&machine, 0), (6, 2_432_639_649, 5));
    revoke(&mut machine, 7).unwrap();
    assert_eq!(hash_summary(&machine, 0), (7, 2_512_937_193, 5));
    assert_eq!(hash_summary(&machine, 6), (7, 2_432_639_649, 5));
    // When no keys remain, versions are not filtered against the set that compaction kept.
    machine.delete(delete("\0", "\0"));
    assert_eq!(hash_summary(&machine, 0), (8, 3_805_806_486, 5));
}

#[test]
fn only_readable_revisions_can_be_hashed() {
    let mut machine = Machine::default();
    machine.put(put("a", "")).unwrap();
    machine.put(put("a", "")).unwrap();
    machine.compact(3).unwrap();
    assert_eq!(hash(&machine, 2), Err(KeyspaceError::Compacted));
    assert_eq!(hash(&machine, 4), Err(KeyspaceError::FutureRevision));
    assert_eq!(hash(&machine, 3).unwrap().hash_revision, 3);
}

/// Computes the `/members/hashkv` response with a step size of one.
fn peer_hash(machine: &mut Machine, revision: i64) -> (i64, u32, i64) {
    let mut hashing = machine.keyspace.begin_hash(revision).unwrap();
    let hash = loop {
        if let Ok(Some(hash)) = machine.keyspace.read_view().hash_step(&mut hashing, 1) {
            break hash;
        }
    };
    machine.keyspace.end_hash(hashing);
    (hash.revision, hash.hash, hash.compact_revision)
}

fn compact(machine: &mut Machine, revision: i64) {
    machine.compact(revision).unwrap();
    while machine.keyspace.sweep(1) {}
}

#[test]
fn compaction_hash_uses_previous_compact_revision_and_is_cached() {
    const LEASE: i64 = 0x7089_a201_5dce_f505;
    let leased = |key, value| PutRequest { lease: LEASE, ..put(key, value) };
    let mut machine = Machine::default();
    machine.grant(LEASE, 600).unwrap();
    machine.put(put("a", "1")).unwrap();
    machine.put(leased("b", "2")).unwrap();
    machine.put(put("a", "3")).unwrap();
    machine.delete(delete("a", ""));
    machine
        .txn(txn(vec![], vec![Op::Put(leased("c", "4")), Op::Put(put("d", ""))], vec![]))
        .unwrap();
    assert_eq!(peer_hash(&mut machine, 5), (6, 2_860_450_222, -1));
    compact(&mut machine, 5);
    assert_eq!(peer_hash(&mut machine, 0), (6, 1_192_213_516, 5));
    assert_eq!(peer_hash(&mut machine, 5), (6, 2_860_450_222, -1));
    assert_eq!(peer_hash(&mut machine, 6), (6, 1_192_213_516, 5));

    revoke(&mut machine, LEASE).unwrap();
    machine.delete(delete("\0", "\0"));
    assert_eq!(peer_hash(&mut machine, 8), (8, 3_362_147_146, 5));
    // Two keys have only tombstones left, and this hash includes them.
    compact(&mut machine, 8);
    assert_eq!(peer_hash(&mut machine, 0), (8, 1_084_519_789, 8));
    assert_eq!(peer_hash(&mut machine, 8), (8, 4_276_597_309, 5));
    machine.put(put("x", "1")).unwrap();
    machine.put(put("x", "2")).unwrap();
    compact(&mut machine, 10);
    assert_eq!(peer_hash(&mut machine, 0), (10, 4_185_674_307, 10));
    assert_eq!(peer_hash(&mut machine, 10), (10, 2_424_645_960, 8));
    assert_eq!(
        peer_hash(&mut machine, 5),
        (10, 2_860_450_222, -1),
        "the cache also serves compacted revisions"
    );
    assert_eq!(machine.keyspace.begin_hash(9).unwrap_err(), KeyspaceError::Compacted);

    // Ten hashes are cached. Revision 8 left only tombstones, so its hash is excluded from
    // comparison.
    for revision in 11..=18 {
        machine.put(put("x", "")).unwrap();
        compact(&mut machine, revision);
    }
    assert_eq!(machine.keyspace.begin_hash(5).unwrap_err(), KeyspaceError::Compacted);
    let Ok(KeyspaceResponse::CompactionHashes(cached)) =
        machine.keyspace.read(Query::CompactionHashes)
    else {
        panic!("expected compaction hashes")
    };
    assert_eq!(
        cached.iter().map(|hash| hash.hash_revision).collect::<Vec<_>>(),
        [10, 11, 12, 13, 14, 15, 16, 17, 18]
    );
}

#[test]
fn running_hash_is_isolated_from_later_writes() {
    let mut machine = Machine::default();
    for i in 0..20 {
        machine.put(put(&format!("{}", i % 5), &format!("{i}"))).unwrap();
    }
    let expected = peer_hash(&mut machine, 0);
    let mut hashing = machine.keyspace.begin_hash(0).unwrap();
    assert_eq!(machine.keyspace.read_view().hash_step(&mut hashing, 3), Ok(None));
    machine.put(put("0", "later")).unwrap();
    machine.delete(delete("1", "4"));
    machine.compact(23).unwrap();
    while machine.keyspace.sweep(10) && !machine.keyspace.is_sweep_blocked() {}
    assert!(machine.keyspace.is_sweep_blocked(), "a running hash holds back the sweep");
    let hash = machine.keyspace.read_view().hash_step(&mut hashing, 1000).unwrap().unwrap();
    assert_eq!((hash.revision, hash.hash, hash.compact_revision), expected);
    machine.keyspace.end_hash(hashing);
    assert!(!machine.keyspace.is_sweep_blocked());
    while machine.keyspace.sweep(10) {}
}

#[test]
fn compaction_leaving_only_a_tombstone_is_not_compared() {
    let compactions =
        |machine: &Machine| match machine.keyspace.read(Query::CompactionHashes).unwrap() {
            KeyspaceResponse::CompactionHashes(hashes) => {
                hashes.iter().map(|hash| hash.hash_revision).collect::<Vec<i64>>()
            }
            other => panic!("{other:?}"),
        };
    let mut machine = Machine::default();
    machine.put(put("a", "")).unwrap();
    compact(&mut machine, 2);
    machine.delete(delete("a", ""));
    // A lagging member hashes before applying the compaction at 3, an up-to-date one after. etcd's
    // two hashing rules disagree here.
    let before = peer_hash(&mut machine, 3);
    compact(&mut machine, 3);
    let after = peer_hash(&mut machine, 3);
    assert_eq!((before.0, before.2), (after.0, after.2));
    assert_ne!(before.1, after.1);
    assert_eq!(compactions(&machine), [2]);
    machine.put(put("a", "")).unwrap();
    machine.put(put("b", "")).unwrap();
    machine.delete(delete("b", ""));
    compact(&mut machine, 6);
    assert_eq!(compactions(&machine), [2, 6], "another key remains");
}
