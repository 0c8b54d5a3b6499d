//! One table of watches (Java: `WatchManager`).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::ops::Bound;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WatchMode {
    /// Removed when it fires.
    Standard = 1,
    /// Kept after it fires.
    Persistent = 2,
    /// Persistent, and also covers all descendants.
    PersistentRecursive = 4,
}

/// A set of modes. A watcher may watch one path in several modes, but is notified once per change
/// (Java: `WatchStats`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct WatchModes(u8);

impl WatchModes {
    fn has(self, mode: WatchMode) -> bool {
        self.0 & mode as u8 != 0
    }

    fn with(self, mode: WatchMode) -> WatchModes {
        WatchModes(self.0 | mode as u8)
    }

    fn without(self, mode: WatchMode) -> WatchModes {
        WatchModes(self.0 & !(mode as u8))
    }
}

/// Watches, indexed by path and by watcher.
#[derive(Clone, Debug)]
pub(super) struct WatchTable<W: Ord + Copy> {
    by_path: BTreeMap<Arc<str>, BTreeMap<W, WatchModes>>,
    by_watcher: BTreeMap<W, BTreeSet<Arc<str>>>,
    watches: usize,
    /// Number of recursive watches. If zero, `trigger` skips the ancestor lookup.
    recursive: usize,
}

impl<W: Ord + Copy> WatchTable<W> {
    pub(super) fn new() -> WatchTable<W> {
        WatchTable {
            by_path: BTreeMap::new(),
            by_watcher: BTreeMap::new(),
            watches: 0,
            recursive: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.watches
    }

    pub(super) fn paths(&self) -> usize {
        self.by_path.len()
    }

    pub(super) fn by_watcher(&self) -> &BTreeMap<W, BTreeSet<Arc<str>>> {
        &self.by_watcher
    }

    pub(super) fn by_path(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&Arc<str>, impl Iterator<Item = W> + '_)> + '_ {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.by_path
            .range::<str, _>((from, Bound::Unbounded))
            .map(|(path, watchers)| (path, watchers.keys().copied()))
    }

    pub(super) fn add(&mut self, path: &str, watcher: W, mode: WatchMode) {
        let path: Arc<str> = match self.by_path.get_key_value(path) {
            Some((path, _)) => path.clone(),
            None => path.into(),
        };
        let modes =
            self.by_path.entry(path.clone()).or_default().entry(watcher).or_insert(WatchModes(0));
        if modes.0 == 0 {
            self.watches += 1;
            self.by_watcher.entry(watcher).or_default().insert(path);
        }
        if mode == WatchMode::PersistentRecursive && !modes.has(mode) {
            self.recursive += 1;
        }
        *modes = modes.with(mode);
    }

    pub(super) fn contains(&self, path: &str, watcher: W, mode: Option<WatchMode>) -> bool {
        match (self.by_path.get(path).and_then(|watchers| watchers.get(&watcher)), mode) {
            (Some(modes), Some(mode)) => modes.has(mode),
            (Some(_), None) => true,
            (None, _) => false,
        }
    }

    /// Removes one mode, or all if `mode` is `None`. Returns whether anything was removed.
    pub(super) fn remove(&mut self, path: &str, watcher: W, mode: Option<WatchMode>) -> bool {
        let Some(watchers) = self.by_path.get_mut(path) else { return false };
        let Some(modes) = watchers.get_mut(&watcher) else { return false };
        let before = *modes;
        *modes = mode.map_or(WatchModes(0), |mode| before.without(mode));
        let after = *modes;
        if before.has(WatchMode::PersistentRecursive) && !after.has(WatchMode::PersistentRecursive)
        {
            self.recursive -= 1;
        }
        if after.0 == 0 {
            self.unwatch(path, watcher);
        }
        before != after
    }

    fn unwatch(&mut self, path: &str, watcher: W) {
        if let Some(watchers) = self.by_path.get_mut(path)
            && watchers.remove(&watcher).is_some()
        {
            self.watches -= 1;
            if watchers.is_empty() {
                self.by_path.remove(path);
            }
        }
        self.remove_from_watcher_index(path, watcher);
    }

    fn remove_from_watcher_index(&mut self, path: &str, watcher: W) {
        if let Some(paths) = self.by_watcher.get_mut(&watcher) {
            paths.remove(path);
            if paths.is_empty() {
                self.by_watcher.remove(&watcher);
            }
        }
    }

    /// Removes up to `limit` watches of one watcher, and returns the number removed.
    pub(super) fn remove_watcher(&mut self, watcher: W, limit: usize) -> usize {
        let Some(paths) = self.by_watcher.get_mut(&watcher) else { return 0 };
        let mut removed = 0;
        while removed < limit
            && let Some(path) = paths.pop_first()
        {
            let watchers = self.by_path.get_mut(&path).expect("watch indexes are consistent");
            let modes = watchers.remove(&watcher).expect("watch indexes are consistent");
            if watchers.is_empty() {
                self.by_path.remove(&path);
            }
            self.recursive -= usize::from(modes.has(WatchMode::PersistentRecursive));
            removed += 1;
        }
        self.watches -= removed;
        if paths.is_empty() {
            self.by_watcher.remove(&watcher);
        }
        removed
    }

    /// Returns the watchers of `path` and the recursive watchers of its ancestors, without
    /// duplicates. Consumes the standard watches on `path` (Java: `WatchManager.triggerWatch`).
    pub(super) fn trigger(&mut self, path: &str) -> BTreeSet<W> {
        let mut triggered = BTreeSet::new();
        let mut consumed = BTreeSet::new();
        if let Some(watchers) = self.by_path.get_mut(path) {
            for (&watcher, modes) in watchers.iter_mut() {
                triggered.insert(watcher);
                *modes = modes.without(WatchMode::Standard);
                if modes.0 == 0 {
                    consumed.insert(watcher);
                }
            }
        }
        for watcher in consumed {
            self.unwatch(path, watcher);
        }
        if self.recursive > 0 {
            let mut ancestor = crate::path::parent(path);
            while let Some(path) = ancestor {
                let watchers = self.by_path.get(path).into_iter().flatten();
                triggered.extend(
                    watchers
                        .filter(|(_, modes)| modes.has(WatchMode::PersistentRecursive))
                        .map(|(&watcher, _)| watcher),
                );
                ancestor = crate::path::parent(path);
            }
        }
        triggered
    }
}
