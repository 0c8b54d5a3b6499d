//! Tests of the session lifecycle and connection admission.

use super::*;
use crate::SessionTouch;
use consensus::{Role, SessionMessage};
use zookeeper_wire::session::password;

/// An input to a replica.
type ReplicaInput = replica::Event<Tree, ClientWriteRequest, znodes::Query>;

#[test]
fn new_session_gets_password_and_clamped_timeout() {
    let mut harness =
        Harness::with(|settings| settings.tree.session_timeout_max = Duration::from_secs(8));
    let id = harness.connect();
    harness.send(id, &connect_request(0, Bytes::new(), 0));
    assert!(harness.frames(id).is_empty(), "no response before the session is committed");
    harness.run_iteration();
    let response = harness.connect_response(id);
    assert_eq!((response.timeout, response.password), (8_000, password(response.session)));
    assert_eq!(response.session as u64 >> 56, 1, "the session id contains the server id");
}

#[test]
fn resuming_session_closes_old_connection() {
    let mut harness = Harness::new();
    let old = harness.client();
    let session = harness.connections.session_of(old).expect("connection is open");
    let new = harness.connect();
    harness.send(new, &connect_request(session, Bytes::copy_from_slice(&password(session)), 0));
    assert!(harness.is_closed(old));
    harness.run_iteration();
    assert_eq!(harness.connect_response(new).session, session);
    harness.call(new, &RequestWithHeader::read(1, get("/"), false));
    assert_eq!(harness.received(new), ["1 "]);
}

#[test]
fn wrong_password_is_rejected_without_disconnecting_owner() {
    let mut harness = Harness::new();
    let old = harness.client();
    let session = harness.connections.session_of(old).expect("connection is open");
    let attacker = harness.connect();
    harness.send(attacker, &connect_request(session, Bytes::from_static(&[1; 16]), 0));
    assert_eq!(harness.connect_response(attacker), ConnectResponse::rejection(Some(false)));
    assert!(harness.is_closed(attacker) && !harness.is_closed(old));
}

#[test]
fn unknown_session_is_rejected() {
    let mut harness = Harness::new();
    let id = harness.connect();
    harness.send(id, &connect_request(77, Bytes::copy_from_slice(&password(77)), 0));
    harness.run_iteration();
    assert_eq!(harness.connect_response(id), ConnectResponse::rejection(Some(false)));
    assert!(harness.is_closed(id));
}

#[test]
fn client_ahead_of_server_is_disconnected() {
    let mut harness = Harness::new();
    let id = harness.connect();
    harness.send(id, &connect_request(0, Bytes::new(), 1 << 40));
    assert!(harness.is_closed(id) && harness.output(id).is_empty());
}

#[test]
fn close_session_replies_before_disconnect() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.call(id, &RequestWithHeader::write(2, WriteOp::CloseSession));
    harness.call(id, &RequestWithHeader::write(3, create("/b", "")));
    harness.run_iteration();
    assert_eq!(harness.received(id), ["1 ok", "2 ok"], "requests after closeSession are ignored");
    assert!(harness.is_closed(id));
    assert!(harness.tree.stat("/b").is_none());
}

#[test]
fn session_expiry_closes_connection() {
    let mut harness = Harness::new();
    let id = harness.client();
    let session = harness.connections.session_of(id).expect("connection is open");
    let (_, response) = harness.apply(ClientWriteRequest {
        session,
        cxid: 0,
        ids: Vec::new(),
        op: WriteOp::CloseSession,
    });
    assert!(response.is_ok());
    harness.finish_iteration();
    assert!(harness.is_closed(id));
}

#[test]
fn touch_is_reported_once_with_timestamp() {
    let mut harness = Harness::new();
    let id = harness.client();
    let session = harness.connections.session_of(id).expect("connection is open");
    let touch = |at| SessionTouch { session, timeout: 10_000, at };
    assert_eq!(harness.take_touches(), [touch(harness.now)]);
    assert!(harness.take_touches().is_empty(), "no activity since the last touch");
    harness.now = harness.now + Duration::from_secs(3);
    let sent_at = harness.now;
    harness.call(id, &RequestWithHeader::read(1, get("/"), false));
    harness.now = harness.now + Duration::from_secs(1);
    assert_eq!(harness.take_touches(), [touch(sent_at)]);
    assert_eq!(
        (
            touch(sent_at).remaining_ms(harness.now),
            touch(sent_at).remaining_ms(sent_at + Duration::from_secs(11))
        ),
        (Some(9_000), None)
    );
}

#[test]
fn touches_are_collected_on_leader_timer_and_follower_ping() {
    let mut harness = Harness::new();
    let id = harness.client();
    let session = harness.connections.session_of(id).expect("connection is open");
    let timer = ReplicaInput::Timeout;
    let ping = ReplicaInput::Report(replica::ProtocolReport::Pinged);
    let (leader, follower) = (Role::Leader, Role::Follower { leader: Some(NodeId(2)) });
    harness.now = harness.now + Duration::from_secs(3);
    assert_eq!(harness.connections.before_event(&timer, follower, harness.now), None);
    assert_eq!(harness.connections.before_event(&ping, leader, harness.now), None);
    let touched = |timeout| Some(SessionMessage::Touched(vec![(session, timeout)]));
    assert_eq!(
        harness.connections.before_event(&timer, leader, harness.now),
        touched(7_000),
        "the leader uses the remaining timeout"
    );
    assert_eq!(
        harness.connections.before_event(&timer, leader, harness.now),
        None,
        "no activity since the last touch"
    );
    harness.call(id, &RequestWithHeader::read(1, get("/"), false));
    assert_eq!(harness.connections.before_event(&ping, follower, harness.now), touched(10_000));
}

#[test]
fn touch_survives_connection_loss() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.take_touches();
    harness.call(id, &RequestWithHeader::read(1, get("/"), false));
    harness.connections.on_connection_lost(id);
    harness.disconnect(id);
    assert_eq!(harness.take_touches().len(), 1);
}

#[test]
fn idle_connection_is_closed() {
    let mut harness = Harness::new();
    let idle = harness.connect();
    let client = harness.client();
    harness.now = harness.now + Duration::from_secs(15);
    harness.call(client, &RequestWithHeader::read(1, get("/"), false));
    harness.now = harness.now + Duration::from_secs(6);
    harness.with_view(|connections, view| connections.close_idle(view));
    assert!(harness.is_closed(idle) && !harness.is_closed(client));
    harness.now = harness.now + Duration::from_secs(20);
    harness.with_view(|connections, view| connections.close_idle(view));
    assert!(harness.is_closed(client));
}

#[test]
fn server_disconnects_all_clients_when_not_serving() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.serving = false;
    harness.connections.on_serving(false);
    harness.finish_iteration();
    assert!(harness.is_closed(id));
    assert_eq!(harness.connections.outstanding(), 0);
    harness.run_iteration();
    let other = harness.connect();
    harness.send(other, &connect_request(0, Bytes::new(), 0));
    assert!(harness.is_closed(other) && harness.output(other).is_empty());
}

#[test]
fn connection_limits_are_enforced() {
    let mut harness = Harness::with(|settings| settings.connections_per_address_max = 2);
    let first = harness.connect_from("10.0.0.1:1").expect("first connection is accepted");
    assert!(harness.connect_from("10.0.0.1:2").is_some());
    assert!(harness.connect_from("10.0.0.1:3").is_none());
    assert!(
        harness.connect_from("[::ffff:10.0.0.1]:3").is_none(),
        "an IPv4-mapped address counts as the same address"
    );
    assert!(harness.connect_from("10.0.0.2:1").is_some());
    harness.connections.remove(first);
    assert_eq!(harness.connections.len(), 2);
    assert!(harness.connect_from("10.0.0.1:3").is_none(), "the socket is still open");
    harness.connections.on_socket_closed("[::ffff:10.0.0.1]:1".parse().expect("valid address"));
    assert!(harness.connect_from("10.0.0.1:3").is_some());
    let mut harness = Harness::with(|settings| settings.connections_max = 1);
    assert!(
        harness.connect_from("10.0.0.1:1").is_some()
            && harness.connect_from("10.0.0.2:1").is_none()
    );
}

#[test]
fn leaderless_server_serves_read_only_clients() {
    let mut harness = Harness::new();
    let writer = harness.client();
    harness.call(writer, &RequestWithHeader::write(1, create("/a", "x")));
    harness.run_iteration();
    let global = harness.connections.session_of(writer).expect("connection is open");
    harness.serving = false;
    harness.read_only = true;
    harness.connections.on_serving(false);
    harness.finish_iteration();

    let encode_connect = |session: i64, read_only: Option<bool>| {
        let password = Bytes::copy_from_slice(&password(session));
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout: 10_000,
            session,
            password,
            read_only,
        };
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes);
        bytes
    };
    for (session, read_only) in [(0, Some(false)), (0, None), (global, Some(true))] {
        let id = harness.connect();
        harness.send(id, &encode_connect(session, read_only));
        assert!(harness.is_closed(id) && harness.output(id).is_empty(), "{session} {read_only:?}");
    }

    let id = harness.connect();
    harness.send(id, &encode_connect(0, Some(true)));
    assert_eq!(harness.connect_response(id).read_only, Some(true));
    harness.call(id, &RequestWithHeader::read(1, get("/a"), false));
    harness.call(id, &RequestWithHeader::write(2, set("/a", "y")));
    harness.call(id, &RequestWithHeader::read(3, QueryOp::Sync { path: None }, false));
    assert!(harness.take_touches().is_empty(), "read-only sessions are not reported");
    harness.call(id, &RequestWithHeader::write(4, WriteOp::CloseSession));
    assert_eq!(harness.received(id), ["1 x", "2 error -119", "3 error -119", "4 ok"]);
    assert!(harness.is_closed(id));
    assert!(harness.connections.take_requests().writes.is_empty());
}
