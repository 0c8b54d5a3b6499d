//! Gives the space that compactions freed back to the file system, as holes in the data file.
//!
//! redb does not tell which pages are free. So it is asked to fill all of them with zeros, in a transaction that is never committed. Those
//! writes are noted instead of carried out ([`super::pages`]). redb would have overwritten these pages, so nothing that is durable or that a
//! reader holds is in them, and after the transaction they are free again. What lies behind redb's length after a durable commit is unused, too.
//!
//! The holes are punched one at a time, between other writes: many at once hold up every sync on the file system. A page that is written in
//! between is left out.

use super::error::DataError;
use super::file::DataFile;
use super::pages::{BLOCK_HEAD, BLOCKS};
use redb::TableDefinition;
use std::io;

const FILLER: TableDefinition<'static, u128, &'static [u8]> = TableDefinition::new("filler");

/// It is worth it once so many bytes were removed, and a quarter of what is left: it takes time with the size of the file.
const REMOVED_BYTES: u64 = 32 << 20;

impl DataFile {
    /// Whether so much was removed since [`DataFile::find_free_space`] that it is worth calling again.
    pub fn has_space_to_release(&self) -> bool {
        self.removed_bytes() >= REMOVED_BYTES.max(self.sums().bytes / 4)
    }

    /// Looks for free pages, for [`DataFile::punch_hole`]. It is for the thread that writes the file; readers go on. Pages that a reader still
    /// holds are not free. Once `is_late` says so, no more are looked for.
    pub fn find_free_space(&self, is_late: &mut dyn FnMut() -> bool) -> Result<(), DataError> {
        let (pages, zeros) = (self.pages(), vec![0; BLOCKS[0]]);
        let (mut filled_bytes, mut end) = (0, 0);
        let filled = self.try_to(|| {
            // Pages are free only after a commit that follows their last reader.
            let mut transaction = self.database().begin_write()?;
            transaction.set_quick_repair(true);
            transaction.commit()?;

            let transaction = self.database().begin_write()?;
            end = pages.length();
            pages.note_filler();
            let mut table = transaction.open_table(FILLER)?;
            for block in BLOCKS {
                // The file grows when no large block is free. Small ones are taken from what was there before the new space is touched.
                let length = pages.length();
                while pages.length() == length && pages.last_filler() < end && filled_bytes < end && !is_late() {
                    table.insert(u128::from(filled_bytes), &zeros[..block - BLOCK_HEAD])?;
                    filled_bytes += block as u64;
                }
            }
            drop(table);
            Ok(transaction.abort()?)
        });
        let free = pages.take_filler();
        filled?;
        if !is_late() {
            self.forget_removed_bytes();
        }
        self.try_to(|| Ok(pages.note_free(free, end)?))
    }

    /// Makes a hole of at most `bytes_max` (a multiple of 4096) where free pages were found, and returns its size: 0 if none are left.
    ///
    /// The error says why the file system made no hole. Nothing is lost by that, and the file can still be used.
    pub fn punch_hole(&self, bytes_max: u64) -> io::Result<u64> {
        self.pages().punch(bytes_max)
    }
}
