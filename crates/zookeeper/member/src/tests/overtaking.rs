//! Tests of writes that are submitted before earlier reads are served.

use super::elections::sync;
use super::*;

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
    let (mut entries, mut tokens) = (Vec::new(), Vec::new());
    for (token, request) in harness.connections.take_requests().writes {
        let position = Position::new(1, harness.tree.applied().index + 1 + entries.len() as u64);
        let data = zookeeper_wire::txn::encode(&harness.tree.prepare(position, WallTime::default(), ME, request));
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
fn write_does_not_overtake_a_sync_or_a_reply_that_may_be_large() {
    let large = WriteOp::SetData { path: "/a".to_owned(), data: Some(vec![0; 300 << 10].into()), version: -1 };
    let read = |op| RequestWithHeader::read(4, op, false);
    for (first, between) in [
        (set("/a", "one"), vec![sync(3), read(get("/a"))]),
        (set("/a", "one"), vec![read(QueryOp::GetChildren { path: "/".to_owned() })]),
        (large, vec![read(get("/a"))]),
    ] {
        let (mut harness, id) = client_with_node();
        harness.call(id, &RequestWithHeader::write(2, first));
        between.iter().for_each(|request| harness.call(id, request));
        harness.call(id, &RequestWithHeader::write(5, set("/a", "two")));
        assert_eq!(submitted_writes(&harness), 1);
        assert!(!harness.connections.wants_input(id));
    }
}

#[test]
fn number_of_overtaken_reads_is_limited_for_all_connections_together() {
    let (mut harness, first) = client_with_node();
    for id in [first, harness.client()] {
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
    let (token, request) = harness.in_doubt.remove(0);
    let (position, response) = harness.apply(request);
    harness.connections.on_response(token, RequestResult::Applied(position, response));
    harness.finish_iteration();
    assert_eq!(harness.received(id), ["2 ok", "3 two"]);
}
