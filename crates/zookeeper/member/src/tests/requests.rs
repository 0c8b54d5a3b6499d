//! Tests of request ordering, backpressure and error replies.

use super::*;
use zookeeper_wire::client::RequestBody;

#[test]
fn a_session_sees_its_own_earlier_writes_and_not_its_later_ones() {
    let mut world = World::new();
    let id = world.client();
    world.call(id, &RequestWithHeader::read(1, get("/a"), false));
    world.call(id, &RequestWithHeader::write(2, create("/a", "one")));
    world.call(id, &RequestWithHeader::read(3, get("/a"), false));
    world.call(id, &RequestWithHeader::write(4, set("/a", "two")));
    world.call(id, &RequestWithHeader::read(5, get("/a"), false));
    assert_eq!(world.heard(id), ["1 error -101"], "the read before the write is served immediately");
    assert_eq!(world.connections.requests.writes.len(), 1, "the second write waits for the read before it");
    assert!(!world.connections.is_listening_to(id));
    world.turn();
    assert_eq!(world.heard(id), ["2 ok", "3 one"]);
    world.turn();
    assert_eq!(world.heard(id), ["4 ok", "5 two"]);
    assert!(world.connections.is_listening_to(id));
}

#[test]
fn writes_of_one_read_go_together_and_are_answered_in_order() {
    let mut world = World::new();
    let id = world.client();
    let mut bytes = BytesMut::new();
    for xid in 1..=10 {
        world.operations.entry(id).or_default().insert(xid, zookeeper_wire::opcode::CREATE);
        RequestWithHeader::write(xid, create(&format!("/{xid}"), "")).encode(&mut bytes);
    }
    world.send(id, &bytes);
    assert_eq!(world.connections.requests.writes.len(), 10);
    world.turn();
    let expected: Vec<String> = (1..=10).map(|xid| format!("{xid} ok")).collect();
    assert_eq!(world.heard(id), expected);
}

#[test]
fn frames_may_come_in_any_pieces() {
    let whole = {
        let mut world = World::new();
        let id = world.client();
        world.call(id, &RequestWithHeader::write(1, create("/a", "x")));
        world.call(id, &RequestWithHeader::read(2, get("/a"), false));
        world.turn();
        world.output(id)
    };
    let mut world = World::new();
    let id = world.client();
    let mut bytes = BytesMut::new();
    RequestWithHeader::write(1, create("/a", "x")).encode(&mut bytes);
    RequestWithHeader::read(2, get("/a"), false).encode(&mut bytes);
    for byte in &bytes {
        world.send(id, &[*byte]);
    }
    world.turn();
    assert_eq!(world.output(id), whole);
}

#[test]
fn a_write_of_the_same_number_waits_for_the_first_and_so_does_what_follows() {
    let mut world = World::new();
    let id = world.client();
    world.call(id, &RequestWithHeader::write(7, create("/a", "one")));
    world.call(id, &RequestWithHeader::write(7, create("/a", "two")));
    world.call(id, &RequestWithHeader::read(8, get("/a"), false));
    assert_eq!(world.connections.requests.writes.len(), 1);
    world.turn();
    assert_eq!(world.heard(id), ["7 ok"]);
    world.turn();
    assert_eq!(world.heard(id), ["7 error -110", "8 one"]);
}

#[test]
fn what_there_is_not_is_refused_and_ends_the_connection() {
    let mut world = World::new();
    let id = world.client();
    world.send(id, &[0, 0, 0, 8, 0, 0, 0, 1, 0, 0, 3, 0xe7]);
    world.operations.entry(id).or_default().insert(1, 999);
    assert_eq!(world.heard(id), ["1 error -6"]);
    assert!(world.is_closed(id));
}

#[test]
fn a_record_without_sense_is_answered_and_the_connection_lives() {
    let mut world = World::new();
    let id = world.client();
    world.send(id, &[0, 0, 0, 10, 0, 0, 0, 1, 0, 0, 0, 4, 0xff, 0xff]);
    world.operations.entry(id).or_default().insert(1, 4);
    assert_eq!(world.heard(id), ["1 error -5"]);
    world.call(id, &RequestWithHeader { xid: -2, op: zookeeper_wire::opcode::PING, request: RequestBody::Ping });
    assert_eq!(world.heard(id), ["-2 ok"]);
}

#[test]
fn too_long_a_frame_ends_the_connection() {
    let mut world = World::new();
    let id = world.client();
    world.send(id, &[0x7f, 0xff, 0xff, 0xff]);
    assert!(world.is_closed(id));
    let other = world.connect();
    world.send(other, &[0xff, 0xff, 0xff, 0xff]);
    assert!(world.is_closed(other));
    assert_eq!(world.connections.counters.large_requests_rejected, 2);
}

#[test]
fn who_does_not_read_is_not_answered_for_ever() {
    let mut world = World::new();
    let id = world.client();
    let mut big = create("/big", "");
    if let WriteOp::Create { data, .. } = &mut big {
        *data = Some(Bytes::from(vec![7; 100_000]));
    }
    world.call(id, &RequestWithHeader::write(1, big));
    world.turn();
    world.output(id);
    for xid in 2..100 {
        world.call(id, &RequestWithHeader::read(xid, get("/big"), false));
    }
    let held = world.connections.get(id).expect("connection exists").output.len();
    assert!(held < 500_000, "{held} bytes buffered");
    assert!(!world.connections.is_listening_to(id));
    // As the client reads, it receives the remaining replies in batches.
    let mut replies = 0;
    for _ in 0..100 {
        replies += world.hear(id).len();
        world.look(|connections, view| connections.resume(view, id));
    }
    assert_eq!(replies, 98);
    assert!(world.connections.is_listening_to(id));
}

#[test]
fn many_requests_that_wait_keep_others_from_adding_to_them() {
    let mut world = World::with(|settings| settings.outstanding_max = 10);
    let id = world.client();
    for xid in 1..=100 {
        world.call(id, &RequestWithHeader::write(xid, create(&format!("/{xid}"), "")));
    }
    assert!(world.connections.requests.writes.len() <= 12, "{}", world.connections.requests.writes.len());
    assert!(!world.connections.is_listening_to(id));
    let other = world.connect();
    assert!(world.connections.is_listening_to(other), "a client without pending requests is not throttled");
    for _ in 0..20 {
        world.turn();
    }
    assert_eq!(world.heard(id).len(), 100);
    assert_eq!(world.connections.outstanding(), 0);
}

#[test]
fn a_refused_write_closes_the_connection() {
    for refusal in [replica::Refusal::TooManyRequests, replica::Refusal::LeaderChanged] {
        let mut world = World::new();
        let id = world.client();
        world.call(id, &RequestWithHeader::write(1, create("/a", "")));
        let (token, _) = world.connections.take_requests().writes.remove(0);
        world.connections.on_answer(token, Answer::Refused(refusal));
        world.settle();
        assert!(world.heard(id).is_empty() && world.is_closed(id));
    }
}

#[test]
fn a_client_that_pipelines_leaves_half_of_the_window_to_others() {
    let mut world = World::with(|settings| settings.window_bytes = 4_000);
    let (id, other) = (world.client(), world.client());
    (1..=20).for_each(|xid| world.call(id, &RequestWithHeader::write(xid, create(&format!("/{xid}"), ""))));
    assert_eq!(world.connections.requests.writes.len(), 4);
    assert!(!world.connections.is_listening_to(id));
    world.call(other, &RequestWithHeader::write(1, create("/other", "")));
    world.turn();
    assert_eq!(world.heard(other), ["1 ok"]);
    (0..4).for_each(|_| world.turn());
    assert_eq!(world.heard(id), (1..=20).map(|xid| format!("{xid} ok")).collect::<Vec<_>>());
}

#[test]
fn a_full_window_admits_connections_in_order_of_arrival_and_delays_no_read() {
    let mut world = World::with(|settings| settings.window_bytes = 1);
    let [reader, second, first, gone] = [(); 4].map(|()| world.client());
    world.call(gone, &RequestWithHeader::write(1, create("/a", "")));
    world.leave(gone);
    (1..=2).for_each(|xid| world.call(first, &RequestWithHeader::write(xid, set("/a", ""))));
    world.call(second, &RequestWithHeader::read(1, QueryOp::Sync { path: None }, false));
    world.call(reader, &RequestWithHeader::read(1, get("/a"), false));
    assert_eq!(world.heard(reader), ["1 error -101"]);
    for expected in [(0, 0), (1, 0), (0, 1), (1, 0)] {
        world.turn();
        assert_eq!((world.heard(first).len(), world.heard(second).len()), expected);
    }
}

#[test]
fn sync_waits_for_the_member_and_reads_wait_for_sync() {
    let mut world = World::new();
    let id = world.client();
    world.call(id, &RequestWithHeader::read(1, QueryOp::Sync { path: None }, false));
    world.call(id, &RequestWithHeader::read(2, get("/a"), false));
    assert!(world.heard(id).is_empty());
    world.turn();
    assert_eq!(world.heard(id), ["1 ok", "2 error -101"]);
}

#[test]
fn several_reads_have_one_answer_with_a_bound() {
    let mut world = World::new();
    let id = world.client();
    let mut big = create("/big", "");
    if let WriteOp::Create { data, .. } = &mut big {
        *data = Some(Bytes::from(vec![7; 1_000_000]));
    }
    world.call(id, &RequestWithHeader::write(1, big));
    world.turn();
    world.call(id, &RequestWithHeader::read(2, QueryOp::MultiRead(vec![get("/big"), get("/none")]), false));
    assert_eq!(world.heard(id), ["1 ok", "2 ok"]);
    world.call(id, &RequestWithHeader::read(3, QueryOp::MultiRead(vec![get("/big"); 100]), false));
    assert_eq!(world.heard(id), ["3 error -5"]);
}

#[test]
fn answers_that_were_too_long_are_made_one_at_a_time() {
    let mut world = World::new();
    let (id, other) = (world.client(), world.client());
    let mut big = create("/big", "");
    if let WriteOp::Create { data, .. } = &mut big {
        *data = Some(Bytes::from(vec![7; 1_000_000]));
    }
    world.call(id, &RequestWithHeader::write(1, big));
    world.turn();
    assert_eq!(world.heard(id), ["1 ok"]);
    let mut bytes = BytesMut::new();
    for xid in 2..=5 {
        world.operations.entry(id).or_default().insert(xid, zookeeper_wire::opcode::MULTI_READ);
        RequestWithHeader::read(xid, QueryOp::MultiRead(vec![get("/big"); 100]), false).encode(&mut bytes);
    }
    let half = bytes.split_off(bytes.len() - 1);
    world.send(id, &bytes);
    for xid in 2..=4 {
        assert_eq!(world.heard(id), [format!("{xid} error -5")]);
        assert_eq!((world.connections.has_more(id), world.connections.is_listening_to(id)), (xid < 4, xid == 4));
        world.call(other, &RequestWithHeader::read(xid, get("/none"), false));
        assert_eq!(world.heard(other), [format!("{xid} error -101")], "other clients are not blocked");
        world.look(|connections, view| connections.resume(view, id));
    }
    world.send(id, &half);
    assert_eq!(world.heard(id), ["5 error -5"]);

    // Repeat with the reads queued behind a write.
    world.call(id, &RequestWithHeader::write(6, create("/a", "")));
    for xid in 7..=8 {
        world.call(id, &RequestWithHeader::read(xid, QueryOp::MultiRead(vec![get("/big"); 100]), false));
    }
    world.turn();
    assert_eq!(world.heard(id), ["6 ok", "7 error -5"]);
    assert!(world.connections.has_more(id));
    world.look(|connections, view| connections.resume(view, id));
    assert_eq!(world.heard(id), ["8 error -5"]);
    assert!(!world.connections.has_more(id));
}

#[test]
fn proofs_are_looked_at_and_failures_end_the_connection() {
    let mut world = World::with(|settings| settings.tree.super_digest = Some("super:g9oN2HttPfn8MMWJZ2r45Np/LIA=".to_owned()));
    let auth = |scheme: &str, proof: &'static str| RequestWithHeader {
        xid: -4,
        op: zookeeper_wire::opcode::AUTH,
        request: RequestBody::Auth { scheme: scheme.to_owned(), auth: Some(Bytes::from_static(proof.as_bytes())) },
    };
    let id = world.client();
    world.call(id, &auth("digest", "super:superpw"));
    assert_eq!(world.heard(id), ["-4 ok"]);
    let schemes: Vec<&str> = world.connections.get(id).expect("connection exists").ids.iter().map(|id| id.scheme.as_str()).collect();
    assert_eq!(schemes, ["ip", "super", "digest"]);
    world.call(id, &auth("kerberos", "me"));
    assert_eq!(world.heard(id), ["-4 error -115"]);
    assert!(world.is_closed(id));
}

#[test]
fn a_client_cannot_be_everybody() {
    let auth = |proof: String| RequestWithHeader {
        xid: -4,
        op: zookeeper_wire::opcode::AUTH,
        request: RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(Bytes::from(proof)) },
    };
    let mut world = World::new();
    let many = world.client();
    for number in 1..64 {
        world.call(many, &auth(format!("user{number}:password")));
        assert_eq!(world.heard(many), ["-4 ok"]);
    }
    world.call(many, &auth("user1:password".to_owned()));
    assert_eq!(world.heard(many), ["-4 ok"], "a duplicate identity does not count toward the limit");
    world.call(many, &auth("user64:password".to_owned()));
    assert_eq!(world.heard(many), ["-4 error -115"]);
    assert!(world.is_closed(many));
    let long = world.client();
    world.call(long, &auth("u".repeat(16_000)));
    assert_eq!(world.heard(long), ["-4 ok"]);
    world.call(long, &auth("v".repeat(1_000)));
    assert_eq!(world.heard(long), ["-4 error -115"]);
    assert!(world.is_closed(long));
}
