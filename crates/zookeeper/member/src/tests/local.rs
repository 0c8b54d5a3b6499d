//! Tests of local sessions.

use super::*;
use consensus::SessionMessage;
use znodes::CreateMode;
use zookeeper_wire::session::password;

fn harness(upgrades: bool) -> Harness {
    Harness::with(|settings| {
        settings.tree.local_sessions = true;
        settings.tree.upgrade_local_sessions = upgrades;
        settings.tree.tick = Duration::from_secs(1);
    })
}

fn ephemeral(path: &str) -> WriteOp {
    match create(path, "") {
        WriteOp::Create { path, data, acl, op, .. } => WriteOp::Create {
            path,
            data,
            acl,
            mode: CreateMode::Ephemeral { sequential: false },
            op,
        },
        op => op,
    }
}

/// Opens a new connection that resumes `session`.
fn reconnect(harness: &mut Harness, session: i64) -> ConnectionId {
    let id = harness.connect();
    harness.send(id, &connect_request(session, Bytes::copy_from_slice(&password(session)), 0));
    id
}

#[test]
fn local_session_does_not_involve_leader() {
    let mut harness = harness(false);
    let id = harness.connect();
    harness.send(id, &connect_request(0, Bytes::new(), 0));
    let session = harness.connect_response(id).session;
    assert!(harness.connections.take_requests().is_empty());
    harness.call(id, &RequestWithHeader::write(1, create("/a", "x")));
    harness.call(id, &RequestWithHeader::read(2, get("/a"), false));
    harness.run_iteration();
    assert_eq!(harness.received(id), ["1 ok", "2 x"]);
    assert!(harness.take_touches().is_empty() && harness.tree.sessions().is_empty());

    let reconnected = reconnect(&mut harness, session);
    assert_eq!(harness.connect_response(reconnected).session, session);
    assert!(harness.is_closed(id) && harness.connections.take_requests().is_empty());
    harness.call(reconnected, &RequestWithHeader::write(3, set("/a", "y")));
    harness.call(reconnected, &RequestWithHeader::write(4, WriteOp::CloseSession));
    assert!(
        harness.received(reconnected).is_empty(),
        "closeSession must wait for the earlier write"
    );
    harness.run_iteration();
    assert_eq!(harness.received(reconnected), ["3 ok", "4 ok"]);
    assert!(harness.is_closed(reconnected) && harness.connections.local_sessions().is_empty());

    let late = reconnect(&mut harness, session);
    harness.run_iteration();
    assert_eq!(harness.connect_response(late), ConnectResponse::rejection(Some(false)));
}

#[test]
fn rejection_behind_a_write_has_the_zxid_of_that_write() {
    let mut harness = harness(false);
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.run_iteration();
    harness.call(id, &RequestWithHeader::write(2, create("/b", "")));
    harness.call(id, &RequestWithHeader::write(3, ephemeral("/e")));
    harness.run_iteration();
    let zxid = harness.tree.applied().zxid() as i64;
    let reply = Err(znodes::ErrorCode::EphemeralOnLocalSession.number());
    assert_eq!(harness.receive(id).pop(), Some(FrameFromServer::Reply { xid: 3, zxid, reply }));
}

#[test]
fn session_is_upgraded_before_ephemeral_create() {
    for write in [ephemeral("/e"), WriteOp::Multi(vec![create("/a", ""), ephemeral("/e")])] {
        let mut harness = harness(true);
        let id = harness.client();
        let session = harness.connections.session_of(id).expect("connection is open");
        harness.call(id, &RequestWithHeader::write(1, create("/first", "")));
        harness.call(id, &RequestWithHeader::write(2, write));
        harness.call(id, &RequestWithHeader::write(3, ephemeral("/f")));
        assert!(harness.connections.local_sessions().is_empty());
        harness.run_iteration();
        assert_eq!(harness.received(id), ["1 ok", "2 ok", "3 ok"]);
        assert_eq!(harness.tree.stat("/e").expect("node exists").ephemeral_owner, session);
        assert_eq!(harness.tree.sessions().len(), 1);
        assert_eq!(
            harness.take_touches().len(),
            1,
            "an upgraded session is reported to the leader"
        );
        reconnect(&mut harness, session);
        let notes = harness.connections.take_requests().notes;
        assert_eq!(notes, [SessionMessage::Revalidate { session, timeout: 10_000 }]);
    }
}

#[test]
fn upgrade_succeeds_when_client_uses_xid_zero() {
    let mut harness = harness(true);
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(0, create("/a", "")));
    harness.call(id, &RequestWithHeader::write(0, ephemeral("/e")));
    for _ in 0..3 {
        harness.run_iteration();
    }
    assert_eq!(harness.received(id), ["0 ok", "0 ok"]);
    assert!(harness.tree.stat("/e").is_some());
}

#[test]
fn ephemeral_create_is_rejected_without_upgrading() {
    let mut harness = harness(false);
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, ephemeral("/e")));
    harness.call(
        id,
        &RequestWithHeader::write(
            2,
            WriteOp::Multi(vec![create("/a", ""), ephemeral("/e"), create("/b", "")]),
        ),
    );
    let replies = harness.receive(id);
    let [
        FrameFromServer::Reply { reply: Err(single_error), .. },
        FrameFromServer::Reply {
            reply: Ok(ReplyBody::Response(znodes::OpResponse::Multi(multi_results))),
            ..
        },
    ] = replies.as_slice()
    else {
        panic!("{replies:?}");
    };
    assert_eq!(*single_error, -120);
    assert_eq!(*multi_results, [0, -120, -2].map(|code| znodes::MultiOpResult::Failed { code }));
    assert!(harness.connections.take_requests().is_empty());
}

#[test]
fn local_session_survives_disconnect_until_timeout() {
    let mut harness = harness(false);
    let id = harness.client();
    let session = harness.connections.session_of(id).expect("connection is open");
    let wait = |harness: &mut Harness, seconds| {
        harness.now = harness.now + Duration::from_secs(seconds);
        harness.with_view(|connections, view| connections.close_idle(view));
    };
    wait(&mut harness, 9);
    harness.call(id, &RequestWithHeader::read(1, get("/"), false));
    wait(&mut harness, 9);
    assert!(!harness.is_closed(id));
    harness.connections.on_connection_lost(id);
    let id = reconnect(&mut harness, session);
    assert_eq!(harness.connect_response(id).session, session);
    wait(&mut harness, 12);
    assert!(harness.is_closed(id) && harness.connections.local_sessions().is_empty());
    assert!(harness.connections.take_requests().is_empty());
}

#[test]
fn local_session_survives_leader_change() {
    let mut harness = harness(false);
    let id = harness.client();
    let session = harness.connections.session_of(id).expect("connection is open");
    harness.serving = false;
    harness.connections.on_serving(false);
    harness.finish_iteration();
    assert!(harness.is_closed(id));
    harness.serving = true;
    let id = reconnect(&mut harness, session);
    assert_eq!(harness.connect_response(id).session, session);
}
