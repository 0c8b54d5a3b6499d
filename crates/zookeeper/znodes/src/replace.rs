//! Replaces a server's tree with one that an operator uploaded (Java: `ZooKeeperServer.restoreFromSnapshot`).

use crate::Tree;
use crate::nodes::ROOT;
use crate::path::CONFIG;
use crate::verify::DigestCheck;
use bytes::Bytes;
use consensus::Position;

/// The content of `/zookeeper/config`. It describes the ensemble that serves a tree, not the one that the tree came from.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ConfigZnodeContent {
    text: Bytes,
    version: i64,
    time: i64,
}

impl Tree {
    /// Returns the content of `/zookeeper/config`.
    pub fn config_node(&self) -> ConfigZnodeContent {
        let Some(node) = self.nodes.find(CONFIG).map(|slot| self.nodes.get(slot)) else { return ConfigZnodeContent::default() };
        ConfigZnodeContent { text: node.data.clone().unwrap_or_default(), version: node.stat.mzxid, time: node.stat.mtime }
    }

    /// The highest zxid in a tree that was just restored from a snapshot. Scans every node.
    pub fn max_zxid(&self) -> Position {
        let stats = self.nodes.subtree(ROOT).filter(|node| &*node.path != CONFIG).map(|node| &node.stat);
        let node_zxids = stats.flat_map(|stats| [stats.czxid, stats.mzxid, stats.pzxid]);
        let digest_zxid = self.verify.fuzzy_until.map(|(zxid, _)| zxid);
        Position::from_zxid(node_zxids.chain(digest_zxid).fold(0, i64::max) as u64)
    }

    /// Makes a restored tree of any origin the state at `position` of the ensemble described by `config`.
    pub fn rebase(&mut self, position: Position, config: &ConfigZnodeContent) {
        self.applied = position;
        self.pending_acl = None;
        // Digests from another history do not apply.
        self.verify = DigestCheck::default();
        self.set_configuration(&config.text, config.version, config.time);
    }
}
