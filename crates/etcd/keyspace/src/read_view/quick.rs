//! Classifies reads by cost. Quick reads run on the connection's thread. Scans must visit an entire
//! range first. Others, such as paginated reads, fall in between.

use super::ReadView;
use crate::{
    KeyChange, KeyRange, KeyspaceResult, Op, Query, RangeRequest, ReadError, ReadValues, Revision,
};
use core::cell::Cell;

/// Limits of a quick read: values fetched, keys visited, and index leaves visited for counting.
const QUICK_VALUES: usize = 64;
const QUICK_KEYS: usize = 512;
const QUICK_LEAVES: usize = 64;
/// Bytes after which a quick read fetches no further values. A single key is therefore always
/// quick.
const QUICK_BYTES: u64 = 256 << 10;

/// Fetches values up to [`QUICK_BYTES`]. After that, its reads fail.
struct LimitedValues<'a, V> {
    values: &'a V,
    bytes: Cell<u64>,
    is_over_limit: Cell<bool>,
}

impl Query {
    /// Whether the query sorts, filters or compares a range, and so must visit all its keys before
    /// returning any.
    pub fn is_scan(&self) -> bool {
        let scans = |range: &RangeRequest| {
            !range.range_end.is_empty() && !range.count_only && !range.is_in_key_order()
        };
        match self.inner() {
            Query::Range(request) => scans(request),
            Query::Txn(request) => {
                request.compare.iter().any(|compare| !compare.range_end.is_empty())
                    || request
                        .success
                        .iter()
                        .chain(&request.failure)
                        .any(|op| matches!(op, Op::Range(range) if scans(range)))
            }
            _ => false,
        }
    }
}

impl<V: ReadValues> ReadView<V> {
    /// Serves the query if it is cheap enough for the connection's thread.
    pub fn try_quick_read(&self, query: &Query) -> Option<KeyspaceResult> {
        if !self.visits_few_keys(query) {
            return None;
        }
        let values = LimitedValues {
            values: &self.values,
            bytes: Cell::new(0),
            is_over_limit: Cell::new(false),
        };
        let result = self.read_from(&values, query);
        (!values.is_over_limit.get()).then_some(result)
    }

    /// A cheap cost estimate from the index alone, ignoring value sizes.
    fn visits_few_keys(&self, query: &Query) -> bool {
        match query.inner() {
            Query::Range(request) => self.is_short_range(request),
            Query::Txn(request) => {
                let ops = || request.success.iter().chain(&request.failure);
                request.compare.len() + ops().count() <= QUICK_VALUES
                    && request.compare.iter().all(|compare| compare.range_end.is_empty())
                    && ops().all(|op| matches!(op, Op::Range(range) if range.range_end.is_empty()))
            }
            _ => true,
        }
    }

    fn is_short_range(&self, request: &RangeRequest) -> bool {
        let range @ KeyRange::Span(..) = KeyRange::new(&request.key, &request.range_end) else {
            return true;
        };
        let Ok(at) = self.view().revision_to_read(request.revision) else { return true };
        let Some(count) = self.index.count_within(range, at, QUICK_LEAVES) else { return false };
        let count = count as usize;
        let needed = request.scan_limit();
        let within_key_budget = || {
            // Deleted keys are also visited until they are compacted.
            let mut keys = self.index.range(range);
            let found = keys
                .by_ref()
                .take(QUICK_KEYS)
                .filter(|(_, history)| history.get(at).is_some())
                .take(needed)
                .count();
            found == needed || keys.next().is_none()
        };
        request.count_only || (count.min(needed) <= QUICK_VALUES && within_key_budget())
    }
}

impl<V: ReadValues> ReadValues for LimitedValues<'_, V> {
    fn get(&self, at: Revision) -> Result<KeyChange, ReadError> {
        self.within_limit(|| self.values.get(at))
    }

    fn reader(&self) -> impl FnMut(Revision) -> Result<KeyChange, ReadError> {
        let mut read = self.values.reader();
        move |at| self.within_limit(|| read(at))
    }

    fn scan(
        &self,
        from: Revision,
    ) -> impl Iterator<Item = Result<(Revision, KeyChange), ReadError>> {
        self.values.scan(from)
    }
}

impl<V> LimitedValues<'_, V> {
    fn within_limit(
        &self,
        get: impl FnOnce() -> Result<KeyChange, ReadError>,
    ) -> Result<KeyChange, ReadError> {
        if self.bytes.get() >= QUICK_BYTES {
            self.is_over_limit.set(true);
            return Err(ReadError);
        }
        get().inspect(|change| self.bytes.update(|bytes| bytes + change.bytes()))
    }
}
