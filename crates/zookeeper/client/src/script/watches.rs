//! The watches of this client (Java: `ZKWatchManager`).

use std::collections::BTreeSet;
use znodes::{AddMode, SetWatches, WatchEventKind, WatcherType};

#[derive(Default)]
pub(super) struct Watches {
    data: BTreeSet<String>,
    exist: BTreeSet<String>,
    child: BTreeSet<String>,
    persistent: BTreeSet<String>,
    recursive: BTreeSet<String>,
}

impl Watches {
    /// Records a watch set by `get`, or by `stat` on an existing node.
    pub(super) fn add_data(&mut self, path: &str) {
        self.data.insert(path.to_owned());
    }

    /// Records a watch set by `stat` on a missing node.
    pub(super) fn add_exist(&mut self, path: &str) {
        self.exist.insert(path.to_owned());
    }

    pub(super) fn add_child(&mut self, path: &str) {
        self.child.insert(path.to_owned());
    }

    pub(super) fn add(&mut self, path: &str, mode: AddMode) {
        let paths = match mode {
            AddMode::Persistent => &mut self.persistent,
            AddMode::PersistentRecursive => &mut self.recursive,
        };
        paths.insert(path.to_owned());
    }

    /// Removes the one-shot watches that `event` triggers.
    pub(super) fn fire(&mut self, event: WatchEventKind, path: &str) {
        let triggered: &mut [&mut BTreeSet<String>] = match event {
            WatchEventKind::Created | WatchEventKind::DataChanged => {
                &mut [&mut self.data, &mut self.exist]
            }
            WatchEventKind::Deleted => &mut [&mut self.data, &mut self.exist, &mut self.child],
            WatchEventKind::ChildrenChanged => &mut [&mut self.child],
        };
        for paths in triggered {
            paths.remove(path);
        }
    }

    /// Removes watches, and returns Java's event type for each kind removed.
    pub(super) fn remove(&mut self, path: &str, watcher_type: WatcherType) -> Vec<&'static str> {
        let is_any = watcher_type == WatcherType::Any;
        let mut removed = Vec::new();
        let mut remove = |paths: &mut BTreeSet<String>, kind, name| {
            if (is_any || watcher_type == kind) && paths.remove(path) && !removed.contains(&name) {
                removed.push(name);
            }
        };
        remove(&mut self.child, WatcherType::Children, "ChildWatchRemoved");
        remove(&mut self.data, WatcherType::Data, "DataWatchRemoved");
        remove(&mut self.exist, WatcherType::Data, "DataWatchRemoved");
        remove(&mut self.persistent, WatcherType::Persistent, "PersistentWatchRemoved");
        remove(&mut self.recursive, WatcherType::PersistentRecursive, "PersistentWatchRemoved");
        removed
    }

    /// Builds the request that restores the watches after a reconnect, if there are any.
    pub(super) fn renewal(&self, last_zxid: i64) -> Option<SetWatches> {
        let list = |paths: &BTreeSet<String>| paths.iter().cloned().collect();
        let renewal = SetWatches {
            relative_zxid: last_zxid,
            data: list(&self.data),
            exist: list(&self.exist),
            child: list(&self.child),
            persistent: list(&self.persistent),
            persistent_recursive: list(&self.recursive),
        };
        (!renewal.is_empty()).then_some(renewal)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watch_fires_once_unless_persistent() {
        let mut watches = Watches::default();
        watches.add_data("/a");
        watches.add_child("/a");
        watches.add("/a", AddMode::Persistent);
        watches.fire(WatchEventKind::DataChanged, "/a");
        assert_eq!(watches.remove("/a", WatcherType::Data), Vec::<&str>::new());
        assert_eq!(
            watches.remove("/a", WatcherType::Any),
            ["ChildWatchRemoved", "PersistentWatchRemoved"]
        );
        assert_eq!(watches.renewal(7), None);
    }
}
