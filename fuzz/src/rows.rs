//! Data file rows: any state machine built from them must be usable.

use bytes::Bytes;
use consensus::StateMachine;
use keyspace::row::WireRow;
use keyspace::varint::{put_varint, take_varint};
use keyspace::{KeyspaceBuilder, MemoryValues, Query, Revision};

/// Takes the next length-prefixed chunk.
fn chunk<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (&length, rest) = data.split_first()?;
    let (chunk, rest) = rest.split_at(rest.len().min(usize::from(length)));
    *data = rest;
    Some(chunk)
}

pub(crate) fn run(data: &[u8]) {
    let mut data = data;
    if let Some(WireRow { change, .. }) = WireRow::parse(data) {
        let mut row = Vec::new();
        WireRow::encode(change, &mut row);
        assert_eq!(WireRow::parse(&row).map(|row| row.change), Some(change));
    }
    let mut rest = data;
    if let Some(number) = take_varint(&mut rest) {
        let mut encoded = Vec::new();
        put_varint(number, &mut encoded);
        assert!(
            encoded.len() <= data.len() - rest.len()
                && take_varint(&mut &encoded[..]) == Some(number)
        );
    }
    let Some(header) = chunk(&mut data) else { return };
    let Ok(mut builder) = KeyspaceBuilder::new(&Bytes::copy_from_slice(header)) else { return };
    let mut main = 0_i64;
    while let (Some(key), Some(row)) = (chunk(&mut data), chunk(&mut data)) {
        match key {
            [0, id, ..] => builder.lease(i64::from(*id), row),
            [step, sub, ..] => {
                main += i64::from(step - 1);
                if builder.mark(Revision::new(main, i64::from(*sub)), row, 60).is_err() {
                    return;
                }
            }
            _ => return,
        }
    }
    if let Ok(machine) = builder.finish(MemoryValues::default()) {
        let _ = machine.read(Query::Leases);
        let _ = machine.read(Query::Members);
    }
}
