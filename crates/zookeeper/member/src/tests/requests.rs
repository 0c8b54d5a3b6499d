//! Tests of request ordering, backpressure and error replies.

use super::*;
use zookeeper_wire::client::RequestBody;

#[test]
fn read_sees_earlier_writes_but_not_later_ones() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.call(id, &RequestWithHeader::read(1, get("/a"), false));
    harness.call(id, &RequestWithHeader::write(2, create("/a", "one")));
    harness.call(id, &RequestWithHeader::read(3, get("/a"), false));
    harness.call(id, &RequestWithHeader::write(4, set("/a", "two")));
    harness.call(id, &RequestWithHeader::read(5, get("/a"), false));
    assert_eq!(
        harness.received(id),
        ["1 error -101"],
        "the read before the write is served immediately"
    );
    harness.run_iteration();
    assert_eq!(harness.received(id), ["2 ok", "3 one", "4 ok", "5 two"]);
    assert!(harness.connections.wants_input(id));
}

#[test]
fn pipelined_writes_are_batched_and_complete_in_order() {
    let mut harness = Harness::new();
    let id = harness.client();
    let mut bytes = BytesMut::new();
    for xid in 1..=10 {
        harness.operations.entry(id).or_default().insert(xid, zookeeper_wire::opcode::CREATE);
        RequestWithHeader::write(xid, create(&format!("/{xid}"), "")).encode(&mut bytes);
    }
    harness.send(id, &bytes);
    assert_eq!(harness.connections.submissions.queued.writes.len(), 10);
    harness.run_iteration();
    let expected: Vec<String> = (1..=10).map(|xid| format!("{xid} ok")).collect();
    assert_eq!(harness.received(id), expected);
}

#[test]
fn frames_can_arrive_byte_by_byte() {
    let expected = {
        let mut harness = Harness::new();
        let id = harness.client();
        harness.call(id, &RequestWithHeader::write(1, create("/a", "x")));
        harness.call(id, &RequestWithHeader::read(2, get("/a"), false));
        harness.run_iteration();
        harness.output(id)
    };
    let mut harness = Harness::new();
    let id = harness.client();
    let mut bytes = BytesMut::new();
    RequestWithHeader::write(1, create("/a", "x")).encode(&mut bytes);
    RequestWithHeader::read(2, get("/a"), false).encode(&mut bytes);
    for byte in &bytes {
        harness.send(id, &[*byte]);
    }
    harness.run_iteration();
    assert_eq!(harness.output(id), expected);
}

#[test]
fn writes_with_the_same_xid_get_their_own_replies() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.call(id, &RequestWithHeader::write(7, create("/a", "one")));
    harness.call(id, &RequestWithHeader::write(7, create("/a", "two")));
    harness.call(id, &RequestWithHeader::read(8, get("/a"), false));
    harness.run_iteration();
    assert_eq!(harness.received(id), ["7 ok", "7 error -110", "8 one"]);
}

#[test]
fn unknown_operation_closes_connection() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.send(id, &[0, 0, 0, 8, 0, 0, 0, 1, 0, 0, 3, 0xe7]);
    harness.operations.entry(id).or_default().insert(1, 999);
    assert_eq!(harness.received(id), ["1 error -6"]);
    assert!(harness.is_closed(id));
}

#[test]
fn malformed_record_fails_without_closing_connection() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.send(id, &[0, 0, 0, 10, 0, 0, 0, 1, 0, 0, 0, 4, 0xff, 0xff]);
    harness.operations.entry(id).or_default().insert(1, 4);
    assert_eq!(harness.received(id), ["1 error -5"]);
    harness.call(
        id,
        &RequestWithHeader {
            xid: -2,
            op: zookeeper_wire::opcode::PING,
            request: RequestBody::Ping,
        },
    );
    assert_eq!(harness.received(id), ["-2 ok"]);
}

#[test]
fn oversized_frame_closes_connection() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.send(id, &[0x7f, 0xff, 0xff, 0xff]);
    assert!(harness.is_closed(id));
    let other = harness.connect();
    harness.send(other, &[0xff, 0xff, 0xff, 0xff]);
    assert!(harness.is_closed(other));
    assert_eq!(harness.connections.counters().large_requests_rejected, 2);
}

#[test]
fn slow_reader_is_throttled() {
    let mut harness = Harness::new();
    let id = harness.client();
    let mut big = create("/big", "");
    if let WriteOp::Create { data, .. } = &mut big {
        *data = Some(Bytes::from(vec![7; 100_000]));
    }
    harness.call(id, &RequestWithHeader::write(1, big));
    harness.run_iteration();
    harness.output(id);
    for xid in 2..100 {
        harness.call(id, &RequestWithHeader::read(xid, get("/big"), false));
    }
    let buffered = harness.connections.table.get(id).expect("connection exists").output.len();
    assert!(buffered < 500_000, "{buffered} bytes buffered");
    // As the client reads, it receives the remaining replies in batches.
    let mut replies = 0;
    for _ in 0..100 {
        replies += harness.receive(id).len();
        harness.with_view(|connections, view| connections.resume(view, id));
    }
    assert_eq!(replies, 98);
    assert!(harness.connections.wants_input(id));
}

#[test]
fn outstanding_limit_throttles_busy_connections() {
    let mut harness = Harness::with(|settings| settings.outstanding_max = 10);
    let id = harness.client();
    for xid in 1..=100 {
        harness.call(id, &RequestWithHeader::write(xid, create(&format!("/{xid}"), "")));
    }
    assert!(
        harness.connections.submissions.queued.writes.len() <= 12,
        "{}",
        harness.connections.submissions.queued.writes.len()
    );
    assert!(!harness.connections.wants_input(id));
    let other = harness.connect();
    assert!(
        harness.connections.wants_input(other),
        "a client without pending requests is not throttled"
    );
    for _ in 0..20 {
        harness.run_iteration();
    }
    assert_eq!(harness.received(id).len(), 100);
    assert_eq!(harness.connections.outstanding(), 0);
}

#[test]
fn rejected_write_closes_connection() {
    for rejection in [replica::Rejection::TooManyRequests, replica::Rejection::LeaderChanged] {
        let mut harness = Harness::new();
        let id = harness.client();
        harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
        let (token, _) = harness.connections.take_requests().writes.remove(0);
        harness.connections.on_response(token, RequestResult::Rejected(rejection));
        harness.finish_iteration();
        assert!(harness.received(id).is_empty() && harness.is_closed(id));
    }
}

#[test]
fn pipelining_client_leaves_half_of_window_free() {
    let mut harness = Harness::with(|settings| settings.window_bytes = 4_000);
    let id = harness.client();
    let other = harness.client();
    (1..=20).for_each(|xid| {
        harness.call(id, &RequestWithHeader::write(xid, create(&format!("/{xid}"), "")))
    });
    assert_eq!(harness.connections.submissions.queued.writes.len(), 4);
    assert!(!harness.connections.wants_input(id));
    harness.call(other, &RequestWithHeader::write(1, create("/other", "")));
    harness.run_iteration();
    assert_eq!(harness.received(other), ["1 ok"]);
    (0..4).for_each(|_| harness.run_iteration());
    assert_eq!(harness.received(id), (1..=20).map(|xid| format!("{xid} ok")).collect::<Vec<_>>());
}

#[test]
fn full_window_admits_in_fifo_order_without_delaying_reads() {
    let mut harness = Harness::with(|settings| settings.window_bytes = 1);
    let [reader, second, first, disconnected] = [(); 4].map(|()| harness.client());
    harness.call(disconnected, &RequestWithHeader::write(1, create("/a", "")));
    harness.disconnect(disconnected);
    (1..=2).for_each(|xid| harness.call(first, &RequestWithHeader::write(xid, set("/a", ""))));
    harness.call(second, &RequestWithHeader::read(1, QueryOp::Sync { path: None }, false));
    harness.call(reader, &RequestWithHeader::read(1, get("/a"), false));
    assert_eq!(harness.received(reader), ["1 error -101"]);
    for expected in [(0, 0), (1, 0), (0, 1), (1, 0)] {
        harness.run_iteration();
        assert_eq!((harness.received(first).len(), harness.received(second).len()), expected);
    }
}

#[test]
fn sync_waits_for_replica_and_blocks_later_reads() {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.call(id, &RequestWithHeader::read(1, QueryOp::Sync { path: None }, false));
    harness.call(id, &RequestWithHeader::read(2, get("/a"), false));
    assert!(harness.received(id).is_empty());
    harness.run_iteration();
    assert_eq!(harness.received(id), ["1 ok", "2 error -101"]);
}

#[test]
fn oversized_reply_closes_the_connection_after_the_earlier_replies() {
    for is_queued in [false, true] {
        let mut harness =
            Harness::with(|settings| settings.tree.multi_read.response_bytes = usize::MAX);
        let id = harness.client();
        harness.commit_write(id, create("/big", ""));
        harness.call(id, &RequestWithHeader::write(2, set_zeros("/big", 1_000_000)));
        if !is_queued {
            harness.run_iteration();
        }

        harness
            .call(id, &RequestWithHeader::read(3, QueryOp::MultiRead(vec![get("/none")]), false));
        harness.call(
            id,
            &RequestWithHeader::read(4, QueryOp::MultiRead(vec![get("/big"); 300]), false),
        );
        harness.call(id, &RequestWithHeader::read(5, get("/none"), false));
        harness.run_iteration();
        assert_eq!(harness.received(id), ["2 ok", "3 ok"]);
        assert!(harness.is_closed(id));
    }
}

#[test]
fn multi_read_above_a_limit_is_rejected_and_the_connection_stays_open() {
    let mut harness = Harness::with(|settings| {
        settings.tree.multi_read = znodes::MultiReadLimits { ops: 3, response_bytes: 8 }
    });
    let id = harness.client();
    harness.commit_write(id, create("/a", "four"));

    for (xid, path, count) in [(2, "/none", 3), (3, "/none", 4), (4, "/a", 2), (5, "/a", 3)] {
        harness.call(
            id,
            &RequestWithHeader::read(xid, QueryOp::MultiRead(vec![get(path); count]), false),
        );
    }
    harness.run_iteration();
    assert_eq!(harness.received(id), ["2 ok", "3 error -8", "4 ok", "5 error -8"]);
    assert!(!harness.is_closed(id));
}

#[test]
fn auth_adds_identities_or_closes_connection() {
    let mut harness = Harness::with(|settings| {
        settings.tree.super_digest = Some("super:g9oN2HttPfn8MMWJZ2r45Np/LIA=".to_owned())
    });
    let auth = |scheme: &str, credentials: &'static str| RequestWithHeader {
        xid: -4,
        op: zookeeper_wire::opcode::AUTH,
        request: RequestBody::Auth {
            scheme: scheme.to_owned(),
            auth: Some(Bytes::from_static(credentials.as_bytes())),
        },
    };
    let id = harness.client();
    harness.call(id, &auth("digest", "super:superpw"));
    assert_eq!(harness.received(id), ["-4 ok"]);
    let schemes: Vec<&str> = harness
        .connections
        .table
        .get(id)
        .expect("connection exists")
        .ids
        .iter()
        .map(|id| id.scheme.as_str())
        .collect();
    assert_eq!(schemes, ["ip", "super", "digest"]);
    harness.call(id, &auth("kerberos", "me"));
    assert_eq!(harness.received(id), ["-4 error -115"]);
    assert!(harness.is_closed(id));
}

#[test]
fn identity_count_and_size_are_limited() {
    let auth = |credentials: String| RequestWithHeader {
        xid: -4,
        op: zookeeper_wire::opcode::AUTH,
        request: RequestBody::Auth {
            scheme: "digest".to_owned(),
            auth: Some(Bytes::from(credentials)),
        },
    };
    let mut harness = Harness::new();
    let many = harness.client();
    for number in 1..4096 {
        harness.call(many, &auth(format!("user{number}:password")));
        assert_eq!(harness.received(many), ["-4 ok"]);
    }
    harness.call(many, &auth("user1:password".to_owned()));
    assert_eq!(
        harness.received(many),
        ["-4 ok"],
        "a duplicate identity does not count toward the limit"
    );
    harness.call(many, &auth("user4096:password".to_owned()));
    assert_eq!(harness.received(many), ["-4 error -115"]);
    assert!(harness.is_closed(many));
    let long = harness.client();
    harness.call(long, &auth("u".repeat(524_000)));
    assert_eq!(harness.received(long), ["-4 ok"]);
    harness.call(long, &auth("v".repeat(1_000)));
    assert_eq!(harness.received(long), ["-4 error -115"]);
    assert!(harness.is_closed(long));
}
