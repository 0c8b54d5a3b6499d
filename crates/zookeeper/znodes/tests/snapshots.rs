//! Tests of point-in-time, fuzzy and corrupt snapshots.

use crate::support::{
    Leader, SESSION, create, create_as, delete, entry, ephemeral, open_acl, sequential, set,
    set_acl, snapshot,
};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::{Position, StateMachine};
use znodes::{CreateMode, ErrorCode, Permissions, QueryOp, Settings, Tree, Txn, WriteOp};

fn restore(chunks: Vec<Bytes>) -> Result<Tree, consensus::RestoreError> {
    Tree::restore_with(
        Settings { extended_types: true, ..Settings::default() },
        &mut chunks.into_iter(),
    )
}

fn leader() -> Leader {
    Leader::new(Settings { extended_types: true, ..Settings::default() })
}

/// Builds a tree with every type of node.
fn populated_leader() -> Leader {
    let mut leader = leader();
    leader.create_session(7);
    for path in ["/a", "/a/b", "/a/b/c", "/d"] {
        leader.execute(create(path, path)).unwrap();
    }
    leader.execute(ephemeral("/e")).unwrap();
    leader.execute_as(7, &[], ephemeral("/a/e")).unwrap();
    leader.execute(create_as("/c", "", CreateMode::Container)).unwrap();
    leader.execute(create_as("/t", "", CreateMode::Ttl { ttl: 5, sequential: false })).unwrap();
    leader.execute(sequential("/a/s")).unwrap();
    leader.execute(set("/d", "again", -1)).unwrap();
    leader.execute(set_acl("/d", vec![entry(Permissions::READ, "world", "anyone")], -1)).unwrap();
    leader.execute(delete("/a/b/c", -1)).unwrap();
    leader
}

fn assert_same(one: &Tree, other: &Tree) {
    assert_eq!(one.digest(), other.digest());
    assert_eq!(one.applied(), other.applied());
    assert_eq!(one.sessions(), other.sessions());
    assert_eq!(one.ephemerals(), other.ephemerals());
    assert_eq!(one.approximate_data_size(), other.approximate_data_size());
    assert_eq!(
        (one.container_count(), one.ttl_count()),
        (other.container_count(), other.ttl_count())
    );
    let sorted = |tree: &Tree| {
        let mut paths = tree.paths("/");
        paths.sort();
        paths
    };
    assert_eq!(sorted(one), sorted(other));
    for path in one.paths("/") {
        assert_eq!(one.stat(&path), other.stat(&path), "{path}");
        let ids = vec![crate::support::id("super", "")];
        for op in [QueryOp::GetData { path: path.clone() }, QueryOp::GetAcl { path: path.clone() }]
        {
            let query = znodes::Query { session: 0, ids: ids.clone(), op };
            assert_eq!(one.read(query.clone()), other.read(query), "{path}");
        }
    }
}

#[test]
fn snapshot_round_trips_for_any_chunk_size() {
    let mut leader = populated_leader();
    for budget in [1, 7, 100, 1 << 20] {
        let chunks = snapshot(&mut leader.tree, budget);
        assert_same(&restore(chunks).unwrap(), &leader.tree);
    }
    // Chunk boundaries do not matter.
    let encoded: Vec<u8> = snapshot(&mut leader.tree, 100).concat();
    let small_chunks = encoded.chunks(3).map(Bytes::copy_from_slice).collect();
    assert_same(&restore(small_chunks).unwrap(), &leader.tree);
    assert_eq!(restore(vec![encoded.into()]).unwrap().digest_mismatches(), (0, None));
}

/// Replays the transactions after the start of the snapshot.
fn replay(tree: &mut Tree, log: &[Txn]) {
    let from = tree.applied();
    for txn in log.iter().filter(|txn| txn.header.position > from) {
        let _outcome = tree.apply(txn.header.position, txn.clone(), &mut Vec::new());
    }
}

#[test]
fn fuzzy_snapshot_converges_after_replay() {
    // The writes for each step of the traversal. They cover every kind of change, on both visited
    // and unvisited nodes.
    let changes: Vec<Vec<WriteOp>> = vec![
        vec![delete("/e", -1), create("/e", "not ephemeral any more")],
        vec![set_acl("/d", open_acl(), -1), set("/d", "x", -1)],
        vec![set_acl("/d", vec![entry(Permissions::ALL, "ip", "10.0.0.1")], -1)],
        vec![create("/a/b/new", ""), create("/a/b/new/below", "")],
        vec![WriteOp::Multi(vec![create("/m", ""), delete("/m", -1), create("/m", "2")])],
        vec![delete("/a/s0000000002", -1), sequential("/a/s")],
        vec![WriteOp::CloseSession],
    ];
    for budget in [1, 60, 200, 400] {
        for offset in 0..changes.len() {
            let mut leader = populated_leader();
            let mut cursor = leader.tree.begin_snapshot();
            let snapshot_start = leader.tree.applied();
            let mut chunks = Vec::new();
            let mut remaining = changes.iter().cycle().skip(offset).take(changes.len());
            let super_user = [crate::support::id("super", "")];
            while let Some(chunk) = leader.tree.snapshot_chunk(&mut cursor, budget) {
                chunks.push(chunk);
                for op in remaining.next().into_iter().flatten() {
                    let session = if matches!(op, WriteOp::CloseSession) { 7 } else { SESSION };
                    let _outcome = leader.execute_as(session, &super_user, op.clone());
                }
                cursor.make_fuzzy(&leader.tree);
            }
            leader.tree.end_snapshot(cursor);
            let mut restored = restore(chunks).unwrap();
            assert_eq!(restored.applied(), snapshot_start);
            replay(&mut restored, &leader.log);
            assert_same(&restored, &leader.tree);
            assert_eq!(restored.digest_mismatches(), (0, None), "budget {budget}, offset {offset}");
        }
    }
}

#[test]
fn snapshot_of_fuzzy_tree_has_no_digest_mismatch() {
    let mut leader = populated_leader();
    let mut cursor = leader.tree.begin_snapshot();
    for data in ["1", "2"] {
        leader.execute(set("/a", data, -1)).unwrap();
    }
    leader.execute(set("/a/b", "3", -1)).unwrap();
    cursor.make_fuzzy(&leader.tree);
    let mut fuzzy = restore(core::iter::from_fn(|| cursor.next_chunk(100)).collect()).unwrap();
    let mut restored = restore(snapshot(&mut fuzzy, 100)).unwrap();
    replay(&mut restored, &leader.log);
    assert_same(&restored, &leader.tree);
    assert_eq!(restored.digest_mismatches(), (0, None));
}

#[test]
fn snapshots_can_overlap() {
    let mut leader = populated_leader();
    let mut one = leader.tree.begin_snapshot();
    let mut first = vec![leader.tree.snapshot_chunk(&mut one, 1).unwrap()];
    leader.execute(set_acl("/a", vec![entry(Permissions::ALL, "ip", "10.0.0.1")], -1)).unwrap();
    let mut two = leader.tree.begin_snapshot();
    leader
        .execute_as(SESSION, &[crate::support::id("super", "")], set_acl("/a", open_acl(), -1))
        .unwrap();
    leader.execute(delete("/e", -1)).unwrap();
    first.extend(core::iter::from_fn(|| leader.tree.snapshot_chunk(&mut one, 50)));
    leader.tree.end_snapshot(one);
    let second = core::iter::from_fn(|| leader.tree.snapshot_chunk(&mut two, 50)).collect();
    leader.tree.end_snapshot(two);
    for chunks in [first, second] {
        let mut restored = restore(chunks).unwrap();
        replay(&mut restored, &leader.log);
        assert_same(&restored, &leader.tree);
    }
}

#[test]
fn full_log_replay_is_idempotent() {
    let mut leader = populated_leader();
    let chunks = snapshot(&mut leader.tree, 1_000);
    // Simulate a fuzzy Java snapshot that started before the first transaction.
    let mut encoded = chunks.concat();
    encoded[..8].copy_from_slice(&0_u64.to_be_bytes());
    let mut restored = restore(vec![encoded.into()]).unwrap();
    assert_eq!(restored.applied(), Position::ZERO);
    replay(&mut restored, &leader.log);
    assert_same(&restored, &leader.tree);
    assert_eq!(restored.digest_mismatches(), (0, None));
}

#[test]
fn snapshot_without_digest_restores() {
    let mut leader = populated_leader();
    let encoded = snapshot(&mut leader.tree, 1_000).concat();
    let body = Bytes::from(encoded).slice(..).split_off(0);
    let body = body.slice(..body.len() - 20);
    assert_same(&restore(vec![body]).unwrap(), &leader.tree);
    let mut plain = Leader::new(Settings { digest: false, ..Settings::default() });
    plain.execute(create("/a", "")).unwrap();
    assert_eq!((plain.tree.digest(), plain.tree.tree_digest()), (0, None));
    assert!(plain.log.iter().all(|txn| txn.digest.is_none()));
    let chunks = snapshot(&mut plain.tree, 1_000);
    let restored = restore(chunks).unwrap();
    assert_eq!(restored.stat("/a"), plain.tree.stat("/a"));
}

/// A snapshot on the wire has no digest, so the tree cannot be verified until the accompanying
/// transactions are applied.
#[test]
fn reset_clears_mismatches_from_fuzzy_replay() {
    let mut leader = populated_leader();
    let mut cursor = leader.tree.begin_snapshot();
    let mut chunks = Vec::new();
    while let Some(chunk) = leader.tree.snapshot_chunk(&mut cursor, 60) {
        chunks.push(chunk);
        leader.execute(set("/a", "once more", -1)).unwrap();
        leader.execute(set("/a/s0000000002", "once more", -1)).unwrap();
        cursor.make_fuzzy(&leader.tree);
    }
    leader.tree.end_snapshot(cursor);
    let encoded = Bytes::from(chunks.concat());
    let mut restored = restore(vec![encoded.slice(..encoded.len() - 20)]).unwrap();
    replay(&mut restored, &leader.log);
    assert_ne!(restored.digest_mismatches().0, 0, "the tree is inconsistent during replay");
    restored.reset_digest_check();
    assert_same(&restored, &leader.tree);
    assert_eq!((restored.digest_mismatches(), restored.digest_log().count()), ((0, None), 0));
    leader.execute(set("/a/s0000000002", "and again", -1)).unwrap();
    replay(&mut restored, &leader.log);
    assert_eq!(restored.digest_mismatches(), (0, None));
}

#[test]
fn initial_snapshot_matches_java() {
    let mut tree = Tree::new(Settings::default());
    let encoded = snapshot(&mut tree, 1_000).concat();
    // Java's snapshot.0 also has a 16-byte header, and 47 bytes of seals and the last zxid.
    assert_eq!(encoded.len() - 8, 478 - 16 - 47);
    assert_eq!(encoded[encoded.len() - 20..], [&[0; 8][..], &[0, 0, 0, 2], &[0; 8]].concat());
    let restored = restore(vec![encoded.into()]).unwrap();
    assert_eq!((restored.digest(), restored.digest_mismatches()), (1_371_985_504, (0, None)));
}

#[test]
fn digest_mismatch_is_counted() {
    let mut leader = populated_leader();
    let mut encoded = snapshot(&mut leader.tree, 1_000).concat();
    *encoded.last_mut().unwrap() ^= 1;
    let restored = restore(vec![encoded.into()]).unwrap();
    assert_eq!(restored.digest_mismatches(), (1, Some(leader.tree.applied())));
}

#[test]
fn truncated_snapshot_is_rejected_with_offset() {
    let mut leader = populated_leader();
    let encoded = Bytes::from(snapshot(&mut leader.tree, 1_000).concat());
    for len in (0..encoded.len()).filter(|&len| len != encoded.len() - 20) {
        let error = restore(vec![encoded.slice(..len)]).unwrap_err();
        assert!(error.offset <= len as u64, "{error}");
    }
    let longer = [&encoded[..], b"x"].concat();
    assert_eq!(restore(vec![longer.into()]).unwrap_err().offset, encoded.len() as u64);
}

#[test]
fn corruption_never_panics() {
    let mut leader = populated_leader();
    let encoded = snapshot(&mut leader.tree, 1_000).concat();
    for offset in 0..encoded.len() {
        for flip in [0x01, 0x80, 0xff] {
            let mut corrupt = encoded.clone();
            corrupt[offset] ^= flip;
            if let Ok(mut tree) = restore(vec![corrupt.into()]) {
                // Field values may be wrong, which the digest detects, but the structure must be
                // valid.
                let reencoded = snapshot(&mut tree, 1_000);
                assert!(restore(reencoded).is_ok());
            }
        }
    }
}

#[test]
fn forged_count_is_rejected_without_allocating() {
    for count in [i32::MAX, -2] {
        let mut forged = BytesMut::new();
        forged.put_i64(5);
        forged.put_i32(0);
        forged.put_i32(0);
        forged.put_i32(0);
        forged.put_i32(count);
        assert!(restore(vec![forged.freeze()]).is_err());
        let mut forged = BytesMut::new();
        forged.put_i64(5);
        forged.put_i32(count);
        assert!(restore(vec![forged.freeze()]).is_err());
    }
}

fn string(out: &mut BytesMut, text: &str) {
    out.put_i32(text.len() as i32);
    out.put_slice(text.as_bytes());
}

#[test]
fn missing_acl_denies_access_until_set() {
    let mut body = BytesMut::new();
    body.put_i64(Position::new(1, 1).zxid() as i64);
    body.put_i32(0);
    body.put_i32(0);
    for (path, acl) in [("", -1), ("/a", 3)] {
        string(&mut body, path);
        body.put_i32(0);
        body.put_i64(acl);
        body.put_slice(&[0; 60]);
    }
    string(&mut body, "/");
    let mut leader = Leader::with(restore(vec![body.freeze()]).unwrap());
    assert_eq!(leader.read(QueryOp::GetData { path: "/a".into() }), Err(ErrorCode::NoAuth));
    leader.create_session(SESSION);
    leader
        .execute_as(SESSION, &[crate::support::id("super", "")], set_acl("/a", open_acl(), -1))
        .unwrap();
    assert!(leader.read(QueryOp::GetData { path: "/a".into() }).is_ok());
    assert_same(&leader.reloaded(), &leader.tree);
}

#[test]
fn create_before_3_3_increments_parent_cversion() {
    let mut leader = leader();
    let request = leader.request(SESSION, &[], create("/a", ""));
    let mut txn = leader.prepare(crate::support::ME, request);
    if let znodes::Change::Create { parent_cversion, .. } = &mut txn.change {
        *parent_cversion = -1;
    }
    leader.apply(txn).unwrap();
    assert_eq!(leader.tree.digest_mismatches(), (0, None));
}

#[test]
fn new_leader_deletes_orphaned_ephemerals() {
    let mut leader = populated_leader();
    let mut encoded = snapshot(&mut leader.tree, 1_000).concat();
    // Change the id of the second session, orphaning its ephemeral node.
    assert_eq!(encoded[8..12], 2_i32.to_be_bytes());
    encoded[24..32].copy_from_slice(&9_i64.to_be_bytes());
    let mut leader = Leader::with(restore(vec![encoded.into()]).unwrap());
    leader.advance_clock(3_000);
    assert_eq!(leader.run_timers().len(), 1);
    assert_eq!(leader.tree.ephemerals().keys().collect::<Vec<_>>(), [&7]);
}
