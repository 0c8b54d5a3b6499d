//! Measures every stored revision below a prefix, in steps. Each step may use a newer view, so a
//! long scan pins no old data.

use super::ReadView;
use crate::row::{DELETION_OVERHEAD_BYTES, PUT_OVERHEAD_BYTES};
use crate::view::expect_put;
use crate::{KeyRange, ReadError, ReadValues, Revision};
use bytes::Bytes;

/// Budget for reading a value: a fixed cost, and one unit for each block of bytes.
const READ_COST: usize = 8;
const READ_BLOCK_BYTES: usize = 512;

/// The progress of a scan.
#[derive(Debug)]
pub struct SpaceCursor {
    prefix: Bytes,
    /// Later revisions are ignored.
    revision: i64,
    /// The next change to measure.
    next: (Bytes, Revision),
}

impl SpaceCursor {
    /// Starts a scan of the keys with `prefix`, as of `revision`.
    pub fn new(prefix: Bytes, revision: i64) -> SpaceCursor {
        // The empty key is no client's: it ends a gap.
        let first_key = if prefix.is_empty() { Bytes::from_static(b"\0") } else { prefix.clone() };
        SpaceCursor { next: (first_key, Revision::default()), prefix, revision }
    }
}

impl<V: ReadValues> ReadView<V> {
    /// Visits at most `budget` changes in key order, with their size and whether they hold the
    /// key's current value. Returns whether more remain.
    pub fn space_step(
        &self,
        cursor: &mut SpaceCursor,
        mut budget: usize,
        visit: &mut dyn FnMut(&[u8], u64, bool),
    ) -> Result<bool, ReadError> {
        let (first_key, first_change) = cursor.next.clone();
        let mut read = self.values.reader();
        for (key, history) in self
            .index
            .range(KeyRange::Span(&first_key, None))
            .take_while(|(key, _)| key.starts_with(&cursor.prefix))
        {
            let current = history.get(cursor.revision);
            for change in history.changes_from(if *key == first_key {
                first_change
            } else {
                Revision::default()
            }) {
                if budget == 0 {
                    cursor.next = (key.clone(), change.at);
                    return Ok(true);
                }
                budget -= 1;
                V::maybe_yield();
                if change.at.main > cursor.revision {
                    break;
                }
                let cached = history.value_length_at(change);
                let bytes = match cached.and_then(|length| length.get()) {
                    _ if change.is_deletion() => DELETION_OVERHEAD_BYTES,
                    Some(length) => PUT_OVERHEAD_BYTES + length,
                    None => {
                        let kv = expect_put(change.at, read(change.at)?);
                        if let Some(cached) = cached {
                            cached.set(kv.value.len());
                        }
                        budget =
                            budget.saturating_sub(READ_COST + kv.value.len() / READ_BLOCK_BYTES);
                        PUT_OVERHEAD_BYTES + kv.value.len()
                    }
                };
                visit(key, (key.len() + bytes) as u64, current == Some(change));
            }
        }
        Ok(false)
    }
}
