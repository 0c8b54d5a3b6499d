//! One table of watches (Java: `WatchManager`).

use super::triggered::{Scope, Triggered};
use crate::path;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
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
    /// The watchers with a recursive watch, by its path.
    recursive: BTreeMap<Arc<str>, BTreeSet<W>>,
}

impl<W: Ord + Copy> WatchTable<W> {
    pub(super) fn new() -> WatchTable<W> {
        WatchTable {
            by_path: BTreeMap::new(),
            by_watcher: BTreeMap::new(),
            watches: 0,
            recursive: BTreeMap::new(),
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
        if mode == WatchMode::PersistentRecursive {
            self.recursive.entry(path.clone()).or_default().insert(watcher);
        }
        if modes.0 == 0 {
            self.watches += 1;
            self.by_watcher.entry(watcher).or_default().insert(path);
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
            remove_recursive(&mut self.recursive, path, watcher);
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
            if modes.has(WatchMode::PersistentRecursive) {
                remove_recursive(&mut self.recursive, &path, watcher);
            }
            removed += 1;
        }
        self.watches -= removed;
        if paths.is_empty() {
            self.by_watcher.remove(&watcher);
        }
        removed
    }

    /// Adds the watchers of `path`, and the recursive watchers of its ancestors, to the next
    /// notification. Consumes the standard watches on `path` (Java: `WatchManager.triggerWatch`).
    pub(super) fn trigger(&mut self, path: &str, triggered: &mut Triggered<W>) {
        self.trigger_node(path, triggered);

        let floor = |path: &str| {
            let mut before =
                self.recursive.range::<str, _>((Bound::Unbounded, Bound::Included(path)));
            before.next_back().map(|(path, _)| &**path)
        };
        let Some(parent) = path::parent(path).filter(|_| !self.recursive.is_empty()) else {
            return;
        };
        for ancestor in path::ancestors_in(parent, floor) {
            if !triggered.extend_group(ancestor, Scope::Descendant) {
                let watchers = self.recursive[ancestor].iter().copied().collect();
                triggered.add_lasting_group(ancestor, Scope::Descendant, watchers);
            }
        }
    }

    fn trigger_node(&mut self, path: &str, triggered: &mut Triggered<W>) {
        let Some((path, _)) = self.by_path.get_key_value(path) else { return };
        if triggered.extend_group(path, Scope::Node) {
            return;
        }

        let path = path.clone();
        let mut lasting = Vec::new();
        let mut consumed = Vec::new();
        for (&watcher, modes) in self.by_path.get_mut(&path).into_iter().flatten() {
            *modes = modes.without(WatchMode::Standard);
            if modes.0 == 0 { consumed.push(watcher) } else { lasting.push(watcher) }
        }
        for &watcher in &consumed {
            self.unwatch(&path, watcher);
        }
        triggered.add_group(consumed);
        triggered.add_lasting_group(&path, Scope::Node, lasting);
    }
}

fn remove_recursive<W: Ord + Copy>(
    recursive: &mut BTreeMap<Arc<str>, BTreeSet<W>>,
    path: &str,
    watcher: W,
) {
    let watchers = recursive.get_mut(path).expect("watch indexes are consistent");
    watchers.remove(&watcher);
    if watchers.is_empty() {
        recursive.remove(path);
    }
}
