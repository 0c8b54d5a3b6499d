//! Tests of reads and quotas.

use crate::support::{Leader, create, delete, entry, id, open_acl, set, set_acl};
use znodes::{
    AuthSchemes, ClientInfo, ErrorCode, MultiOpResult, OpResponse, Permissions, QueryOp, Settings,
};

fn leader() -> Leader {
    Leader::new(Settings::default())
}

fn children(leader: &Leader, path: &str) -> Vec<String> {
    let Ok(OpResponse::Children { mut children, .. }) =
        leader.read(QueryOp::GetChildren { path: path.into() })
    else {
        panic!()
    };
    children.sort();
    children
}

#[test]
fn reads_return_current_state() {
    let mut leader = leader();
    leader.execute(create("/a", "data")).unwrap();
    leader.execute(create("/a/b", "")).unwrap();
    leader.execute(create("/a/b/c", "")).unwrap();
    let stat = leader.stat("/a");
    assert_eq!(leader.read(QueryOp::Exists { path: "/a".into() }), Ok(OpResponse::Stat(stat)));
    assert_eq!(
        leader.read(QueryOp::GetData { path: "/a".into() }),
        Ok(OpResponse::Data { data: Some("data".into()), stat })
    );
    assert_eq!(children(&leader, "/a"), ["b"]);
    assert_eq!(children(&leader, "/"), ["a", "zookeeper"]);
    assert_eq!(
        leader.read(QueryOp::GetAllChildrenNumber { path: "/a".into() }),
        Ok(OpResponse::Count(2))
    );
    assert_eq!(
        leader.read(QueryOp::GetAllChildrenNumber { path: "/".into() }),
        Ok(OpResponse::Count(6))
    );
    assert_eq!(
        leader.read(QueryOp::Sync { path: Some("/x".into()) }),
        Ok(OpResponse::Synced { path: Some("/x".into()) })
    );
    for op in [
        QueryOp::Exists { path: "/x".into() },
        QueryOp::GetData { path: "/x".into() },
        QueryOp::GetAcl { path: "/x".into() },
        QueryOp::GetChildren { path: "/x".into() },
        QueryOp::GetAllChildrenNumber { path: "/x".into() },
    ] {
        assert_eq!(leader.read(op.clone()), Err(ErrorCode::NoNode), "{op:?}");
    }
    assert_eq!(leader.read(QueryOp::Exists { path: "/\0".into() }), Err(ErrorCode::BadArguments));
}

#[test]
fn data_is_not_copied_when_it_is_read() {
    let mut leader = leader();
    leader.execute(create("/a", "data")).unwrap();
    let read = || match leader.read(QueryOp::GetData { path: "/a".into() }) {
        Ok(OpResponse::Data { data: Some(data), .. }) => data,
        other => panic!("{other:?}"),
    };
    assert_eq!(read().as_ptr(), read().as_ptr());
}

#[test]
fn reads_require_read_permission() {
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    leader.execute(set_acl("/a", vec![entry(Permissions::WRITE, "world", "anyone")], -1)).unwrap();
    for op in [
        QueryOp::Exists { path: "/a".into() },
        QueryOp::GetData { path: "/a".into() },
        QueryOp::GetAcl { path: "/a".into() },
        QueryOp::GetChildren { path: "/a".into() },
        QueryOp::GetAllChildrenNumber { path: "/a".into() },
    ] {
        assert_eq!(leader.read(op.clone()), Err(ErrorCode::NoAuth), "{op:?}");
    }
}

#[test]
fn digests_are_masked_without_admin_permission() {
    let mut leader = leader();
    leader.execute(create("/a", "")).unwrap();
    let acl = vec![
        entry(Permissions::ALL, "digest", "bob:hash"),
        entry(Permissions::READ, "ip", "10.0.0.0/8"),
    ];
    leader.execute(set_acl("/a", acl.clone(), -1)).unwrap();
    let stat = leader.stat("/a");
    let get = QueryOp::GetAcl { path: "/a".into() };
    assert_eq!(
        leader.read_as(&[id("digest", "bob:hash")], get.clone()),
        Ok(OpResponse::Acl { acl: acl.clone(), stat })
    );
    let masked = vec![entry(Permissions::ALL, "digest", "bob:x"), acl[1].clone()];
    assert_eq!(
        leader.read_as(&[id("ip", "10.1.1.1")], get),
        Ok(OpResponse::Acl { acl: masked, stat })
    );
    // All initial nodes have an open ACL, except /zookeeper/config.
    let stat = leader.stat("/zookeeper");
    assert_eq!(
        leader.read(QueryOp::GetAcl { path: "/zookeeper".into() }),
        Ok(OpResponse::Acl { acl: open_acl(), stat })
    );
    assert_eq!(leader.execute(set("/zookeeper/config", "", -1)), Err(ErrorCode::NoAuth));
}

#[test]
fn whoami_lists_identities() {
    let schemes = AuthSchemes { x509: true, ..Settings::default().schemes };
    let leader = Leader::new(Settings { schemes, ..Settings::default() });
    let ids = [
        id("ip", "10.0.0.1"),
        id("digest", "bob:hash"),
        id("x509", "CN=bob"),
        id("super", "x"),
        id("odd", "y"),
    ];
    let info = |scheme: &str, user: &str| ClientInfo { scheme: scheme.into(), user: user.into() };
    let expected = vec![
        info("ip", "10.0.0.1"),
        info("digest", "bob"),
        info("x509", "CN=bob"),
        info("super", ""),
        info("odd", ""),
    ];
    assert_eq!(leader.read_as(&ids, QueryOp::WhoAmI), Ok(OpResponse::WhoAmI(expected)));
}

#[test]
fn multi_read_operations_fail_independently() {
    let mut leader = leader();
    leader.execute(create("/a", "x")).unwrap();
    let ops = vec![
        QueryOp::GetData { path: "/a".into() },
        QueryOp::GetData { path: "/b".into() },
        QueryOp::GetChildren { path: "/a".into() },
    ];
    let stat = leader.stat("/a");
    let expected = vec![
        MultiOpResult::Done {
            kind: 4,
            response: OpResponse::Data { data: Some("x".into()), stat },
        },
        MultiOpResult::Failed { code: -101 },
        MultiOpResult::Done { kind: 8, response: OpResponse::Children { children: vec![], stat } },
    ];
    assert_eq!(leader.read(QueryOp::MultiRead(ops)), Ok(OpResponse::Multi(expected)));
    assert_eq!(
        leader.read(QueryOp::MultiRead(vec![QueryOp::WhoAmI])),
        Err(ErrorCode::MarshallingError)
    );
}

/// Mimics zkCli's setquota.
fn set_quota(leader: &mut Leader, path: &str, limits: &str) {
    leader.execute(create(&format!("/zookeeper/quota{path}"), "")).unwrap();
    leader.execute(create(&format!("/zookeeper/quota{path}/zookeeper_limits"), limits)).unwrap();
    leader
        .execute(create(&format!("/zookeeper/quota{path}/zookeeper_stats"), "count=-1,bytes=-1"))
        .unwrap();
}

#[test]
fn malformed_quota_nodes_are_rejected() {
    let mut leader = leader();
    set_quota(&mut leader, "/a", "count=-1,bytes=5=;countHardLimit=9;");
    for name in ["zookeeper_limits", "zookeeper_stats"] {
        let path = format!("/zookeeper/quota/a/{name}");
        for data in ["x", "count=", "count=many", "=1", ",count=1"] {
            assert_eq!(
                leader.execute(set(&path, data, -1)),
                Err(ErrorCode::BadArguments),
                "{data}"
            );
        }
        leader.execute(set(&path, "", -1)).unwrap();
        assert_eq!(
            leader.execute(create(&format!("/zookeeper/quota/{name}"), "count=1")),
            Err(ErrorCode::BadArguments)
        );
        leader.execute(create(&format!("/zookeeper/{name}"), "x")).unwrap();
    }
}

#[test]
fn usage_is_tracked_while_quota_exists() {
    let mut leader = leader();
    leader.execute(create("/a", "12")).unwrap();
    leader.execute(create("/a/b", "345")).unwrap();
    set_quota(&mut leader, "/a", "count=2,bytes=10");
    let stats = "/zookeeper/quota/a/zookeeper_stats";
    assert_eq!(leader.data(stats), "count=2,bytes=5");
    let version = leader.stat(stats).version;
    leader.execute(create("/a/c", "6")).unwrap();
    leader.execute(set("/a/b", "", -1)).unwrap();
    assert_eq!(leader.data(stats), "count=3,bytes=3");
    leader.execute(delete("/a/c", -1)).unwrap();
    assert_eq!(leader.data(stats), "count=2,bytes=2");
    assert_eq!(leader.stat(stats).version, version, "usage updates do not change the version");
    assert_eq!(leader.tree.quotas().collect::<Vec<_>>(), ["/a"]);
    let mut reloaded = Leader::with(leader.reloaded());
    assert_eq!(reloaded.data(stats), "count=2,bytes=2");
    reloaded.create_session(crate::support::SESSION);
    reloaded.execute(delete("/zookeeper/quota/a/zookeeper_limits", -1)).unwrap();
    reloaded.execute(create("/a/d", "")).unwrap();
    assert_eq!(reloaded.data(stats), "count=2,bytes=2");
}

#[test]
fn hard_limits_apply_only_when_enforced() {
    for (enforce_quota, expected) in [(true, Err(ErrorCode::QuotaExceeded)), (false, Ok(()))] {
        let mut leader = Leader::new(Settings { enforce_quota, ..Settings::default() });
        leader.execute(create("/a", "")).unwrap();
        set_quota(&mut leader, "/a", "count=-1,bytes=-1=;byteHardLimit=4;countHardLimit=2");
        leader.execute(create("/a/b", "1234")).unwrap();
        assert_eq!(leader.execute(create("/a/c", "")).map(|_| ()), expected);
        assert_eq!(leader.execute(set("/a/b", "12345", -1)).map(|_| ()), expected);
        leader.execute(set("/a/b", "1", -1)).unwrap();
        leader.execute(create("/b", "not below")).unwrap();
    }
}

#[test]
fn config_node_does_not_affect_digest() {
    let mut leader = leader();
    let digest = leader.tree.digest();
    leader.tree.set_configuration(b"server.1=...\nversion=0", 0, 5);
    assert_eq!(leader.data("/zookeeper/config"), "server.1=...\nversion=0");
    let stat = leader.stat("/zookeeper/config");
    assert_eq!((stat.version, stat.mzxid, stat.mtime, stat.aversion), (-1, 0, 5, -1));
    assert_eq!(leader.tree.digest(), digest);
}
