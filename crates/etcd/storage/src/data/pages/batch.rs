//! Joins page writes. redb writes a commit's pages one by one, in no useful order. The kernel takes adjacent pages in one write for a third
//! of the processor time.
//!
//! Pages wait in memory until the next sync at the latest. That is safe: without a sync, a power failure may lose any of them anyway.

use super::{CheckedPages, Failure, PAGE, offset_of};
use std::ops::Range;
use std::sync::MutexGuard;
use storage::DiskOperation;

/// A batch holds at most so many bytes: all pages of one group.
const BATCH_BYTES: usize = 4 << 20;
/// A longer write saves nothing more.
const WRITE_BYTES: usize = 256 << 10;
/// After so many small batches in a row, the memory of a large one is given back.
const SMALL_BATCHES_MAX: u64 = 4;

impl CheckedPages {
    /// Takes whole pages, from page `first` on. They replace earlier contents that still wait.
    pub(super) fn add_to_batch(&self, first: u64, pages: &[u8]) -> Result<(), Failure> {
        if self.batch().len() + pages.len() > BATCH_BYTES {
            self.write_batch()?;
        }
        let mut batch = self.batch();
        let places = (batch.len()..batch.len() + pages.len()).step_by(PAGE);
        // Room for all at once: growing would copy. Memory that is not touched costs nothing.
        let room = BATCH_BYTES.saturating_sub(batch.len());
        batch.reserve_exact(room);
        batch.extend_from_slice(pages);
        self.state().batched.extend((first..).zip(places));
        Ok(())
    }

    /// To be called before pages are read. Only the writing transaction reads pages that wait, so other readers never wait for the batch.
    pub(super) fn write_batch_if_it_has(&self, pages: Range<u64>) -> Result<(), Failure> {
        let has_one = self.state().batched.range(pages).next().is_some();
        if has_one { self.write_batch() } else { Ok(()) }
    }

    /// Writes the pages that wait, in order.
    pub(super) fn write_batch(&self) -> Result<(), Failure> {
        let mut batch = self.batch();
        let pages: Vec<(u64, usize)> = self.state().batched.iter().map(|(&page, &place)| (offset_of(page), place)).collect();
        let adjacent = pages.chunk_by(|(one, _), (next, _)| one + PAGE as u64 == *next);
        for run in adjacent.flat_map(|run| run.chunks(WRITE_BYTES / PAGE)) {
            let in_one_place = run.chunk_by(|(_, one), (_, next)| one + PAGE == *next);
            let slices: Vec<&[u8]> = in_one_place.map(|pages| &batch[pages[0].1..][..pages.len() * PAGE]).collect();
            self.0.file.write_vectored_at(run[0].0, &slices).map_err(|error| Failure::of(DiskOperation::Write, &error))?;
        }
        let mut state = self.state();
        state.batched.clear();
        // Under load a large batch comes again soon. New memory for it would cost a page fault for each page.
        state.small_batches = if batch.len() > WRITE_BYTES { 0 } else { state.small_batches + 1 };
        if state.small_batches > SMALL_BATCHES_MAX {
            *batch = Vec::new();
        }
        batch.clear();
        Ok(())
    }

    pub(super) fn batch(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.batch.lock().expect("no thread panics while it holds the batch")
    }
}

#[cfg(test)]
mod tests {
    use super::super::GROUP;
    use super::*;
    use consensus::NodeId;
    use redb::StorageBackend;
    use storage::{Disk, Identity};

    #[test]
    fn the_newest_contents_of_a_page_are_read_before_and_after_the_sync() {
        let folder = tempfile::tempdir().unwrap();
        let (disk, identity) = (Disk::real(folder.path()), Identity::of(1, NodeId(1)));
        let pages = CheckedPages::create(disk.create("pages").unwrap(), identity);
        // The last two pages of a group and the first two of the next: a page of checksums lies between them.
        let first = GROUP - 1;
        let write = |page: u64, count: usize, byte: u8| pages.write(page * PAGE as u64, &vec![byte; count * PAGE]).unwrap();
        let read = |pages: &CheckedPages| {
            let mut bytes = vec![0; 4 * PAGE];
            pages.read(first * PAGE as u64, &mut bytes).unwrap();
            bytes.into_iter().step_by(PAGE).collect::<Vec<u8>>()
        };
        pages.set_len(2 * GROUP * PAGE as u64).unwrap();
        write(first + 3, 1, 9);
        write(first, 4, 1);
        write(first + 1, 1, 2);
        assert_eq!(read(&pages), [1, 2, 1, 1]);
        write(first + 2, 1, 3);
        pages.sync_data().unwrap();
        let Ok(opened) = CheckedPages::open(disk.open("pages").unwrap(), identity) else { panic!("the file does not open") };
        assert_eq!(read(&opened), [1, 2, 3, 1]);
    }
}
