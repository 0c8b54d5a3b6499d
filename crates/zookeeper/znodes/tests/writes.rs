//! Tests of writes and their errors.

use crate::support::{
    Leader, ME, SESSION, check, create, create_as, created, delete, entry, ephemeral, id, open_acl,
    sequential, set, set_acl,
};
use znodes::{
    Acl, Change, CreateMode, ErrorCode, Event, MultiOpResult, NodeEventKind, OpResponse,
    Permissions, QueryOp, Settings, Stat, Tree, TxnOpCode, WriteOp,
};

fn leader() -> Leader {
    Leader::new(Settings::default())
}

#[test]
fn second_reconfig_is_rejected_while_first_is_only_prepared() {
    let mut leader = Leader::new(Settings { skip_acl: true, ..Settings::default() });
    let reconfig = |leader: &mut Leader, version| {
        let config = bytes::Bytes::new();
        let synced = [ME].into();
        let change = |_: &_, _: &_, _| Ok("a list".to_owned());
        leader.tree.set_ensemble_state(Some(znodes::EnsembleState {
            config,
            version,
            is_changing: false,
            synced,
            voters_min: 1,
            change,
        }));
        leader
            .execute(WriteOp::Reconfig(znodes::Reconfig {
                joining: None,
                leaving: None,
                members: None,
                from_version: -1,
            }))
            .err()
    };
    let first = leader.next;
    assert_eq!(reconfig(&mut leader, consensus::Position::ZERO), None);
    assert_eq!(
        reconfig(&mut leader, consensus::Position::ZERO),
        Some(ErrorCode::ReconfigInProgress)
    );
    assert_eq!(reconfig(&mut leader, first), None);
}

#[test]
fn initial_tree_matches_java() {
    let tree = Tree::new(Settings::default());
    assert_eq!(tree.digest(), 1_371_985_504);
    assert_eq!(tree.node_count(), 5);
    assert_eq!(tree.approximate_data_size(), 44);
    assert_eq!(tree.paths("/").len(), 4);
    assert_eq!(tree.stat("/"), Some(Stat { cversion: -1, num_children: 1, ..Stat::default() }));
    assert_eq!(
        tree.stat("/zookeeper"),
        Some(Stat { cversion: -2, num_children: 2, ..Stat::default() })
    );
    assert_eq!(tree.stat("/zookeeper/config"), Some(Stat { aversion: -1, ..Stat::default() }));
}

#[test]
fn created_node_stat_matches_transaction() {
    let mut leader = leader();
    let response = leader.execute(create("/a", "data"));
    let zxid = 0x1_0000_0002;
    let time = 1_700_000_000_000;
    let stat = Stat {
        czxid: zxid,
        mzxid: zxid,
        pzxid: zxid,
        ctime: time,
        mtime: time,
        data_length: 4,
        ..Stat::default()
    };
    assert_eq!(response, Ok(OpResponse::Created { path: "/a".into(), stat }));
    assert_eq!(leader.stat("/a"), stat);
    let root = leader.stat("/");
    assert_eq!((root.cversion, root.pzxid, root.num_children), (0, zxid, 2));
}

#[test]
fn create_errors_follow_java_order() {
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    leader.execute(ephemeral("/e")).unwrap();
    let cases = [
        (create("/a", ""), ErrorCode::NodeExists),
        (create("/", ""), ErrorCode::NodeExists),
        (create("a", ""), ErrorCode::BadArguments),
        (create("x/y", ""), ErrorCode::NoNode),
        (create("/a/", ""), ErrorCode::BadArguments),
        (create("//b", ""), ErrorCode::BadArguments),
        (create("/a/../b", ""), ErrorCode::NoNode),
        (create("/b\0", ""), ErrorCode::BadArguments),
        (create("/x/y", ""), ErrorCode::NoNode),
        (create("/e/x", ""), ErrorCode::NoChildrenForEphemerals),
        (
            create_as("/t", "", CreateMode::Ttl { ttl: 5, sequential: false }),
            ErrorCode::Unimplemented,
        ),
        (
            WriteOp::Create {
                path: "/b".into(),
                data: None,
                acl: vec![],
                mode: CreateMode::Container,
                op: 19,
            },
            ErrorCode::InvalidAcl,
        ),
    ];
    for (op, error) in cases {
        assert_eq!(leader.execute(op.clone()), Err(error), "{op:?}");
    }
    assert_eq!(leader.tree.paths("/").len(), 6);
}

#[test]
fn sequence_number_is_parent_cversion() {
    let mut leader = leader();
    leader.execute(create("/q", "")).unwrap();
    assert_eq!(created(leader.execute(sequential("/q/n-"))), "/q/n-0000000000");
    assert_eq!(created(leader.execute(sequential("/q/n-"))), "/q/n-0000000001");
    leader.execute(delete("/q/n-0000000001", -1)).unwrap();
    assert_eq!(created(leader.execute(sequential("/q/n-"))), "/q/n-0000000002");
    assert_eq!(created(leader.execute(sequential("/q/"))), "/q/0000000003");
    // Four created, one deleted.
    assert_eq!((leader.stat("/q").cversion, leader.stat("/q").num_children), (5, 3));
}

#[test]
fn versions_guard_writes() {
    let mut leader = leader();
    leader.execute(create("/a", "0")).unwrap();
    assert_eq!(leader.execute(set("/a", "1", 1)), Err(ErrorCode::BadVersion));
    assert!(leader.execute(set("/a", "one", 0)).is_ok());
    assert!(leader.execute(set("/a", "two", -1)).is_ok());
    let stat = leader.stat("/a");
    assert_eq!((stat.version, stat.data_length, stat.mzxid), (2, 3, 0x1_0000_0005));
    assert_eq!(stat.czxid, 0x1_0000_0002);
    assert_eq!(leader.execute(delete("/a", 1)), Err(ErrorCode::BadVersion));
    assert_eq!(leader.execute(delete("/a", 2)), Ok(OpResponse::Deleted));
    assert_eq!(leader.execute(delete("/a", -1)), Err(ErrorCode::NoNode));
    assert_eq!(leader.execute(set("/a", "", -1)), Err(ErrorCode::NoNode));
}

/// ZOOKEEPER-4743.
#[test]
fn wrapped_version_still_guards_writes() {
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    let request = leader.request(SESSION, &[], set("/a", "", -1));
    let mut txn = leader.prepare(ME, request);
    txn.change = Change::SetData { path: "/a".into(), data: None, version: -2 };
    txn.digest = None;
    leader.apply(txn).unwrap();

    leader.execute(set("/a", "", -2)).unwrap();
    let version = leader.stat("/a").version;
    assert!(leader.execute(set("/a", "first", version)).is_ok());
    assert_eq!(leader.execute(set("/a", "second", version)), Err(ErrorCode::BadVersion));
}

#[test]
fn delete_errors_follow_java_order() {
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    leader.execute(create("/a/b", "")).unwrap();
    assert_eq!(leader.execute(delete("/a", -1)), Err(ErrorCode::NotEmpty));
    for special in ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config", "a"] {
        assert_eq!(leader.execute(delete(special, -1)), Err(ErrorCode::BadArguments), "{special}");
    }
    let pzxid = leader.stat("/a").pzxid;
    leader.execute(delete("/a/b", -1)).unwrap();
    let parent = leader.stat("/a");
    assert!(parent.pzxid > pzxid);
    // The client-visible cversion includes the deletion, although the stored one counts only
    // creations.
    assert_eq!((parent.cversion, parent.num_children), (2, 0));
}

#[test]
fn rejected_write_is_logged_without_digest() {
    let mut leader = leader();
    let request = leader.request(SESSION, &[], delete("/nowhere", -1));
    let txn = leader.prepare(ME, request);
    assert_eq!((txn.header.kind, txn.digest), (TxnOpCode::ERROR, None));
    assert_eq!(txn.change, Change::Error { code: -101 });
    assert_eq!(leader.apply(txn), Err(ErrorCode::NoNode));
    assert_eq!(
        leader.execute(WriteOp::Rejected { op: 1, error: ErrorCode::MarshallingError }),
        Err(ErrorCode::MarshallingError)
    );
    assert_eq!(leader.execute(check("/", -1)), Err(ErrorCode::Unimplemented));
}

#[test]
fn acl_checks_match_java() {
    let mut leader = leader();
    let bob = [id("ip", "10.0.0.1"), id("digest", "bob:x")];
    let acl = vec![entry(Permissions::ALL, "auth", "")];
    let op = WriteOp::Create {
        path: "/b".into(),
        data: None,
        acl,
        mode: CreateMode::Persistent { sequential: false },
        op: 1,
    };
    leader.execute_as(SESSION, &bob, op).unwrap();
    for op in [create("/b/c", ""), set("/b", "", -1), set_acl("/b", open_acl(), -1)] {
        assert_eq!(leader.execute(op.clone()), Err(ErrorCode::NoAuth), "{op:?}");
    }
    assert_eq!(leader.read(QueryOp::GetData { path: "/b".into() }), Err(ErrorCode::NoAuth));
    leader.execute_as(SESSION, &bob, create("/b/c", "")).unwrap();
    // DELETE is checked on the parent.
    assert_eq!(leader.execute(delete("/b/c", -1)), Err(ErrorCode::NoAuth));
    leader.execute_as(SESSION, &[id("super", "")], delete("/b/c", -1)).unwrap();
    leader.execute(delete("/b", -1)).unwrap();
}

#[test]
fn set_acl_increments_aversion() {
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    assert_eq!(leader.execute(set_acl("/a", vec![], -1)), Err(ErrorCode::InvalidAcl));
    assert_eq!(leader.execute(set_acl("/a", open_acl(), 1)), Err(ErrorCode::BadVersion));
    leader.events.clear();
    leader.execute(set_acl("/a", vec![entry(Permissions::READ, "world", "anyone")], 0)).unwrap();
    assert_eq!((leader.stat("/a").aversion, leader.stat("/a").version), (1, 0));
    assert!(leader.events.is_empty(), "setACL emits no event");
    assert_eq!(leader.execute(set("/a", "", -1)), Err(ErrorCode::NoAuth));
}

#[test]
fn acl_deduplication_keeps_order() {
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    let many: Vec<Acl> = (0..40_000)
        .rev()
        .map(|user| entry(Permissions::ALL, "digest", &format!("user:{user:05}")))
        .collect();
    let duplicated = many.iter().chain(&many).cloned().collect();
    leader.execute(set_acl("/a", duplicated, -1)).unwrap();
    assert_eq!(
        leader.log.last().unwrap().change,
        Change::SetAcl { path: "/a".into(), acl: many, version: 1 }
    );
}

#[test]
fn successful_multi_applies_all_operations() {
    let mut leader = leader();
    let ops = vec![
        create("/a", ""),
        sequential("/a/n"),
        set("/a", "x", 0),
        check("/a", 1),
        delete("/a/n0000000000", -1),
    ];
    let Ok(OpResponse::Multi(results)) = leader.execute(WriteOp::Multi(ops)) else { panic!() };
    let kinds: Vec<i32> = results
        .iter()
        .map(|response| if let MultiOpResult::Done { kind, .. } = response { *kind } else { 0 })
        .collect();
    assert_eq!(kinds, [15, 15, 5, 13, 2]);
    assert_eq!(
        (leader.stat("/a").num_children, leader.stat("/a").cversion, leader.stat("/a").version),
        (0, 2, 1)
    );
    assert_eq!(leader.execute(WriteOp::Multi(vec![])), Ok(OpResponse::Multi(vec![])));
}

#[test]
fn flags_decide_the_node_type_in_multi() {
    let mut leader = leader();
    let cases = [
        (TxnOpCode::CREATE, CreateMode::Container, TxnOpCode::CREATE_CONTAINER),
        (TxnOpCode::CREATE2, CreateMode::Container, TxnOpCode::CREATE_CONTAINER),
        (TxnOpCode::CREATE_TTL, CreateMode::Ephemeral { sequential: false }, TxnOpCode::CREATE),
    ];
    for (sent, mode, logged) in cases {
        let op = WriteOp::Create {
            path: format!("/{}", sent.0),
            data: None,
            acl: open_acl(),
            mode,
            op: sent.0,
        };
        leader.execute(WriteOp::Multi(vec![op])).unwrap();
        let Change::Multi(changes) = &leader.log.last().unwrap().change else { panic!() };
        assert_eq!(changes[0].0, logged, "{sent:?} with {mode:?}");
    }
}

#[test]
fn failed_multi_applies_nothing() {
    let mut leader = leader();
    leader.execute(create("/q", "")).unwrap();
    let digest = leader.tree.digest();
    let ops = vec![sequential("/q/n"), create("/a", ""), check("/a", 7), create("/b", "")];
    let request = leader.request(SESSION, &[], WriteOp::Multi(ops));
    let failed = leader.prepare(ME, request);
    // Prepared before the failed multi is applied, so this relies on the rollback of its pending
    // changes.
    let request = leader.request(SESSION, &[], sequential("/q/n"));
    let next = leader.prepare(ME, request);
    let Change::Multi(changes) = &failed.change else { panic!() };
    assert_eq!(changes.iter().map(|(kind, _)| kind.0).collect::<Vec<_>>(), [15, 15, -1, -1]);
    assert_eq!(failed.digest.map(|digest| digest.value), Some(digest));
    let codes = [0, 0, -103, -2].map(|code| MultiOpResult::Failed { code });
    assert_eq!(leader.apply(failed), Ok(OpResponse::Multi(codes.to_vec())));
    assert_eq!(leader.tree.stat("/a"), None);
    assert_eq!(created(leader.apply(next)), "/q/n0000000000");
    assert_eq!(leader.tree.digest_mismatches(), (0, None));
}

#[test]
fn multi_rejects_disallowed_operations() {
    let mut leader = leader();
    for op in [set_acl("/", open_acl(), -1), WriteOp::CloseSession, WriteOp::Multi(vec![])] {
        assert_eq!(leader.execute(WriteOp::Multi(vec![op])), Err(ErrorCode::MarshallingError));
    }
    let rejected = WriteOp::Rejected { op: 16, error: ErrorCode::Unimplemented };
    assert_eq!(
        leader.execute(WriteOp::Multi(vec![rejected])),
        Ok(OpResponse::Multi(vec![MultiOpResult::Failed { code: -6 }]))
    );
}

#[test]
fn events_carry_node_and_parent_acls() {
    let mut leader = leader();
    leader.events.clear();
    leader.execute(create("/a", "")).unwrap();
    leader.execute(set("/a", "x", -1)).unwrap();
    leader.execute(delete("/a", -1)).unwrap();
    let events: Vec<_> = leader
        .events
        .iter()
        .map(|event| match event {
            Event::Node { path, kind, acl, parent_acl, .. } => {
                (&**path, *kind, acl.len(), parent_acl.len())
            }
            Event::SessionClosed(_) => panic!("unexpected SessionClosed"),
        })
        .collect();
    let expected = [
        ("/a", NodeEventKind::Created, 1, 1),
        ("/a", NodeEventKind::DataChanged, 1, 0),
        ("/a", NodeEventKind::Deleted, 1, 1),
    ];
    assert_eq!(events, expected);
}

#[test]
fn null_data_stays_null() {
    let mut leader = leader();
    let op = WriteOp::Create {
        path: "/a".into(),
        data: None,
        acl: open_acl(),
        mode: CreateMode::Persistent { sequential: false },
        op: 1,
    };
    leader.execute(op).unwrap();
    let data = |response| {
        if let Ok(OpResponse::Data { data, .. }) = response {
            data
        } else {
            panic!("expected a data response")
        }
    };
    assert_eq!(data(leader.read(QueryOp::GetData { path: "/a".into() })), None);
    assert_eq!(leader.reloaded().digest(), leader.tree.digest());
}

#[test]
fn prepared_digest_matches_applied_digest() {
    let mut leader = leader();
    let ops = [
        create("/a", "1"),
        create("/a/b", ""),
        set("/a", "22", 0),
        delete("/a/b", -1),
        sequential("/a/s"),
        ephemeral("/e"),
    ];
    let txns: Vec<_> = ops
        .into_iter()
        .map(|op| {
            let request = leader.request(SESSION, &[], op);
            leader.prepare(ME, request)
        })
        .collect();
    for txn in txns {
        let expected = txn.digest.unwrap().value;
        leader.apply(txn).unwrap();
        assert_eq!(leader.tree.digest(), expected);
    }
}
