//! Coalesces page writes. redb writes a commit's pages individually and unordered; writing adjacent
//! pages in one call takes a third of the CPU time.
//!
//! Pages are buffered until the next sync at the latest. This is safe because a power failure may
//! lose unsynced pages anyway.

use super::{CheckedPages, PAGE, PageError, offset_of};
use std::ops::Range;
use std::sync::MutexGuard;
use storage::DiskOperation;

/// Maximum batch size: one full page group.
const BATCH_BYTES: usize = 4 << 20;
/// Maximum size of one write. Larger writes are no more efficient.
const WRITE_BYTES: usize = 256 << 10;
/// Number of consecutive small batches after which the buffer is freed.
const SMALL_BATCHES_MAX: u64 = 4;

impl CheckedPages {
    /// Buffers whole pages starting at page `first`, superseding earlier buffered versions.
    pub(super) fn add_to_batch(&self, first: u64, pages: &[u8]) -> Result<(), PageError> {
        if self.batch().len() + pages.len() > BATCH_BYTES {
            self.write_batch()?;
        }
        let mut batch = self.batch();
        let offsets = (batch.len()..batch.len() + pages.len()).step_by(PAGE);
        // Reserve the full capacity up front to avoid reallocation. Untouched memory costs nothing.
        let additional = BATCH_BYTES.saturating_sub(batch.len());
        batch.reserve_exact(additional);
        batch.extend_from_slice(pages);
        self.state().batched.extend((first..).zip(offsets));
        Ok(())
    }

    /// Must be called before reading `pages`. Only the write transaction reads buffered pages, so
    /// other readers never block on the batch.
    pub(super) fn write_batch_if_overlapping(&self, pages: Range<u64>) -> Result<(), PageError> {
        let overlaps = self.state().batched.range(pages).next().is_some();
        if overlaps { self.write_batch() } else { Ok(()) }
    }

    /// Writes the buffered pages in file order.
    pub(super) fn write_batch(&self) -> Result<(), PageError> {
        let mut batch = self.batch();
        let pages: Vec<(u64, usize)> = self
            .state()
            .batched
            .iter()
            .map(|(&page, &batch_offset)| (offset_of(page), batch_offset))
            .collect();
        let adjacent = pages.chunk_by(|(previous, _), (next, _)| previous + PAGE as u64 == *next);
        for run in adjacent.flat_map(|run| run.chunks(WRITE_BYTES / PAGE)) {
            let contiguous = run.chunk_by(|(_, previous), (_, next)| previous + PAGE == *next);
            let slices: Vec<&[u8]> =
                contiguous.map(|pages| &batch[pages[0].1..][..pages.len() * PAGE]).collect();
            self.0
                .file
                .write_vectored_at(run[0].0, &slices)
                .map_err(|error| PageError::from_io(DiskOperation::Write, &error))?;
        }
        let mut state = self.state();
        state.batched.clear();
        // Keep the buffer under load: a new allocation would incur a page fault per page.
        state.small_batches = if batch.len() > WRITE_BYTES { 0 } else { state.small_batches + 1 };
        if state.small_batches > SMALL_BATCHES_MAX {
            *batch = Vec::new();
        }
        batch.clear();
        Ok(())
    }

    pub(super) fn batch(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.batch.lock().expect("batch lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::super::PAGES_PER_GROUP;
    use super::*;
    use consensus::NodeId;
    use redb::StorageBackend;
    use storage::{Disk, Identity};

    #[test]
    fn reads_see_latest_write_before_and_after_sync() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, identity) = (Disk::real(dir.path()), Identity::of(1, NodeId(1)));
        let pages = CheckedPages::create(disk.create("pages").unwrap(), identity);
        // The last two pages of a group and the first two of the next: a page of checksums lies
        // between them.
        let first = PAGES_PER_GROUP - 1;
        let write = |page: u64, count: usize, byte: u8| {
            pages.write(page * PAGE as u64, &vec![byte; count * PAGE]).unwrap()
        };
        let read = |pages: &CheckedPages| {
            let mut bytes = vec![0; 4 * PAGE];
            pages.read(first * PAGE as u64, &mut bytes).unwrap();
            bytes.into_iter().step_by(PAGE).collect::<Vec<u8>>()
        };
        pages.set_len(2 * PAGES_PER_GROUP * PAGE as u64).unwrap();
        write(first + 3, 1, 9);
        write(first, 4, 1);
        write(first + 1, 1, 2);
        assert_eq!(read(&pages), [1, 2, 1, 1]);
        write(first + 2, 1, 3);
        pages.sync_data().unwrap();
        let Ok(opened) = CheckedPages::open(disk.open("pages").unwrap(), identity) else {
            panic!("failed to reopen the file")
        };
        assert_eq!(read(&opened), [1, 2, 3, 1]);
    }
}
