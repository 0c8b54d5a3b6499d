//! Builds the B+ tree of a bucket from sorted rows, writing pages as they fill up.
//!
//! ```text
//!   row ──▶ leaf ── full ──▶ branch ── full ──▶ buffered ── next branch full ──▶ parent branch …
//! ```
//!
//! bbolt merges an underfull page with a sibling, and panics if there is none (node.go: rebalance).
//! Every branch therefore needs at least two children, so the last full branch is buffered in case
//! it has to give a child to its successor.

use super::page::{ELEMENT_BYTES, HEADER_BYTES, Kind};
use super::writer::{PAGE_BYTES, PageWriter};
use std::io::{self, Write};

/// Minimum number of children of a full branch, regardless of key size, so that it can give one to
/// its successor.
const MIN_CHILDREN: usize = 3;

/// Collects the rows of one page.
#[derive(Default)]
pub(super) struct PageBuilder {
    items: Vec<PageItem>,
    data: Vec<u8>,
}

struct PageItem {
    key_bytes: usize,
    value_bytes: usize,
    /// The flags of a leaf element, or the child page ID of a branch element.
    tag: u64,
}

impl PageBuilder {
    fn add(&mut self, key: &[u8], value: &[u8], tag: u64) {
        self.items.push(PageItem { key_bytes: key.len(), value_bytes: value.len(), tag });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    fn bytes(&self) -> usize {
        HEADER_BYTES + ELEMENT_BYTES * self.items.len() + self.data.len()
    }

    fn has_room_for(&self, bytes: usize) -> bool {
        self.bytes() + ELEMENT_BYTES + bytes <= PAGE_BYTES
    }

    /// Whether a leaf should end before a row of `bytes`. A leaf takes more pages until at most an
    /// eighth of it is padding.
    ///
    /// bbolt puts at least two rows into a leaf (node.go: splitTwo), so its padding is at most half
    /// a page per row.
    fn ends_before(&self, bytes: usize) -> bool {
        let padded = self.bytes().next_multiple_of(PAGE_BYTES);
        let padding = padded - self.bytes();
        padding < ELEMENT_BYTES + bytes
            && padding <= padded / 8
            && padding < self.items.len() * (PAGE_BYTES - HEADER_BYTES) / 2
    }

    fn first_key(&self) -> &[u8] {
        &self.data[..self.items[0].key_bytes]
    }

    /// Removes the last element.
    fn pop(&mut self) -> (Vec<u8>, u64) {
        let item = self.items.pop().expect("a full page has elements");
        let key = self.data.split_off(self.data.len() - item.key_bytes - item.value_bytes);
        (key, item.tag)
    }

    fn push_front(&mut self, key: &[u8], tag: u64) {
        self.items.insert(0, PageItem { key_bytes: key.len(), value_bytes: 0, tag });
        self.data.splice(..0, key.iter().copied());
    }

    /// The keys and values, which follow the elements.
    pub(super) fn data(&self) -> &[u8] {
        &self.data
    }

    /// Encodes the page's header and elements.
    pub(super) fn encode_elements(&self, kind: Kind, id: u64) -> Vec<u8> {
        let count = u16::try_from(self.items.len()).expect("element count fits in u16");
        let overflow = u32::try_from(self.bytes().div_ceil(PAGE_BYTES) - 1)
            .expect("overflow count fits in u32");
        let mut page = kind.header(id, count, overflow).to_vec();
        let mut offset = HEADER_BYTES + ELEMENT_BYTES * self.items.len();
        for (number, item) in self.items.iter().enumerate() {
            let le_u32 =
                |number: usize| u32::try_from(number).expect("row size fits in u32").to_le_bytes();
            let relative = le_u32(offset - HEADER_BYTES - ELEMENT_BYTES * number);
            let element = if kind == Kind::Leaf {
                [
                    le_u32(item.tag as usize),
                    relative,
                    le_u32(item.key_bytes),
                    le_u32(item.value_bytes),
                ]
            } else {
                let [a, b, c, d, e, f, g, h] = item.tag.to_le_bytes();
                [relative, le_u32(item.key_bytes), [a, b, c, d], [e, f, g, h]]
            };
            page.extend(element.as_flattened());
            offset += item.key_bytes + item.value_bytes;
        }
        page
    }
}

/// Builds the tree of one bucket.
#[derive(Default)]
pub(super) struct BucketBuilder {
    leaf: PageBuilder,
    /// Branch levels, from the bottom up.
    levels: Vec<TreeLevel>,
    last_key: Vec<u8>,
}

#[derive(Default)]
struct TreeLevel {
    /// The last full branch, which has not been written yet.
    full: Option<PageBuilder>,
    current: PageBuilder,
}

impl BucketBuilder {
    pub(super) fn add<W: Write>(
        &mut self,
        pages: &mut PageWriter<W>,
        key: &[u8],
        value: &[u8],
        flags: u32,
    ) -> io::Result<()> {
        assert!(self.last_key[..] < *key, "keys must be added in ascending order");
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        if self.leaf.ends_before(key.len() + value.len()) {
            self.flush_leaf(pages)?;
        }
        self.leaf.add(key, value, u64::from(flags));
        Ok(())
    }

    /// Returns the encoded leaf if the bucket is small enough to be inlined (bucket.go:
    /// inlineable).
    pub(super) fn inline(&self) -> Option<Vec<u8>> {
        let is_inlineable = self.levels.is_empty() && self.leaf.bytes() <= PAGE_BYTES / 4;
        is_inlineable
            .then(|| [&self.leaf.encode_elements(Kind::Leaf, 0), self.leaf.data()].concat())
    }

    /// Writes the remaining pages and returns the root page ID.
    pub(super) fn finish<W: Write>(mut self, pages: &mut PageWriter<W>) -> io::Result<u64> {
        if self.levels.is_empty() {
            return pages.write(&self.leaf, Kind::Leaf);
        }
        self.flush_leaf(pages)?;
        let mut depth = 0;
        loop {
            let TreeLevel { full, mut current } = std::mem::take(&mut self.levels[depth]);
            let Some(mut full) = full else {
                // No branch at this level was written, so this is the top level.
                return if current.items.len() == 1 {
                    Ok(current.items[0].tag)
                } else {
                    pages.write(&current, Kind::Branch)
                };
            };
            if current.items.len() == 1 {
                let (key, page) = full.pop();
                current.push_front(&key, page);
            }
            for branch in [full, current] {
                self.flush_branch(pages, &branch, depth)?;
            }
            depth += 1;
        }
    }

    fn flush_leaf<W: Write>(&mut self, pages: &mut PageWriter<W>) -> io::Result<()> {
        let mut leaf = std::mem::take(&mut self.leaf);
        let page = pages.write(&leaf, Kind::Leaf)?;
        self.add_child(pages, leaf.first_key(), page, 0)?;

        // Reuse the buffers.
        leaf.items.clear();
        leaf.data.clear();
        self.leaf = leaf;
        Ok(())
    }

    fn flush_branch<W: Write>(
        &mut self,
        pages: &mut PageWriter<W>,
        branch: &PageBuilder,
        depth: usize,
    ) -> io::Result<()> {
        let page = pages.write(branch, Kind::Branch)?;
        self.add_child(pages, branch.first_key(), page, depth + 1)
    }

    /// Adds a child page to the current branch at `depth`.
    fn add_child<W: Write>(
        &mut self,
        pages: &mut PageWriter<W>,
        key: &[u8],
        page: u64,
        depth: usize,
    ) -> io::Result<()> {
        if self.levels.len() == depth {
            self.levels.push(TreeLevel::default());
        }
        let level = &mut self.levels[depth];
        let mut done = None;
        if level.current.items.len() >= MIN_CHILDREN && !level.current.has_room_for(key.len()) {
            done = level.full.replace(std::mem::take(&mut level.current));
        }
        level.current.add(key, &[], page);
        if let Some(done) = done {
            self.flush_branch(pages, &done, depth)?;
        }
        Ok(())
    }
}
