//! Builds the tree of a bucket. Rows arrive in order, and full pages are written out.
//!
//! ```text
//!   row ──▶ leaf ── full ──▶ branch ── full ──▶ held back ── next one full ──▶ branch above …
//! ```
//!
//! Go merges a page that has become small with one beside it, and panics if there is none below the same branch (node.go: rebalance). So
//! each branch refers to two pages at least: the last full one is held back, to share with the one after it.

use super::page::{ELEMENT, HEADER, Kind};
use super::writer::{PAGE_BYTES, PageWriter};
use std::io::{self, Write};

/// A branch has so many pages below it before it is full, however long their keys are. It can give one away.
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
    /// Of a row its flags, of a branch's element the page.
    tag: u64,
}

impl PageBuilder {
    fn add(&mut self, key: &[u8], value: &[u8], tag: u64) {
        self.items.push(PageItem { key_bytes: key.len(), value_bytes: value.len(), tag });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    fn bytes(&self) -> usize {
        HEADER + ELEMENT * self.items.len() + self.data.len()
    }

    fn has_room_for(&self, bytes: usize) -> bool {
        self.bytes() + ELEMENT + bytes <= PAGE_BYTES
    }

    fn first_key(&self) -> &[u8] {
        &self.data[..self.items[0].key_bytes]
    }

    /// Takes the last element away.
    fn pop(&mut self) -> (Vec<u8>, u64) {
        let item = self.items.pop().expect("a full page has elements");
        let key = self.data.split_off(self.data.len() - item.key_bytes - item.value_bytes);
        (key, item.tag)
    }

    /// Puts an element before the others.
    fn unshift(&mut self, key: &[u8], tag: u64) {
        self.items.insert(0, PageItem { key_bytes: key.len(), value_bytes: 0, tag });
        self.data.splice(..0, key.iter().copied());
    }

    /// The page, without what fills it up.
    pub(super) fn encode(&self, kind: Kind, id: u64) -> Vec<u8> {
        let count = u16::try_from(self.items.len()).expect("a page is full long before");
        let overflow = u32::try_from(self.bytes().div_ceil(PAGE_BYTES) - 1).expect("rows are not that long");
        let mut page = kind.header(id, count, overflow).to_vec();
        let mut place = HEADER + ELEMENT * self.items.len();
        for (number, item) in self.items.iter().enumerate() {
            let small = |number: usize| u32::try_from(number).expect("rows are not that long").to_le_bytes();
            let relative = small(place - HEADER - ELEMENT * number);
            let element = if kind == Kind::Leaf {
                [small(item.tag as usize), relative, small(item.key_bytes), small(item.value_bytes)]
            } else {
                let [a, b, c, d, e, f, g, h] = item.tag.to_le_bytes();
                [relative, small(item.key_bytes), [a, b, c, d], [e, f, g, h]]
            };
            page.extend(element.as_flattened());
            place += item.key_bytes + item.value_bytes;
        }
        page.extend_from_slice(&self.data);
        page
    }
}

/// Builds the tree of one bucket.
#[derive(Default)]
pub(super) struct BucketBuilder {
    leaf: PageBuilder,
    /// Branches, the lowest first.
    levels: Vec<TreeLevel>,
    last: Vec<u8>,
}

#[derive(Default)]
struct TreeLevel {
    /// Full, and held back.
    full: Option<PageBuilder>,
    filling: PageBuilder,
}

impl BucketBuilder {
    /// Adds a row.
    pub(super) fn add<W: Write>(&mut self, pages: &mut PageWriter<W>, key: &[u8], value: &[u8], flags: u32) -> io::Result<()> {
        assert!(self.last[..] < *key, "rows come in order");
        self.last.clear();
        self.last.extend_from_slice(key);
        if !self.leaf.items.is_empty() && !self.leaf.has_room_for(key.len() + value.len()) {
            self.end_leaf(pages)?;
        }
        self.leaf.add(key, value, u64::from(flags));
        Ok(())
    }

    /// The only leaf, if it is short enough to be within a row (bucket.go: inlineable).
    pub(super) fn inline(&self) -> Option<Vec<u8>> {
        let small = self.levels.is_empty() && self.leaf.bytes() <= PAGE_BYTES / 4;
        small.then(|| self.leaf.encode(Kind::Leaf, 0))
    }

    /// Writes what is left; returns the root.
    pub(super) fn end<W: Write>(mut self, pages: &mut PageWriter<W>) -> io::Result<u64> {
        if self.levels.is_empty() {
            return pages.write(&self.leaf, Kind::Leaf);
        }
        self.end_leaf(pages)?;
        let mut depth = 0;
        loop {
            let TreeLevel { full, mut filling } = std::mem::take(&mut self.levels[depth]);
            let Some(mut full) = full else {
                // Nothing of this level went up, so it is the highest.
                return if filling.items.len() == 1 { Ok(filling.items[0].tag) } else { pages.write(&filling, Kind::Branch) };
            };
            if filling.items.len() == 1 {
                let (key, page) = full.pop();
                filling.unshift(&key, page);
            }
            for branch in [full, filling] {
                self.end_branch(pages, &branch, depth)?;
            }
            depth += 1;
        }
    }

    fn end_leaf<W: Write>(&mut self, pages: &mut PageWriter<W>) -> io::Result<()> {
        let leaf = std::mem::take(&mut self.leaf);
        let page = pages.write(&leaf, Kind::Leaf)?;
        self.refer(pages, leaf.first_key(), page, 0)
    }

    fn end_branch<W: Write>(&mut self, pages: &mut PageWriter<W>, branch: &PageBuilder, depth: usize) -> io::Result<()> {
        let page = pages.write(branch, Kind::Branch)?;
        self.refer(pages, branch.first_key(), page, depth + 1)
    }

    /// Lets a branch refer to a page.
    fn refer<W: Write>(&mut self, pages: &mut PageWriter<W>, key: &[u8], page: u64, depth: usize) -> io::Result<()> {
        if self.levels.len() == depth {
            self.levels.push(TreeLevel::default());
        }
        let level = &mut self.levels[depth];
        let mut done = None;
        if level.filling.items.len() >= MIN_CHILDREN && !level.filling.has_room_for(key.len()) {
            done = level.full.replace(std::mem::take(&mut level.filling));
        }
        level.filling.add(key, &[], page);
        done.map_or(Ok(()), |done| self.end_branch(pages, &done, depth))
    }
}
