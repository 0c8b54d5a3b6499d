//! Queues free pages for hole punching. Writing to a page removes it from the queue.

use super::{CheckedPages, PAGE, PAGES_PER_GROUP, group_and_slot, offset_of};
use std::io;
use std::ops::Range;

impl CheckedPages {
    /// Queues the `free` ranges of redb's logical file, and everything past `used_bytes`.
    pub(in super::super) fn queue_free_ranges(
        &self,
        free: impl Iterator<Item = Range<u64>>,
        used_bytes: u64,
    ) -> io::Result<()> {
        // Write buffered pages first, or they could refill a hole.
        let length =
            self.unless_failed(CheckedPages::write_batch).and_then(|()| self.0.file.len())?;
        // redb releases trailing free pages by reducing its logical length, but the physical file
        // never shrinks.
        for bytes in free
            .map(|bytes| bytes.start..bytes.end.min(used_bytes))
            .chain(std::iter::once(used_bytes..length))
        {
            let (mut page, end) = (bytes.start.div_ceil(PAGE as u64), bytes.end / PAGE as u64);
            while page < end && offset_of(page) < length {
                // Skip the checksum page between two groups.
                let count = (end - page).min(PAGES_PER_GROUP - group_and_slot(page).1 as u64);
                self.state()
                    .free
                    .insert(offset_of(page)..length.min(offset_of(page) + count * PAGE as u64));
                page += count;
            }
        }
        // Skip existing holes.
        let mut offset = 0;
        while offset < length {
            let data_range = self.0.file.next_data_range(offset)?;
            let data_range = if data_range.is_empty() { length..length } else { data_range };
            if offset < data_range.start {
                self.state().free.remove(offset..data_range.start);
            }
            offset = data_range.end;
        }
        Ok(())
    }

    /// The size of the file, excluding holes.
    pub(in super::super) fn allocated_bytes(&self) -> io::Result<u64> {
        let (mut bytes, mut range) = (0, self.0.file.next_data_range(0)?);
        while !range.is_empty() {
            bytes += range.end - range.start;
            range = self.0.file.next_data_range(range.end)?;
        }
        Ok(bytes)
    }

    /// Punches one hole of at most `bytes_max` and returns its size, or 0 if the queue is empty. An
    /// error clears the queue.
    pub(in super::super) fn punch(&self, bytes_max: u64) -> io::Result<u64> {
        // All page writes go through the batch, so holding its lock excludes them while the hole is
        // punched.
        let _batch = self.batch();
        let mut state = self.state();
        let Some(first) = state.free.first() else { return Ok(0) };
        let hole =
            first.start..first.end.min(first.start.saturating_add(bytes_max.max(PAGE as u64)));
        state.free.remove(hole.clone());
        drop(state);
        let punched =
            self.unless_failed(|_| Ok(())).and_then(|()| self.0.file.punch_hole(hole.clone()));
        punched.map(|()| hole.end - hole.start).inspect_err(|_| self.state().free.clear())
    }
}
