//! Free pages that wait to become holes. A page that is written meanwhile is in use again, and waits no more.

use super::{CheckedPages, GROUP, PAGE, offset_of, place};
use std::io;
use std::ops::Range;

impl CheckedPages {
    /// Takes ranges of redb's bytes that are free. What lies behind its first `used_bytes` is free, too.
    pub(in super::super) fn note_free(&self, free: impl Iterator<Item = Range<u64>>, used_bytes: u64) -> io::Result<()> {
        // What still waits in the batch would fill a hole again.
        let length = self.unless_failed(CheckedPages::write_batch).and_then(|()| self.0.file.len())?;
        // redb gives up free pages at its end by shortening its length. The file stays as long as it was.
        for bytes in free.map(|bytes| bytes.start..bytes.end.min(used_bytes)).chain(std::iter::once(used_bytes..length)) {
            let (mut page, end) = (bytes.start.div_ceil(PAGE as u64), bytes.end / PAGE as u64);
            while page < end && offset_of(page) < length {
                // The page of checksums between two groups stays.
                let count = (end - page).min(GROUP - place(page).1 as u64);
                self.state().free.insert(offset_of(page)..length.min(offset_of(page) + count * PAGE as u64));
                page += count;
            }
        }
        // What is a hole already need not become one.
        let mut offset = 0;
        while offset < length {
            let written = self.0.file.written(offset)?;
            let written = if written.is_empty() { length..length } else { written };
            if offset < written.start {
                self.state().free.remove(offset..written.start);
            }
            offset = written.end;
        }
        Ok(())
    }

    /// Makes one hole of at most `bytes_max`, and returns its size: 0 if nothing waits. After an error nothing waits.
    pub(in super::super) fn punch(&self, bytes_max: u64) -> io::Result<u64> {
        // Held while the hole is made: every page goes through the batch, so none reaches the file meanwhile.
        let _batch = self.batch();
        let mut state = self.state();
        let Some(first) = state.free.first() else { return Ok(0) };
        let hole = first.start..first.end.min(first.start.saturating_add(bytes_max.max(PAGE as u64)));
        state.free.remove(hole.clone());
        drop(state);
        let punched = self.unless_failed(|_| Ok(())).and_then(|()| self.0.file.punch(hole.clone()));
        punched.map(|()| hole.end - hole.start).inspect_err(|_| self.state().free.clear())
    }
}
