//! Watch targets, and the index from keys to watchers.

use super::interval::{IntervalTree, RangeEnd};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use bytes::Bytes;

/// The key or range that a watcher watches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum WatchTarget {
    One(Bytes),
    /// A half-open range.
    Span(Bytes, RangeEnd),
}

impl WatchTarget {
    /// Interprets a request's `key` and `range_end`. Returns `None` for an empty range. An empty
    /// key means the smallest key, with or without a range (etcd's recvLoop), and an end of `"\0"`
    /// means unbounded.
    pub(super) fn new(key: &[u8], range_end: &[u8]) -> Option<WatchTarget> {
        // Copy the keys, since slices would keep the entire request message alive.
        let key = Bytes::copy_from_slice(if key.is_empty() { b"\0" } else { key });
        match range_end {
            b"" => Some(WatchTarget::One(key)),
            b"\0" => Some(WatchTarget::Span(key, RangeEnd::Unbounded)),
            end if &key[..] < end => {
                Some(WatchTarget::Span(key, RangeEnd::Before(Bytes::copy_from_slice(end))))
            }
            _ => None,
        }
    }
}

/// An index from keys and ranges to their watchers.
#[derive(Debug, Default)]
pub(super) struct WatchIndex {
    keys: BTreeMap<Bytes, BTreeSet<u32>>,
    ranges: IntervalTree,
    len: usize,
}

impl WatchIndex {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn insert(&mut self, target: &WatchTarget, watcher: u32) {
        self.len += 1;
        match target {
            WatchTarget::One(key) => {
                self.keys.entry(key.clone()).or_default().insert(watcher);
            }
            WatchTarget::Span(start, end) => self.ranges.insert(start, end, watcher),
        }
    }

    /// Panics if the watcher is not registered.
    pub(super) fn remove(&mut self, target: &WatchTarget, watcher: u32) {
        self.len -= 1;
        match target {
            WatchTarget::One(key) => {
                let watchers = self.keys.get_mut(key).expect("watcher is registered");
                assert!(watchers.remove(&watcher), "watcher is not registered");
                if watchers.is_empty() {
                    self.keys.remove(key);
                }
            }
            WatchTarget::Span(start, end) => self.ranges.remove(start, end, watcher),
        }
    }

    /// Appends each watcher of `key` once.
    pub(super) fn watchers_of(&self, key: &[u8], found: &mut Vec<u32>) {
        if let Some(watchers) = self.keys.get(key) {
            found.extend(watchers);
        }
        self.ranges.stab(key, found);
    }
}
