//! Tests of the order of a session's requests across its connections, and of the zxids in its
//! replies.

use super::elections::{NOTHING, PING, sync};
use super::*;
use replica::Rejection;
use zookeeper_wire::client::{RequestBody, xid};
use zookeeper_wire::opcode;
use zookeeper_wire::session::password;

const OTHER: NodeId = NodeId(2);

impl Harness {
    /// Resumes a session on a new connection. Its move record is not applied yet.
    fn resume(&mut self, session: i64) -> ConnectionId {
        let id = self.connect();
        self.send(id, &connect_request(session, Bytes::copy_from_slice(&password(session)), 0));
        self.deliver_notes();
        self.finish_iteration();
        assert_eq!(self.connect_response(id).session, session);
        id
    }

    fn resume_elsewhere(&mut self, session: i64) {
        self.tree.on_session_message(
            self.now,
            OTHER,
            SessionMessage::Revalidate { session, timeout: 10_000 },
        );
        let record = self.tree.take_session_request().expect("the leader records the move");
        let _ = self.apply_from(OTHER, record);
        self.finish_iteration();
    }

    fn hold_through_election(&mut self) {
        self.lose_leader();
        self.epoch += 1;
        self.find_leader();
    }

    /// Whether a write succeeds. Otherwise it must close the connection and have no effect.
    fn can_write(&mut self, id: ConnectionId) -> bool {
        let before = self.tree.applied();
        self.call(id, &RequestWithHeader::write(9, set("/a", "late")));
        self.run_iteration();
        assert_eq!(self.is_closed(id), self.tree.applied() == before);
        self.received(id) == ["9 ok"]
    }
}

#[test]
fn revalidation_of_an_earlier_connection_does_not_open_a_later_one() {
    let (mut harness, old) = Harness::holding(false);
    let session = harness.session(old);
    let [_, latest] = [(); 2].map(|()| {
        let id = harness.connect();
        harness.send(id, &connect_request(session, Bytes::copy_from_slice(&password(session)), 0));
        id
    });

    for responses in [0, 1] {
        harness.connections.on_session(SessionMessage::Revalidated { session, valid: true });
        harness.finish_iteration();
        assert_eq!(harness.frames(latest).len(), responses);
    }
}

#[test]
fn lost_revalidation_does_not_block_its_session_after_a_confirmation() {
    let (mut harness, old) = Harness::holding(false);
    let session = harness.session(old);
    let abandoned = harness.connect();
    harness
        .send(abandoned, &connect_request(session, Bytes::copy_from_slice(&password(session)), 0));
    harness.connections.take_requests();

    harness.advance(1_500);
    harness.run_iteration();
    let resumed = harness.resume(session);
    assert!(harness.can_write(resumed));
}

#[test]
fn requests_wait_for_the_writes_of_the_previous_connection() {
    for local_sessions in [false, true] {
        let (mut harness, old) = Harness::holding(local_sessions);
        // The relay could serve this node.
        harness.call(old, &RequestWithHeader::read(2, get("/a"), false));
        harness.call(old, &RequestWithHeader::write(3, set("/a", "two")));
        let new = harness.resume(harness.session(old));
        harness.call(new, &RequestWithHeader::read(4, get("/a"), false));
        harness.call(new, &PING);
        assert_eq!(harness.received(new), NOTHING);
        harness.run_iteration();
        assert_eq!(harness.received(new), ["4 two", "-2 ok"]);
    }
}

#[test]
fn reused_xid_does_not_identify_a_write_from_another_server() {
    let [here, there] = [ME, OTHER].map(|me| {
        let mut harness = Harness::with(|settings| settings.tree.me = me);
        let id = harness.client();
        harness.call(id, &RequestWithHeader::write(1, create("/lock", "")));
        harness.connections.take_requests().writes.remove(0).1
    });
    assert_eq!(here.session, there.session);
    assert_ne!(here.cxid, there.cxid);
    assert_ne!(here.cxid, 1, "a Java server forwards the xid");
}

#[test]
fn authentication_does_not_wait_for_the_previous_connection() {
    let (mut harness, old) = Harness::holding(false);
    harness.call(old, &RequestWithHeader::write(2, set("/a", "two")));
    let new = harness.resume(harness.session(old));
    let request =
        RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(Bytes::from("bob:secret")) };
    harness.call(new, &RequestWithHeader { xid: xid::AUTH, op: opcode::AUTH, request });
    assert_eq!(harness.received(new), ["-4 ok"]);
}

#[test]
fn write_that_timed_out_is_still_awaited() {
    let (mut harness, old) = Harness::holding(false);
    let session = harness.session(old);
    harness.call(old, &RequestWithHeader::write(2, set("/a", "two")));
    let (token, write) = harness.connections.take_requests().writes.remove(0);
    harness.connections.on_response(token, RequestResult::Rejected(Rejection::TimedOut));
    harness.finish_iteration();
    assert!(harness.is_closed(old));
    let new = harness.resume(session);
    harness.call(new, &RequestWithHeader::read(3, get("/a"), false));
    harness.apply(write).1.expect("the write succeeds");
    harness.run_iteration();
    assert_eq!(harness.received(new), ["3 two"]);
    assert!(harness.connections.submissions.is_empty());
}

#[test]
fn abandoned_connection_reads_but_does_not_write_after_an_election() {
    let (mut harness, id) = Harness::holding(false);
    harness.resume_elsewhere(harness.session(id));
    harness.hold_through_election();
    harness.call(id, &RequestWithHeader::read(2, get("/a"), false));
    assert_eq!(harness.received(id), ["2 one"]);
    assert!(!harness.can_write(id));
}

#[test]
fn latest_connection_writes_after_an_election_if_its_move_was_recorded() {
    for is_recorded in [true, false] {
        let (mut harness, old) = Harness::holding(false);
        let session = harness.session(old);
        let new = harness.connect();
        harness.send(new, &connect_request(session, Bytes::copy_from_slice(&password(session)), 0));
        // The record of an earlier move is applied after the handshake has begun.
        harness.resume_elsewhere(session);
        harness.deliver_notes();
        if is_recorded {
            harness.run_iteration();
        }
        harness.finish_iteration();
        harness.connect_response(new);
        harness.hold_through_election();
        assert_eq!(harness.can_write(new), is_recorded);
    }
}

#[test]
fn pending_sync_closes_a_connection_whose_move_record_was_lost() {
    let (mut harness, old) = Harness::holding(false);
    let new = harness.resume(harness.session(old));
    harness.call(new, &sync(2));
    harness.hold_through_election();
    assert!(harness.is_closed(new));
    assert_eq!(harness.received(new), NOTHING);
}

#[test]
fn sync_on_the_leader_waits_for_the_move_record() {
    let (mut harness, old) = Harness::holding(false);
    harness.leader_epoch_start = Position::new(1, 0);
    let new = harness.resume(harness.session(old));
    harness.call(new, &sync(2));
    assert!(harness.connections.submissions.queued.queries.is_empty());
    harness.run_iteration();
    harness.run_iteration();
    assert_eq!(harness.received(new), ["2 ok"]);
}

#[test]
fn held_global_session_does_not_write_after_a_leader_that_may_not_record_moves() {
    for case @ (is_legacy, skipped_epochs, is_local, can_write) in [
        (false, 0, false, true),
        (true, 0, false, false),
        (false, 1, false, false),
        (true, 1, true, true),
    ] {
        let (mut harness, id) = Harness::holding(is_local);
        harness.has_legacy_leader = is_legacy;
        harness.role = Role::Follower { leader: Some(OTHER) };
        harness.set_serving(true);
        harness.confirm();
        harness.epoch += skipped_epochs;
        harness.hold_through_election();
        assert_eq!(harness.can_write(id), can_write, "{case:?}");
    }
}

#[test]
fn zxids_of_replies_never_decrease() {
    let mut harness = Harness::new();
    let id = harness.client();
    let writer = harness.client();
    harness.call(id, &RequestWithHeader::write(1, create("/a", "one")));
    harness.call(id, &RequestWithHeader::read(2, get("/a"), false));
    harness.call(id, &sync(3));
    // The sync completes with the first write. The read before it is served after the second.
    let requests = harness.connections.take_requests();
    let [(write_token, write)] = requests.writes.try_into().expect("one write");
    let [(sync_token, query)] = requests.queries.try_into().expect("one sync");
    let (position, response) = harness.apply(write);
    harness.connections.on_response(write_token, RequestResult::Applied(position, response));
    harness
        .connections
        .on_response(sync_token, RequestResult::Read(position, harness.tree.read(query)));
    let session = harness.session(writer);
    let (later, _) = harness.apply(ClientWriteRequest {
        session,
        cxid: 1,
        ids: Vec::new(),
        op: set("/a", "two"),
    });
    harness.finish_iteration();
    let zxids: Vec<u64> = harness
        .receive(id)
        .into_iter()
        .map(|(FrameFromServer::Reply { zxid, .. } | FrameFromServer::Event { zxid, .. })| {
            zxid as u64
        })
        .collect();
    assert_eq!(zxids, [position.zxid(), later.zxid(), later.zxid()]);
}
