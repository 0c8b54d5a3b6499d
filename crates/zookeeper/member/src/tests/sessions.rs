//! Tests of the session lifecycle and connection admission.

use super::*;
use crate::SessionTouch;
use consensus::{Role, SessionNote};
use zookeeper_wire::session::password;

/// An input to a replica.
type ReplicaInput = replica::Event<Tree, ClientWriteRequest, znodes::Query>;

#[test]
fn a_new_session_gets_a_password_and_a_time_out_within_limits() {
    let mut world = World::with(|settings| settings.tree.session_timeout_max = Duration::from_secs(8));
    let id = world.connect();
    world.send(id, &greeting(0, Bytes::new(), 0));
    assert!(world.frames(id).is_empty(), "no response before the session is committed");
    world.turn();
    let welcome = world.welcome(id);
    assert_eq!((welcome.timeout, welcome.password), (8_000, password(welcome.session)));
    assert_eq!(welcome.session as u64 >> 56, 1, "the session id contains the server id");
}

#[test]
fn a_session_is_taken_up_again_and_the_old_connection_ends() {
    let mut world = World::new();
    let old = world.client();
    let session = world.connections.session_of(old).expect("connection is open");
    let new = world.connect();
    world.send(new, &greeting(session, Bytes::copy_from_slice(&password(session)), 0));
    assert!(world.is_closed(old));
    world.turn();
    assert_eq!(world.welcome(new).session, session);
    world.call(new, &RequestWithHeader::read(1, get("/"), false));
    assert_eq!(world.heard(new), ["1 "]);
}

#[test]
fn who_does_not_know_the_password_gets_no_session_and_ends_nobody_elses() {
    let mut world = World::new();
    let old = world.client();
    let session = world.connections.session_of(old).expect("connection is open");
    let thief = world.connect();
    world.send(thief, &greeting(session, Bytes::from_static(&[1; 16]), 0));
    assert_eq!(world.welcome(thief), ConnectResponse::refusal(Some(false)));
    assert!(world.is_closed(thief) && !world.is_closed(old));
}

#[test]
fn a_session_that_is_over_is_refused() {
    let mut world = World::new();
    let id = world.connect();
    world.send(id, &greeting(77, Bytes::copy_from_slice(&password(77)), 0));
    world.turn();
    assert_eq!(world.welcome(id), ConnectResponse::refusal(Some(false)));
    assert!(world.is_closed(id));
}

#[test]
fn who_has_seen_more_than_this_server_is_sent_away() {
    let mut world = World::new();
    let id = world.connect();
    world.send(id, &greeting(0, Bytes::new(), 1 << 40));
    assert!(world.is_closed(id) && world.output(id).is_empty());
}

#[test]
fn the_end_of_a_session_is_answered_before_its_connection_ends() {
    let mut world = World::new();
    let id = world.client();
    world.call(id, &RequestWithHeader::write(1, create("/a", "")));
    world.call(id, &RequestWithHeader::write(2, WriteOp::CloseSession));
    world.call(id, &RequestWithHeader::write(3, create("/b", "")));
    world.turn();
    assert_eq!(world.heard(id), ["1 ok", "2 ok"], "requests after closeSession are ignored");
    assert!(world.is_closed(id));
    assert!(world.tree.stat("/b").is_none());
}

#[test]
fn an_expired_session_ends_its_connection() {
    let mut world = World::new();
    let id = world.client();
    let session = world.connections.session_of(id).expect("connection is open");
    let (_, ended) = world.apply(ClientWriteRequest { session, cxid: 0, ids: Vec::new(), op: WriteOp::CloseSession });
    assert!(ended.is_ok());
    world.settle();
    assert!(world.is_closed(id));
}

#[test]
fn a_sign_of_life_is_told_once_with_its_time() {
    let mut world = World::new();
    let id = world.client();
    let session = world.connections.session_of(id).expect("connection is open");
    let sign = |at| SessionTouch { session, timeout: 10_000, at };
    assert_eq!(world.connections.signs_of_life(), [sign(world.now)]);
    assert!(world.connections.signs_of_life().is_empty(), "no activity since the last touch");
    world.now = world.now + Duration::from_secs(3);
    let said = world.now;
    world.call(id, &RequestWithHeader::read(1, get("/"), false));
    world.now = world.now + Duration::from_secs(1);
    assert_eq!(world.connections.signs_of_life(), [sign(said)]);
    assert_eq!((sign(said).left(world.now), sign(said).left(said + Duration::from_secs(11))), (Some(9_000), None));
}

#[test]
fn a_leader_hears_of_its_clients_before_it_looks_who_has_expired_and_of_others_when_it_asks() {
    let mut world = World::new();
    let id = world.client();
    let session = world.connections.session_of(id).expect("connection is open");
    let (time, asked) = (ReplicaInput::Timeout, ReplicaInput::Report(replica::ProtocolReport::Pinged));
    let (leads, follows) = (Role::Leader, Role::Follower { leader: Some(NodeId(2)) });
    world.now = world.now + Duration::from_secs(3);
    assert_eq!(world.connections.before(&time, follows, world.now), None);
    assert_eq!(world.connections.before(&asked, leads, world.now), None);
    let touched = |timeout| Some(SessionNote::Touched(vec![(session, timeout)]));
    assert_eq!(world.connections.before(&time, leads, world.now), touched(7_000), "the leader uses the remaining timeout");
    assert_eq!(world.connections.before(&time, leads, world.now), None, "no activity since the last touch");
    world.call(id, &RequestWithHeader::read(1, get("/"), false));
    assert_eq!(world.connections.before(&asked, follows, world.now), touched(10_000));
}

#[test]
fn what_a_client_said_before_its_connection_broke_counts() {
    let mut world = World::new();
    let id = world.client();
    world.connections.signs_of_life();
    world.call(id, &RequestWithHeader::read(1, get("/"), false));
    world.connections.lost(id);
    world.leave(id);
    assert_eq!(world.connections.signs_of_life().len(), 1);
}

#[test]
fn silence_ends_a_connection() {
    let mut world = World::new();
    let (silent, client) = (world.connect(), world.client());
    world.now = world.now + Duration::from_secs(15);
    world.call(client, &RequestWithHeader::read(1, get("/"), false));
    world.now = world.now + Duration::from_secs(6);
    world.look(|connections, view| connections.close_silent(view));
    assert!(world.is_closed(silent) && !world.is_closed(client));
    world.now = world.now + Duration::from_secs(20);
    world.look(|connections, view| connections.close_silent(view));
    assert!(world.is_closed(client));
}

#[test]
fn a_server_that_serves_nobody_lets_everybody_go() {
    let mut world = World::new();
    let id = world.client();
    world.call(id, &RequestWithHeader::write(1, create("/a", "")));
    world.serving = false;
    world.connections.on_serving(false);
    world.settle();
    assert!(world.is_closed(id));
    assert_eq!(world.connections.outstanding(), 0);
    world.turn();
    let other = world.connect();
    world.send(other, &greeting(0, Bytes::new(), 0));
    assert!(world.is_closed(other) && world.output(other).is_empty());
}

#[test]
fn an_address_has_so_many_connections_and_not_more() {
    let mut world = World::with(|settings| settings.connections_of_one_max = 2);
    let first = world.connect_from("10.0.0.1:1").expect("first connection is accepted");
    assert!(world.connect_from("10.0.0.1:2").is_some());
    assert!(world.connect_from("10.0.0.1:3").is_none());
    assert!(world.connect_from("[::ffff:10.0.0.1]:3").is_none(), "an IPv4-mapped address counts as the same address");
    assert!(world.connect_from("10.0.0.2:1").is_some());
    world.connections.remove(first);
    assert_eq!(world.connections.len(), 2);
    assert!(world.connect_from("10.0.0.1:3").is_none(), "the socket is still open");
    world.connections.left("[::ffff:10.0.0.1]:1".parse().expect("valid address"));
    assert!(world.connect_from("10.0.0.1:3").is_some());
    let mut world = World::with(|settings| settings.connections_max = 1);
    assert!(world.connect_from("10.0.0.1:1").is_some() && world.connect_from("10.0.0.2:1").is_none());
}

#[test]
fn a_server_without_a_leader_serves_those_who_only_read() {
    let mut world = World::new();
    let writer = world.client();
    world.call(writer, &RequestWithHeader::write(1, create("/a", "x")));
    world.turn();
    let global = world.connections.session_of(writer).expect("connection is open");
    (world.serving, world.read_only) = (false, true);
    world.connections.on_serving(false);
    world.settle();

    let on_connect_request = |session: i64, read_only: Option<bool>| {
        let password = Bytes::copy_from_slice(&password(session));
        let request = ConnectRequest { protocol_version: 0, last_zxid_seen: 0, timeout: 10_000, session, password, read_only };
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes);
        bytes
    };
    for (session, read_only) in [(0, Some(false)), (0, None), (global, Some(true))] {
        let id = world.connect();
        world.send(id, &on_connect_request(session, read_only));
        assert!(world.is_closed(id) && world.output(id).is_empty(), "{session} {read_only:?}");
    }

    let id = world.connect();
    world.send(id, &on_connect_request(0, Some(true)));
    assert_eq!(world.welcome(id).read_only, Some(true));
    world.call(id, &RequestWithHeader::read(1, get("/a"), false));
    world.call(id, &RequestWithHeader::write(2, set("/a", "y")));
    world.call(id, &RequestWithHeader::read(3, QueryOp::Sync { path: None }, false));
    assert!(world.connections.signs_of_life().is_empty(), "read-only sessions are not reported");
    world.call(id, &RequestWithHeader::write(4, WriteOp::CloseSession));
    assert_eq!(world.heard(id), ["1 x", "2 error -119", "3 error -119", "4 ok"]);
    assert!(world.is_closed(id));
    assert!(world.connections.take_requests().writes.is_empty());
}
