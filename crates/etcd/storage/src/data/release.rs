//! Returns space freed by compaction to the file system by punching holes in the data file.
//!
//! redb does not expose its free list. To discover the free pages, a transaction fills them with
//! zeros and then aborts; [`super::pages`] records those writes instead of performing them. Since
//! redb was about to overwrite these pages, they contain no durable data and no reader uses them,
//! and the abort frees them again. Everything past redb's logical length after a durable commit is
//! also unused.
//!
//! Holes are punched one at a time between other writes, because punching many at once stalls every
//! sync on the file system. Pages that are reused in the meantime are skipped.

use super::error::DataError;
use super::file::DataFile;
use super::pages::{BLOCK_OVERHEAD, BLOCK_SIZES};
use redb::TableDefinition;
use std::io;

const FILLER: TableDefinition<'static, u128, &'static [u8]> = TableDefinition::new("filler");

/// Minimum removed bytes before probing for free space. A probe's cost grows with the file size, so
/// the removed bytes must also reach a quarter of the remaining data.
const REMOVED_BYTES_MIN: u64 = 32 << 20;
/// Minimum unused bytes before probing a file whose removed bytes are unknown.
const UNUSED_BYTES_MIN: u64 = 8 << 20;

impl DataFile {
    /// Whether the file occupies much more disk space than its data needs. Unlike
    /// [`DataFile::has_space_to_release`], this covers data that an earlier process removed.
    pub fn is_oversized(&self) -> bool {
        let used = self.totals().bytes;
        self.pages()
            .allocated_bytes()
            .is_ok_and(|allocated| allocated >= used + UNUSED_BYTES_MIN.max(used / 4))
    }

    /// Whether both handles refer to the same open file.
    pub fn is_same(&self, other: &DataFile) -> bool {
        std::ptr::eq(self.database(), other.database())
    }

    /// Whether enough data was removed to justify another [`DataFile::find_free_space`].
    pub fn has_space_to_release(&self) -> bool {
        self.removed_bytes() >= REMOVED_BYTES_MIN.max(self.totals().bytes / 4)
    }

    /// Whether any data was removed since the last [`DataFile::find_free_space`].
    pub fn has_removed_data(&self) -> bool {
        self.removed_bytes() > 0
    }

    /// Finds free pages for [`DataFile::punch_hole`], until `should_stop` returns true. Must run on
    /// the writer thread. Readers are not blocked, and the pages that they pin are not free.
    pub fn find_free_space(&self, should_stop: &mut dyn FnMut() -> bool) -> Result<(), DataError> {
        let (pages, zeros) = (self.pages(), vec![0; BLOCK_SIZES[0]]);
        let (mut filled_bytes, mut end) = (0, 0);
        let filled = self.with_redb(|| {
            // redb frees a page only at the first commit after its last reader is dropped.
            let mut transaction = self.database().begin_write()?;
            transaction.set_quick_repair(true);
            transaction.commit()?;

            let transaction = self.database().begin_write()?;
            end = pages.length();
            pages.intercept_filler();
            let mut table = transaction.open_table(FILLER)?;
            for block in BLOCK_SIZES {
                // The file grows once no large block is free. Small blocks are still allocated from
                // the old space first.
                let length = pages.length();
                while pages.length() == length
                    && pages.last_filler() < end
                    && filled_bytes < end
                    && !should_stop()
                {
                    table.insert(u128::from(filled_bytes), &zeros[..block - BLOCK_OVERHEAD])?;
                    filled_bytes += block as u64;
                }
            }
            drop(table);
            Ok(transaction.abort()?)
        });
        let free = pages.take_filler();
        filled?;
        if !should_stop() {
            self.reset_removed_bytes();
        }
        self.with_redb(|| Ok(pages.queue_free_ranges(free, end)?))
    }

    /// Punches a hole of at most `bytes_max` (a multiple of 4096) in the free space found earlier.
    /// Returns its size, or 0 if no free space is left.
    ///
    /// An error is not fatal: no data is lost and the file remains usable.
    pub fn punch_hole(&self, bytes_max: u64) -> io::Result<u64> {
        self.pages().punch(bytes_max)
    }
}
