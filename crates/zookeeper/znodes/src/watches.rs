//! Watches on nodes. They are not replicated: each server tracks its own clients' watches.
//!
//! There are two tables, as in Java's `DataTree`: `data` for exists and getData, and `children` for
//! getChildren. A standard watch is removed when it fires. A persistent watch is kept, and is
//! registered in both tables. A persistent recursive watch is registered in `data` at its base
//! path. It fires for every node in that subtree, and therefore gets no children-changed events.

mod fire;
mod table;
mod triggered;

pub use fire::{FiredWatch, SetWatches, WatchEventKind};
pub use triggered::{Notification, Triggered, WatcherGroup};

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use table::{WatchMode, WatchTable};

/// The watches of one server's clients. `W` identifies a watcher, which is a connection.
#[derive(Clone, Debug)]
pub struct Watches<W: Ord + Copy> {
    data: WatchTable<W>,
    children: WatchTable<W>,
}

/// The mode of addWatch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AddMode {
    /// 0: the node and the list of its children.
    Persistent,
    /// 1: the node and all its descendants.
    PersistentRecursive,
}

impl AddMode {
    /// Looks up a mode by its wire code.
    pub fn from_number(number: i32) -> Option<AddMode> {
        match number {
            0 => Some(AddMode::Persistent),
            1 => Some(AddMode::PersistentRecursive),
            _ => None,
        }
    }
}

/// Selects the watches for checkWatches and removeWatches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatcherType {
    /// 1: watches set by getChildren.
    Children,
    /// 2: watches set by getData and exists.
    Data,
    /// 3: watches of any type.
    Any,
    /// 4: persistent watches.
    Persistent,
    /// 5: persistent recursive watches.
    PersistentRecursive,
}

impl WatcherType {
    /// Looks up a type by its wire code.
    pub fn from_number(number: i32) -> Option<WatcherType> {
        match number {
            1 => Some(WatcherType::Children),
            2 => Some(WatcherType::Data),
            3 => Some(WatcherType::Any),
            4 => Some(WatcherType::Persistent),
            5 => Some(WatcherType::PersistentRecursive),
            _ => None,
        }
    }
}

/// The counts that `wchs` reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WatchSummary {
    /// Watchers with at least one watch.
    pub watchers: usize,
    /// Paths with at least one watch.
    pub paths: usize,
    /// Total number of watches.
    pub watches: usize,
}

impl<W: Ord + Copy> Default for Watches<W> {
    fn default() -> Self {
        Watches::new()
    }
}

impl<W: Ord + Copy> Watches<W> {
    /// Creates empty watch tables.
    pub fn new() -> Watches<W> {
        Watches { data: WatchTable::new(), children: WatchTable::new() }
    }

    /// Sets a one-shot watch that fires when `path` is created, deleted or modified (exists,
    /// getData).
    pub fn watch_data(&mut self, path: &str, watcher: W) {
        self.data.add(path, watcher, WatchMode::Standard);
    }

    /// Sets a one-shot watch that fires when a child of `path` is created or deleted, or `path` is
    /// deleted (getChildren).
    pub fn watch_children(&mut self, path: &str, watcher: W) {
        self.children.add(path, watcher, WatchMode::Standard);
    }

    /// Sets a persistent watch (addWatch).
    pub fn add(&mut self, path: &str, watcher: W, mode: AddMode) {
        match mode {
            AddMode::Persistent => {
                self.data.add(path, watcher, WatchMode::Persistent);
                self.children.add(path, watcher, WatchMode::Persistent);
            }
            AddMode::PersistentRecursive => {
                self.data.add(path, watcher, WatchMode::PersistentRecursive)
            }
        }
    }

    /// checkWatches: whether a matching watch exists (Java: `DataTree.containsWatcher`). If not,
    /// the reply is NOWATCHER.
    pub fn contains(&self, path: &str, watcher: W, watcher_type: WatcherType) -> bool {
        match watcher_type {
            WatcherType::Children => {
                self.children.contains(path, watcher, Some(WatchMode::Standard))
            }
            WatcherType::Data => self.data.contains(path, watcher, Some(WatchMode::Standard)),
            WatcherType::Persistent => {
                self.data.contains(path, watcher, Some(WatchMode::Persistent))
            }
            WatcherType::PersistentRecursive => {
                self.data.contains(path, watcher, Some(WatchMode::PersistentRecursive))
            }
            WatcherType::Any => {
                self.children.contains(path, watcher, None)
                    || self.data.contains(path, watcher, None)
            }
        }
    }

    /// removeWatches: returns whether a matching watch existed (Java: `DataTree.removeWatch`). If
    /// not, the reply is NOWATCHER.
    pub fn remove(&mut self, path: &str, watcher: W, watcher_type: WatcherType) -> bool {
        match watcher_type {
            WatcherType::Children => self.children.remove(path, watcher, Some(WatchMode::Standard)),
            WatcherType::Data => self.data.remove(path, watcher, Some(WatchMode::Standard)),
            WatcherType::PersistentRecursive => {
                self.data.remove(path, watcher, Some(WatchMode::PersistentRecursive))
            }
            WatcherType::Persistent => {
                self.remove_from_both(path, watcher, Some(WatchMode::Persistent))
            }
            WatcherType::Any => self.remove_from_both(path, watcher, None),
        }
    }

    fn remove_from_both(&mut self, path: &str, watcher: W, mode: Option<WatchMode>) -> bool {
        let removed_child = self.children.remove(path, watcher, mode);
        let removed_data = self.data.remove(path, watcher, mode);
        removed_child || removed_data
    }

    /// Removes up to `limit` watches of a disconnected watcher, and returns the number removed. A
    /// result below `limit` means that none remain. Remaining watches can still fire.
    pub fn remove_watcher(&mut self, watcher: W, limit: usize) -> usize {
        let removed_data = self.data.remove_watcher(watcher, limit);
        removed_data + self.children.remove_watcher(watcher, limit - removed_data)
    }

    /// Number of watches in both tables (zk_watch_count in `mntr`).
    pub fn len(&self) -> usize {
        self.data.len() + self.children.len()
    }

    /// Number of paths that a watcher watches, in both tables.
    pub fn count_of(&self, watcher: W) -> usize {
        let count =
            |table: &WatchTable<W>| table.by_watcher().get(&watcher).map_or(0, BTreeSet::len);
        count(&self.data) + count(&self.children)
    }

    /// Whether there are no watches.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Counts for `wchs`. As in Java, only data watches are included.
    pub fn summary(&self) -> WatchSummary {
        WatchSummary {
            watchers: self.data.by_watcher().len(),
            paths: self.data.paths(),
            watches: self.data.len(),
        }
    }

    /// Data watches grouped by watcher, for `wchc`.
    pub fn by_watcher(&self) -> &BTreeMap<W, BTreeSet<Arc<str>>> {
        self.data.by_watcher()
    }

    /// Data watches grouped by path, for `wchp`. Starts after the path `after`, if given.
    pub fn by_path(
        &self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&Arc<str>, impl Iterator<Item = W> + '_)> + '_ {
        self.data.by_path(after)
    }
}
