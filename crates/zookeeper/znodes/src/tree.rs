//! The tree state machine.

use crate::acls::{AclKey, Acls, anyone};
use crate::digest::{self, StoredStat};
use crate::local::ClosedSessions;
use crate::nodes::{Node, NodeSlot, Nodes, ROOT};
use crate::owner::EphemeralOwner;
use crate::path::{self, CONFIG, QUOTA, ZOOKEEPER};
use crate::paths::PathSet;
use crate::pending::PendingChanges;
use crate::quota::PathsWithQuota;
use crate::replace::RestoredSessions;
use crate::sweep::ContainerSweep;
use crate::tracker::SessionTracker;
use crate::verify::DigestCheck;
use crate::{Charset, EnsembleState, Permissions, QuotaViolations, Settings, Stat};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;
use consensus::{Instant, Position};
use core::cell::Cell;
use core::fmt;

/// ZooKeeper's tree and sessions (Java: `DataTree`, `ZKDatabase`; on the leader also
/// `PrepRequestProcessor`, `SessionTrackerImpl` and `ContainerManager`).
pub struct Tree {
    pub(crate) settings: Settings,
    pub(crate) applied: Position,
    pub(crate) now: Instant,
    /// Milliseconds since the Unix epoch.
    pub(crate) wall: i64,

    pub(crate) nodes: Nodes,
    pub(crate) acls: Acls,
    /// See [`Tree::take_checked_entries`].
    pub(crate) checked_entries: Cell<usize>,
    /// Whether a client of this server awaits the results of the next transaction.
    pub(crate) is_response_awaited: bool,
    /// The placeholder for the ACLs that a fuzzy snapshot lacked, while replay may still supply
    /// them.
    pub(crate) pending_acl: Option<AclKey>,
    /// Live sessions and their timeouts in milliseconds.
    pub(crate) sessions: BTreeMap<i64, i32>,
    pub(crate) restored_sessions: RestoredSessions,
    pub(crate) ephemerals: BTreeMap<i64, PathSet>,
    pub(crate) containers: BTreeSet<NodeSlot>,
    pub(crate) ttls: BTreeSet<NodeSlot>,
    pub(crate) quotas: PathsWithQuota,
    pub(crate) digest: u64,
    /// The charset of the paths in `digest`.
    pub(crate) charset: Charset,
    /// Bytes of paths and data.
    pub(crate) data_size: u64,
    pub(crate) verify: DigestCheck,

    pub(crate) pending: PendingChanges,
    pub(crate) quota_violations: QuotaViolations,
    pub(crate) leader_state: Option<LeaderExpiryState>,
    /// The ensemble state, supplied by the leader's server.
    pub(crate) ensemble: Option<EnsembleState>,
    /// The last reconfig prepared by this leader. `ensemble` may not reflect it yet.
    pub(crate) prepared_reconfig: Position,
    /// Number of leader-initiated requests so far.
    pub(crate) internal_requests: i32,
    /// The [move record](crate::moves) of the last revalidation, until the replica queues it.
    pub(crate) move_record: Option<crate::ClientWriteRequest>,
}

/// State that only the leader keeps.
#[derive(Debug)]
pub(crate) struct LeaderExpiryState {
    pub(crate) tracker: SessionTracker,
    pub(crate) sweep: ContainerSweep,
    pub(crate) closed: ClosedSessions,
    /// Sessions that expired in the last check, with their timeouts.
    pub(crate) expired: Vec<(i64, i32)>,
}

impl Tree {
    /// Creates the initial tree: the root, `/zookeeper`, `/zookeeper/quota` and
    /// `/zookeeper/config`.
    pub fn new(settings: Settings) -> Tree {
        let mut tree = Tree::with_root_only(
            settings,
            StoredStat {
                content: digest::content("/", &[], Charset::Utf8),
                ..StoredStat::default()
            },
        );
        // Java: `DataTree.addConfigNode` restricts the ACL with `setACL(.., -1)`, which sets
        // aversion to -1.
        let read_acl = tree.acls.acquire(vec![anyone(Permissions::READ)]);
        for (path, aversion, acl) in
            [(ZOOKEEPER, 0, AclKey::OPEN), (QUOTA, 0, AclKey::OPEN), (CONFIG, -1, read_acl)]
        {
            let stat = StoredStat {
                aversion,
                content: digest::content(path, &[], Charset::Utf8),
                ..StoredStat::default()
            };
            let parent = tree
                .nodes
                .find(path::parent(path).expect("path has a parent"))
                .expect("parent was created first");
            tree.attach(Node::new(path.into(), Some(&[]), stat, acl), parent);
        }
        tree
    }

    pub(crate) fn with_root_only(settings: Settings, root: StoredStat) -> Tree {
        let seed = settings.hash_seed;
        let root = Node::new("/".into(), Some(&[]), root, AclKey::OPEN);
        let digest = if settings.digest { root.stat.digest() } else { 0 };
        Tree {
            applied: Position::ZERO,
            now: Instant::ZERO,
            wall: 0,
            nodes: Nodes::new(seed, root),
            acls: Acls::new(),
            checked_entries: Cell::new(0),
            is_response_awaited: true,
            pending_acl: None,
            sessions: BTreeMap::new(),
            restored_sessions: RestoredSessions::default(),
            ephemerals: BTreeMap::new(),
            containers: BTreeSet::new(),
            ttls: BTreeSet::new(),
            quotas: PathsWithQuota::default(),
            digest,
            charset: settings.charset,
            data_size: 1, // the root's path
            verify: DigestCheck::default(),
            pending: PendingChanges::new(seed),
            quota_violations: QuotaViolations::new(),
            leader_state: None,
            ensemble: None,
            prepared_reconfig: Position::ZERO,
            internal_requests: 0,
            move_record: None,
            settings,
        }
    }

    /// The tree's settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Changes the settings of a restored tree before it serves. `extended_types`,
    /// `emulate_353_ttl`, `digest` and `hash_seed` must not change.
    pub fn settings_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }

    /// Returns a node's Stat, as clients see it.
    pub fn stat(&self, path: &str) -> Option<Stat> {
        self.nodes.find(path).map(|slot| self.stat_of(slot))
    }

    pub(crate) fn stat_of(&self, slot: NodeSlot) -> Stat {
        let node = self.nodes.get(slot);
        let stat = &node.stat;
        let children = node.children() as i32;
        Stat {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            // The tree stores the number of child creations. Clients get the number of creations
            // plus deletions (Java: `DataNode.copyStat`).
            cversion: stat.cversion.wrapping_mul(2).wrapping_sub(children),
            aversion: stat.aversion,
            ephemeral_owner: match self.owner(stat) {
                EphemeralOwner::Session(session) => session,
                EphemeralOwner::Persistent | EphemeralOwner::Container | EphemeralOwner::Ttl(_) => {
                    0
                }
            },
            data_length: node.data_length() as i32,
            num_children: children,
            pzxid: stat.pzxid,
        }
    }

    /// Returns a node's type, which its Stat hides for containers and TTL nodes.
    pub fn owner_of(&self, path: &str) -> Option<EphemeralOwner> {
        self.nodes.find(path).map(|slot| self.owner(&self.nodes.get(slot).stat))
    }

    pub(crate) fn owner(&self, stat: &StoredStat) -> EphemeralOwner {
        if self.settings.emulate_353_ttl {
            return EphemeralOwner::decode_353(stat.owner);
        }
        EphemeralOwner::decode(stat.owner, self.settings.extended_types)
    }

    /// Inserts a node under its parent, and updates the size, digest and owner indexes.
    pub(crate) fn attach(&mut self, node: Node, parent: NodeSlot) -> NodeSlot {
        let path = node.path.clone();
        let owner = self.owner(&node.stat);
        self.data_size += (path.len() + node.data_length()) as u64;
        self.add_to_digest(&path, &node.stat);
        let slot = self.nodes.insert(node, parent);
        match owner {
            EphemeralOwner::Persistent => {}
            EphemeralOwner::Session(session) => {
                self.ephemerals.entry(session).or_default().insert(path);
            }
            EphemeralOwner::Container => {
                self.containers.insert(slot);
            }
            EphemeralOwner::Ttl(_) => {
                self.ttls.insert(slot);
            }
        }
        slot
    }

    /// Removes a leaf node, releases its ACL, and updates the size, digest and owner indexes.
    pub(crate) fn detach(&mut self, slot: NodeSlot) {
        let node = self.nodes.get(slot);
        let path = node.path.clone();
        let stat = node.stat;
        let acl = node.acl;
        self.data_size -= (path.len() + node.data_length()) as u64;
        self.remove_from_digest(&path, &stat);
        self.acls.release(acl);
        match self.owner(&stat) {
            EphemeralOwner::Persistent => {}
            EphemeralOwner::Session(session) => {
                if let Some(paths) = self.ephemerals.get_mut(&session) {
                    paths.remove(&path);
                    if paths.is_empty() {
                        self.ephemerals.remove(&session);
                    }
                }
            }
            EphemeralOwner::Container => {
                self.containers.remove(&slot);
            }
            EphemeralOwner::Ttl(_) => {
                self.ttls.remove(&slot);
            }
        }
        self.nodes.remove(slot);
    }

    /// Modifies a node's Stat and updates the tree digest.
    pub(crate) fn update_stat(&mut self, slot: NodeSlot, change: impl FnOnce(&mut StoredStat)) {
        let node = self.nodes.get_mut(slot);
        let before = node.stat;
        change(&mut node.stat);
        let after = node.stat;
        if self.settings.digest && digest::includes(&node.path) {
            self.digest = self.digest.wrapping_sub(before.digest()).wrapping_add(after.digest());
        }
    }

    fn add_to_digest(&mut self, path: &str, stat: &StoredStat) {
        if self.settings.digest && digest::includes(path) {
            self.digest = self.digest.wrapping_add(stat.digest());
        }
    }

    fn remove_from_digest(&mut self, path: &str, stat: &StoredStat) {
        if self.settings.digest && digest::includes(path) {
            self.digest = self.digest.wrapping_sub(stat.digest());
        }
    }

    /// Returns the parent's slot. The root is its own parent.
    pub(crate) fn parent_of(&self, path: &str) -> Option<NodeSlot> {
        if path == "/" {
            // Java: the root's parent is "", which is the root.
            return Some(ROOT);
        }
        self.nodes.find(path::parent(path)?)
    }
}

/// Prints a summary instead of every node.
impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Tree({} nodes, {} sessions, at {})",
            self.nodes.len(),
            self.sessions.len(),
            self.applied
        )
    }
}
