//! Events with many watchers are stored once, and streamed in order with the replies.

use super::*;
use crate::ConnectionEventKind;
use znodes::AddMode;
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

const WATCHERS: usize = 40;

/// A writer, and recursive watchers of the root.
fn watched(harness: &mut Harness) -> (ConnectionId, Vec<ConnectionId>) {
    harness.connections.settings.connections_per_address_max = 0;
    let watchers =
        (0..WATCHERS).map(|_| harness.watcher("/", AddMode::PersistentRecursive)).collect();
    (harness.client(), watchers)
}

/// Applies a write without ending the iteration.
fn apply(harness: &mut Harness, writer: ConnectionId, op: WriteOp) {
    let request =
        ClientWriteRequest { session: harness.session(writer), cxid: 1, ids: Vec::new(), op };
    harness.apply(request).1.expect("write succeeds");
}

fn path(number: usize) -> String {
    format!("/{number:0500}")
}

fn creates(numbers: core::ops::Range<usize>) -> WriteOp {
    WriteOp::Multi(numbers.map(|number| create(&path(number), "")).collect())
}

fn created(numbers: core::ops::Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("event Created {}", path(number))).collect()
}

#[test]
fn events_of_a_large_transaction_or_of_a_burst_are_stored_once() {
    for per_write in [400, 1] {
        let mut harness = Harness::new();
        let (writer, watchers) = watched(&mut harness);
        for first in (0..400).step_by(per_write) {
            apply(&mut harness, writer, creates(first..first + per_write));
        }

        // Copies would take 8.5 MB.
        let cost = allocation_counter::measure(|| harness.finish_iteration());
        assert!(cost.bytes_max < 2_000_000, "{} bytes", cost.bytes_max);
        assert!(harness.connections.table.retained.bytes() > 200_000);
        for id in watchers {
            assert_eq!(harness.received(id), created(0..400));
        }
        assert_eq!(harness.connections.table.retained.bytes(), 0);
    }
}

#[test]
fn replies_and_later_events_wait_behind_a_backlog() {
    let mut harness = Harness::new();
    let (writer, watchers) = watched(&mut harness);
    let id = watchers[0];
    harness.call(id, &RequestWithHeader::write(2, create("/own", "data")));
    harness.call(id, &RequestWithHeader::read(3, get("/own"), false));

    // One iteration applies the watcher's write between two others.
    let (token, own) = harness.connections.take_requests().writes.remove(0);
    apply(&mut harness, writer, creates(0..100));
    let (position, response) = harness.apply(own);
    harness.connections.on_response(token, RequestResult::Applied(position, response));
    apply(&mut harness, writer, creates(100..200));
    harness.finish_iteration();
    harness.commit_write(writer, create("/last", ""));

    let mut expected = created(0..100);
    expected.extend(["event Created /own".into(), "2 ok".into()]);
    expected.extend(created(100..200));
    expected.extend(["3 data".into(), "event Created /last".into()]);
    assert_eq!(harness.received(id), expected);
}

#[test]
fn backlog_has_each_event_once_and_none_that_an_acl_hid_at_the_time() {
    let mut harness = Harness::new();
    let (writer, watchers) = watched(&mut harness);
    let id = watchers[0];
    harness.call(id, &RequestWithHeader::read(2, QueryOp::Exists { path: path(99) }, true));
    harness.output(id);

    let owner = Id { scheme: "digest".into(), id: crate::DigestAlgorithm::default().digest("a:b") };
    let mut hidden = create("/hidden", "");
    if let WriteOp::Create { acl, .. } = &mut hidden {
        acl[0].permissions = Permissions::WRITE;
        acl.push(Acl { permissions: Permissions::READ, id: owner });
    }
    apply(&mut harness, writer, creates(0..100));
    apply(&mut harness, writer, hidden);
    harness.finish_iteration();
    let request = RequestBody::Auth { scheme: "digest".into(), auth: Some("a:b".into()) };
    harness.call(id, &RequestWithHeader { xid: -4, op: opcode::AUTH, request });
    harness.commit_write(writer, set("/hidden", ""));

    let mut expected = created(0..100);
    expected.extend(["-4 ok".into(), "event DataChanged /hidden".into()]);
    assert_eq!(harness.received(id), expected);
}

#[test]
fn closing_connection_streams_its_backlog_without_a_permit() {
    #[derive(Default)]
    struct Recorder {
        received: BytesMut,
        has_more: bool,
        has_hung_up: bool,
    }
    impl Sockets for Recorder {
        fn send(
            &mut self,
            _: ConnectionId,
            output: &mut BytesMut,
            permit: Option<ReadPermit>,
        ) -> SendResult {
            assert!(permit.is_none() && output.len() <= 16 << 10);
            self.received.unsplit(output.split());
            SendResult::All
        }
        fn update(&mut self, _: PublishedUpdate) {}
        fn hang_up(&mut self, _: ConnectionId, _: Instant) {
            self.has_hung_up = true;
        }
        fn resume_reading(&mut self, _: ConnectionId, has_more: bool) {
            self.has_more = has_more;
        }
    }

    let mut harness = Harness::new();
    harness.connections.limit_memory(9 << 20);
    harness.connections.begin_publishing();
    let (writer, watchers) = watched(&mut harness);
    harness.commit_write(writer, creates(0..200));

    let mut recorder = Recorder::default();
    for step in 0..7 {
        assert!(!recorder.has_hung_up && recorder.has_more == (step > 0));
        if step == 3 {
            harness.connections.close(watchers[0]);
        }
        harness.connections.table.mark_dirty(watchers[0]);
        harness.connections.flush(&mut recorder);
    }
    assert!(recorder.has_hung_up);
    assert_eq!(recorder.received.len(), 200 * (32 + path(0).len()));
}

#[test]
fn prompt_watchers_keep_up_with_a_steady_writer() {
    /// Accepts all output, and counts it.
    struct Prompt(usize);
    impl Sockets for Prompt {
        fn send(
            &mut self,
            _: ConnectionId,
            output: &mut BytesMut,
            _: Option<ReadPermit>,
        ) -> SendResult {
            self.0 += core::mem::take(output).len();
            SendResult::All
        }
        fn update(&mut self, _: PublishedUpdate) {}
        fn hang_up(&mut self, _: ConnectionId, _: Instant) {}
        fn resume_reading(&mut self, _: ConnectionId, _: bool) {}
    }

    let mut harness = Harness::new();
    let (writer, watchers) = watched(&mut harness);
    let mut sockets = Prompt(0);
    for first in (0..600).step_by(200) {
        harness.commit_write(writer, creates(first..first + 200));

        // Each connection gets one turn between two iterations.
        for &id in &watchers {
            harness.connections.table.mark_dirty(id);
            harness.connections.flush(&mut sockets);
        }
        assert_eq!(sockets.0, WATCHERS * (first + 200) * (32 + path(0).len()));
    }

    // Backlogs that have ended leave their share to the others.
    assert_eq!(harness.connections.table.retained.chunk_bytes(300_000), 100_000);
}

#[test]
fn unread_batches_count_against_the_limit() {
    let mut harness = Harness::new();
    harness.connections.limit_memory(9 << 20);
    let (writer, watchers) = watched(&mut harness);
    let (prompt, frozen) = watchers.split_first().expect("there are watchers");
    for first in (0..8_000).step_by(1_000) {
        harness.commit_write(writer, creates(first..first + 1_000));
        assert_eq!(harness.frames(*prompt).len(), 1_000);
        assert!(harness.connections.table.buffered_bytes() < 5 << 20);
    }

    assert!(frozen.iter().all(|&id| harness.is_closed(id)));
    let events = harness.connections.take_events();
    assert!(events.iter().any(|it| matches!(it.reason, ConnectionEventKind::OutOfMemory { .. })));
    assert_eq!(harness.connections.table.retained.bytes(), 0);
}
