//! Lists the pages that a redb commit refers to, by reading only its branch pages and table
//! definitions.
//!
//! redb has no such API, so this follows its file format, version 3. Integers are little-endian.
//!
//! ```text
//!   header         9: flags, bit 0 selects the slot   16: header pages per region u32   20: data pages per region u32
//!   slot           at 64 or 192.  0: version   1, 2: has a user, system root   8, 40: their page numbers
//!   page number    u64.  bits 0-19: index   20-39: region   59-63: order, the log2 of the size in pages
//!   branch         0: type 2   2: keys u16   8: a 16-byte checksum per child, then the children's page numbers
//!   leaf           0: type 1   2: rows u16   4: the end offsets of all keys, then of all values, u32 each
//!   table          a value in a root's tree.  9: has a root   10: its page number
//! ```

use super::{HEADER, PAGE};
use rangemap::RangeSet;
use std::ops::Range;
use storage::scrub::ScrubError;

const VERSION: u8 = 3;
const LEAF: u8 = 1;
const BRANCH: u8 = 2;
/// Maximum height of a tree.
const HEIGHT_MAX: usize = 64;
/// Maximum size of a page that is read, in units of [`PAGE`].
const READ_PAGES_MAX: u64 = 256;

/// One of a commit's two sets of tables.
#[derive(Clone, Copy)]
pub(super) enum Tables {
    User = 0,
    /// The allocator's state.
    System = 1,
}

/// Reads and verifies a range of pages.
pub(super) type ReadPages<'a> = &'a dyn Fn(Range<u64>) -> Result<Vec<u8>, ScrubError>;

/// Returns the pages of the primary commit in `header`.
pub(super) fn live_pages(
    header: &[u8; HEADER],
    tables: Tables,
    read: ReadPages<'_>,
) -> Result<RangeSet<u64>, ScrubError> {
    let slot = &header[64 + 128 * usize::from(header[9] & 1)..];
    if slot[0] != VERSION || integer(header, 12, 4)? != PAGE as u64 {
        return Err(malformed());
    }
    let mut walk = Walk { header, read, live: RangeSet::new() };
    if slot[1 + tables as usize] != 0 {
        let mut definitions = Vec::new();
        walk.tree(integer(slot, 8 + 32 * tables as usize, 8)?, &mut |leaf| definitions.push(leaf))?;
        for leaf in definitions {
            let leaf = walk.read(leaf)?;
            let rows = integer(&leaf, 2, 2)? as usize;
            for row in 0..rows {
                // A value starts at the previous end offset.
                let table = integer(&leaf, 4 * (rows + row), 4)? as usize;
                if integer(&leaf, table + 9, 1)? != 0 {
                    walk.tree(integer(&leaf, table + 10, 8)?, &mut drop)?;
                }
            }
        }
    }
    Ok(walk.live)
}

struct Walk<'a> {
    header: &'a [u8],
    read: ReadPages<'a>,
    live: RangeSet<u64>,
}

impl Walk<'_> {
    fn tree(&mut self, root: u64, on_leaf: &mut dyn FnMut(Range<u64>)) -> Result<(), ScrubError> {
        // All leaves have the same depth, so the first one tells where the branches end.
        let mut leaf_depth = None;
        let mut stack = vec![(root, 0)];
        while let Some((number, depth)) = stack.pop() {
            let pages = self.locate(number)?;
            if depth > HEIGHT_MAX || self.live.overlaps(&pages) {
                return Err(malformed());
            }
            self.live.insert(pages.clone());
            if leaf_depth.is_none() && self.read(pages.start..pages.start + 1)?[0] == LEAF {
                leaf_depth = Some(depth);
            }
            if leaf_depth == Some(depth) {
                on_leaf(pages);
                continue;
            }
            let branch =
                Some(self.read(pages)?).filter(|page| page[0] == BRANCH).ok_or_else(malformed)?;
            let children = integer(&branch, 2, 2)? as usize + 1;
            for child in 0..children {
                stack.push((integer(&branch, 8 + 16 * children + 8 * child, 8)?, depth + 1));
            }
        }
        Ok(())
    }

    fn locate(&self, number: u64) -> Result<Range<u64>, ScrubError> {
        let (header_pages, data_pages) =
            (integer(self.header, 16, 4)?, integer(self.header, 20, 4)?);
        let (order, region) = (number >> 59, (number >> 20) & 0xF_FFFF);
        let first = 1
            + region * (header_pages + data_pages)
            + header_pages
            + ((number & (0xF_FFFF >> order)) << order);
        Ok(first..first + (1 << order))
    }

    fn read(&self, pages: Range<u64>) -> Result<Vec<u8>, ScrubError> {
        if pages.end - pages.start > READ_PAGES_MAX { Err(malformed()) } else { (self.read)(pages) }
    }
}

fn integer(bytes: &[u8], offset: usize, size: usize) -> Result<u64, ScrubError> {
    let bytes = bytes.get(offset..offset + size).ok_or_else(malformed)?;
    Ok(bytes.iter().rev().fold(0, |number, &byte| number << 8 | u64::from(byte)))
}

/// The checksums were valid, so this is no evidence against the disk.
fn malformed() -> ScrubError {
    ScrubError::Incomplete("the data file has an unexpected structure".to_owned())
}
