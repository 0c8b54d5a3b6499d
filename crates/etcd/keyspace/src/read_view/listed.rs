//! The unread keys of a range that is sorted by value, or is sorted or filtered and returns few
//! keys.

use super::value_order::{RUN_BYTES, ValueOrder};
use crate::history::KeyHistory;
use crate::index::Index;
use crate::sorted::sorted_batch;
use crate::view::{BorrowedKeyspaceView, expect_put};
use crate::{RangeRequest, ReadError, ReadValues, Revision, SortOrder, SortTarget};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::Bytes;

/// Maximum number of keys that are listed instead of merged from runs. The list takes 8 MiB, plus
/// 12 MiB during selection.
const KEYS_MAX: usize = 1 << 18;

/// The unread keys of a range, in response order.
#[derive(Clone, Debug)]
pub(super) struct ListedKeys {
    keys: Arc<Vec<Bytes>>,
    /// The number of keys already read.
    consumed: usize,
}

impl ListedKeys {
    /// Whether a sorted or filtered range of `count` keys uses a list. Runs are slower to read,
    /// cannot sort by value, and their size ignores the limit.
    pub(super) fn suits(request: &RangeRequest, count: usize) -> bool {
        request.sort_target == SortTarget::Value
            || request.effective_limit().unwrap_or(count).min(count) <= KEYS_MAX
    }

    /// Lists the keys. Also returns the number of matching keys, which exceeds the limit if the
    /// result is truncated.
    pub(super) fn begin<V: ReadValues>(
        view: &BorrowedKeyspaceView<'_, V>,
        request: &RangeRequest,
        upto: Revision,
    ) -> Result<(Self, usize), ReadError> {
        let limit = request.effective_limit().unwrap_or(usize::MAX);
        if request.sort_target != SortTarget::Value {
            let found = sorted_batch(view.index, request, upto, limit, V::maybe_yield);
            let keys = found
                .keys
                .iter()
                .inspect(|_| V::maybe_yield())
                .map(|(_, (key, _))| key.clone())
                .collect();
            return Ok((ListedKeys { keys: Arc::new(keys), consumed: 0 }, found.matching));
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
        let keys =
            positions.into_iter().map(|position| found[position]).map(|(_, (key, _))| key.clone());
        Ok((ListedKeys { keys: Arc::new(keys.collect()), consumed: 0 }, found.len()))
    }

    /// Consumes keys in response order. A later call continues after the last key returned.
    pub(super) fn resume<'a>(
        &mut self,
        index: &'a Index,
    ) -> impl Iterator<Item = &'a (Bytes, KeyHistory)> {
        let mut find = index.finder();
        core::iter::from_fn(move || {
            let key = self.keys.get(self.consumed)?;
            self.consumed += 1;
            Some(find(key).expect("view contains every key of a readable revision"))
        })
    }

    /// Memory used by the list.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&self.keys[..])
    }
}
