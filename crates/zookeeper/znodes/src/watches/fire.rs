//! Fires the watches that a change triggers.

use super::{AddMode, Triggered, Watches};
use crate::{Access, ErrorCode, Event, Id, NodeEventKind, ReadableNode, Tree, path};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// Encoded size of a watch event without its path.
const EVENT_OVERHEAD_BYTES: usize = 32;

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

    /// Number of paths.
    pub fn len(&self) -> usize {
        self.lists().map(Vec::len).sum()
    }

    /// The memory that the paths occupy, which also covers the events that they can cause.
    pub fn bytes(&self) -> usize {
        let slots: usize = self.lists().map(Vec::capacity).sum();
        slots * size_of::<String>()
            + self.lists().flatten().map(|path| EVENT_OVERHEAD_BYTES + path.len()).sum::<usize>()
    }

    fn lists(&self) -> impl Iterator<Item = &Vec<String>> {
        [&self.data, &self.exist, &self.child, &self.persistent, &self.persistent_recursive]
            .into_iter()
    }
}

impl<W: Ord + Copy> Watches<W> {
    /// Fires the watches for the events of the transaction `zxid`, and adds them to `triggered`. A
    /// standard watch is consumed even if its watcher may not read the node.
    pub fn fire(&mut self, zxid: i64, events: &[Event], triggered: &mut Triggered<W>) {
        for event in events {
            let Event::Node { path, kind, acl, parent_acl, .. } = event else { continue };
            self.data.trigger(path, triggered);
            let event = match kind {
                NodeEventKind::DataChanged => WatchEventKind::DataChanged,
                NodeEventKind::Created => WatchEventKind::Created,
                NodeEventKind::Deleted => {
                    self.children.trigger(path, triggered);
                    WatchEventKind::Deleted
                }
            };
            triggered.notify(zxid, event, || path.clone(), acl);

            if *kind != NodeEventKind::DataChanged
                && let Some(parent) = path::parent(path)
            {
                self.children.trigger(parent, triggered);
                triggered.notify(
                    zxid,
                    WatchEventKind::ChildrenChanged,
                    || parent.into(),
                    parent_acl,
                );
            }
        }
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
        let access = Access::new(ids);
        let stat = |path: &str| tree.readable_node(path, &access).map(ReadableNode::stat);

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
