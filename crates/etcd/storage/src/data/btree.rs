//! Reads redb's B-trees directly, because redb stops at the first corrupt page. This depends on the
//! pinned redb's file format 3:
//!
//! ```text
//!   leaf     1, unused u8, count u16, [key ends u32…], [value ends u32…], keys, values           ends only for variable widths
//!   branch   2, unused u8, count u16, unused u32, child checksums u128…, child pages u64…, [key ends u32…], keys
//!   table    kind u8, rows u64, has root u8, root 32, has key width u8, width u32, has value width u8, width u32, …
//!   root     page u64, checksum u128, rows u64
//! ```
//!
//! A branch has one more child than keys, and a key is the inclusive upper bound of its child. The
//! parent's XXH3 checksum verifies a node even if the page checksums are lost.

use super::pages::RawPages;
use bytes::Bytes;
use std::collections::BTreeSet;
use twox_hash::XxHash3_128;

const PAGE: usize = RawPages::PAGE_BYTES;
const LEAF: u8 = 1;
const BRANCH: u8 = 2;
/// The values of an unused byte. Debug builds of redb write ones.
const UNUSED_BYTES: [u8; 2] = [0, 0xff];
/// Bits of a page's index within its region of 4 GiB.
const REGION_BITS: u32 = 20;

/// The location of a tree or subtree.
#[derive(Clone, Copy)]
pub(super) struct Tree {
    page: u64,
    checksum: u128,
    widths: Widths,
}

/// The fixed widths of keys and values.
#[derive(Clone, Copy, Default)]
pub(super) struct Widths {
    pub(super) key: Option<usize>,
    pub(super) value: Option<usize>,
}

/// An unreadable subtree, with its exclusive lower and inclusive upper key.
pub(super) struct LostNode {
    pub(super) after: Option<Bytes>,
    pub(super) upto: Option<Bytes>,
    pub(super) checksum: u128,
}

enum Node {
    Leaf(Vec<(Bytes, Bytes)>),
    Branch(Vec<Tree>, Vec<Bytes>),
}

pub(super) struct TreeReader {
    pub(super) pages: RawPages,
    /// File offsets of the corrupt pages that were visited.
    pub(super) corrupt_offsets: BTreeSet<u64>,
    pub(super) lost_nodes: usize,
}

impl Tree {
    /// The trees that list the user's tables and redb's own, as of the last commit.
    pub(super) fn catalogs(header: &[u8]) -> [Option<Tree>; 2] {
        let slot = &header[64 + 128 * usize::from(header[9] & 1)..];
        [0, 1].map(|number| {
            Tree::at(&slot[8 + 32 * number..], Widths::default()).filter(|_| slot[1 + number] != 0)
        })
    }

    /// Returns `None` for an empty table.
    pub(super) fn of_table(definition: &[u8]) -> Option<Tree> {
        let width = |at: usize| length_at(definition, at + 1).filter(|_| definition[at] != 0);
        Tree::at(definition.get(10..)?, Widths { key: width(42), value: width(47) })
            .filter(|_| definition[9] != 0)
    }

    fn at(root: &[u8], widths: Widths) -> Option<Tree> {
        Some(Tree {
            page: u64::from_le_bytes(array_at(root, 0)?),
            checksum: u128::from_le_bytes(array_at(root, 8)?),
            widths,
        })
    }
}

impl TreeReader {
    /// Visits the readable rows in order, and returns the unreadable subtrees.
    pub(super) fn walk(
        &mut self,
        tree: Option<Tree>,
        mut visit: impl FnMut(Bytes, Bytes),
    ) -> Vec<LostNode> {
        let mut lost = Vec::new();
        let mut pending: Vec<(Tree, Option<Bytes>, Option<Bytes>)> =
            tree.into_iter().map(|tree| (tree, None, None)).collect();
        while let Some((tree, after, upto)) = pending.pop() {
            match self.read(tree) {
                Some(Node::Leaf(rows)) => {
                    rows.into_iter().for_each(|(key, value)| visit(key, value))
                }
                Some(Node::Branch(children, keys)) => {
                    let bounds: Vec<_> = [after]
                        .into_iter()
                        .chain(keys.into_iter().map(Some))
                        .chain([upto])
                        .collect();
                    let children = children.into_iter().zip(bounds.windows(2)).rev();
                    pending.extend(
                        children
                            .map(|(child, bounds)| (child, bounds[0].clone(), bounds[1].clone())),
                    );
                }
                None => lost.push(LostNode { after, upto, checksum: tree.checksum }),
            }
        }
        self.lost_nodes += lost.len();
        lost
    }

    /// Whether a node has intact pages that belong to another commit. Reads about `bytes_max` at
    /// most, the last keys first.
    pub(super) fn has_outdated_node(&mut self, tree: Option<Tree>, bytes_max: usize) -> bool {
        let (mut pending, mut bytes) = (Vec::from_iter(tree), 0);
        while let Some(tree) = pending.pop().filter(|_| bytes < bytes_max) {
            bytes += PAGE << (tree.page >> 59);
            self.corrupt_offsets.clear();
            match self.read(tree) {
                Some(Node::Branch(children, _)) => pending.extend(children),
                None if self.corrupt_offsets.is_empty() => return true,
                Some(Node::Leaf(_)) | None => {}
            }
        }
        false
    }

    /// Visits the intact rows of every leaf with variable-width values, whether or not a tree still
    /// refers to the leaf.
    pub(super) fn scan_leaves(
        &self,
        key_width: Option<usize>,
        visit: impl FnMut(Vec<(Bytes, Bytes)>),
    ) {
        (1..self.pages.end).filter_map(|page| self.intact_rows(page, key_width)).for_each(visit);
    }

    /// If a leaf starts at `page`, returns those of its rows whose page checksums match.
    fn intact_rows(&self, page: u64, key_width: Option<usize>) -> Option<Vec<(Bytes, Bytes)>> {
        let mut bytes = vec![0; PAGE];
        self.pages.read(page, &mut bytes).ok().filter(|()| bytes[0] == LEAF)?;
        let ends = usize::from(u16::from_le_bytes(array_at(&bytes, 2)?))
            * if key_width.is_some() { 1 } else { 2 };
        let count = length_at(&bytes, 4 * ends)?.div_ceil(PAGE) as u64;
        // A node is aligned to its size.
        if !(page - 1).is_multiple_of(count.next_power_of_two()) || page + count > self.pages.end {
            return None;
        }

        let mut is_intact = vec![true];
        let mut is_reused = false;
        for next in page + 1..page + count {
            let start = bytes.len();
            bytes.resize(start + PAGE, 0);
            let has_valid_checksum = self.pages.read(next, &mut bytes[start..]).is_ok();
            // Later nodes may have taken over the end of a freed leaf.
            is_reused |= has_valid_checksum && resembles_node(&bytes[start..]);
            is_intact.push(has_valid_checksum && !is_reused);
        }

        let (Node::Leaf(mut rows), end) =
            parse(&bytes.into(), Widths { key: key_width, value: None })?
        else {
            return None;
        };
        let is_range_intact = |start: usize, end: usize| {
            !is_intact[start / PAGE..end.div_ceil(PAGE)].contains(&false)
        };
        let mut offset = end - rows.iter().map(|(_, value)| value.len()).sum::<usize>();
        let are_keys_intact = is_range_intact(0, offset);
        rows.retain(|(_, value)| {
            offset += value.len();
            is_range_intact(offset - value.len(), offset)
        });
        are_keys_intact.then_some(rows)
    }

    fn read(&mut self, tree: Tree) -> Option<Node> {
        let (order, mask) = (tree.page >> 59, (1 << REGION_BITS) - 1);
        let first =
            1 + (tree.page & (mask << REGION_BITS)) + ((tree.page & (mask >> order)) << order);
        let mut bytes = vec![0; PAGE * self.pages.end.min(1 << order) as usize];
        for (page, out) in (first..).zip(bytes.chunks_mut(PAGE)) {
            self.corrupt_offsets.extend(self.pages.read(page, out).err());
        }
        let bytes = Bytes::from(bytes);
        let (node, end) = parse(&bytes, tree.widths)?;
        (XxHash3_128::oneshot(bytes.get(..end)?) == tree.checksum).then_some(node)
    }
}

/// Whether a leaf with exactly these rows has this checksum.
pub(super) fn is_leaf(rows: &[(u128, &[u8])], checksum: u128) -> bool {
    let mut leaf = vec![LEAF, 0];
    leaf.extend((rows.len() as u16).to_le_bytes());
    let mut end = leaf.len() + rows.len() * (4 + 16);
    for (_, value) in rows {
        end += value.len();
        leaf.extend((end as u32).to_le_bytes());
    }
    leaf.extend(rows.iter().flat_map(|(key, _)| key.to_le_bytes()));
    leaf.extend(rows.iter().flat_map(|(_, value)| *value));
    UNUSED_BYTES.into_iter().any(|unused| {
        leaf[1] = unused;
        XxHash3_128::oneshot(&leaf) == checksum
    })
}

/// Whether a page starts with a plausible node header. A page within a value rarely does.
fn resembles_node(page: &[u8]) -> bool {
    let count = usize::from(u16::from_le_bytes([page[2], page[3]]));
    [LEAF, BRANCH].contains(&page[0])
        && UNUSED_BYTES.contains(&page[1])
        && (1..PAGE).contains(&count)
}

/// Returns a node and its length.
fn parse(bytes: &Bytes, widths: Widths) -> Option<(Node, usize)> {
    let count = usize::from(u16::from_le_bytes(array_at(bytes, 2)?));
    let ends_bytes = |width: Option<usize>| if width.is_some() { 0 } else { 4 * count };
    let fields = |width: Option<usize>, ends_at: usize, at: &mut usize| -> Option<Vec<Bytes>> {
        let field = |number: usize| {
            let end = width.map_or_else(
                || length_at(bytes, ends_at + 4 * number),
                |width| Some(*at + width),
            )?;
            bytes.get(std::mem::replace(at, end)..end).map(|field| bytes.slice_ref(field))
        };
        (0..count).map(field).collect()
    };
    match bytes[0] {
        LEAF => {
            let mut at = 4 + ends_bytes(widths.key) + ends_bytes(widths.value);
            let keys = fields(widths.key, 4, &mut at)?;
            let values = fields(widths.value, 4 + ends_bytes(widths.key), &mut at)?;
            Some((Node::Leaf(keys.into_iter().zip(values).collect()), at))
        }
        BRANCH => {
            let (pages_at, ends_at) = (8 + 16 * (count + 1), 8 + 24 * (count + 1));
            let child = |number: usize| {
                let page = u64::from_le_bytes(array_at(bytes, pages_at + 8 * number)?);
                Some(Tree {
                    page,
                    checksum: u128::from_le_bytes(array_at(bytes, 8 + 16 * number)?),
                    widths,
                })
            };
            let mut at = ends_at + ends_bytes(widths.key);
            let keys = fields(widths.key, ends_at, &mut at)?;
            Some((Node::Branch((0..=count).map(child).collect::<Option<_>>()?, keys), at))
        }
        _ => None,
    }
}

fn array_at<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

fn length_at(bytes: &[u8], at: usize) -> Option<usize> {
    array_at(bytes, at).map(|length| u32::from_le_bytes(length) as usize)
}

#[cfg(test)]
mod tests {
    use super::super::pages::CheckedPages;
    use super::*;
    use consensus::NodeId;
    use redb::StorageBackend;
    use storage::{Disk, Identity};

    #[test]
    fn scan_skips_rows_whose_pages_were_reused() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::real(dir.path());
        let identity = Identity::of(1, NodeId(1));

        // The leaf's second value extends into a page where a branch starts.
        let mut leaf =
            [&[LEAF, 0, 2, 0][..], &5_000_u32.to_le_bytes(), &10_000_u32.to_le_bytes(), b"ab"]
                .concat();
        leaf.resize(4 * PAGE, 7);
        leaf[2 * PAGE..][..4].copy_from_slice(&[BRANCH, 0, 1, 0]);
        let pages = CheckedPages::create(disk.create("pages").unwrap(), identity);
        pages.write(PAGE as u64, &leaf).unwrap();
        pages.sync_data().unwrap();

        let pages = RawPages::open(&disk, "pages", identity).unwrap();
        let reader = TreeReader { pages, corrupt_offsets: BTreeSet::new(), lost_nodes: 0 };
        let mut keys = Vec::new();
        reader.scan_leaves(Some(1), |rows| keys.extend(rows.into_iter().map(|(key, _)| key)));
        assert_eq!(keys, ["a"]);
    }
}
