//! Varints as in protobuf: seven bits per byte, the lowest first.

use alloc::vec::Vec;

/// Appends a number: 1 to 10 bytes.
pub fn put_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// The size of a number's varint.
pub(crate) fn varint_bytes(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

/// Consumes a varint from the start of `row`. Returns `None` if it is truncated.
pub fn take_varint(row: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let (&byte, rest) = row.split_first()?;
        *row = rest;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn varint_round_trips(shift in 0..64, number: u64) {
            let number = number >> shift;
            let mut row = Vec::new();
            put_varint(number, &mut row);
            prop_assert_eq!(varint_bytes(number), row.len());
            prop_assert_eq!(take_varint(&mut &row[..row.len() - 1]), None);
            row.push(7);
            let mut rest = &row[..];
            prop_assert_eq!(take_varint(&mut rest), Some(number));
            prop_assert_eq!(rest, [7]);
        }
    }
}
