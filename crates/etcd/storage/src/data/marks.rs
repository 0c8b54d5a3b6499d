//! Packs many index marks into each row, because startup reads all marks and a flush writes one per change.
//!
//! ```text
//!   row, keyed by its first revision:   mark │ mark │ …                              about 3 KiB, or less if the flush was smaller
//!   mark:                               main delta │ sub │ length │ keyspace data    the first three are varints
//! ```
//!
//! A sweep removes marks from their rows and deletes rows that become empty.

use keyspace::varint::{put_varint, take_varint};
use keyspace::{KeyChange, Revision, row};

/// Size at which a row is full, chosen so that one row nearly fills a redb page.
const FULL: usize = 3_000;

#[derive(Default)]
pub(super) struct IndexMarksRowBuilder {
    first: Option<Revision>,
    last: Revision,
    bytes: Vec<u8>,
    mark: Vec<u8>,
}

impl IndexMarksRowBuilder {
    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= FULL
    }

    /// Appends the mark of a change. Revisions must be increasing.
    pub(super) fn push(&mut self, at: Revision, change: &KeyChange) {
        let mut mark = std::mem::take(&mut self.mark);
        mark.clear();
        row::encode_mark(change, &mut mark);
        self.push_encoded(at, &mark);
        self.mark = mark;
    }

    fn push_encoded(&mut self, at: Revision, mark: &[u8]) {
        let before = if self.first.is_some() { self.last.main } else { at.main };
        self.first.get_or_insert(at);
        self.last = at;
        for number in [(at.main - before) as u64, at.sub as u64, mark.len() as u64] {
            put_varint(number, &mut self.bytes);
        }
        self.bytes.extend_from_slice(mark);
    }

    /// Passes the row's key and bytes to `write` and resets the builder. A no-op if the row is empty.
    pub(super) fn take(&mut self, write: impl FnOnce(Revision, &[u8])) {
        if let Some(first) = self.first.take() {
            write(first, &self.bytes);
            self.bytes.clear();
        }
    }
}

/// Iterates over the revisions and marks in the row keyed by `first`. Yields a final `None` item if the row is malformed.
pub(super) fn each(first: Revision, row: &[u8]) -> impl Iterator<Item = Option<(Revision, &[u8])>> {
    let mut rest = row;
    let mut main = first.main;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let mark = next(&mut rest, main);
        match mark {
            Some((at, _)) => main = at.main,
            None => rest = &[],
        }
        Some(mark)
    })
}

fn next<'a>(rest: &mut &'a [u8], before: i64) -> Option<(Revision, &'a [u8])> {
    let main = before.checked_add(i64::try_from(take_varint(rest)?).ok()?)?;
    let sub = i64::try_from(take_varint(rest)?).ok()?;
    let length = usize::try_from(take_varint(rest)?).ok()?;
    let (mark, later) = rest.split_at_checked(length)?;
    *rest = later;
    Some((Revision::new(main, sub), mark))
}

/// Rebuilds a row without the sorted revisions in `removed`. Also returns the length of the prefix of `removed` that this row
/// covers. Returns `None` if the row is malformed.
pub(super) fn without(first: Revision, row: &[u8], gone: &[Revision]) -> Option<(IndexMarksRowBuilder, usize)> {
    let mut left = IndexMarksRowBuilder::default();
    let mut done = 0;
    for mark in each(first, row) {
        let (at, mark) = mark?;
        // Skip revisions that were already removed.
        done += gone[done..].iter().take_while(|gone| **gone < at).count();
        if gone.get(done) == Some(&at) {
            done += 1;
        } else {
            left.push_encoded(at, mark);
        }
    }
    Some((left, done))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    const AT: [Revision; 5] =
        [Revision::new(7, 2), Revision::new(7, 3), Revision::new(8, 0), Revision::new(500, 0), Revision::new(1 << 40, 9)];

    fn row(revisions: &[Revision]) -> (Revision, Vec<u8>) {
        let mut row = IndexMarksRowBuilder::default();
        for at in revisions {
            row.push(*at, &KeyChange::Delete { key: Bytes::from(at.to_string()) });
        }
        let mut made = None;
        row.take(|first, bytes| made = Some((first, bytes.to_vec())));
        made.unwrap()
    }

    fn revisions((first, row): &(Revision, Vec<u8>)) -> Option<Vec<Revision>> {
        each(*first, row).map(|mark| mark.map(|(at, _)| at)).collect()
    }

    #[test]
    fn a_row_says_what_was_put_into_it() {
        let row = row(&AT);
        assert_eq!((row.0, revisions(&row)), (AT[0], Some(AT.to_vec())));
    }

    #[test]
    fn what_is_taken_out_leaves_the_rest_as_it_was() {
        let (first, bytes) = row(&AT);
        for taken in 0..1 << AT.len() {
            let (gone, left): (Vec<_>, Vec<_>) = (0..AT.len()).partition(|number| taken & (1 << number) != 0);
            let mut gone: Vec<Revision> = gone.into_iter().map(|number| AT[number]).collect();
            let count = gone.len();
            gone.push(Revision::new(i64::MAX, 0));
            let (mut rest, done) = without(first, &bytes, &gone).unwrap();
            assert_eq!(done, count);
            let left: Vec<Revision> = left.into_iter().map(|number| AT[number]).collect();
            let mut written = None;
            rest.take(|first, bytes| written = Some((first, bytes.to_vec())));
            assert_eq!(written, (!left.is_empty()).then(|| row(&left)));
        }
    }

    #[test]
    fn a_part_of_a_row_is_seen_to_be_one() {
        let (first, bytes) = row(&AT);
        for length in 1..bytes.len() {
            let part = revisions(&(first, bytes[..length].to_vec()));
            assert!(part.is_none_or(|part| part.len() < AT.len()));
        }
    }
}
