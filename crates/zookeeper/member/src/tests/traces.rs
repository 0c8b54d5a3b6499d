//! Traces of slow requests and administrative writes.

use super::*;
use crate::RequestTrace;
use zookeeper_wire::client::RequestBody;

const THRESHOLD: Duration = Duration::from_millis(100);

struct OpenSockets;

impl Sockets for OpenSockets {
    fn send(
        &mut self,
        _: ConnectionId,
        output: &mut BytesMut,
        _: Option<ReadPermit>,
    ) -> SendResult {
        output.clear();
        SendResult::All
    }

    fn update(&mut self, _: PublishedUpdate) {}

    fn hang_up(&mut self, _: ConnectionId, _: Instant) {}

    fn resume_reading(&mut self, _: ConnectionId, _: bool) {}
}

fn traced_client() -> (Harness, ConnectionId) {
    let mut harness = Harness::new();
    let id = harness.client();
    let request =
        RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(Bytes::from("bob:secret")) };
    harness.call(id, &RequestWithHeader { xid: -4, op: zookeeper_wire::opcode::AUTH, request });
    harness.connections.enable_tracing(THRESHOLD);
    (harness, id)
}

/// Lets the client read its replies, and returns the slow requests.
fn slow_requests(harness: &mut Harness, id: ConnectionId) -> Vec<RequestTrace> {
    harness.connections.table.mark_dirty(id);
    harness.connections.flush(&mut OpenSockets);
    let mut slow = Vec::new();
    harness.connections.finish_traces(harness.now, harness.now, |trace| slow.push(trace.clone()));
    slow
}

/// Leaves one request at the replica, one in the queue and one in the input buffer, until they are
/// slow.
fn stall_three_requests(harness: &mut Harness, id: ConnectionId) {
    harness.connections.settings.outstanding_max = 4;
    harness.call(id, &RequestWithHeader::write(1, create("/a", "")));
    harness.call(id, &RequestWithHeader::read(2, QueryOp::GetAcl { path: "/b".to_owned() }, false));
    harness.call(id, &RequestWithHeader::write(3, create("/c", "")));
    harness.now = harness.now + THRESHOLD;
}

#[test]
fn each_request_is_timed_from_its_own_arrival() {
    let (mut harness, id) = traced_client();
    stall_three_requests(&mut harness, id);
    harness.call(id, &RequestWithHeader::write(4, create("/fast", "")));
    harness.run_iteration();
    harness.run_iteration();
    let slow = slow_requests(&mut harness, id);
    let found: Vec<_> = slow
        .iter()
        .map(|it| (it.path.as_str(), it.code, it.started_at.unwrap().since(it.arrived_at)))
        .collect();
    assert_eq!(
        found,
        [
            ("/a", Some(0), Duration::ZERO),
            ("/b", Some(-101), THRESHOLD),
            ("/c", Some(0), THRESHOLD)
        ]
    );
}

#[test]
fn requests_of_a_closed_connection_keep_their_user() {
    let (mut harness, id) = traced_client();
    stall_three_requests(&mut harness, id);
    harness.disconnect(id);
    harness.run_iteration();
    let slow = slow_requests(&mut harness, id);
    let found: Vec<_> = slow.iter().map(|trace| (trace.path.as_str(), trace.code)).collect();
    assert_eq!(found, [("/b", None), ("/c", None), ("/a", Some(0))]);
    assert!(slow.iter().all(|trace| trace.is_abandoned && trace.users == "bob"), "{slow:?}");
}

#[test]
fn read_ends_when_the_socket_accepts_its_reply() {
    let (mut harness, id) = traced_client();
    harness.call(id, &RequestWithHeader::read(1, get(&format!("/{}", "é".repeat(5000))), false));
    let replied_at = harness.now;
    harness
        .connections
        .finish_traces(replied_at, replied_at + THRESHOLD, |_| panic!("the reply is unsent"));
    harness.now = replied_at + THRESHOLD;
    let slow = slow_requests(&mut harness, id);
    assert!(
        matches!(&slow[..], [trace] if trace.replied_at == Some(replied_at) && trace.path.len() < 600),
        "{slow:?}"
    );
}

#[test]
fn quota_change_in_a_multi_is_reported_without_tracing() {
    let mut harness = Harness::new();
    let id = harness.client();
    let writes = vec![create("/a", ""), set(&znodes::limits_of("/a"), "count=5,secret=1")];
    harness.call(id, &RequestWithHeader::write(1, WriteOp::Multi(writes)));
    harness.run_iteration();
    let (action, trace) = harness.connections.take_admin_writes().remove(0);
    assert_eq!(
        (action.as_str(), trace.code),
        ("set quota /a count=5,bytes=-1,countHardLimit=-1,byteHardLimit=-1", Some(-101))
    );
}

#[test]
fn credentials_without_a_colon_are_not_a_user_name() {
    let mut harness = Harness::new();
    let id = harness.client();
    for (xid, credentials, users) in [(1, "secret", ""), (2, "bob:secret", "bob")] {
        let request =
            RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(Bytes::from(credentials)) };
        harness.call(id, &RequestWithHeader { xid: -4, op: zookeeper_wire::opcode::AUTH, request });
        harness.call(id, &RequestWithHeader::write(xid, set(&znodes::limits_of("/a"), "count=5")));
        harness.run_iteration();
        assert_eq!(harness.connections.take_admin_writes()[0].1.users, users);
    }
}

#[test]
fn rejected_action_is_truncated() {
    let mut harness = Harness::new();
    let id = harness.client();
    let writes = (0..50).map(|_| set(&znodes::limits_of("/a"), "count=5")).collect();
    harness.call(id, &RequestWithHeader::write(1, WriteOp::Multi(writes)));
    harness.run_iteration();
    let (action, _) = harness.connections.take_admin_writes().remove(0);
    assert!(action.starts_with("set quota /a") && action.len() < 600, "{action}");
}

#[test]
fn set_watches_in_several_steps_is_one_request() {
    let (mut harness, id) = traced_client();
    let exist = (0..2_500).map(|number| format!("/{number:04}")).collect();
    let renewal = znodes::SetWatches {
        relative_zxid: 1,
        exist,
        data: vec!["/gone".to_owned()],
        ..Default::default()
    };
    let request = RequestBody::SetWatches(renewal);
    harness
        .call(id, &RequestWithHeader { xid: -8, op: zookeeper_wire::opcode::SET_WATCHES, request });
    while harness.connections.has_more(id) {
        harness.with_view(|connections, view| connections.resume(view, id));
    }
    harness.now = harness.now + THRESHOLD;
    assert_eq!(slow_requests(&mut harness, id).len(), 1);
}
