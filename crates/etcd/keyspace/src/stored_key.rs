//! Copies a key of up to 88 bytes into a single allocation.
//!
//! `Bytes::copy_from_slice` takes a second allocation for its reference count at the first clone,
//! and the index clones every key.

use bytes::Bytes;

/// A copy of `key`. With the 8 bytes of the reference count, these are size classes of mimalloc.
pub(crate) fn copy_key(key: &[u8]) -> Bytes {
    match key.len() {
        0..=24 => inline::<24>(key),
        25..=40 => inline::<40>(key),
        41..=56 => inline::<56>(key),
        57..=72 => inline::<72>(key),
        73..=88 => inline::<88>(key),
        _ => Bytes::copy_from_slice(key),
    }
}

fn inline<const N: usize>(key: &[u8]) -> Bytes {
    let mut padded = [0; N];
    padded[..key.len()].copy_from_slice(key);
    let mut copy = Bytes::from_owner(padded);
    copy.truncate(key.len());
    copy
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec::Vec;

    #[test]
    fn copy_preserves_keys_of_any_length() {
        let long: Vec<u8> = (1..200).collect();
        for length in 0..long.len() {
            assert_eq!(copy_key(&long[..length]), long[..length]);
        }
    }
}
