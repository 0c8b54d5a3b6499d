//! CRC-32C (Castagnoli), used for etcd's HashKV and for snapshots.

/// A checksum in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Checksum(u32);

impl Checksum {
    pub(crate) const fn new() -> Checksum {
        Checksum(0)
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0 = crc32c::crc32c_append(self.0, bytes);
    }

    pub(crate) fn value(self) -> u32 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_standard_check_value() {
        let mut checksum = Checksum::new();
        checksum.update(b"12345");
        checksum.update(b"6789");
        assert_eq!(checksum.value(), 0xe306_9283);
    }

    #[test]
    fn result_is_independent_of_chunking() {
        let bytes: alloc::vec::Vec<u8> = (0..100u8).map(|i| i.wrapping_mul(37)).collect();
        let mut one_by_one = Checksum::new();
        bytes.iter().for_each(|&byte| one_by_one.update(&[byte]));
        for split in 0..bytes.len() {
            let mut checksum = Checksum::new();
            checksum.update(&bytes[..split]);
            checksum.update(&bytes[split..]);
            assert_eq!(checksum.value(), one_by_one.value(), "split at {split}");
        }
    }
}
