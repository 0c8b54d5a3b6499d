//! The two meta pages, which locate everything else in the file. Transactions alternate between
//! them, so one is always valid after a crash. The newest valid one is used.
//!
//! ```text
//!   magic u32 │ version u32 │ page size u32 │ flags u32 │ root page u64 │ root sequence u64 │ freelist page u64 │ page count u64 │
//!   transaction u64 │ FNV-64a of the preceding fields u64
//! ```

use super::error::BoltReadError;
use super::page::{HEADER_BYTES, Kind, u32_at, u64_at};
use super::source::ReadAt;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
const CHECKSUM_OFFSET: usize = 56;
const META_BYTES: usize = CHECKSUM_OFFSET + 8;

/// Base-2 logarithms of the page sizes that bbolt tries to locate the second meta page (db.go:
/// getPageSizeFromSecondMeta).
const PAGE_SIZES_LOG2: std::ops::RangeInclusive<u32> = 10..=24;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Meta {
    pub(super) page_bytes: u32,
    pub(super) root: u64,
    pub(super) freelist: u64,
    /// The high-water mark: the first page ID that has never been allocated.
    pub(super) page_count: u64,
    pub(super) transaction: u64,
}

impl Meta {
    /// Returns the newest valid meta page.
    pub(super) fn find(source: &impl ReadAt) -> Result<Meta, BoltReadError> {
        let length = source.length()?;
        let read = |offset: u64| -> Result<Option<[u8; HEADER_BYTES + META_BYTES]>, BoltReadError> {
            let mut page = [0; HEADER_BYTES + META_BYTES];
            if offset + page.len() as u64 > length {
                return Ok(None);
            }
            source.read_exact_at(offset, &mut page)?;
            Ok(Some(page))
        };
        let Some(page) = read(0)? else { return Err(BoltReadError::NotBolt("file too short")) };
        let first = Meta::decode(&page[HEADER_BYTES..]);
        let mut newest = first;
        for size_log2 in PAGE_SIZES_LOG2 {
            let offset = 1 << size_log2;
            if first.is_some_and(|first| u64::from(first.page_bytes) != offset) {
                continue;
            }
            let second = read(offset)?.and_then(|page| Meta::decode(&page[HEADER_BYTES..]));
            let second = second.filter(|second| u64::from(second.page_bytes) == offset);
            if let Some(second) = second
                .filter(|second| newest.is_none_or(|first| first.transaction < second.transaction))
            {
                newest = Some(second);
            }
        }
        newest.ok_or(match u32_at(&page, HEADER_BYTES) {
            MAGIC => BoltReadError::Corrupt {
                page: 0,
                reason: "and page 1 have an invalid checksum or an unsupported version".to_owned(),
            },
            magic if magic == MAGIC.swap_bytes() => {
                BoltReadError::NotBolt("unsupported byte order")
            }
            _ => BoltReadError::NotBolt("invalid magic number"),
        })
    }

    fn decode(bytes: &[u8]) -> Option<Meta> {
        let is_intact = u32_at(bytes, 0) == MAGIC
            && u32_at(bytes, 4) == VERSION
            && u64_at(bytes, CHECKSUM_OFFSET) == fnv64a(&bytes[..CHECKSUM_OFFSET]);
        let page_bytes = u32_at(bytes, 8);
        let is_valid_page_size =
            page_bytes.is_power_of_two() && PAGE_SIZES_LOG2.contains(&page_bytes.ilog2());
        (is_intact && is_valid_page_size).then(|| Meta {
            page_bytes,
            root: u64_at(bytes, 16),
            freelist: u64_at(bytes, 32),
            page_count: u64_at(bytes, 40),
            transaction: u64_at(bytes, 48),
        })
    }

    /// Encodes a full meta page.
    pub(super) fn encode(&self) -> Vec<u8> {
        // bbolt derives the page ID from the transaction ID.
        let mut page = Kind::Meta.header(self.transaction % 2, 0, 0).to_vec();
        for number in [MAGIC, VERSION, self.page_bytes, 0] {
            page.extend(number.to_le_bytes());
        }
        for number in [self.root, 0, self.freelist, self.page_count, self.transaction] {
            page.extend(number.to_le_bytes());
        }
        let checksum = fnv64a(&page[HEADER_BYTES..]);
        page.extend(checksum.to_le_bytes());
        page.resize(self.page_bytes as usize, 0);
        page
    }
}

fn fnv64a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const META: Meta =
        Meta { page_bytes: 4096, root: 3, freelist: 2, page_count: 4, transaction: 6 };

    #[test]
    fn the_checksum_is_fnv_64a() {
        assert_eq!((fnv64a(b""), fnv64a(b"a")), (0xcbf2_9ce4_8422_2325, 0xaf63_dc4c_8601_ec8c));
    }

    #[test]
    fn newest_valid_meta_page_is_used() {
        let newer = Meta { root: 9, transaction: 7, ..META };
        let mut file = [META.encode(), newer.encode()].concat();
        let found = |file: &Vec<u8>| Meta::find(&&file[..]).ok();
        assert_eq!(found(&file), Some(newer));
        file[4096 + HEADER_BYTES + 20] ^= 1;
        assert_eq!(found(&file), Some(META));
        file[HEADER_BYTES + 20] ^= 1;
        assert_eq!(found(&file), None);
        file[4096 + HEADER_BYTES + 20] ^= 1;
        assert_eq!(
            found(&file),
            Some(newer),
            "the second meta page is found even if the first is corrupt"
        );
    }
}
