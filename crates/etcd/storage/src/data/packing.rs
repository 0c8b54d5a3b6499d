//! Appends changes to their table so that large rows share leaves.
//!
//! A redb leaf takes a power of two of pages, and redb gives it several pages only for a single
//! row. Rows of 2,100 or 4,200 bytes would therefore waste half of the file. However, redb edits an
//! uncommitted leaf in place for as long as its rows fit:
//!
//! ```text
//!   insert a placeholder as row a     │ a a a a a a a a . . . . . . . . │    allocates the leaf
//!   insert all rows without values    │ abc . . . . . . . . . . . . . . │    redb never appends to a single large row
//!   insert all rows                   │ a a a a a b b b b b c c c c c . │
//! ```
//!
//! These are ordinary inserts within one transaction, so only the file's size depends on how redb
//! places them.
//!
//! Reading a row loads its whole leaf, and removing a row rewrites the leaf. Each leaf therefore
//! has the smallest size that its rows fill to seven eighths. With large rows of equal size, that
//! takes at most seven rows.

use keyspace::{KeyChange, row};
use redb::{CursorError, Table};
use std::ops::Bound;

const PAGE_BYTES: usize = 4096;
/// Maximum size of a leaf with several rows.
const LEAF_BYTES_MAX: usize = 256 << 10;
/// Maximum number of rows in a leaf of several pages.
const LEAF_ROWS_MAX: usize = 64;
const LEAF_HEADER_BYTES: usize = 4;
/// Size of a row's key and offset.
const ROW_OVERHEAD_BYTES: usize = 20;
/// Maximum size of the rows that a cursor buffers, which keeps them within the CPU cache.
const CURSOR_BYTES_MAX: usize = 96 << 10;
/// Minimum size of the rows for which a cursor is opened. Closing a cursor may leave two pages half
/// full.
const CURSOR_BYTES_MIN: usize = 32 << 10;

/// A change and its key in the table.
pub(super) type NewRow<'a> = (u128, &'a KeyChange);

/// Inserts rows, and returns their size as snapshot frames. Rows are packed only if they sort last,
/// in ascending order.
pub(super) fn append(
    table: &mut Table<'_, u128, &'static [u8]>,
    rows: &[NewRow<'_>],
) -> Result<u64, redb::Error> {
    let mut appender = Appender { table, buffer: Vec::new(), frame_bytes: 0 };
    let mut written = 0;
    let mut planned = 0;
    while planned < rows.len() {
        let leaf = LeafPlan::choose(&rows[planned..]);
        if leaf.rows > 1 && leaf.bytes > PAGE_BYTES {
            appender.append_unpacked(&rows[written..planned])?;
            written = planned + leaf.rows;
            appender.append_leaf(&rows[planned..written], leaf.bytes)?;
        }
        planned += leaf.rows;
    }

    appender.append_unpacked(&rows[written..])?;
    Ok(appender.frame_bytes)
}

#[derive(Clone, Copy)]
struct LeafPlan {
    rows: usize,
    used_bytes: usize,
    bytes: usize,
}

impl LeafPlan {
    /// Plans the leaf that starts with the first row: the smallest that is full enough, or else the
    /// fullest.
    fn choose(rows: &[NewRow<'_>]) -> LeafPlan {
        let used_bytes = LEAF_HEADER_BYTES + stored_bytes(&rows[0]);
        let mut leaf =
            LeafPlan { rows: 1, used_bytes, bytes: used_bytes.next_power_of_two().max(PAGE_BYTES) };
        let mut best = leaf;
        while leaf.bytes <= LEAF_BYTES_MAX {
            while let Some(next) = rows
                .get(leaf.rows)
                .map(stored_bytes)
                .filter(|next| leaf.used_bytes + next <= leaf.bytes)
            {
                leaf.rows += 1;
                leaf.used_bytes += next;
            }
            if leaf.bytes > PAGE_BYTES && leaf.rows > LEAF_ROWS_MAX {
                break;
            }

            if leaf.used_bytes >= leaf.bytes / 8 * 7 {
                return leaf;
            }
            if leaf.used_bytes > best.used_bytes * (leaf.bytes / best.bytes) {
                best = leaf;
            }
            leaf.bytes *= 2;
        }
        best
    }
}

struct Appender<'a, 't> {
    table: &'a mut Table<'t, u128, &'static [u8]>,
    buffer: Vec<u8>,
    frame_bytes: u64,
}

impl Appender<'_, '_> {
    fn append_leaf(&mut self, rows: &[NewRow<'_>], leaf_bytes: usize) -> Result<(), redb::Error> {
        // A placeholder smaller than the first row could fit into the previous leaf.
        let (first_key, first_change) = rows[0];
        self.buffer.clear();
        self.buffer.resize(row::change_bytes(first_change).max(leaf_bytes / 2), 0);
        self.table.insert(first_key, &self.buffer[..])?;

        for (key, _) in rows {
            self.table.insert(key, &[][..])?;
        }
        rows.iter().try_for_each(|row| self.insert(row))
    }

    /// Leaves the layout to redb. A cursor rebuilds each page once instead of once per row.
    fn append_unpacked(&mut self, rows: &[NewRow<'_>]) -> Result<(), redb::Error> {
        if rows.iter().map(stored_bytes).sum::<usize>() < CURSOR_BYTES_MIN {
            return rows.iter().try_for_each(|row| self.insert(row));
        }
        // Start a new leaf if the last one is packed, because a cursor would split that one.
        self.insert(&rows[0])?;

        let mut rows = rows[1..].iter().peekable();
        let mut out_of_order = Vec::new();
        while rows.peek().is_some() {
            let mut cursor = self.table.upper_bound_mut(Bound::<u128>::Unbounded)?;
            let mut bytes = 0;
            while let Some(next @ (key, change)) = rows.next_if(|_| bytes < CURSOR_BYTES_MAX) {
                self.buffer.clear();
                row::encode_change(change, &mut self.buffer);
                match cursor.insert_before(key, &self.buffer[..]) {
                    Ok(()) => self.frame_bytes += row::change_frame_bytes(&self.buffer),
                    Err(CursorError::UnorderedKey) => out_of_order.push(next),
                    Err(error) => return Err(error.into()),
                }
                bytes += self.buffer.len();
            }
            cursor.close()?;
        }
        out_of_order.into_iter().try_for_each(|row| self.insert(row))
    }

    fn insert(&mut self, (key, change): &NewRow<'_>) -> Result<(), redb::Error> {
        self.buffer.clear();
        row::encode_change(change, &mut self.buffer);
        self.table.insert(key, &self.buffer[..])?;
        self.frame_bytes += row::change_frame_bytes(&self.buffer);
        Ok(())
    }
}

fn stored_bytes((_, change): &NewRow<'_>) -> usize {
    ROW_OVERHEAD_BYTES + row::change_bytes(change)
}
