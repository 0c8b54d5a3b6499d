//! Tests that a server survives any input from clients.

use super::*;
use consensus::Rng;
use zookeeper_wire::opcode;

#[test]
fn random_bytes_affect_only_their_connection() {
    let mut rng = Rng::new(1);
    let mut harness = Harness::with(|settings| settings.connections_per_address_max = 0);
    for _ in 0..2_000 {
        let id = harness.connect();
        let bytes: Vec<u8> = (0..rng.below(80)).map(|_| rng.below(256) as u8).collect();
        harness.send(id, &bytes);
        harness.run_iteration();
        harness.disconnect(id);
    }
    assert_eq!((harness.connections.len(), harness.connections.outstanding()), (0, 0));
}

#[test]
fn malformed_records_do_not_panic() {
    let mut rng = Rng::new(2);
    let operations: Vec<i32> = (-12..25).chain(opcode::AUTH..opcode::WHO_AM_I + 2).collect();
    let mut harness = Harness::with(|settings| settings.connections_per_address_max = 0);
    let mut id = harness.client();
    let fragments: [&[u8]; 6] = [
        b"\0\0\0\x02/a",
        b"\0\0\0\x01/",
        b"\xff\xff\xff\xff",
        b"\0\0\0\0",
        b"\x7f\xff\xff\xff",
        b"\x01",
    ];
    for xid in 0..20_000_i32 {
        if harness.is_closed(id) {
            harness.disconnect(id);
            id = harness.client();
        }
        let mut record = BytesMut::new();
        record.extend_from_slice(&xid.to_be_bytes());
        record.extend_from_slice(
            &operations[rng.below(operations.len() as u64) as usize].to_be_bytes(),
        );
        for _ in 0..rng.below(8) {
            record.extend_from_slice(fragments[rng.below(fragments.len() as u64) as usize]);
        }
        let mut frame = BytesMut::from(&(record.len() as i32).to_be_bytes()[..]);
        frame.extend_from_slice(&record);
        harness.send(id, &frame);
        if rng.below(4) == 0 {
            harness.run_iteration();
            harness.output(id);
        }
    }
}

#[test]
fn unread_watch_events_are_buffered() {
    let mut harness = Harness::new();
    let watcher = harness.client();
    let writer = harness.client();
    let add = zookeeper_wire::client::RequestBody::AddWatch {
        path: "/".to_owned(),
        mode: znodes::AddMode::PersistentRecursive,
    };
    harness.call(watcher, &RequestWithHeader { xid: 1, op: opcode::ADD_WATCH, request: add });
    harness.call(writer, &RequestWithHeader::write(0, create("/a", "")));
    for xid in 1..1000 {
        harness.call(writer, &RequestWithHeader::write(xid, set("/a", "")));
        harness.run_iteration();
        harness.output(writer);
    }
    let buffered =
        harness.connections.table.get(watcher).expect("connection is still open").output.len();
    assert!(buffered > 30_000, "only {buffered} bytes buffered: events must not be throttled");
}
