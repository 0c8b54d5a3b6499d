//! The unread keys of a range that is sorted by value, or is sorted or filtered and returns few
//! keys.

use super::value_order::{RUN_BYTES, ValueOrder};
use crate::history::KeyHistory;
use crate::sorted::sorted_batch;
use crate::view::{BorrowedKeyspaceView, expect_put};
use crate::{RangeRequest, ReadError, ReadValues, Revision, SortOrder, SortTarget};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

/// Maximum number of keys that are listed instead of merged from runs. The list takes 8 MiB, plus
/// 12 MiB during selection.
const KEYS_MAX: usize = 1 << 18;

/// One item for each unread key of a range, in response order. Clones share the items.
#[derive(Clone, Debug)]
pub(super) struct Listed<T> {
    items: Arc<Vec<T>>,
    /// The number of items already read.
    consumed: usize,
}

/// Whether a sorted or filtered range of `count` keys uses a list. Runs are slower to read, cannot
/// sort by value, and their size ignores the limit.
pub(super) fn suits(request: &RangeRequest, count: usize) -> bool {
    request.sort_target == SortTarget::Value
        || request.effective_limit().unwrap_or(count).min(count) <= KEYS_MAX
}

impl<T> Listed<T> {
    /// Lists the `item` of each key. Also returns the number of matching keys, which exceeds the
    /// limit if the result is truncated.
    pub(super) fn begin<V: ReadValues>(
        view: &BorrowedKeyspaceView<'_, V>,
        request: &RangeRequest,
        upto: Revision,
        item: impl Fn(&(Bytes, KeyHistory)) -> T,
    ) -> Result<(Self, usize), ReadError> {
        let limit = request.effective_limit().unwrap_or(usize::MAX);
        let item = |(_, entry): &(_, &(Bytes, KeyHistory))| {
            V::maybe_yield();
            item(entry)
        };
        let list = |items: Vec<T>| Listed { items: Arc::new(items), consumed: 0 };
        if request.sort_target != SortTarget::Value {
            let found = sorted_batch(view.index, request, upto, limit, V::maybe_yield);
            return Ok((list(found.keys.iter().map(item).collect()), found.matching));
        }

        let found = sorted_batch(view.index, request, upto, usize::MAX, V::maybe_yield).keys;
        let mut read = view.values.reader();
        let value = |position: usize| {
            V::maybe_yield();
            let (_, (_, history)) = found[position];
            let at = history.get_upto(upto).expect("key exists at this revision").at;
            Ok(expect_put(at, read(at)?).value)
        };
        let order = ValueOrder {
            is_descending: request.sort_order == SortOrder::Descend,
            run_bytes: RUN_BYTES,
            maybe_yield: V::maybe_yield,
        };
        let positions = order.sort(found.len(), limit, value)?;
        Ok((list(positions.iter().map(|position| item(&found[*position])).collect()), found.len()))
    }

    /// Consumes the next item.
    pub(super) fn take(&mut self) -> Option<&T> {
        let item = self.items.get(self.consumed)?;
        self.consumed += 1;
        Some(item)
    }

    /// Memory used by the list.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.items[..])
    }
}
