//! Tests of held connections and session leases.

use super::*;
use replica::Rejection;
use zookeeper_wire::client::{RequestBody, xid};
use zookeeper_wire::opcode;
use zookeeper_wire::session::password;

pub(super) const NOTHING: [&str; 0] = [];
pub(super) const PING: RequestWithHeader =
    RequestWithHeader { xid: xid::PING, op: opcode::PING, request: RequestBody::Ping };

impl Harness {
    /// Creates a harness with a hold of 1 s, and a client with a timeout of 10 s that has created
    /// `/a`.
    pub(super) fn holding(local_sessions: bool) -> (Harness, ConnectionId) {
        let mut harness = Harness::with(|settings| {
            settings.election_hold = Duration::from_secs(1);
            settings.session_leases = true;
            settings.tree.local_sessions = local_sessions;
        });
        harness.enable_relays();
        let id = harness.connect();
        harness.send(id, &connect_request(0, Bytes::new(), 0));
        harness.confirm();
        harness.connect_response(id);
        harness.commit_write(id, create("/a", "one"));
        (harness, id)
    }

    pub(super) fn advance(&mut self, millis: u64) {
        self.now = self.now + Duration::from_millis(millis);
        if self.connections.deadline() <= self.now {
            self.with_view(Connections::on_timeout);
        }
    }

    /// Completes the confirmation that is due, and the requests that waited for it.
    pub(super) fn confirm(&mut self) {
        self.advance(0);
        self.run_iteration();
        self.run_iteration();
    }

    pub(super) fn lose_leader(&mut self) {
        self.move_records.clear();
        let requests = self.connections.take_requests();
        self.in_doubt.extend(requests.writes);
        for (token, _) in requests.queries {
            self.connections.on_response(token, RequestResult::Rejected(Rejection::LeaderChanged));
        }
        self.set_serving(false);
    }

    pub(super) fn set_serving(&mut self, serving: bool) {
        self.serving = serving;
        self.connections.on_serving(serving);
        self.finish_iteration();
    }

    pub(super) fn find_leader(&mut self) {
        self.tree.lead(self.now);
        self.set_serving(true);
        self.confirm();
    }

    pub(super) fn session(&self, id: ConnectionId) -> i64 {
        self.connections.session_of(id).expect("connection is open")
    }
}

pub(super) fn sync(xid: i32) -> RequestWithHeader {
    RequestWithHeader::read(xid, QueryOp::Sync { path: Some("/".to_owned()) }, false)
}

#[test]
fn held_requests_run_in_order_after_revalidation() {
    for local_sessions in [false, true] {
        let (mut harness, id) = Harness::holding(local_sessions);
        harness.call(id, &sync(2));
        harness.call(id, &RequestWithHeader::read(3, get("/a"), false));
        harness.lose_leader();
        harness.call(id, &PING);
        harness.call(id, &RequestWithHeader::write(4, set("/a", "two")));
        harness.advance(999);
        harness.set_serving(true);
        assert_eq!(harness.received(id), NOTHING);
        harness.confirm();
        harness.run_iteration();
        assert_eq!(harness.received(id), ["2 ok", "3 one", "-2 ok", "4 ok"]);
    }
}

/// Creates a client whose requests 2 and 3 are writes in doubt, and whose request 4 has arrived
/// during the election.
fn with_writes_in_doubt() -> (Harness, ConnectionId) {
    let (mut harness, id) = Harness::holding(false);
    harness.call(id, &RequestWithHeader::write(2, set("/a", "two")));
    harness.call(id, &RequestWithHeader::write(3, set("/a", "three")));
    harness.lose_leader();
    harness.call(id, &RequestWithHeader::write(4, set("/a", "four")));
    (harness, id)
}

#[test]
fn lost_writes_are_submitted_again_in_order() {
    for survivors in 0..=2 {
        let (mut harness, id) = with_writes_in_doubt();
        for (token, request) in harness.in_doubt.drain(..survivors).collect::<Vec<_>>() {
            let (position, response) = harness.apply(request);
            harness.connections.on_response(token, RequestResult::Applied(position, response));
        }
        harness.find_leader();
        harness.call(id, &RequestWithHeader::read(5, get("/a"), false));
        assert_eq!(harness.received(id), ["2 ok", "3 ok", "4 ok", "5 four"]);
        assert_eq!(harness.tree.stat("/a").expect("node exists").version, 3);
    }
}

#[test]
fn lost_writes_stay_lost_if_the_client_has_left_or_may_have_moved() {
    let endings: [fn(&mut Harness, ConnectionId); 3] = [
        |harness, id| harness.connections.on_connection_lost(id),
        |harness, _| harness.epoch += 2,
        |harness, _| harness.advance(1_000),
    ];
    for end in endings {
        let (mut harness, id) = Harness::holding(false);
        harness.set_serving(true);
        harness.confirm();
        harness.call(id, &RequestWithHeader::write(2, set("/a", "two")));
        harness.lose_leader();
        end(&mut harness, id);
        harness.find_leader();
        assert!(harness.is_closed(id) && harness.connections.submissions.is_empty());
        assert_eq!(harness.tree.stat("/a").expect("node exists").version, 0);
    }
}

#[test]
fn writes_stay_in_doubt_if_the_next_leader_fails_as_the_hold_ends() {
    let (mut harness, id) = with_writes_in_doubt();
    harness.epoch += 1;
    harness.set_serving(true);
    harness.advance(0);
    harness.deliver_notes();
    for (token, query) in harness.connections.take_requests().queries {
        harness.connections.on_response(
            token,
            RequestResult::Read(harness.tree.applied(), harness.tree.read(query)),
        );
    }
    harness.set_serving(false);
    assert_eq!(harness.connections.take_requests().resubmitted, None);
    harness.epoch += 1;
    harness.find_leader();
    assert_eq!(harness.received(id), ["2 ok", "3 ok", "4 ok"]);
}

#[test]
fn write_that_is_lost_again_and_again_closes_its_connection() {
    let observer = Role::Learner { leader: Some(NodeId(2)) };
    for (role, new_epochs, losses_max) in
        [(Role::Leader, 1, 3), (Role::Leader, 0, 1), (observer, 1, 3), (observer, 0, 0)]
    {
        let (mut harness, id) = Harness::holding(false);
        harness.role = role;
        harness.find_leader();
        harness.call(id, &RequestWithHeader::write(2, set("/a", "two")));
        for losses in 1..=losses_max + 1 {
            harness.lose_leader();
            harness.epoch += new_epochs;
            harness.set_serving(true);
            harness.advance(0);
            harness.run_iteration();
            assert_eq!(
                harness.is_closed(id),
                losses > losses_max,
                "{role:?}, {new_epochs}, {losses}"
            );
        }
    }
}

#[test]
fn hold_is_not_extended_if_the_others_have_a_leader() {
    let (mut harness, id) = Harness::holding(false);
    harness.connections.settings.session_hold_max = Duration::from_secs(10);
    harness.lose_leader();
    harness.advance(1_500);
    for leader in [Some(NodeId(2)), None] {
        harness.role = Role::Follower { leader };
        harness.finish_iteration();
    }
    harness.advance(999);
    assert!(!harness.is_closed(id));
    harness.advance(1);
    assert!(harness.is_closed(id));
}

#[test]
fn hold_allows_once_for_slow_syncs_of_a_new_epoch() {
    let (mut harness, id) = Harness::holding(false);
    harness.connections.settings.session_hold_max = Duration::from_secs(10);
    harness.find_leader();
    harness.lose_leader();
    harness.role = Role::Follower { leader: Some(NodeId(2)) };
    harness.finish_iteration();
    harness.advance(400);

    for is_closed in [false, false, true] {
        harness.epoch += 1;
        harness.finish_iteration();
        harness.advance(1_000);
        assert_eq!(harness.is_closed(id), is_closed);
    }
}

#[test]
fn hung_sync_stalls_a_hold_only_once_the_others_have_a_leader() {
    let (mut harness, _) = Harness::holding(false);
    let is_stalled = |harness: &Harness| {
        [999, 1_000].map(|ms| harness.connections.is_hold_stalled(Duration::from_millis(ms)))
    };
    harness.find_leader();
    harness.lose_leader();
    assert_eq!(is_stalled(&harness), [false, false]);

    harness.role = Role::Follower { leader: Some(NodeId(2)) };
    harness.epoch += 1;
    harness.finish_iteration();
    assert_eq!(is_stalled(&harness), [false, true]);

    harness.set_serving(true);
    assert_eq!(is_stalled(&harness), [false, false]);
}

#[test]
fn lost_creation_of_a_session_is_submitted_again() {
    let (mut harness, _) = Harness::holding(false);
    let id = harness.connect();
    harness.send(id, &connect_request(0, Bytes::new(), 0));
    harness.lose_leader();
    harness.find_leader();
    let session = harness.connect_response(id).session;
    assert!(harness.tree.session_timeout(session).is_some());
}

#[test]
fn session_is_held_for_half_its_timeout_but_a_handshake_is_not() {
    for (hold_max_ms, held_ms) in [(10_000, 5_000), (3_000, 3_000)] {
        let (mut harness, id) = Harness::holding(false);
        harness.connections.settings.session_hold_max = Duration::from_millis(hold_max_ms);
        harness.lose_leader();
        let early = harness.connect();
        let late = harness.connect();
        harness.send(early, &connect_request(0, Bytes::new(), 0));
        harness.advance(999);
        assert!(!harness.is_closed(early));
        harness.advance(1);
        harness.send(late, &connect_request(0, Bytes::new(), 0));
        assert!(harness.is_closed(early) && harness.is_closed(late));
        harness.advance(held_ms - 1_001);
        assert!(!harness.is_closed(id));
        harness.advance(1);
        assert!(harness.is_closed(id) && !harness.connections.is_holding());
    }
}

#[test]
fn hold_ends_on_timeout_snapshot_read_only_mode_or_leading_without_clients() {
    let endings: [fn(&mut Harness); 4] = [
        |harness| {
            harness.advance(600);
            harness.set_serving(true);
            harness.lose_leader();
            harness.advance(400);
        },
        |harness| harness.connections.on_replacing_tree(),
        |harness| harness.read_only = true,
        |harness| harness.connections.on_serving(true),
    ];
    for end in endings {
        let (mut harness, id) = Harness::holding(false);
        harness.call(id, &sync(2));
        harness.lose_leader();
        assert!(!harness.is_closed(id));
        end(&mut harness);
        harness.finish_iteration();
        harness.advance(0);
        assert!(harness.is_closed(id) && harness.connections.submissions.is_empty());
    }
}

#[test]
fn handshakes_complete_under_the_next_leader() {
    let (mut harness, first) = Harness::holding(false);
    let session = harness.session(first);
    let resuming = harness.connect();
    let new = harness.connect();
    harness
        .send(resuming, &connect_request(session, Bytes::copy_from_slice(&password(session)), 0));
    harness.lose_leader();
    harness.send(new, &connect_request(0, Bytes::new(), 0));
    harness.find_leader();
    assert_eq!(harness.connect_response(resuming).session, session);
    assert_eq!(harness.connect_response(new).session, session + 1);
}

#[test]
fn held_connection_does_not_take_back_a_moved_session() {
    let (mut harness, id) = Harness::holding(false);
    harness.lose_leader();
    harness.call(id, &RequestWithHeader::write(2, set("/a", "stale")));
    harness.tree.lead(harness.now);
    let moved = SessionMessage::Revalidate { session: harness.session(id), timeout: 10_000 };
    harness.tree.on_session_message(harness.now, NodeId(2), moved);
    harness.set_serving(true);
    harness.confirm();
    assert!(harness.is_closed(id));
    assert_eq!(harness.tree.stat("/a").expect("node exists").version, 0);
}

#[test]
fn session_that_expired_during_the_hold_gets_no_ping_reply() {
    let (mut harness, id) = Harness::holding(false);
    harness.lose_leader();
    harness.call(id, &PING);
    harness.set_serving(true);
    let expiry = ClientWriteRequest {
        session: harness.session(id),
        cxid: -9,
        ids: Vec::new(),
        op: WriteOp::CloseSession,
    };
    harness.apply(expiry).1.expect("session closes");
    harness.confirm();
    assert!(harness.is_closed(id));
    assert_eq!(harness.received(id), NOTHING);
}

#[test]
fn client_past_its_read_timeout_is_not_resumed() {
    let (mut harness, id) = Harness::holding(false);
    for _ in 0..7 {
        harness.advance(1_000);
        harness.confirm();
    }
    harness.lose_leader();
    assert!(!harness.is_closed(id));
    harness.find_leader();
    assert!(harness.is_closed(id));
}

#[test]
fn transfer_completes_pending_writes_and_defers_new_ones() {
    let (mut harness, id) = Harness::holding(false);
    harness.call(id, &RequestWithHeader::write(2, set("/a", "two")));
    harness.connections.drain_for_transfer();
    harness.finish_iteration();
    harness.call(id, &RequestWithHeader::write(3, set("/a", "three")));
    assert!(!harness.connections.take_transfer_drained());
    harness.run_iteration();
    assert!(harness.connections.take_transfer_drained());
    assert_eq!(harness.received(id), ["2 ok"]);
    harness.lose_leader();
    harness.find_leader();
    assert_eq!(harness.received(id), ["3 ok"]);
}

#[test]
fn unconfirmed_session_gets_no_output_and_is_then_disconnected() {
    let (mut harness, id) = Harness::holding(false);
    harness.advance(2_999);
    harness.call(id, &RequestWithHeader::read(2, get("/a"), false));
    assert_eq!(harness.received(id), ["2 one"]);
    harness.advance(1);
    harness.call(id, &RequestWithHeader::read(3, get("/a"), false));
    assert_eq!(harness.received(id), NOTHING);
    // The lease counts from the start of the confirmation, at 2,999 ms.
    harness.advance(999);
    harness.confirm();
    assert_eq!(harness.received(id), ["3 one"]);
    harness.advance(4_999);
    harness.call(id, &PING);
    assert!(!harness.is_closed(id));
    harness.advance(1);
    assert!(harness.is_closed(id));
    assert_eq!(harness.received(id), NOTHING);
}

#[test]
fn lease_is_renewed_while_writes_and_syncs_stall_but_a_hold_is_not_released() {
    let (mut harness, id) = Harness::holding(false);
    let ping_after = |harness: &mut Harness, millis| {
        harness.advance(millis);
        harness.deliver_notes();
        harness.finish_iteration();
        harness.call(id, &PING);
        harness.received(id)
    };
    for _ in 0..10 {
        assert_eq!(ping_after(&mut harness, 1_000), ["-2 ok"]);
    }
    harness.lose_leader();
    harness.set_serving(true);
    assert_eq!(ping_after(&mut harness, 0), NOTHING);
}

#[test]
fn late_confirmation_does_not_save_an_overdue_connection() {
    let (mut harness, id) = Harness::holding(false);
    harness.advance(5_000);
    harness.now = harness.now + Duration::from_secs(2);
    harness.run_iteration();
    assert!(harness.is_closed(id));
}

#[test]
fn lease_under_a_legacy_leader_withholds_nothing_but_limits_the_hold() {
    let (mut harness, id) = Harness::holding(false);
    harness.has_legacy_leader = true;
    harness.advance(1_000);
    harness.confirm();
    harness.advance(6_000);
    harness.call(id, &PING);
    assert_eq!(harness.received(id), ["-2 ok"]);
    harness.lose_leader();
    harness.advance(0);
    assert!(harness.is_closed(id));
}

#[test]
fn connection_is_reset_just_before_a_legacy_leader_would_expire_its_session() {
    let (mut harness, id) = Harness::holding(false);
    harness.has_legacy_leader = true;
    let timeout = harness.connections.table.get(id).expect("connection is open").timeout as u64;
    // The leader learns of the first ping, but not of the second.
    harness.advance(timeout / 20);
    harness.call(id, &PING);
    harness.advance(timeout / 20);
    harness.confirm();
    harness.advance(timeout * 8 / 10);
    harness.call(id, &PING);
    harness.advance(timeout / 10);
    assert!(!harness.is_closed(id));
    harness.advance(timeout / 40);
    assert!(harness.is_closed(id));
}

#[test]
fn hold_ends_if_the_leader_would_report_the_sessions_as_moved() {
    let observer_of = |master| Role::Learner { leader: Some(NodeId(master)) };
    for case @ (is_legacy, epoch, master, is_closed) in
        [(true, 1, 2, true), (false, 1, 3, true), (false, 1, 2, false), (true, 2, 3, false)]
    {
        let (mut harness, id) = Harness::holding(false);
        harness.has_legacy_leader = is_legacy;
        harness.role = observer_of(2);
        harness.set_serving(true);
        harness.lose_leader();
        harness.epoch = epoch;
        harness.role = observer_of(master);
        harness.find_leader();
        assert_eq!(harness.is_closed(id), is_closed, "{case:?}");
    }
}

#[test]
fn client_cannot_resume_the_id_of_a_confirmation() {
    let (mut harness, _) = Harness::holding(false);
    let id = harness.connect();
    let session = i64::MIN + 2;
    harness.send(id, &connect_request(session, Bytes::copy_from_slice(&password(session)), 0));
    assert!(harness.is_closed(id) && harness.connections.take_requests().is_empty());
}

#[test]
fn abandoned_hold_keeps_the_activity_since_the_leader_restarted_the_timeouts() {
    let (mut harness, id) = Harness::holding(false);
    harness.lose_leader();
    harness.tree.lead(harness.now);
    harness.set_serving(true);
    harness.now = harness.now + Duration::from_secs(11);
    harness.call(id, &PING);
    harness.connections.abandon_hold();
    assert_eq!(
        harness.take_touches().iter().map(|touch| touch.at).collect::<Vec<_>>(),
        [harness.now]
    );
}
