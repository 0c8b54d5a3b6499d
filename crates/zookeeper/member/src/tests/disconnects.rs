//! Tests of the requests that a client leaves behind when it closes its socket.

use super::*;

struct BrokenSockets;

impl Sockets for BrokenSockets {
    fn send(&mut self, _: ConnectionId, _: &mut BytesMut, _: Option<ReadPermit>) -> SendResult {
        SendResult::Broken
    }

    fn update(&mut self, _: PublishedUpdate) {}

    fn hang_up(&mut self, _: ConnectionId, _: Instant) {}

    fn resume_reading(&mut self, _: ConnectionId, _: bool) {}
}

impl Harness {
    fn end_input(&mut self, id: ConnectionId) {
        self.with_view(|connections, view| connections.on_input_ended(view, id));
        assert!(self.is_closed(id));
    }

    fn version(&self) -> i32 {
        self.tree.stat("/a").expect("node exists").version
    }
}

#[test]
fn last_writes_run_although_their_client_collects_no_replies() {
    let mut harness = Harness::new();
    let id = harness.client();
    let session = harness.session(id);
    harness.commit_write(id, create("/a", ""));
    harness.commit_write(id, set_zeros("/a", 500_000));
    for xid in [2, 4] {
        harness.call(id, &RequestWithHeader::read(xid, get("/a"), false));
        harness.call(id, &RequestWithHeader::write(xid + 1, set("/a", "last")));
    }

    harness.connections.table.mark_dirty(id);
    harness.connections.flush(&mut BrokenSockets);
    assert!(harness.connections.wants_input(id));
    harness.call(id, &RequestWithHeader::write(6, WriteOp::CloseSession));
    harness.end_input(id);
    harness.run_iteration();
    assert_eq!((harness.version(), harness.tree.session_timeout(session)), (3, None));
}

#[test]
fn write_that_waits_for_a_leader_dies_with_its_connection() {
    let (mut harness, id) = Harness::holding(false);
    harness.lose_leader();
    harness.call(id, &RequestWithHeader::write(2, set_zeros("/a", 50_000)));
    assert!(harness.connections.wants_input(id), "the server must notice the disconnect");
    harness.set_serving(true);
    harness.end_input(id);
    harness.confirm();
    assert_eq!(harness.version(), 0);
}

#[test]
fn write_that_waits_for_the_window_dies_with_its_connection() {
    let mut harness = Harness::with(|settings| settings.window_bytes = 1);
    let [id, other] = [(); 2].map(|()| harness.client());
    harness.call(other, &RequestWithHeader::write(1, create("/a", "")));
    harness.call(id, &RequestWithHeader::write(1, set("/a", "late")));
    harness.end_input(id);
    harness.confirm();
    assert_eq!(harness.version(), 0);
}
