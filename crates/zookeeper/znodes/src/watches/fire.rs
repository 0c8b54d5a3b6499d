//! Fires the watches that a change triggers.

use super::{AddMode, Watches};
use crate::{Acl, Event, NodeEventKind, Tree, path};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The type of a watch event, with its number on the wire.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WatchEventKind {
    /// The node is there.
    Created = 1,
    /// The node is gone.
    Deleted = 2,
    /// Its data was set.
    DataChanged = 3,
    /// A child came or went.
    ChildrenChanged = 4,
}

impl WatchEventKind {
    /// The wire's number.
    pub fn number(self) -> i32 {
        self as i32
    }
}

/// One event for one watcher.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FiredWatch<W> {
    /// Who.
    pub watcher: W,
    /// What.
    pub event: WatchEventKind,
    /// Of which node.
    pub path: Arc<str>,
}

/// setWatches and setWatches2: what a client watched before its connection broke.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SetWatches {
    /// The last transaction that the client has heard of.
    pub relative_zxid: i64,
    /// Watched with getData, or with exists while the node was there.
    pub data: Vec<String>,
    /// Watched with exists while the node was not there.
    pub exist: Vec<String>,
    /// Watched with getChildren.
    pub child: Vec<String>,
    /// Watched persistently. setWatches2 only.
    pub persistent: Vec<String>,
    /// Watched persistently and recursively. setWatches2 only.
    pub persistent_recursive: Vec<String>,
}

impl SetWatches {
    /// Whether it names nothing (any more).
    pub fn is_empty(&self) -> bool {
        self.lists().all(Vec::is_empty)
    }

    /// Bytes of the paths that it names.
    pub fn bytes(&self) -> usize {
        self.lists().flatten().map(String::len).sum()
    }

    fn lists(&self) -> impl Iterator<Item = &Vec<String>> {
        [&self.data, &self.exist, &self.child, &self.persistent, &self.persistent_recursive].into_iter()
    }
}

impl<W: Ord + Copy> Watches<W> {
    /// Who hears what of `event`, in the order in which it is to be sent. `may_read` says whether a watcher may read a node with
    /// that access list: who may not hears nothing, though his watch is used up (CVE-2024-23944). The zxid of what is sent is that
    /// of the transaction.
    pub fn fire(&mut self, event: &Event, mut may_read: impl FnMut(W, &str, &[Acl]) -> bool) -> Vec<FiredWatch<W>> {
        let Event::Node { path, what, acl, parent_acl } = event else { return Vec::new() };
        let mut fired = Vec::new();
        let mut tell = |watchers: BTreeSet<W>, event: WatchEventKind, path: &Arc<str>, acl: &[Acl]| {
            let readers = watchers.into_iter().filter(|&watcher| may_read(watcher, path, acl));
            fired.extend(readers.map(|watcher| FiredWatch { watcher, event, path: path.clone() }));
        };
        match what {
            NodeEventKind::DataChanged => tell(self.data.trigger(path), WatchEventKind::DataChanged, path, acl),
            NodeEventKind::Created => tell(self.data.trigger(path), WatchEventKind::Created, path, acl),
            NodeEventKind::Deleted => {
                let of_data = self.data.trigger(path);
                let mut of_children = self.children.trigger(path);
                // Who watches a node in both ways hears once that it is gone.
                of_children.retain(|watcher| !of_data.contains(watcher));
                tell(of_data, WatchEventKind::Deleted, path, acl);
                tell(of_children, WatchEventKind::Deleted, path, acl);
            }
        }
        if *what != NodeEventKind::DataChanged
            && let Some(parent) = path::parent(path)
        {
            let watchers = self.children.trigger(parent);
            if !watchers.is_empty() {
                tell(watchers, WatchEventKind::ChildrenChanged, &parent.into(), parent_acl);
            }
        }
        fired
    }

    /// A client is back and names its watches (Java: `DataTree.setWatches`): up to `most` are taken off `renewal`. What happened while it
    /// was away is returned: it is to be sent at once, before the answer, with zxid −1; those watches are used up. All others stand again.
    /// What happens between two such steps is found by the next: it is later than what the client has heard of.
    pub fn renew(&mut self, tree: &Tree, watcher: W, renewal: &mut SetWatches, most: usize) -> Vec<FiredWatch<W>> {
        let mut fired = Vec::new();
        let mut tell = |event, path: &str| fired.push(FiredWatch { watcher, event, path: path.into() });
        let relative_zxid = renewal.relative_zxid;
        let mut left = most;
        let mut next = |paths: &mut Vec<String>| {
            let count = left.min(paths.len());
            left -= count;
            paths.drain(..count).collect::<Vec<String>>()
        };
        for path in next(&mut renewal.data) {
            match tree.stat(&path) {
                None => tell(WatchEventKind::Deleted, &path),
                Some(stat) if stat.mzxid > relative_zxid => tell(WatchEventKind::DataChanged, &path),
                Some(_) => self.watch_data(&path, watcher),
            }
        }
        for path in next(&mut renewal.exist) {
            match tree.stat(&path) {
                Some(_) => tell(WatchEventKind::Created, &path),
                None => self.watch_data(&path, watcher),
            }
        }
        for path in next(&mut renewal.child) {
            match tree.stat(&path) {
                None => tell(WatchEventKind::Deleted, &path),
                Some(stat) if stat.pzxid > relative_zxid => tell(WatchEventKind::ChildrenChanged, &path),
                Some(_) => self.watch_children(&path, watcher),
            }
        }
        for path in next(&mut renewal.persistent) {
            self.add(&path, watcher, AddMode::Persistent);
        }
        for path in next(&mut renewal.persistent_recursive) {
            self.add(&path, watcher, AddMode::PersistentRecursive);
        }
        fired
    }
}
