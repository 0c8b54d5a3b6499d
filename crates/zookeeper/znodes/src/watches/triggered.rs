//! The watches that a series of transactions has triggered.
//!
//! Watchers of the same path get the same notifications, so they form a group. The size of the
//! result is therefore the sum of the notifications and the watches, not their product.

use super::WatchEventKind;
use crate::Acl;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

/// The result of calls to [`fire`](super::Watches::fire), between which no watch was added.
#[derive(Debug)]
pub struct Triggered<W> {
    /// The notifications that have a watcher, in send order.
    pub notifications: Vec<Notification>,
    /// A watcher may be in several groups, but gets each notification only once.
    pub groups: Vec<WatcherGroup<W>>,
    /// Indexes into `groups` for the watches that outlast a notification, by the address of their
    /// path in the watch table.
    lasting_groups: BTreeMap<(usize, Scope), usize>,
    /// Number of watches that the next notification has triggered so far.
    next_watches: usize,
}

/// A watch event, for all of its watchers.
#[derive(Debug)]
pub struct Notification {
    /// The transaction that caused the event.
    pub zxid: i64,
    /// The event type.
    pub event: WatchEventKind,
    /// The affected node.
    pub path: Arc<str>,
    /// A watcher without read permission must not be notified (CVE-2024-23944).
    pub acl: Arc<[Acl]>,
    /// Number of watches that it has triggered.
    pub watches: usize,
}

/// Watchers that get the same notifications.
#[derive(Debug)]
pub struct WatcherGroup<W> {
    /// The watchers.
    pub watchers: Vec<W>,
    /// Ascending indexes into [`Triggered::notifications`].
    pub notifications: Vec<usize>,
}

/// The relation of a changed node to a watched path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Scope {
    Node,
    Descendant,
}

impl<W> Default for Triggered<W> {
    fn default() -> Triggered<W> {
        Triggered {
            notifications: Vec::new(),
            groups: Vec::new(),
            lasting_groups: BTreeMap::new(),
            next_watches: 0,
        }
    }
}

impl<W> Triggered<W> {
    /// Adds a group that gets the next notification.
    pub(super) fn add_group(&mut self, watchers: Vec<W>) {
        if !watchers.is_empty() {
            self.next_watches += watchers.len();
            let notifications = alloc::vec![self.notifications.len()];
            self.groups.push(WatcherGroup { watchers, notifications });
        }
    }

    /// Like [`Self::add_group`], for watchers of `path` that later notifications can
    /// [reach](Self::extend_group) too.
    pub(super) fn add_lasting_group(&mut self, path: &str, scope: Scope, watchers: Vec<W>) {
        if !watchers.is_empty() {
            self.lasting_groups.insert((path.as_ptr().addr(), scope), self.groups.len());
            self.add_group(watchers);
        }
    }

    /// Adds the next notification to the lasting group of `path`. Returns whether there is one.
    pub(super) fn extend_group(&mut self, path: &str, scope: Scope) -> bool {
        let Some(&index) = self.lasting_groups.get(&(path.as_ptr().addr(), scope)) else {
            return false;
        };
        let group = &mut self.groups[index];
        self.next_watches += group.watchers.len();
        group.notifications.push(self.notifications.len());
        true
    }

    /// Completes the next notification, unless it has no watcher.
    pub(super) fn notify(
        &mut self,
        zxid: i64,
        event: WatchEventKind,
        path: impl FnOnce() -> Arc<str>,
        acl: &Arc<[Acl]>,
    ) {
        let watches = core::mem::take(&mut self.next_watches);
        if watches > 0 {
            self.notifications.push(Notification {
                zxid,
                event,
                path: path(),
                acl: acl.clone(),
                watches,
            });
        }
    }
}
