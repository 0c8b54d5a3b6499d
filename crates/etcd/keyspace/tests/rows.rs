//! Rebuilding a keyspace from data file rows, and rejecting invalid rows.

use crate::kit::{Machine, all, put};
use bytes::Bytes;
use consensus::StateMachine;
use keyspace::{
    Keyspace, KeyspaceBuilder, MemoryValues, Query, ReadValues, Revision, SnapshotHead, ValueStore,
    row,
};
use proptest::prelude::*;

/// The encoded head of a keyspace at revision 6.
fn head() -> Bytes {
    let mut machine = Machine::default();
    (0..5).for_each(|_| drop(machine.put(put("key", "value")).unwrap()));
    machine.keyspace.flush().head
}

#[test]
fn keyspace_is_rebuilt_from_rows() {
    let mut machine = Machine::default();
    for number in 0..50 {
        machine.put(put(&format!("{:02}", number % 7), "value")).unwrap();
    }
    machine.delete(crate::kit::delete("03", "05"));
    machine.compact(20).unwrap();
    let head = machine.keyspace.flush().head;
    let mut builder = KeyspaceBuilder::new(&head).unwrap();
    let mut values = MemoryValues::default();
    for (at, change) in machine.keyspace.values().scan(Revision::default()).map(Result::unwrap) {
        let mut mark = Vec::new();
        let borrowed = row::ChangeRef::of(at, &change);
        borrowed.encode_mark(&mut mark);
        builder.mark(at, &mark, borrowed.frame_bytes() as u32).unwrap();
        values.put(at, change);
    }
    let mut built = Machine { keyspace: builder.finish(values).unwrap() };
    assert_eq!(built.range(all()), machine.range(all()));
    for revision in 20..=machine.keyspace.revision() {
        let query = Query::HashKv { revision };
        assert_eq!(built.keyspace.read(query.clone()), machine.keyspace.read(query));
    }
    assert!(built.keyspace.sweep(0), "unswept versions are rediscovered");
    while machine.keyspace.sweep(10) {}
    while built.keyspace.sweep(10) {}
    assert_eq!(built.keyspace.status(), machine.keyspace.status());
}

#[test]
fn head_decodes_only_at_exact_length() {
    let bytes = head();
    let head = SnapshotHead::decode(&bytes).unwrap();
    assert_eq!(
        (head.applied.index, head.revision, head.compacted, head.members.len()),
        (5, 6, -1, 0)
    );
    for length in 0..bytes.len() {
        assert!(
            SnapshotHead::decode(&bytes.slice(..length)).is_err(),
            "truncated to {length} bytes"
        );
    }
    assert!(SnapshotHead::decode(&[&bytes[..], b"\x05"].concat().into()).is_err());
}

fn mark() -> impl Strategy<Value = (i64, i64, Vec<u8>)> {
    let number =
        || prop_oneof![4 => 0..8i64, 1 => Just(i64::MAX), 1 => Just(i64::MIN), 1 => Just(-1)];
    let varint = prop_oneof![4 => (0..8u8).prop_map(|byte| vec![byte]), 1 => Just(vec![0xff; 9]), 1 => Just([vec![0xff; 8], vec![0x7f]].concat())];
    let put = (prop::collection::vec(varint, 3), "[ab]?")
        .prop_map(|(numbers, key)| [vec![6], numbers.concat(), key.into_bytes()].concat());
    let deletion = "[ab]?".prop_map(|key| [&[7], key.as_bytes()].concat());
    let any = prop::collection::vec(any::<u8>(), 0..12);
    (number(), number(), prop_oneof![4 => put, 2 => deletion, 1 => any])
}

proptest! {
    #[test]
    fn invalid_rows_do_not_panic(
        marks in prop::collection::vec(mark(), 0..8),
        leases in prop::collection::vec((any::<i64>(), prop::collection::vec(any::<u8>(), 0..20)), 0..2),
    ) {
        let mut builder = KeyspaceBuilder::new(&head()).unwrap();
        for (id, row) in &leases {
            builder.lease(*id, row);
        }
        for (main, sub, mark) in &marks {
            // A real member stops at a rejected row. The test continues with the next one.
            let _ = builder.mark(Revision::new(*main, *sub), mark, 60);
        }
        let built: Result<Keyspace<MemoryValues>, _> = builder.finish(MemoryValues::default());
        if let Ok(mut built) = built {
            while built.sweep(10) {}
        }
    }

    #[test]
    fn arbitrary_row_is_rejected_or_round_trips(fields in prop::collection::vec(0..52u8, 0..12)) {
        for start in [&b"\0\0\0\0\0\0\0\0_\0\0\0\0\0\0\0\0"[..], b"\0\0\0\0\0\0\0\x05_\0\0\0\0\0\0\0\0t"] {
            let bytes = [start, &fields].concat();
            if let Some(parsed) = row::WireRow::parse(&bytes) {
                let mut reencoded = Vec::new();
                row::WireRow::encode(parsed.change, &mut reencoded);
                prop_assert_eq!(row::WireRow::parse(&reencoded).unwrap().change, parsed.change);
            }
        }
    }
}
