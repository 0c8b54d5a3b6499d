//! The events that a watcher selects, and the index from keys to groups of watchers.

use super::interval::{IntervalTree, RangeEnd};
use super::response::CreateWatchRequest;
use crate::{KeyChange, KeyRange};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;

/// The part of a create request that determines a watcher's events.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Selector {
    key: Bytes,
    /// `None` for a single key.
    end: Option<RangeEnd>,
    no_put: bool,
    no_delete: bool,
    pub(super) prev_kv: bool,
}

impl Selector {
    /// Returns `None` for an empty range. An empty key means the smallest key, with or without a
    /// range (etcd's recvLoop), and an end of `"\0"` means unbounded.
    pub(super) fn new(request: &CreateWatchRequest) -> Option<Selector> {
        // Copy the keys, since slices would keep the entire request message alive.
        let key = Bytes::copy_from_slice(if request.key.is_empty() { b"\0" } else { &request.key });
        let end = match &request.range_end[..] {
            b"" => None,
            b"\0" => Some(RangeEnd::Unbounded),
            end if &key[..] < end => Some(RangeEnd::Before(Bytes::copy_from_slice(end))),
            _ => return None,
        };
        let &CreateWatchRequest { no_put, no_delete, prev_kv, .. } = request;
        Some(Selector { key, end, no_put, no_delete, prev_kv })
    }

    pub(super) fn range(&self) -> KeyRange<'_> {
        match &self.end {
            None => KeyRange::One(&self.key),
            Some(RangeEnd::Before(end)) => KeyRange::Span(&self.key, Some(end)),
            Some(RangeEnd::Unbounded) => KeyRange::Span(&self.key, None),
        }
    }

    pub(super) fn selects(&self, change: &KeyChange) -> bool {
        let key = change.key();
        let is_in_range = match &self.end {
            None => *key == self.key,
            Some(end) => *key >= self.key && end.is_after(key),
        };
        is_in_range && self.passes_filters(matches!(change, KeyChange::Delete { .. }))
    }

    pub(super) fn passes_filters(&self, is_deletion: bool) -> bool {
        if is_deletion { !self.no_delete } else { !self.no_put }
    }
}

/// An index from keys and ranges to the groups that watch them.
#[derive(Debug, Default)]
pub(super) struct WatchIndex {
    keys: BTreeMap<Bytes, BTreeSet<u32>>,
    ranges: IntervalTree,
}

impl WatchIndex {
    pub(super) fn insert(&mut self, selector: &Selector, group: u32) {
        match &selector.end {
            None => {
                self.keys.entry(selector.key.clone()).or_default().insert(group);
            }
            Some(end) => self.ranges.insert(&selector.key, end, group),
        }
    }

    /// Panics if the group is not registered.
    pub(super) fn remove(&mut self, selector: &Selector, group: u32) {
        if let Some(end) = &selector.end {
            return self.ranges.remove(&selector.key, end, group);
        }
        let groups = self.keys.get_mut(&selector.key).expect("group is registered");
        assert!(groups.remove(&group), "group is not registered");
        if groups.is_empty() {
            self.keys.remove(&selector.key);
        }
    }

    /// Appends each group that watches `key` once.
    pub(super) fn groups_of(&self, key: &[u8], found: &mut Vec<u32>) {
        if let Some(groups) = self.keys.get(key) {
            found.extend(groups);
        }
        self.ranges.stab(key, found);
    }
}
