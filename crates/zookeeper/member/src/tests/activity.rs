//! Tests of what keeps a session alive under backpressure.

use super::elections::PING;
use super::*;

impl Harness {
    /// Creates a harness with relays, and a client that has created `/large`.
    fn with_large_node() -> (Harness, ConnectionId) {
        let (mut harness, id) = Harness::holding(false);
        let data = Some(Bytes::from(vec![0; 100_000]));
        harness.commit_write(id, create("/large", ""));
        harness.commit_write(id, WriteOp::SetData { path: "/large".to_owned(), data, version: -1 });
        (harness, id)
    }

    /// Whether a session is touched by `action`, which happens a second from now.
    fn is_touched_by(&mut self, action: impl FnOnce(&mut Harness)) -> bool {
        self.advance(1_000);
        self.deliver_notes();
        self.finish_iteration();
        self.take_touches();
        action(self);
        self.connections.report_touches(false, self.now).is_some()
    }

    fn read_socket(&mut self, id: ConnectionId) {
        assert!(!self.output(id).is_empty());
        self.with_view(|connections, view| connections.resume(view, id));
    }
}

#[test]
fn client_with_a_full_socket_lives_while_it_reads_or_pings() {
    let (mut harness, id) = Harness::with_large_node();
    (2..50).for_each(|xid| harness.call(id, &RequestWithHeader::read(xid, get("/large"), false)));
    assert!(
        !harness.is_touched_by(|_| {}),
        "a client that neither reads nor sends must lose its locks"
    );
    assert!(
        !harness.is_touched_by(|harness| harness.send(id, &[])),
        "an empty read is no sign of life"
    );
    assert!(harness.is_touched_by(|harness| harness.read_socket(id)));
    assert!(harness.connections.wants_input(id));
    assert!(harness.is_touched_by(|harness| harness.call(id, &PING)));
}

#[test]
fn input_behind_a_full_socket_is_bounded() {
    let (mut harness, id) = Harness::with_large_node();
    let mut reads = BytesMut::new();
    (0..2_000)
        .for_each(|xid| RequestWithHeader::read(xid, get("/large"), false).encode(&mut reads));
    for _ in 0..(5 << 20) / reads.len() {
        if harness.connections.wants_input(id) {
            harness.send(id, &reads);
        }
    }
    assert!(!harness.connections.wants_input(id) && !harness.is_closed(id));
}

#[test]
fn client_that_is_not_read_lives_for_as_long_as_the_server_makes_it_wait() {
    let (mut harness, id) = Harness::holding(false);
    harness.connections.settings.outstanding_max = 0;
    harness.call(id, &RequestWithHeader::write(2, set("/a", "two")));
    harness.call(id, &RequestWithHeader::write(4, set("/a", "three")));
    for _ in 0..40 {
        assert!(harness.is_touched_by(|_| {}));
        harness.with_view(Connections::close_idle);
    }
    assert!(!harness.is_closed(id));
}

#[test]
fn silent_client_with_a_pending_write_lives_until_its_read_timeout() {
    let (mut harness, id) = Harness::holding(false);
    harness.call(id, &RequestWithHeader::write(2, set("/a", "two")));
    let touched: Vec<bool> = (0..8).map(|_| harness.is_touched_by(|_| {})).collect();
    assert_eq!(touched, [true, true, true, true, true, true, false, false]);
}

#[test]
fn watch_events_do_not_keep_a_session_alive() {
    let (mut harness, id) = Harness::holding(false);
    harness.call(id, &RequestWithHeader::read(2, get("/a"), true));
    let session = harness.session(id);
    assert!(!harness.is_touched_by(|harness| {
        let _ = harness.apply(ClientWriteRequest {
            session,
            cxid: 7,
            ids: Vec::new(),
            op: set("/a", "two"),
        });
        harness.finish_iteration();
    }));
    assert_eq!(harness.received(id).len(), 2);
}

#[test]
fn backlog_is_not_delivered_after_the_session_may_have_expired() {
    let expire: fn(&mut Harness, i64) = |harness, session| {
        let _ = harness.apply(ClientWriteRequest {
            session,
            cxid: -9,
            ids: Vec::new(),
            op: WriteOp::CloseSession,
        });
        harness.finish_iteration();
    };
    let abandon_hold: fn(&mut Harness, i64) = |harness, _| {
        harness.connections.abandon_hold();
        harness.finish_iteration();
    };
    for end in [expire, |harness, _| harness.advance(6_000), abandon_hold] {
        let (mut harness, id) = Harness::with_large_node();
        (2..50)
            .for_each(|xid| harness.call(id, &RequestWithHeader::read(xid, get("/large"), false)));
        let session = harness.session(id);
        end(&mut harness, session);
        assert_eq!(
            harness.relays.expect("relays are enabled").reset_at.get(&id),
            Some(&Instant::ZERO)
        );
    }
}
