//! Fires the watches that a change triggers.

use super::{AddMode, Watches};
use crate::{Acl, ErrorCode, Event, Id, NodeEventKind, Tree, path};
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The type of a watch event. The discriminant is the wire code.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum WatchEventKind {
    /// The node was created.
    Created = 1,
    /// The node was deleted.
    Deleted = 2,
    /// The node's data was set.
    DataChanged = 3,
    /// A child was created or deleted.
    ChildrenChanged = 4,
}

impl WatchEventKind {
    /// The wire code.
    pub fn number(self) -> i32 {
        self as i32
    }
}

/// One event for one watcher.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FiredWatch<W> {
    /// The watcher to notify.
    pub watcher: W,
    /// The event type.
    pub event: WatchEventKind,
    /// The affected node.
    pub path: Arc<str>,
}

/// setWatches and setWatches2: the watches that a client restores after reconnecting.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SetWatches {
    /// The last zxid that the client has seen.
    pub relative_zxid: i64,
    /// Paths watched with getData, or with exists on an existing node.
    pub data: Vec<String>,
    /// Paths watched with exists on a missing node.
    pub exist: Vec<String>,
    /// Paths watched with getChildren.
    pub child: Vec<String>,
    /// Persistent watches (setWatches2 only).
    pub persistent: Vec<String>,
    /// Persistent recursive watches (setWatches2 only).
    pub persistent_recursive: Vec<String>,
}

impl SetWatches {
    /// Whether no paths remain.
    pub fn is_empty(&self) -> bool {
        self.lists().all(Vec::is_empty)
    }

    /// Total size of the paths.
    pub fn bytes(&self) -> usize {
        self.lists().flatten().map(String::len).sum()
    }

    fn lists(&self) -> impl Iterator<Item = &Vec<String>> {
        [&self.data, &self.exist, &self.child, &self.persistent, &self.persistent_recursive]
            .into_iter()
    }
}

impl<W: Ord + Copy> Watches<W> {
    /// Fires the watches for `event`, and returns the notifications in send order. They carry the
    /// transaction's zxid. A watcher that fails the ACL check `may_read` is not notified, but its
    /// watch is still consumed (CVE-2024-23944).
    pub fn fire(
        &mut self,
        event: &Event,
        mut may_read: impl FnMut(W, &str, &[Acl]) -> bool,
    ) -> Vec<FiredWatch<W>> {
        let Event::Node { path, kind, acl, parent_acl, .. } = event else { return Vec::new() };
        let mut fired = Vec::new();
        let mut notify = |watchers: BTreeSet<W>,
                          event: WatchEventKind,
                          path: &Arc<str>,
                          acl: &[Acl]| {
            let readers = watchers.into_iter().filter(|&watcher| may_read(watcher, path, acl));
            fired.extend(readers.map(|watcher| FiredWatch { watcher, event, path: path.clone() }));
        };
        match kind {
            NodeEventKind::DataChanged => {
                notify(self.data.trigger(path), WatchEventKind::DataChanged, path, acl)
            }
            NodeEventKind::Created => {
                notify(self.data.trigger(path), WatchEventKind::Created, path, acl)
            }
            NodeEventKind::Deleted => {
                let data_watchers = self.data.trigger(path);
                let mut child_watchers = self.children.trigger(path);
                // A watcher with both a data watch and a child watch gets only one delete event.
                child_watchers.retain(|watcher| !data_watchers.contains(watcher));
                notify(data_watchers, WatchEventKind::Deleted, path, acl);
                notify(child_watchers, WatchEventKind::Deleted, path, acl);
            }
        }
        if *kind != NodeEventKind::DataChanged
            && let Some(parent) = path::parent(path)
        {
            let watchers = self.children.trigger(parent);
            if !watchers.is_empty() {
                notify(watchers, WatchEventKind::ChildrenChanged, &parent.into(), parent_acl);
            }
        }
        fired
    }

    /// Restores up to `limit` watches of a reconnected client, removing them from `pending` (Java:
    /// `DataTree.setWatches`).
    ///
    /// Returns the events that the client missed, which consume their watches. Send them
    /// immediately, before the reply, with zxid −1. All other watches are registered again. A
    /// change between two batches is detected by the later batch, because it is newer than the
    /// client's last seen zxid.
    ///
    /// A client whose identities `ids` may not read a node gets no event for it. Its watch is
    /// registered whether or not the node has changed, or checkWatches would reveal the node's
    /// zxids.
    pub fn restore(
        &mut self,
        tree: &Tree,
        watcher: W,
        ids: &[Id],
        pending: &mut SetWatches,
        limit: usize,
    ) -> Vec<FiredWatch<W>> {
        let mut fired = Vec::new();
        let mut notify =
            |event, path: &str| fired.push(FiredWatch { watcher, event, path: path.into() });
        let relative_zxid = pending.relative_zxid;
        let mut remaining = limit;
        let mut next = |paths: &mut Vec<String>| {
            let count = remaining.min(paths.len());
            remaining -= count;
            paths.drain(..count).collect::<Vec<String>>()
        };
        let stat = |path: &str| tree.data(path, ids).map(|(_, stat)| stat);

        for path in next(&mut pending.data) {
            match stat(&path) {
                Err(ErrorCode::NoNode) => notify(WatchEventKind::Deleted, &path),
                Ok(stat) if stat.mzxid > relative_zxid => {
                    notify(WatchEventKind::DataChanged, &path)
                }
                _ => self.watch_data(&path, watcher),
            }
        }
        for path in next(&mut pending.exist) {
            match stat(&path) {
                Ok(_) => notify(WatchEventKind::Created, &path),
                Err(_) => self.watch_data(&path, watcher),
            }
        }
        for path in next(&mut pending.child) {
            match stat(&path) {
                Err(ErrorCode::NoNode) => notify(WatchEventKind::Deleted, &path),
                Ok(stat) if stat.pzxid > relative_zxid => {
                    notify(WatchEventKind::ChildrenChanged, &path)
                }
                _ => self.watch_children(&path, watcher),
            }
        }
        for path in next(&mut pending.persistent) {
            self.add(&path, watcher, AddMode::Persistent);
        }
        for path in next(&mut pending.persistent_recursive) {
            self.add(&path, watcher, AddMode::PersistentRecursive);
        }
        fired
    }
}
