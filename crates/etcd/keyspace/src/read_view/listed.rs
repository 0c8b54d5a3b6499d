//! The unread keys of a range that is sorted or filtered. They are listed a batch at a time.

use super::value_order::{RUN_BYTES, sorted_by_value};
use crate::history::KeyHistory;
use crate::index::Index;
use crate::sorted::{Rank, sorted_batch};
use crate::view::BorrowedKeyspaceView;
use crate::{RangeRequest, ReadValues, Revision, SortOrder, SortTarget};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

/// Maximum keys per batch. A batch takes 8 MiB, plus 12 MiB during selection, and costs one index scan of the range.
const BATCH_KEYS: usize = 1 << 18;

/// The unread keys of a range, in response order.
#[derive(Clone, Debug)]
pub(super) struct ListedKeys {
    batch: Arc<Vec<Bytes>>,
    /// The number of keys consumed from `batch`.
    consumed: usize,
    /// The request and the rank of this batch's last key. `None` if this is the last batch.
    next_batch: Option<Arc<(RangeRequest, Rank)>>,
}

impl ListedKeys {
    /// Lists the first batch. Also returns the number of matching keys, which exceeds the limit if the result is truncated.
    pub(super) fn begin<V: ReadValues>(
        view: &BorrowedKeyspaceView<'_, V>,
        request: &RangeRequest,
        upto: Revision,
    ) -> (Self, usize) {
        let limit = request.effective_limit().unwrap_or(usize::MAX);
        if request.sort_target != SortTarget::Value {
            return Self::select(view.index, request, upto, None, limit, V::maybe_yield);
        }
        // Use a single batch, because each batch would have to reread all values from disk.
        let found = sorted_batch(view.index, request, upto, None, usize::MAX, V::maybe_yield).keys;
        let value = |position: usize| {
            V::maybe_yield();
            let (_, (_, history)) = found[position];
            view.fetch(history.get_upto(upto).expect("key exists at this revision")).value
        };
        let order = sorted_by_value(found.len(), &value, request.sort_order == SortOrder::Descend, RUN_BYTES, V::maybe_yield);
        let batch = order.take(limit).map(|position| found[position]).map(|(_, (key, _))| key.clone()).collect();
        (ListedKeys { batch: Arc::new(batch), consumed: 0, next_batch: None }, found.len())
    }

    /// The next key and its history. Rescans the entire range at the end of a batch. The caller enforces the limit.
    pub(super) fn next<'a>(&mut self, index: &'a Index, upto: Revision, maybe_yield: fn()) -> Option<&'a (Bytes, KeyHistory)> {
        if self.consumed == self.batch.len() {
            let (request, after) = &*self.next_batch.take()?;
            // Free the old batch first, unless a cloned cursor shares it.
            self.batch = Arc::default();
            *self = Self::select(index, request, upto, Some(*after), BATCH_KEYS, maybe_yield).0;
        }
        let key = self.batch.get(self.consumed)?;
        self.consumed += 1;
        Some(index.entry(key).expect("view contains every key of a readable revision"))
    }

    /// Memory used by the batch.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.batch[..])
    }

    fn select(
        index: &Index,
        request: &RangeRequest,
        upto: Revision,
        after: Option<Rank>,
        limit: usize,
        maybe_yield: fn(),
    ) -> (Self, usize) {
        let found = sorted_batch(index, request, upto, after, limit.min(BATCH_KEYS), maybe_yield);
        // Only a full batch can have a successor.
        let next_batch = found.keys.get(BATCH_KEYS - 1).map(|(rank, _)| Arc::new((request.clone(), *rank)));
        let batch = Arc::new(found.keys.iter().inspect(|_| maybe_yield()).map(|(_, (key, _))| key.clone()).collect());
        (ListedKeys { batch, consumed: 0, next_batch }, found.matching)
    }
}
