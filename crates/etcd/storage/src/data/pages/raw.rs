//! Reads pages even if their checksums do not match.

use super::{
    CheckedPages, HEADER, PAGE, PAGES_PER_GROUP, PagesOpenError, checksum_page_offset,
    group_and_slot, offset_of,
};
use crate::data::DataError;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use storage::{Disk, DiskOperation, Identity, disk_error};

/// Maps the change of a page's CRC to the single bit that causes it.
static FLIPPED_BITS: LazyLock<BTreeMap<u32, usize>> = LazyLock::new(|| {
    let unchanged = crc32c::crc32c(&[0; PAGE]);
    let change = |bit: usize| {
        let mut page = [0; PAGE];
        page[bit / 8] = 1 << (bit % 8);
        (crc32c::crc32c(&page) ^ unchanged, bit)
    };
    (0..PAGE * 8).map(change).collect()
});

pub(in super::super) struct RawPages {
    pages: CheckedPages,
    /// redb's header, unless the superblock is corrupt.
    pub(in super::super) header: Option<[u8; HEADER]>,
    /// An upper bound on the page numbers in the file.
    pub(in super::super) end: u64,
}

impl RawPages {
    pub(in super::super) const PAGE_BYTES: usize = PAGE;

    pub(in super::super) fn open(
        disk: &Disk,
        path: &str,
        identity: Identity,
    ) -> Result<RawPages, DataError> {
        let open = || disk.open(path).map_err(disk_error(disk, DiskOperation::Open, path));
        let header = match CheckedPages::open(open()?, identity) {
            Ok(pages) => Some(pages.state().header),
            Err(PagesOpenError::Page(_)) => None,
            Err(PagesOpenError::Version(found)) => {
                return Err(DataError::Version {
                    file: disk.describe(path),
                    found,
                    supported: super::FORMAT,
                });
            }
        };
        let file = open()?;
        let physical =
            file.len().map_err(disk_error(disk, DiskOperation::Read, path))?.div_ceil(PAGE as u64);
        Ok(RawPages {
            pages: CheckedPages::create(file, identity),
            header,
            end: physical - physical / (PAGES_PER_GROUP + 2),
        })
    }

    /// Reads a page into `out`. If it is corrupt, returns its file offset, and undoes a single
    /// flipped bit that would explain the mismatch. The caller must confirm that correction with
    /// another checksum.
    pub(in super::super) fn read(&self, page: u64, out: &mut [u8]) -> Result<(), u64> {
        let ((group, slot), file, mut stored) = (group_and_slot(page), &self.pages.0.file, [0; 4]);
        let read = file
            .read_at(offset_of(page), out)
            .and(file.read_at(checksum_page_offset(group) + 4 * slot as u64, &mut stored));
        let change = self.pages.checksum(page, out) ^ u32::from_le_bytes(stored);
        if read.is_ok() && change == 0 && page < self.end {
            return Ok(());
        }
        if let Some(bit) = FLIPPED_BITS.get(&change) {
            out[bit / 8] ^= 1 << (bit % 8);
        }
        Err(offset_of(page))
    }
}
