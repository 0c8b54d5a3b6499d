//! Sync marks, which record how much of a file is durable. A mark is written into the padding after
//! the last record.
//!
//! ```text
//!   │ record │ record │ zeros  │ mark: magic, file u64, upto u64, CRC-32C u32 │ zeros …
//!                     ▲        ▲
//!                     upto     the next sector that leaves room for a record's length
//! ```
//!
//! A mark is written after each sync but is not itself synced, and later records overwrite it.
//! Marks are invisible to Java, which stops reading at a zero record length and never appends to
//! existing files.

use super::record::RECORD_HEADER_BYTES;

pub(super) const MARK_BYTES: usize = 28;

/// Size of an atomic disk write.
pub(super) const SECTOR: u64 = 512;

const MAGIC: [u8; 8] = *b"QUORMRK\n";

/// Offset of the mark that covers the records before `end`.
pub(super) fn offset_after(end: u64) -> u64 {
    (end + RECORD_HEADER_BYTES as u64).next_multiple_of(SECTOR)
}

/// Encodes a mark stating that `file` is durable up to offset `upto`.
pub(super) fn encode(file: u64, upto: u64) -> [u8; MARK_BYTES] {
    let mut mark = [0; MARK_BYTES];
    mark[..8].copy_from_slice(&MAGIC);
    mark[8..16].copy_from_slice(&file.to_be_bytes());
    mark[16..24].copy_from_slice(&upto.to_be_bytes());
    let checksum = crc32c::crc32c(&mark[..24]);
    mark[24..].copy_from_slice(&checksum.to_be_bytes());
    mark
}

/// Returns the durable offset if `bytes` starts with a valid mark for `file`.
pub(super) fn decode(file: u64, bytes: &[u8]) -> Option<u64> {
    let mark = bytes.get(..MARK_BYTES).filter(|mark| mark.starts_with(&MAGIC))?;
    let upto = u64::from_be_bytes(mark[16..24].try_into().ok()?);
    (encode(file, upto) == mark).then_some(upto)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mark_rejects_wrong_file_and_bit_flips() {
        let mark = encode(7, 1234);
        assert_eq!(decode(7, &mark), Some(1234));
        assert_eq!(decode(8, &mark), None);
        for bit in 0..MARK_BYTES * 8 {
            let mut corrupt = mark;
            corrupt[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(7, &corrupt), None, "bit {bit}");
        }
        assert_eq!((offset_after(100), offset_after(500), offset_after(501)), (512, 512, 1024));
    }
}
