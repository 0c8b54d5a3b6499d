//! Packs many index marks into each row, because startup reads all marks and a flush writes one per
//! change.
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
const ROW_TARGET_BYTES: usize = 3_000;

#[derive(Default)]
pub(super) struct IndexMarksRowBuilder {
    first: Option<Revision>,
    last: Revision,
    bytes: Vec<u8>,
    mark: Vec<u8>,
}

impl IndexMarksRowBuilder {
    pub(super) fn is_full(&self) -> bool {
        self.bytes.len() >= ROW_TARGET_BYTES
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
        let previous_main = if self.first.is_some() { self.last.main } else { at.main };
        self.first.get_or_insert(at);
        self.last = at;
        for number in [(at.main - previous_main) as u64, at.sub as u64, mark.len() as u64] {
            put_varint(number, &mut self.bytes);
        }
        self.bytes.extend_from_slice(mark);
    }

    /// Passes the row's key and bytes to `write` and resets the builder. A no-op if the row is
    /// empty.
    pub(super) fn take(&mut self, write: impl FnOnce(Revision, &[u8])) {
        if let Some(first) = self.first.take() {
            write(first, &self.bytes);
            self.bytes.clear();
        }
    }
}

/// Iterates over the revisions and marks in the row keyed by `first`. Yields a final `None` item if
/// the row is malformed.
pub(super) fn decode_row(
    first: Revision,
    row: &[u8],
) -> impl Iterator<Item = Option<(Revision, &[u8])>> {
    let mut rest = row;
    let mut main = first.main;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let mark = decode_mark(&mut rest, main);
        match mark {
            Some((at, _)) => main = at.main,
            None => rest = &[],
        }
        Some(mark)
    })
}

fn decode_mark<'a>(rest: &mut &'a [u8], previous_main: i64) -> Option<(Revision, &'a [u8])> {
    let main = previous_main.checked_add(i64::try_from(take_varint(rest)?).ok()?)?;
    let sub = i64::try_from(take_varint(rest)?).ok()?;
    let length = usize::try_from(take_varint(rest)?).ok()?;
    let (mark, tail) = rest.split_at_checked(length)?;
    *rest = tail;
    Some((Revision::new(main, sub), mark))
}

/// Rebuilds a row without the sorted revisions in `removed`. Also returns the length of the prefix
/// of `removed` that this row covers. Returns `None` if the row is malformed.
pub(super) fn without(
    first: Revision,
    row: &[u8],
    removed: &[Revision],
) -> Option<(IndexMarksRowBuilder, usize)> {
    let mut remaining = IndexMarksRowBuilder::default();
    let mut consumed = 0;
    for mark in decode_row(first, row) {
        let (at, mark) = mark?;
        // Skip revisions that were already removed.
        consumed += removed[consumed..].iter().take_while(|removed| **removed < at).count();
        if removed.get(consumed) == Some(&at) {
            consumed += 1;
        } else {
            remaining.push_encoded(at, mark);
        }
    }
    Some((remaining, consumed))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    const REVISIONS: [Revision; 5] = [
        Revision::new(7, 2),
        Revision::new(7, 3),
        Revision::new(8, 0),
        Revision::new(500, 0),
        Revision::new(1 << 40, 9),
    ];

    fn row(revisions: &[Revision]) -> (Revision, Vec<u8>) {
        let mut row = IndexMarksRowBuilder::default();
        for at in revisions {
            row.push(*at, &KeyChange::Delete { key: Bytes::from(at.to_string()) });
        }
        let mut built = None;
        row.take(|first, bytes| built = Some((first, bytes.to_vec())));
        built.unwrap()
    }

    fn revisions((first, row): &(Revision, Vec<u8>)) -> Option<Vec<Revision>> {
        decode_row(*first, row).map(|mark| mark.map(|(at, _)| at)).collect()
    }

    #[test]
    fn row_round_trips() {
        let row = row(&REVISIONS);
        assert_eq!((row.0, revisions(&row)), (REVISIONS[0], Some(REVISIONS.to_vec())));
    }

    #[test]
    fn removing_marks_preserves_the_rest() {
        let (first, bytes) = row(&REVISIONS);
        for mask in 0..1 << REVISIONS.len() {
            let (removed, remaining): (Vec<_>, Vec<_>) =
                (0..REVISIONS.len()).partition(|number| mask & (1 << number) != 0);
            let mut removed: Vec<Revision> =
                removed.into_iter().map(|number| REVISIONS[number]).collect();
            let count = removed.len();
            removed.push(Revision::new(i64::MAX, 0));
            let (mut rest, consumed) = without(first, &bytes, &removed).unwrap();
            assert_eq!(consumed, count);
            let remaining: Vec<Revision> =
                remaining.into_iter().map(|number| REVISIONS[number]).collect();
            let mut written = None;
            rest.take(|first, bytes| written = Some((first, bytes.to_vec())));
            assert_eq!(written, (!remaining.is_empty()).then(|| row(&remaining)));
        }
    }

    #[test]
    fn truncated_row_never_decodes_as_complete() {
        let (first, bytes) = row(&REVISIONS);
        for length in 1..bytes.len() {
            let part = revisions(&(first, bytes[..length].to_vec()));
            assert!(part.is_none_or(|part| part.len() < REVISIONS.len()));
        }
    }
}
