//! Tests of watch registration and delivery.

use crate::support::{Leader, create, delete, entry, ephemeral, id, set};
use znodes::{
    AddMode, CreateMode, Event, Id, Permissions, SetWatches, Settings, WatchEventKind,
    WatchSummary, WatcherType, Watches, WriteOp,
};

struct Harness {
    leader: Leader,
    watches: Watches<u32>,
    /// The identities of every watcher.
    ids: Vec<Id>,
}

impl Harness {
    fn new() -> Harness {
        Harness {
            leader: Leader::new(Settings::default()),
            watches: Watches::new(),
            ids: Vec::new(),
        }
    }

    /// Executes a write and returns its notifications as (watcher, event, path).
    fn execute(&mut self, op: WriteOp) -> Vec<(u32, WatchEventKind, String)> {
        self.leader.events.clear();
        let ids = [id("super", "")];
        self.leader.execute_as(crate::support::SESSION, &ids, op).unwrap();
        let events = core::mem::take(&mut self.leader.events);
        let settings = self.leader.tree.settings();
        let mut triggered = znodes::Triggered::default();
        self.watches.fire(1, &events, &mut triggered);
        let mut notifications = Vec::new();
        for (index, fired) in triggered.notifications.iter().enumerate() {
            if settings.allows(&fired.acl, Permissions::READ, &self.ids) {
                let groups =
                    triggered.groups.iter().filter(|group| group.notifications.contains(&index));
                let watchers: std::collections::BTreeSet<u32> =
                    groups.flat_map(|group| group.watchers.clone()).collect();
                notifications.extend(
                    watchers
                        .into_iter()
                        .map(|watcher| notification(watcher, fired.event, &fired.path)),
                );
            }
        }
        notifications
    }
}

fn notification(watcher: u32, event: WatchEventKind, path: &str) -> (u32, WatchEventKind, String) {
    (watcher, event, path.into())
}

#[test]
fn standard_watch_fires_once() {
    let mut harness = Harness::new();
    harness.watches.watch_data("/a", 1);
    assert_eq!(harness.execute(create("/a", "")), [notification(1, WatchEventKind::Created, "/a")]);
    assert_eq!(harness.execute(set("/a", "x", -1)), []);
    harness.watches.watch_data("/a", 1);
    harness.watches.watch_data("/a", 1);
    assert_eq!(
        harness.execute(set("/a", "x", -1)),
        [notification(1, WatchEventKind::DataChanged, "/a")]
    );
    harness.watches.watch_data("/a", 1);
    assert_eq!(harness.execute(delete("/a", -1)), [notification(1, WatchEventKind::Deleted, "/a")]);
    assert!(harness.watches.is_empty());
}

#[test]
fn child_watch_fires_on_parent() {
    let mut harness = Harness::new();
    harness.watches.watch_children("/", 1);
    assert_eq!(
        harness.execute(create("/a", "")),
        [notification(1, WatchEventKind::ChildrenChanged, "/")]
    );
    harness.watches.watch_children("/a", 1);
    assert_eq!(harness.execute(set("/a", "x", -1)), []);
    assert_eq!(
        harness.execute(create("/a/b", "")),
        [notification(1, WatchEventKind::ChildrenChanged, "/a")]
    );
    harness.watches.watch_children("/a", 1);
    assert_eq!(
        harness.execute(delete("/a/b", -1)),
        [notification(1, WatchEventKind::ChildrenChanged, "/a")]
    );
    harness.watches.watch_children("/a", 1);
    assert_eq!(harness.execute(delete("/a", -1)), [notification(1, WatchEventKind::Deleted, "/a")]);
}

#[test]
fn data_and_child_watch_yield_one_delete_event() {
    let mut harness = Harness::new();
    harness.execute(create("/a", ""));
    harness.watches.watch_data("/a", 2);
    harness.watches.watch_children("/a", 2);
    harness.watches.watch_children("/a", 1);
    harness.watches.watch_children("/", 2);
    let expected = [
        notification(1, WatchEventKind::Deleted, "/a"),
        notification(2, WatchEventKind::Deleted, "/a"),
        notification(2, WatchEventKind::ChildrenChanged, "/"),
    ];
    assert_eq!(harness.execute(delete("/a", -1)), expected);
    assert!(harness.watches.is_empty());
}

#[test]
fn persistent_watch_survives_firing() {
    let mut harness = Harness::new();
    harness.watches.add("/a", 1, AddMode::Persistent);
    assert_eq!(harness.execute(create("/a", "")), [notification(1, WatchEventKind::Created, "/a")]);
    assert_eq!(
        harness.execute(set("/a", "", -1)),
        [notification(1, WatchEventKind::DataChanged, "/a")]
    );
    assert_eq!(
        harness.execute(create("/a/b", "")),
        [notification(1, WatchEventKind::ChildrenChanged, "/a")]
    );
    assert_eq!(harness.execute(set("/a/b", "", -1)), []);
    assert_eq!(
        harness.execute(delete("/a/b", -1)),
        [notification(1, WatchEventKind::ChildrenChanged, "/a")]
    );
    assert_eq!(harness.execute(delete("/a", -1)), [notification(1, WatchEventKind::Deleted, "/a")]);
    assert_eq!(harness.watches.len(), 2);
}

#[test]
fn recursive_watch_covers_subtree_without_child_events() {
    let mut harness = Harness::new();
    harness.watches.add("/a", 1, AddMode::PersistentRecursive);
    harness.watches.add("/", 2, AddMode::PersistentRecursive);
    let both = |event, path| [notification(1, event, path), notification(2, event, path)];
    assert_eq!(harness.execute(create("/a", "")), both(WatchEventKind::Created, "/a"));
    assert_eq!(harness.execute(create("/a/b", "")), both(WatchEventKind::Created, "/a/b"));
    assert_eq!(harness.execute(create("/a/b/c", "")), both(WatchEventKind::Created, "/a/b/c"));
    assert_eq!(harness.execute(set("/a/b", "", -1)), both(WatchEventKind::DataChanged, "/a/b"));
    assert_eq!(
        harness.execute(create("/ab", "")),
        [notification(2, WatchEventKind::Created, "/ab")]
    );
    assert_eq!(harness.execute(delete("/a/b/c", -1)), both(WatchEventKind::Deleted, "/a/b/c"));
    assert_eq!(harness.watches.remove_watcher(2, 10), 1);
    assert!(harness.watches.remove("/a", 1, WatcherType::PersistentRecursive));
    assert_eq!(harness.execute(delete("/a/b", -1)), []);
}

#[test]
fn firing_removes_standard_mode_but_keeps_persistent() {
    let mut harness = Harness::new();
    harness.watches.watch_data("/a", 1);
    harness.watches.add("/a", 1, AddMode::Persistent);
    assert!(harness.watches.contains("/a", 1, WatcherType::Data));
    assert_eq!(harness.execute(create("/a", "")), [notification(1, WatchEventKind::Created, "/a")]);
    assert!(!harness.watches.contains("/a", 1, WatcherType::Data));
    assert!(harness.watches.contains("/a", 1, WatcherType::Persistent));
    assert!(harness.watches.contains("/a", 1, WatcherType::Any));
}

#[test]
fn watches_are_removed_by_type() {
    let mut harness = Harness::new();
    harness.watches.watch_data("/a", 1);
    harness.watches.watch_children("/a", 1);
    harness.watches.add("/a", 1, AddMode::PersistentRecursive);
    assert!(!harness.watches.remove("/a", 1, WatcherType::Persistent));
    assert!(!harness.watches.remove("/a", 2, WatcherType::Any));
    assert!(harness.watches.remove("/a", 1, WatcherType::Children));
    assert!(!harness.watches.remove("/a", 1, WatcherType::Children));
    assert!(harness.watches.remove("/a", 1, WatcherType::Data));
    assert!(harness.watches.contains("/a", 1, WatcherType::PersistentRecursive));
    assert!(harness.watches.remove("/a", 1, WatcherType::Any));
    assert!(harness.watches.is_empty());
    assert_eq!(
        [1, 2, 3, 4, 5, 6].map(|number| WatcherType::from_number(number).is_some()),
        [true, true, true, true, true, false]
    );
}

#[test]
fn watcher_without_read_permission_is_not_notified() {
    let mut harness = Harness::new();
    let secret = vec![entry(Permissions::ALL, "digest", "bob:x")];
    let mode = CreateMode::Persistent { sequential: false };
    harness.watches.add("/", 1, AddMode::PersistentRecursive);
    harness.watches.watch_children("/", 1);
    let op = WriteOp::Create { path: "/s".into(), data: None, acl: secret, mode, op: 1 };
    // The root is world-readable, so its children-changed event is delivered.
    assert_eq!(harness.execute(op), [notification(1, WatchEventKind::ChildrenChanged, "/")]);
    harness.watches.watch_data("/s", 1);
    assert_eq!(harness.execute(set("/s", "", -1)), []);
    assert!(!harness.watches.contains("/s", 1, WatcherType::Data), "the watch is still consumed");
    harness.ids = vec![id("digest", "bob:x")];
    assert_eq!(harness.execute(delete("/s", -1)), [notification(1, WatchEventKind::Deleted, "/s")]);
}

#[test]
fn session_close_fires_only_node_events() {
    let mut harness = Harness::new();
    harness.execute(ephemeral("/e"));
    harness.watches.watch_data("/e", 1);
    assert_eq!(
        harness.execute(WriteOp::CloseSession),
        [notification(1, WatchEventKind::Deleted, "/e")]
    );
    let mut triggered = znodes::Triggered::default();
    harness.watches.fire(1, &[Event::SessionClosed(5)], &mut triggered);
    assert!(triggered.notifications.is_empty());
}

#[test]
fn restoring_watches_returns_missed_events() {
    let mut harness = Harness::new();
    for path in ["/same", "/changed", "/gone", "/grown"] {
        harness.execute(create(path, ""));
    }
    let relative_zxid = harness.leader.stat("/grown").czxid;
    harness.execute(set("/changed", "", -1));
    harness.execute(delete("/gone", -1));
    harness.execute(create("/grown/x", ""));
    let paths = |paths: &[&str]| paths.iter().map(|path| path.to_string()).collect::<Vec<_>>();
    let mut renewal = SetWatches {
        relative_zxid,
        data: paths(&["/same", "/changed", "/gone"]),
        exist: paths(&["/same", "/never"]),
        child: paths(&["/same", "/grown", "/gone"]),
        persistent: paths(&["/p"]),
        persistent_recursive: paths(&["/r"]),
    };
    // Restoring in batches gives the same result.
    let mut fired = Vec::new();
    for remaining in [8, 5, 2, 0] {
        fired.extend(harness.watches.restore(&harness.leader.tree, 1, &[], &mut renewal, 3));
        assert_eq!(renewal.is_empty(), remaining == 0);
    }
    let fired: Vec<_> = fired
        .into_iter()
        .map(|fired| notification(fired.watcher, fired.event, &fired.path))
        .collect();
    let expected = [
        notification(1, WatchEventKind::DataChanged, "/changed"),
        notification(1, WatchEventKind::Deleted, "/gone"),
        notification(1, WatchEventKind::Created, "/same"),
        notification(1, WatchEventKind::ChildrenChanged, "/grown"),
        notification(1, WatchEventKind::Deleted, "/gone"),
    ];
    assert_eq!(fired, expected);
    for (path, watcher_type) in [
        ("/same", WatcherType::Data),
        ("/never", WatcherType::Data),
        ("/same", WatcherType::Children),
        ("/p", WatcherType::Persistent),
        ("/r", WatcherType::PersistentRecursive),
    ] {
        assert!(harness.watches.contains(path, 1, watcher_type), "{path}");
    }
    assert_eq!(harness.watches.len(), 6);
}

#[test]
fn counts_match_four_letter_words() {
    let mut watches: Watches<u32> = Watches::new();
    watches.watch_data("/a", 1);
    watches.watch_data("/b", 1);
    watches.watch_data("/a", 2);
    watches.watch_children("/c", 3);
    assert_eq!(watches.len(), 4);
    assert_eq!(watches.summary(), WatchSummary { watchers: 2, paths: 2, watches: 3 });
    let by_path: Vec<_> = watches
        .by_path(None)
        .map(|(path, watchers)| (path.to_string(), watchers.collect::<Vec<_>>()))
        .collect();
    assert_eq!(by_path, [("/a".to_string(), vec![1, 2]), ("/b".to_string(), vec![1])]);
    assert_eq!(watches.by_watcher()[&1].len(), 2);
    assert_eq!(watches.by_path(Some("/a")).map(|(path, _)| &**path).collect::<Vec<_>>(), ["/b"]);
    watches.remove_watcher(1, 2);
    assert_eq!(watches.summary(), WatchSummary { watchers: 1, paths: 1, watches: 1 });
}

#[test]
fn watcher_is_removed_in_batches() {
    let mut watches: Watches<u32> = Watches::new();
    for path in ["/a", "/b", "/c"] {
        watches.watch_data(path, 1);
        watches.watch_data(path, 2);
    }
    watches.add("/d", 1, AddMode::Persistent);
    let removed: Vec<usize> = (0..4).map(|_| watches.remove_watcher(1, 2)).collect();
    assert_eq!(removed, [2, 2, 1, 0]);
    assert_eq!(watches.summary(), WatchSummary { watchers: 1, paths: 3, watches: 3 });
    assert_eq!(watches.len(), 3);
}
