//! Corrects a record whose header is corrupt, or whose row has a single flipped bit.

use super::super::index::row_checksum;
use super::super::record::{HEADER_BYTES, Seed};
use bytes::Bytes;
use keyspace::KeyChange;
use keyspace::row::WireRow;

/// The CRC-32C polynomial, in the reflected form in which the checksum is computed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Returns the change of a corrupt record, if the checksum from the index confirms it.
pub(super) fn correct(seed: Seed, record: &[u8], confirmation: u32) -> Option<KeyChange> {
    let mut row = record.get(HEADER_BYTES..)?.to_vec();
    if row_checksum(&row) != confirmation {
        let (stored, covered) = record.split_first_chunk()?;
        let bit = flipped_bit(u32::from_le_bytes(*stored) ^ seed.checksum(covered), row.len())?;
        row[bit / 8] ^= 1 << (bit % 8);
    }

    let row = Bytes::from(row);
    let change = WireRow::parse(&row)?.change.share(&row);
    (row_checksum(&row) == confirmation).then_some(change)
}

/// Finds the bit, among the last `length` bytes of a message, whose flip changes its CRC-32C by
/// `difference`. A CRC is linear: that change is the bit shifted through the rest of the message.
fn flipped_bit(difference: u32, length: usize) -> Option<usize> {
    let mut change = 1;
    (0..8 * length).rev().find(|_| {
        change = (change >> 1) ^ if change & 1 == 1 { POLYNOMIAL } else { 0 };
        change == difference
    })
}

#[cfg(test)]
mod tests {
    use super::super::super::record;
    use super::*;
    use keyspace::row::ChangeRef;
    use keyspace::{KeyValue, Revision};
    use storage::Identity;

    #[test]
    fn any_single_bit_is_corrected_and_two_are_not() {
        let seed = Seed::of(Identity([7; 16]));
        let kv = KeyValue {
            key: "key".into(),
            value: "value".into(),
            mod_revision: 5,
            ..KeyValue::default()
        };
        let change = KeyChange::Put(kv);
        let mut intact = Vec::new();
        record::encode(seed, ChangeRef::of(Revision::new(5, 0), &change), &mut intact);
        let confirmation = row_checksum(&intact[HEADER_BYTES..]);

        for bit in 0..8 * intact.len() {
            let mut record = intact.clone();
            record[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(correct(seed, &record, confirmation).as_ref(), Some(&change), "bit {bit}");
        }
        *intact.last_mut().unwrap() ^= 3;
        assert_eq!(correct(seed, &intact, confirmation), None);
    }
}
