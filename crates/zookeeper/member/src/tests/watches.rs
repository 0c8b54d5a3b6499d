//! Tests of watches: which client gets which event, and when.

use super::*;
use znodes::{AddMode, SetWatches, WatcherType};
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

#[test]
fn event_precedes_read_that_observes_change() {
    let mut harness = Harness::new();
    let watcher = harness.client();
    let writer = harness.client();
    harness.call(
        watcher,
        &RequestWithHeader::read(1, QueryOp::Exists { path: "/a".to_owned() }, true),
    );
    assert_eq!(harness.received(watcher), ["1 error -101"]);
    harness.call(writer, &RequestWithHeader::write(1, create("/a", "x")));
    // The read waits for the watcher's own write. Both complete in the iteration that creates the
    // node.
    harness.call(watcher, &RequestWithHeader::write(2, create("/b", "")));
    harness.call(watcher, &RequestWithHeader::read(3, get("/a"), false));
    harness.run_iteration();
    assert_eq!(harness.received(watcher), ["event Created /a", "2 ok", "3 x"]);
}

#[test]
fn sync_reply_zxid_precedes_pending_events() {
    let mut harness = Harness::new();
    let watcher = harness.client();
    let writer = harness.client();
    harness.call(
        watcher,
        &RequestWithHeader::read(1, QueryOp::Exists { path: "/a".to_owned() }, true),
    );
    harness.receive(watcher);
    // Within one iteration, the sync completes and then a write is applied.
    harness.call(watcher, &RequestWithHeader::read(2, QueryOp::Sync { path: None }, false));
    let (token, query) = harness.connections.take_requests().queries.remove(0);
    harness
        .connections
        .on_response(token, RequestResult::Read(harness.tree.applied(), harness.tree.read(query)));
    let session = harness.connections.session_of(writer).expect("connection is open");
    assert!(
        harness
            .apply(ClientWriteRequest { session, cxid: 1, ids: Vec::new(), op: create("/a", "") })
            .1
            .is_ok()
    );
    harness.finish_iteration();
    let zxids: Vec<i64> = harness
        .receive(watcher)
        .iter()
        .map(|frame| match frame {
            FrameFromServer::Event { zxid, .. } | FrameFromServer::Reply { zxid, .. } => *zxid,
        })
        .collect();
    // A client that is disconnected in between reports the reply's zxid as seen, and then gets no
    // event from before that zxid.
    assert!(zxids.len() == 2 && zxids[0] < zxids[1], "{zxids:?}");
}

#[test]
fn one_shot_watch_fires_once_and_persistent_until_removed() {
    let mut harness = Harness::new();
    let id = harness.client();
    let add = RequestBody::AddWatch { path: "/".to_owned(), mode: AddMode::PersistentRecursive };
    harness.call(id, &RequestWithHeader { xid: 1, op: opcode::ADD_WATCH, request: add });
    harness
        .call(id, &RequestWithHeader::read(2, QueryOp::GetChildren { path: "/".to_owned() }, true));
    harness.received(id);
    harness.call(id, &RequestWithHeader::write(3, create("/a", "")));
    harness.call(id, &RequestWithHeader::write(4, create("/b", "")));
    harness.run_iteration();
    assert_eq!(
        harness.received(id),
        ["event Created /a", "event ChildrenChanged /", "3 ok", "event Created /b", "4 ok"],
        "each event precedes the reply to the write that caused it"
    );
    let remove = |xid| {
        let request =
            RequestBody::RemoveWatches { path: "/".to_owned(), watcher_type: WatcherType::Any };
        RequestWithHeader { xid, op: opcode::REMOVE_WATCHES, request }
    };
    harness.call(id, &remove(5));
    harness.call(id, &remove(6));
    assert_eq!(harness.received(id), ["5 ok", "6 error -121"]);
    harness.call(id, &RequestWithHeader::write(7, set("/a", "x")));
    harness.run_iteration();
    assert_eq!(harness.received(id), ["7 ok"]);
}

#[test]
fn set_watches_delivers_missed_events() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.run_iteration();
    harness.call(id, &RequestWithHeader::write(2, set("/a", "x")));
    harness.run_iteration();
    harness.received(id);
    let renewal = SetWatches {
        relative_zxid: 1,
        data: vec!["/a".to_owned(), "/gone".to_owned()],
        ..SetWatches::default()
    };
    harness.call(
        id,
        &RequestWithHeader {
            xid: -8,
            op: opcode::SET_WATCHES,
            request: RequestBody::SetWatches(renewal),
        },
    );
    assert_eq!(harness.received(id), ["event DataChanged /a", "event Deleted /gone", "-8 ok"]);
}

#[test]
fn watcher_without_read_permission_gets_no_event() {
    let mut harness = Harness::new();
    let watcher = harness.client();
    let writer = harness.client();
    harness.call(
        watcher,
        &RequestWithHeader::read(1, QueryOp::Exists { path: "/secret".to_owned() }, true),
    );
    let mut secret = create("/secret", "");
    if let WriteOp::Create { acl, .. } = &mut secret {
        *acl = vec![Acl {
            permissions: Permissions::ALL,
            id: Id { scheme: "ip".to_owned(), id: "10.9.9.9".to_owned() },
        }];
    }
    harness.call(writer, &RequestWithHeader::write(1, secret));
    harness.run_iteration();
    assert_eq!(harness.received(watcher), ["1 error -101"]);
    assert_eq!(harness.received(writer), ["1 ok"]);
}

#[test]
fn changed_acl_applies_to_set_and_resumed_watches() {
    let mut harness = Harness::new();
    let permitted = harness.client();
    let revoked = harness.client();
    let auth = RequestBody::Auth {
        scheme: "digest".to_owned(),
        auth: Some(Bytes::from_static(b"owner:pw")),
    };
    harness.call(permitted, &RequestWithHeader { xid: -4, op: opcode::AUTH, request: auth });
    harness.call(permitted, &RequestWithHeader::write(1, create("/a", "")));
    harness.run_iteration();
    let paths = || vec!["/a".to_owned()];
    let resume = |renewal| RequestWithHeader {
        xid: -8,
        op: opcode::SET_WATCHES2,
        request: RequestBody::SetWatches(renewal),
    };
    for id in [permitted, revoked] {
        harness.call(
            id,
            &resume(SetWatches {
                persistent: paths(),
                persistent_recursive: paths(),
                ..SetWatches::default()
            }),
        );
        harness.call(id, &RequestWithHeader::read(2, get("/a"), true));
        harness.received(id);
    }

    let acl = vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "auth".to_owned(), id: String::new() },
    }];
    harness.call(
        permitted,
        &RequestWithHeader::write(3, WriteOp::SetAcl { path: "/a".to_owned(), acl, version: -1 }),
    );
    harness.call(permitted, &RequestWithHeader::write(4, set("/a", "x")));
    harness.run_iteration();
    assert_eq!(harness.received(permitted), ["3 ok", "event DataChanged /a", "4 ok"]);
    assert!(harness.received(revoked).is_empty());

    for id in [permitted, revoked] {
        harness.call(
            id,
            &resume(SetWatches {
                data: paths(),
                exist: paths(),
                child: paths(),
                ..SetWatches::default()
            }),
        );
    }
    assert_eq!(
        harness.received(permitted),
        ["event DataChanged /a", "event Created /a", "event ChildrenChanged /a", "-8 ok"]
    );
    assert_eq!(harness.received(revoked), ["-8 ok"]);

    // A consumed watch would reveal that the node has changed.
    let check =
        RequestBody::CheckWatches { path: "/a".to_owned(), watcher_type: WatcherType::Data };
    harness.call(revoked, &RequestWithHeader { xid: 5, op: opcode::CHECK_WATCHES, request: check });
    assert_eq!(harness.received(revoked), ["5 ok"]);
}

#[test]
fn disconnect_removes_watches() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.call(id, &RequestWithHeader::read(1, get("/"), true));
    assert_eq!(harness.connections.watches().len(), 1);
    harness.connections.on_connection_lost(id);
    assert!(harness.connections.watches().is_empty());
}

#[test]
fn orphaned_watches_are_swept_incrementally_and_never_fire() {
    let mut harness = Harness::new();
    let leaving = harness.client();
    let remaining = harness.client();
    for (xid, number) in (1..).zip(0..2_500) {
        harness.call(
            leaving,
            &RequestWithHeader::read(xid, QueryOp::Exists { path: format!("/{number:04}") }, true),
        );
    }
    harness.call(
        remaining,
        &RequestWithHeader::read(1, QueryOp::Exists { path: "/2499".to_owned() }, true),
    );
    harness.received(remaining);
    assert_eq!(harness.connections.watches().len(), 2_501);
    harness.disconnect(leaving);
    assert!(harness.connections.watches().len() > 1_000, "watches are removed incrementally");
    // A new client in the same slot gets no events from these watches.
    let next = harness.client();
    harness.call(remaining, &RequestWithHeader::write(2, create("/2499", "")));
    harness.run_iteration();
    assert_eq!(harness.received(remaining), ["event Created /2499", "2 ok"]);
    assert!(harness.received(next).is_empty());
    assert!(harness.connections.sweep() && harness.connections.sweep());
    assert!(!harness.connections.sweep());
    assert!(harness.connections.watches().is_empty());
}

#[test]
fn watch_count_never_exceeds_peak_of_live_watches() {
    let mut harness = Harness::new();
    for _ in 0..4 {
        let id = harness.client();
        for (xid, number) in (1..).zip(0..2_000) {
            harness.call(
                id,
                &RequestWithHeader::read(
                    xid,
                    QueryOp::Exists { path: format!("/{number:04}") },
                    true,
                ),
            );
        }
        assert!(
            harness.connections.watches().len() <= 2_000,
            "{}",
            harness.connections.watches().len()
        );
        harness.disconnect(id);
    }
}

#[test]
fn large_set_watches_yields_to_other_clients() {
    let mut harness = Harness::new();
    let reconnected = harness.client();
    let other = harness.client();
    let exist = (0..2_500).map(|number| format!("/{number:04}")).collect();
    let renewal = SetWatches {
        relative_zxid: 1,
        exist,
        data: vec!["/gone".to_owned()],
        ..SetWatches::default()
    };
    harness.call(
        reconnected,
        &RequestWithHeader {
            xid: -8,
            op: opcode::SET_WATCHES,
            request: RequestBody::SetWatches(renewal),
        },
    );
    harness.call(reconnected, &RequestWithHeader::read(1, get("/gone"), false));
    assert_eq!(harness.received(reconnected), ["event Deleted /gone"]);
    // These writes must fire both the restored watches and those not yet restored.
    harness.call(other, &RequestWithHeader::write(1, create("/0000", "")));
    harness.call(other, &RequestWithHeader::write(2, create("/2400", "")));
    harness.run_iteration();
    assert_eq!(harness.received(other), ["1 ok", "2 ok"]);
    assert_eq!(harness.received(reconnected), ["event Created /0000"]);
    while harness.connections.has_more(reconnected) {
        harness.with_view(|connections, view| connections.resume(view, reconnected));
    }
    assert_eq!(harness.received(reconnected), ["event Created /2400", "-8 ok", "1 error -101"]);
    assert_eq!(harness.connections.watches().len(), 2_498);
    assert_eq!(harness.connections.outstanding(), 0);
}
