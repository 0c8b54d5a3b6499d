//! Checks that no transaction exceeds the size that every server can read.

use crate::support::{
    Leader, ME, SESSION, create, create_as, delete, entry, ephemeral, id, set, set_acl,
};
use znodes::{Change, CreateMode, ErrorCode, Id, Permissions, Settings, Txn, TxnOpCode, WriteOp};

const LIMIT: usize = 2_097_150;
const TOO_LONG: ErrorCode = ErrorCode::MarshallingError;

fn leader() -> Leader {
    Leader::new(Settings::default())
}

/// Encoded size of the header, record and digest.
fn length(txn: &Txn) -> usize {
    32 + txn.change.encoded_size() + 12
}

fn assert_consistent(leader: &Leader, nodes: usize) {
    assert_eq!(leader.tree.node_count(), nodes);
    assert_eq!(
        leader.tree.digest_mismatches(),
        (0, None),
        "a rejected request left pending changes"
    );
}

/// Returns a 900,000-byte path.
fn long_path(number: usize) -> String {
    format!("/{number}{}", "n".repeat(899_998))
}

#[test]
fn ephemerals_are_limited_by_close_session_size() {
    let mut leader = leader();
    leader.execute(ephemeral(&long_path(1))).unwrap();
    leader.execute(ephemeral(&long_path(2))).unwrap();
    assert_eq!(leader.execute(ephemeral(&long_path(3))), Err(TOO_LONG));
    assert_eq!(
        leader.execute(create_as(&long_path(3), "", CreateMode::Ephemeral { sequential: true })),
        Err(TOO_LONG)
    );
    leader.execute(create(&long_path(3), "")).unwrap();
    // The limit is per session, and deleting a node frees capacity.
    leader.create_session(0x200);
    leader.execute_as(0x200, &[], ephemeral(&long_path(4))).unwrap();
    leader.execute(delete(&long_path(1), -1)).unwrap();
    leader.execute(ephemeral(&long_path(5))).unwrap();
    let request = leader.request(SESSION, &[], WriteOp::CloseSession);
    let close = leader.prepare(ME, request);
    assert!(matches!(&close.change, Change::CloseSession { paths } if paths.len() == 2));
    assert!(length(&close) <= LIMIT);
    leader.apply(close).unwrap();
    assert_eq!(leader.tree.ephemerals().keys().collect::<Vec<_>>(), [&0x200]);
    assert_consistent(&leader, 5 + 2);
}

#[test]
fn pending_ephemerals_count_toward_limit() {
    let mut leader = leader();
    let mut txns = Vec::new();
    for number in 1..=3 {
        let request = leader.request(SESSION, &[], ephemeral(&long_path(number)));
        txns.push(leader.prepare(ME, request));
    }
    assert_eq!(txns[2].change, Change::Error { code: TOO_LONG.number() });
    // A multi cannot bypass the limit, and is rolled back completely.
    let request = leader.request(
        SESSION,
        &[],
        WriteOp::Multi(vec![create("/a", ""), ephemeral(&long_path(4))]),
    );
    txns.push(leader.prepare(ME, request));
    for txn in txns {
        let _result = leader.apply(txn);
    }
    assert_consistent(&leader, 5 + 2);
}

#[test]
fn limit_applies_to_many_short_ephemerals() {
    let mut leader = Leader::new(Settings { txn_bytes_max: 2_000, ..Settings::default() });
    let mut created_count = 0;
    while leader.execute(ephemeral(&format!("/e{created_count:098}"))).is_ok() {
        created_count += 1;
    }
    assert_eq!(created_count, (2_000 - 48) / 104);
    let mut restored = Leader::with(leader.reloaded());
    assert_eq!(
        restored.execute(ephemeral(&format!("/e{created_count:098}"))),
        Err(TOO_LONG),
        "the limit also applies on a new leader"
    );
}

#[test]
fn auth_expansion_stops_at_size_limit() {
    let ids: Vec<Id> =
        (0..60).map(|user| id("digest", &format!("user{user}:{}", "x".repeat(200)))).collect();
    let acl = |entries: i32| {
        (0..entries)
            .map(|permissions| entry(Permissions(permissions), "auth", ""))
            .collect::<Vec<_>>()
    };
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    leader.execute_as(SESSION, &ids, set_acl("/a", acl(31), -1)).unwrap();
    // An expansion that reached the last entry would fail with InvalidAcl.
    let too_long = [acl(1_000), vec![entry(Permissions::ALL, "unknown", "")]].concat();
    assert_eq!(leader.execute_as(SESSION, &ids, set_acl("/a", too_long, -1)), Err(TOO_LONG));
    assert_consistent(&leader, 5 + 1);
}

#[test]
fn oversized_multi_is_rejected() {
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    let data = "d".repeat(300_000);
    let sets = |first: i32, count: i32| {
        WriteOp::Multi((first..first + count).map(|version| set("/a", &data, version)).collect())
    };
    leader.execute(sets(0, 6)).unwrap();
    let before = leader.stat("/a");
    assert_eq!(leader.execute(sets(6, 7)), Err(TOO_LONG));
    assert_eq!(leader.log.last().map(|txn| txn.header.kind), Some(TxnOpCode::ERROR));
    assert_eq!(leader.stat("/a"), before);
    leader.execute(sets(6, 6)).unwrap();
    assert_consistent(&leader, 5 + 1);
}

#[test]
fn maximum_size_request_is_accepted() {
    let mut leader = leader();
    let data = "d".repeat(1_048_500);
    leader.execute(create("/a", &data)).unwrap();
    leader.execute(set("/a", &data, -1)).unwrap();
    assert!(length(leader.log.last().unwrap()) < LIMIT);
}

#[test]
fn ephemerals_are_unlimited_if_closing_a_session_does_not_list_them() {
    let mut leader = Leader::new(Settings {
        txn_bytes_max: 2_000,
        close_session_txn: false,
        ..Settings::default()
    });
    (0..100)
        .for_each(|number| drop(leader.execute(ephemeral(&format!("/e{number:098}"))).unwrap()));
    leader.execute(WriteOp::CloseSession).unwrap();
    assert_consistent(&leader, 5);
}
