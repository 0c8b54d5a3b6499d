//! Replaces a server's tree with a restored one (Java: `ZooKeeperServer.restoreFromSnapshot`).
//!
//! No session survives a restore: its client would trust locks and watches of the lost history. A
//! tree that gets a new zxid [loses its sessions at once](Tree::close_sessions). A tree that keeps
//! its zxid must still equal every other tree at that zxid, so its first leader [expires the
//! sessions](Tree::set_restored) with ordinary transactions.

use crate::nodes::ROOT;
use crate::owner::may_be_ttl_marker;
use crate::path::CONFIG;
use crate::verify::DigestCheck;
use crate::{Header, Tree, TxnOpCode};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Position;

/// The content of `/zookeeper/config`. It describes the ensemble that serves a tree, not the one
/// that the tree came from.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ConfigZnodeContent {
    text: Bytes,
    version: i64,
    time: i64,
}

/// The sessions from before a restore.
#[derive(Debug)]
pub(crate) enum RestoredSessions {
    /// All sessions that exist when this server begins to lead. The log is replayed until then.
    All,
    Listed(Vec<i64>),
}

impl Default for RestoredSessions {
    fn default() -> RestoredSessions {
        RestoredSessions::Listed(Vec::new())
    }
}

impl Tree {
    /// Returns the content of `/zookeeper/config`.
    pub fn config_node(&self) -> ConfigZnodeContent {
        let Some(node) = self.nodes.find(CONFIG).map(|slot| self.nodes.get(slot)) else {
            return ConfigZnodeContent::default();
        };
        ConfigZnodeContent {
            text: node.data.clone().unwrap_or_default(),
            version: node.stat.mzxid,
            time: node.stat.mtime,
        }
    }

    /// The highest zxid in a tree that was just restored from a snapshot. Scans every node.
    pub fn max_zxid(&self) -> Position {
        let stats =
            self.nodes.subtree(ROOT).filter(|node| &*node.path != CONFIG).map(|node| &node.stat);
        let node_zxids = stats.flat_map(|stats| [stats.czxid, stats.mzxid, stats.pzxid]);
        let digest_zxid = self.verify.fuzzy_until.map(|(zxid, _)| zxid);
        Position::from_zxid(node_zxids.chain(digest_zxid).fold(0, i64::max) as u64)
    }

    /// Makes a restored tree of any origin the state at `position` of the ensemble described by
    /// `config`.
    pub fn rebase(&mut self, position: Position, config: &ConfigZnodeContent) {
        self.applied = position;
        self.pending_acl = None;
        // Digests from another history do not apply.
        self.verify = DigestCheck::default();
        self.set_configuration(&config.text, config.version, config.time);
    }

    /// Closes all sessions and deletes all ephemeral nodes, outside any transaction.
    pub fn close_sessions(&mut self) {
        let owners = self.ephemerals.keys().filter(|&&id| !may_be_ttl_marker(id));
        let sessions: Vec<i64> = self.sessions.keys().chain(owners).copied().collect();
        for session in sessions {
            let header = Header {
                session,
                cxid: 0,
                position: self.applied,
                time: 0,
                kind: TxnOpCode::CLOSE_SESSION,
            };
            self.close_session(&header, Vec::new(), &mut Vec::new());
        }
    }

    /// Sets whether this server expires all sessions when it begins to lead.
    pub fn set_restored(&mut self, is_restored: bool) {
        self.restored_sessions =
            if is_restored { RestoredSessions::All } else { RestoredSessions::default() };
    }

    /// Whether a session from before the restore may still exist.
    pub fn has_restored_sessions(&self) -> bool {
        match &self.restored_sessions {
            RestoredSessions::All => true,
            RestoredSessions::Listed(ids) => ids.iter().any(|id| self.sessions.contains_key(id)),
        }
    }

    /// The sessions that a new leader expires at once.
    pub(crate) fn list_restored_sessions(&mut self) -> Vec<i64> {
        let ids: Vec<i64> = match &self.restored_sessions {
            RestoredSessions::All => self.sessions.keys().copied().collect(),
            RestoredSessions::Listed(ids) => {
                ids.iter().copied().filter(|id| self.sessions.contains_key(id)).collect()
            }
        };
        self.restored_sessions = RestoredSessions::Listed(ids.clone());
        ids
    }
}
