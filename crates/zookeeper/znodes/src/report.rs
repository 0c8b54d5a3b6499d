//! Statistics and listings for four-letter words, the admin server and metrics.

use crate::acls::{anyone, placeholder};
use crate::digest::{self, StoredStat};
use crate::nodes::{Node, ROOT};
use crate::owner::TTL_MARKERS;
use crate::path::CONFIG;
use crate::paths::PathSet;
use crate::verify::DigestCheck;
use crate::{Permissions, Tree, TreeDigest};
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use consensus::{Instant, Position};

impl Tree {
    /// Number of nodes. As in Java, the root is counted twice, once for its alias.
    pub fn node_count(&self) -> usize {
        self.nodes.len() + 1
    }

    /// Bytes of paths and data, as Java counts them.
    pub fn approximate_data_size(&self) -> u64 {
        self.data_size
    }

    /// Number of ephemeral nodes.
    pub fn ephemerals_count(&self) -> usize {
        self.ephemerals.values().map(|paths| paths.len()).sum()
    }

    /// Ephemeral nodes by session, for `dump`.
    pub fn ephemerals(&self) -> &BTreeMap<i64, PathSet> {
        &self.ephemerals
    }

    /// Returns a TTL node that is misread as ephemeral because extended types are disabled. It
    /// would never expire here, and Java deletes it at startup.
    pub fn unrecognized_ttl(&self) -> Option<&str> {
        let mut markers =
            self.ephemerals.range(TTL_MARKERS).filter(|(id, _)| !self.sessions.contains_key(id));
        markers.find_map(|(_, paths)| paths.first()).map(|path| &**path)
    }

    /// Live sessions and their timeouts in milliseconds.
    pub fn sessions(&self) -> &BTreeMap<i64, i32> {
        &self.sessions
    }

    /// A live session's timeout in milliseconds.
    pub fn session_timeout(&self, session: i64) -> Option<i32> {
        self.sessions.get(&session).copied()
    }

    /// Takes the sessions that expired in the leader's last check, with their timeouts in
    /// milliseconds.
    pub fn take_expired(&mut self) -> Vec<(i64, i32)> {
        self.leader_state
            .as_mut()
            .map(|leader_state| core::mem::take(&mut leader_state.expired))
            .unwrap_or_default()
    }

    /// Sessions grouped by expiry time. Empty unless this member is the leader.
    pub fn session_expiries(&self) -> BTreeMap<Instant, Vec<i64>> {
        self.leader_state
            .as_ref()
            .map(|leader_state| leader_state.tracker.expiries())
            .unwrap_or_default()
    }

    /// Number of container nodes.
    pub fn container_count(&self) -> usize {
        self.containers.len()
    }

    /// Number of TTL nodes.
    pub fn ttl_count(&self) -> usize {
        self.ttls.len()
    }

    /// Number of distinct ACLs in use.
    pub fn acl_count(&self) -> usize {
        self.acls.len()
    }

    /// Whether the ACL of any node, except `/zookeeper/config`, restricts access. Scans every node.
    pub fn has_restricted_nodes(&self) -> bool {
        let open = anyone(Permissions::ALL);
        self.nodes
            .subtree(ROOT)
            .any(|node| &*node.path != CONFIG && !self.acls.get(node.acl).contains(&open))
    }

    /// The nodes whose ACL was missing from a snapshot, and has not been set since. They cannot be
    /// distinguished from nodes that a client has given the ACL `world:anyone` without permissions.
    /// Scans every node if there are any.
    pub fn nodes_without_acl(&self) -> impl Iterator<Item = &str> {
        let placeholder = placeholder();
        let nodes =
            self.acls.iter().any(|acl| *acl == *placeholder).then(|| self.nodes.subtree(ROOT));
        nodes
            .into_iter()
            .flatten()
            .filter(move |node| **self.acls.get(node.acl) == *placeholder)
            .map(|node| &*node.path)
    }

    /// The paths that have a quota.
    pub fn quotas(&self) -> impl Iterator<Item = &str> {
        self.quotas.iter()
    }

    /// The current tree digest, or 0 if digests are disabled.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The digest as stored in transactions and snapshots, or `None` if digests are disabled.
    pub fn tree_digest(&self) -> Option<TreeDigest> {
        self.settings
            .digest
            .then_some(TreeDigest { version: TreeDigest::VERSION, value: self.digest })
    }

    /// The digests at every 128th zxid, oldest first, for `hash`.
    pub fn digest_log(&self) -> impl Iterator<Item = (Position, u64)> + '_ {
        self.verify.log.iter().copied()
    }

    /// Number of digest mismatches against a leader or snapshot, and the position of the first.
    pub fn digest_mismatches(&self) -> (u64, Option<Position>) {
        (self.verify.mismatches, self.verify.first_mismatch)
    }

    /// Call after applying a leader's snapshot and the transactions sent with it. On the wire a
    /// snapshot has no digest, so the end of its fuzzy range is unknown. Mismatches and digests
    /// recorded up to now are therefore meaningless, and are discarded.
    pub fn reset_digest_check(&mut self) {
        self.verify = DigestCheck::default();
    }

    /// Writes the configuration to `/zookeeper/config`. Each server does this locally, at startup
    /// and on changes, so the node is excluded from the digest (Java:
    /// `ZKDatabase.initConfigInZKDatabase`). `version` is the configuration version, and `time` is
    /// in milliseconds since the Unix epoch.
    pub fn set_configuration(&mut self, text: &[u8], version: i64, time: i64) {
        let content = digest::content(CONFIG, text, self.charset);
        let slot = self.nodes.find(CONFIG).or_else(|| {
            // Snapshots from before 3.5 lack this node.
            let parent = self.parent_of(CONFIG)?;
            let acl = self.acls.acquire(vec![anyone(Permissions::READ)]);
            let stat = StoredStat { aversion: -1, ..StoredStat::default() };
            Some(self.attach(Node::new(CONFIG.into(), None, stat, acl), parent))
        });
        let Some(slot) = slot else { return };
        self.put_data(slot, Some(text));
        self.update_stat(slot, |node| {
            node.version = -1;
            node.mzxid = version;
            node.mtime = time;
            node.content = content;
        });
    }

    /// The version (mzxid) of `/zookeeper/config`.
    pub fn configuration_version(&self) -> i64 {
        self.nodes.find(CONFIG).map_or(0, |slot| self.nodes.get(slot).stat.mzxid)
    }

    /// The configuration in `/zookeeper/config`. `None` if a client has overwritten it, which
    /// changes the node's version.
    pub fn configuration_text(&self) -> Option<&[u8]> {
        let node = self.nodes.get(self.nodes.find(CONFIG)?);
        if node.stat.version == -1 { node.data.as_deref() } else { None }
    }

    /// All paths in the subtree at `top`, in pre-order. For tools and tests.
    pub fn paths(&self, top: &str) -> Vec<String> {
        self.nodes.find(top).map_or(Vec::new(), |slot| {
            self.nodes.subtree(slot).map(|node| String::from(&*node.path)).collect()
        })
    }
}
