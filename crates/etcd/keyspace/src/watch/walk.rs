//! Finds a selector's changes by walking its keys in the index, and decides when that is cheaper
//! than a scan of the history.
//!
//! A walk costs the keys in the range, once per page. A scan costs the changes of all keys, but
//! serves any number of ranges. A *narrow* range is always walked. A *wide* one is scanned, and
//! walked whenever its scans have wasted as much as a walk may cost. So walks at most double the
//! cost of a busy range, and a quiet one skips the history after a few pages.

use super::selector::Selector;
use crate::Revision;
use crate::history::KeyHistory;
use crate::index::Index;
use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

/// Maximum number of keys in a narrow range, including deleted keys that are not swept yet.
pub(super) const NARROW_KEYS_MAX: usize = 1024;
/// Bytes of history whose scan takes about as long as the visit of one key.
const SCAN_BYTES_PER_KEY: usize = 8;
/// Factor by which the key limit grows after a walk has exceeded it.
const GROWTH: usize = 4;

/// The revisions of a selector's changes from `from` up to and including revision `upto`, in order.
/// Returns `None` if the range has more than `keys_max` keys.
pub(super) fn walk<'a>(
    index: &'a Index,
    selector: &'a Selector,
    from: Revision,
    upto: i64,
    keys_max: usize,
) -> Option<impl Iterator<Item = Revision>> {
    let first_change = move |history: &KeyHistory, from: Revision| {
        history
            .changes_from(from)
            .take_while(|key_rev| key_rev.at.main <= upto)
            .find(|key_rev| selector.passes_filters(key_rev.is_deletion()))
            .map(|key_rev| key_rev.at)
    };

    let mut keys = index.range(selector.range());
    let changed: Vec<&KeyHistory> = (keys.by_ref().take(keys_max))
        .map(|(_, history)| history)
        .filter(|history| history.latest().at >= from)
        .collect();
    if keys.next().is_some() {
        return None;
    }

    // Merge the histories lazily, because a page may need only the first few of many changes.
    let mut heap: BinaryHeap<_> = (changed.iter().enumerate())
        .filter_map(|(key, history)| Some(Reverse((first_change(history, from)?, key))))
        .collect();
    Some(core::iter::from_fn(move || {
        let Reverse((at, key)) = heap.pop()?;
        let next = first_change(changed[key], Revision::new(at.main, at.sub + 1));
        heap.extend(next.map(|next| Reverse((next, key))));
        Some(at)
    }))
}

/// What a group knows about the cost of walking its range.
#[derive(Debug)]
pub(super) struct WalkBudget {
    /// The key limit of the next walk.
    keys_max: usize,
    /// Bytes that were scanned for the group without yielding events, since its last walk.
    wasted_bytes: usize,
}

/// How a page was read for a group.
#[derive(Clone, Copy, Debug)]
pub(super) enum ReadMethod {
    Walked,
    Scanned { exceeded_keys_max: bool, wasted_bytes: usize },
}

impl Default for WalkBudget {
    fn default() -> WalkBudget {
        WalkBudget { keys_max: NARROW_KEYS_MAX, wasted_bytes: 0 }
    }
}

impl WalkBudget {
    pub(super) fn is_wide(&self) -> bool {
        self.keys_max > NARROW_KEYS_MAX
    }

    /// The key limit for a walk, or `None` if the next page should be scanned.
    pub(super) fn keys_max(&self) -> Option<usize> {
        (self.keys_max <= NARROW_KEYS_MAX + self.wasted_bytes / SCAN_BYTES_PER_KEY)
            .then_some(self.keys_max)
    }

    pub(super) fn record(&mut self, method: ReadMethod) {
        match method {
            ReadMethod::Walked => self.wasted_bytes = 0,
            ReadMethod::Scanned { exceeded_keys_max, wasted_bytes } => {
                self.wasted_bytes += wasted_bytes;
                if exceeded_keys_max {
                    self.keys_max *= GROWTH;
                }
            }
        }
    }
}
