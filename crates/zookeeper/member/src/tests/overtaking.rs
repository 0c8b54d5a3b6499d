//! Tests of writes that are submitted before earlier reads are served.

use super::elections::sync;
use super::*;
use znodes::{AddMode, SetWatches};
use zookeeper_wire::client::RequestBody;
use zookeeper_wire::opcode;

fn client_with_node() -> (Harness, ConnectionId) {
    let mut harness = Harness::new();
    let id = harness.client();
    harness.commit_write(id, create("/a", "zero"));
    (harness, id)
}

fn submitted_writes(harness: &Harness) -> usize {
    harness.connections.submissions.queued.writes.len()
}

#[test]
fn pairs_share_a_commit_and_each_read_sees_only_earlier_writes() {
    let (mut harness, id) = client_with_node();
    for (xid, data) in [(2, "one"), (4, "two"), (6, "three")] {
        harness.call(id, &RequestWithHeader::write(xid, set("/a", data)));
        harness.call(id, &RequestWithHeader::read(xid + 1, get("/a"), false));
    }
    let mut entries = Vec::new();
    let mut tokens = Vec::new();
    for (token, request) in harness.connections.take_requests().writes {
        let position = Position::new(1, harness.tree.applied().index + 1 + entries.len() as u64);
        let data = zookeeper_wire::txn::encode(&harness.tree.prepare(
            position,
            WallTime::default(),
            ME,
            request,
        ));
        entries.push(consensus::Entry { position, kind: consensus::EntryKind::Command, data });
        tokens.push(token);
    }
    assert_eq!(entries.len(), 3);
    for token in tokens {
        harness.connections.defer_entries(&mut entries);
        let [entry] = &entries[..] else { panic!("expected one entry per iteration: {entries:?}") };
        let txn = zookeeper_wire::txn::decode(&entry.data).expect("valid transaction");
        let response = harness.tree.apply(entry.position, txn, &mut Vec::new());
        harness.connections.on_response(token, RequestResult::Applied(entry.position, response));
        harness.finish_iteration();
        entries = harness.connections.take_requests().entries;
    }
    assert_eq!(harness.received(id), ["2 ok", "3 one", "4 ok", "5 two", "6 ok", "7 three"]);
}

#[test]
fn write_overtakes_every_kind_of_read_whatever_the_frame_limit() {
    let path = || "/a".to_owned();
    for read in [
        get("/a"),
        QueryOp::Exists { path: path() },
        QueryOp::GetAcl { path: path() },
        QueryOp::GetChildren { path: path() },
        QueryOp::GetAllChildrenNumber { path: path() },
        QueryOp::GetEphemerals { prefix: path() },
        QueryOp::WhoAmI,
        QueryOp::MultiRead(vec![get("/a"); 1_000]),
    ] {
        let (mut harness, id) = client_with_node();
        harness.connections.settings.frame_bytes_max = 512 << 20;
        harness.call(id, &RequestWithHeader::write(2, set("/a", "ok")));
        harness.call(id, &RequestWithHeader::read(3, read, false));
        harness
            .call(id, &RequestWithHeader::write(4, WriteOp::Delete { path: path(), version: -1 }));
        assert_eq!(submitted_writes(&harness), 2);
        harness.run_iteration();
        assert_eq!(harness.received(id), ["2 ok", "3 ok", "4 ok"]);
    }
}

#[test]
fn overtaken_sync_covers_the_log_before_the_write() {
    let (mut harness, id) = client_with_node();
    let other = harness.client();
    harness.call(id, &sync(2));
    harness.call(id, &RequestWithHeader::read(3, get("/a"), true));
    harness.call(id, &RequestWithHeader::write(4, set("/a", "mine")));
    assert_eq!(submitted_writes(&harness), 1);
    harness.finish_iteration();

    let earlier = ClientWriteRequest {
        session: harness.session(other),
        cxid: 1,
        ids: Vec::new(),
        op: set("/a", "other"),
    };
    harness.apply(earlier).1.expect("the write succeeds");
    harness.run_iteration();
    assert_eq!(harness.received(id), ["2 ok", "3 other", "event DataChanged /a", "4 ok"]);
    assert!(harness.connections.submissions.is_empty());
}

#[test]
fn overtaken_watch_sees_the_write_even_if_it_takes_several_steps() {
    let paths = |prefix| (0..2_500).map(move |number| format!("/{prefix}{number}"));
    let persistent = paths("x").chain(["/a".to_owned()]).chain(paths("y")).collect();
    let restore = RequestBody::SetWatches(SetWatches { persistent, ..SetWatches::default() });
    let add = RequestBody::AddWatch { path: "/a".to_owned(), mode: AddMode::Persistent };
    for (op, request) in [(opcode::SET_WATCHES2, restore), (opcode::ADD_WATCH, add)] {
        let (mut harness, id) = client_with_node();
        harness.call(id, &RequestWithHeader { xid: 2, op, request });
        harness.call(id, &RequestWithHeader::write(3, set("/a", "one")));
        harness.run_iteration();
        assert_eq!(harness.received(id), ["2 ok", "event DataChanged /a", "3 ok"]);
    }
}

#[test]
fn write_overtakes_large_replies_only_if_they_fit_in_memory() {
    for (reads, writes) in [(4, 1), (40, 0)] {
        let (mut harness, id) = client_with_node();
        harness.commit_write(id, set_zeros("/a", 1_000_000));
        harness.call(id, &sync(2));
        (0..reads).for_each(|_| harness.call(id, &RequestWithHeader::read(3, get("/a"), false)));
        harness.call(id, &RequestWithHeader::write(4, set("/a", "")));
        assert_eq!(submitted_writes(&harness), writes);

        // The log does not wait for the client to collect its replies.
        harness.run_iteration();
        assert_eq!(harness.output(id).len() / 1_000_000, if writes == 1 { reads } else { 1 });
    }
}

#[test]
fn number_of_overtaken_reads_is_limited_for_all_connections_together() {
    let (mut harness, first) = client_with_node();
    let second = harness.client();
    // The pipeline limit no longer applies.
    harness.advance(2_000);
    for id in [first, second] {
        for xid in (2..400).step_by(2) {
            harness.call(id, &RequestWithHeader::write(xid, set("/a", "one")));
            harness.call(id, &RequestWithHeader::read(xid + 1, get("/a"), false));
        }
    }
    assert_eq!(submitted_writes(&harness), 256 + 2);
}

#[test]
fn overtaken_read_is_served_during_a_hold() {
    let (mut harness, id) = Harness::holding(false);
    harness.call(id, &RequestWithHeader::write(2, set("/a", "two")));
    harness.call(id, &RequestWithHeader::read(3, get("/a"), false));
    harness.call(id, &RequestWithHeader::write(4, set("/a", "four")));
    harness.lose_leader();
    for (token, request) in core::mem::take(&mut harness.in_doubt) {
        let (position, response) = harness.apply(request);
        harness.connections.on_response(token, RequestResult::Applied(position, response));
    }
    harness.finish_iteration();
    assert_eq!(harness.received(id), ["2 ok", "3 two", "4 ok"]);
}
