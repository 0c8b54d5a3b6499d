//! Pages of history, from which unsynced watchers catch up.
//!
//! ```text
//!   revisions   … 41  42  43 ┊ 44  45  46 ┊ 47  48 …
//!                            ╰─ one page ─╯
//!                            from       through       whole revisions only
//! ```
//!
//! A page in memory is available immediately ([`ValueStore::page`]). Otherwise a background thread
//! loads it with its own reader. History is immutable, so a page cannot be stale, but a compaction
//! may have removed parts of it before the read. The caller therefore checks the compaction
//! revision *after* the page arrives: a page that starts at or after it is complete.

use crate::{KeyChange, Revision, ValueStore};
use alloc::vec::Vec;
use core::convert::Infallible;

/// A request for a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PageRequest {
    /// The first revision to read.
    pub from: i64,
    /// The last revision to read: the head at the time of the request.
    pub upto: i64,
    /// Approximate maximum page size ([`KeyChange::bytes`]). The first revision is included even if
    /// it is larger.
    pub budget: usize,
}

/// A run of consecutive, complete revisions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Page {
    /// The first revision covered.
    pub from: i64,
    /// The last revision covered, at least `from`. Covered revisions missing from `changes` were
    /// compacted.
    pub through: i64,
    /// The changes in revision order.
    pub changes: Vec<(Revision, KeyChange)>,
}

impl Page {
    /// Builds a page from ordered changes that start at or after `request.from`. Stops reading at
    /// the first revision that would exceed the budget, or after `request.upto`.
    ///
    /// The end of `changes` is treated as the end of history. A caller that has only part of the
    /// requested range must lower `request.upto` accordingly.
    pub fn from_changes<E>(
        request: PageRequest,
        changes: impl Iterator<Item = Result<(Revision, KeyChange), E>>,
    ) -> Result<Page, E> {
        assert!(request.from <= request.upto, "page request covers no revision: {request:?}");
        let mut page = Page { from: request.from, through: request.upto, changes: Vec::new() };
        let mut bytes = 0_usize;
        // Start index of the last revision, which is dropped if it exceeds the budget.
        let mut revision_start = 0;
        for change in changes {
            let (at, change) = change?;
            debug_assert!(at.main >= request.from, "{at} is before the page");
            if at.main > request.upto {
                break;
            }
            if page.changes.last().is_none_or(|(last, _)| last.main < at.main) {
                revision_start = page.changes.len();
            }
            bytes = bytes.saturating_add(change.bytes() as usize);
            if bytes > request.budget && revision_start > 0 {
                page.changes.truncate(revision_start);
                page.through = at.main - 1;
                break;
            }
            page.changes.push((at, change));
        }
        Ok(page)
    }

    /// Reads a page from a store that has the entire range in memory.
    pub(crate) fn scan<V: ValueStore + ?Sized>(values: &V, request: PageRequest) -> Page {
        let changes = values.scan(Revision::new(request.from, 0)).map(Ok::<_, Infallible>);
        match Page::from_changes(request, changes) {
            Ok(page) => page,
            Err(never) => match never {},
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryValues;
    use bytes::Bytes;

    /// Builds a store from `(revision, count)` pairs, with `count` deletions of a one-byte key per
    /// revision.
    fn values(revisions: &[(i64, i64)]) -> MemoryValues {
        let mut values = MemoryValues::default();
        for &(main, count) in revisions {
            for sub in 0..count {
                values.put(
                    Revision::new(main, sub),
                    KeyChange::Delete { key: Bytes::from_static(b"k") },
                );
            }
        }
        values
    }

    fn page(values: &MemoryValues, from: i64, upto: i64, changes: usize) -> (i64, Vec<i64>) {
        let change_bytes = KeyChange::Delete { key: Bytes::from_static(b"k") }.bytes() as usize;
        let page = Page::scan(values, PageRequest { from, upto, budget: changes * change_bytes });
        assert_eq!(page.from, from);
        (page.through, page.changes.iter().map(|(at, _)| at.main).collect())
    }

    #[test]
    fn page_ends_at_revision_boundary() {
        let values = values(&[(2, 1), (3, 3), (4, 1), (7, 2), (8, 1)]);
        assert_eq!(page(&values, 2, 8, 100), (8, [2, 3, 3, 3, 4, 7, 7, 8].into()));
        assert_eq!(page(&values, 2, 8, 4), (3, [2, 3, 3, 3].into()));
        assert_eq!(page(&values, 2, 8, 3), (2, [2].into()), "revision 3 does not fit entirely");
        assert_eq!(
            page(&values, 4, 8, 2),
            (6, [4].into()),
            "compacted revisions 5 and 6 use no budget"
        );
        assert_eq!(page(&values, 5, 6, 2), (6, [].into()));
    }

    #[test]
    fn first_revision_may_exceed_budget() {
        let values = values(&[(2, 1), (3, 3), (4, 1)]);
        assert_eq!(page(&values, 3, 4, 1), (3, [3, 3, 3].into()));
        assert_eq!(page(&values, 2, 4, 0), (2, [2].into()));
    }

    #[test]
    fn page_stops_at_requested_revision() {
        assert_eq!(page(&values(&[(2, 1), (3, 2), (4, 1)]), 2, 3, 100), (3, [2, 3, 3].into()));
    }
}
