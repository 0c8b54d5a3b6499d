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

/// A batch takes 8 MiB, and 12 MiB more while it is selected. Each costs a pass over the span in the index.
const BATCH_KEYS: usize = 1 << 18;

/// The unread keys of a range, in the order of its answer.
#[derive(Clone, Debug)]
pub(super) struct ListedKeys {
    batch: Arc<Vec<Bytes>>,
    /// How many keys of the batch were read.
    read: usize,
    /// The range, and the rank of the batch's last key. `None`: there is no other batch.
    next_batch: Option<Arc<(RangeRequest, Rank)>>,
}

impl ListedKeys {
    /// Lists the first batch. Also returns how many keys match: more than the limit, if that leaves any out.
    pub(super) fn begin<V: ReadValues>(
        view: &BorrowedKeyspaceView<'_, V>,
        request: &RangeRequest,
        upto: Revision,
    ) -> (Self, usize) {
        let limit = request.most().unwrap_or(usize::MAX);
        if request.sort_target != SortTarget::Value {
            return Self::select(view.index, request, upto, None, limit, V::pace);
        }
        // All keys are one batch, or each batch would read all values from the disk again.
        let found = sorted_batch(view.index, request, upto, None, usize::MAX, V::pace).keys;
        let value = |place: usize| {
            V::pace();
            let (_, (_, history)) = found[place];
            view.fetch(history.get_upto(upto).expect("it was found")).value
        };
        let order = sorted_by_value(found.len(), &value, request.sort_order == SortOrder::Descend, RUN_BYTES, V::pace);
        let batch = order.take(limit).map(|place| found[place]).map(|(_, (key, _))| key.clone()).collect();
        (ListedKeys { batch: Arc::new(batch), read: 0, next_batch: None }, found.len())
    }

    /// The next key with its history. At the end of a batch this scans the whole span. The caller heeds the limit.
    pub(super) fn next<'a>(&mut self, index: &'a Index, upto: Revision, pace: fn()) -> Option<&'a (Bytes, KeyHistory)> {
        if self.read == self.batch.len() {
            let (request, after) = &*self.next_batch.take()?;
            // The old batch is freed first, unless a clone of the cursor has it.
            self.batch = Arc::default();
            *self = Self::select(index, request, upto, Some(*after), BATCH_KEYS, pace).0;
        }
        let key = self.batch.get(self.read)?;
        self.read += 1;
        Some(index.entry(key).expect("a view that has the revision has its keys"))
    }

    /// The memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.batch[..])
    }

    fn select(
        index: &Index,
        request: &RangeRequest,
        upto: Revision,
        after: Option<Rank>,
        most: usize,
        pace: fn(),
    ) -> (Self, usize) {
        let found = sorted_batch(index, request, upto, after, most.min(BATCH_KEYS), pace);
        // Only a full batch can have a successor.
        let next_batch = found.keys.get(BATCH_KEYS - 1).map(|(rank, _)| Arc::new((request.clone(), *rank)));
        let batch = Arc::new(found.keys.iter().inspect(|_| pace()).map(|(_, (key, _))| key.clone()).collect());
        (ListedKeys { batch, read: 0, next_batch }, found.matching)
    }
}
