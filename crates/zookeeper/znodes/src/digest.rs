//! A node's contribution to the tree digest.
//!
//! The tree digest is the wrapping sum of the node digests (Java: `AdHash`). A node digest is the
//! CRC-32 of these fields (Java: `DigestCalculator`, version 2):
//!
//! ```text
//!   path ("" for the root)   data   czxid mzxid pzxid ctime mtime (8 bytes each)   version cversion aversion (4 each)   owner (8)
//!   └──── content, CRC cached ────┘ └─────────────────────────── 60 bytes, rehashed on every change ────────────────────────────┘
//! ```
//!
//! Nodes under /zookeeper are excluded, because each server updates quota usage locally.
//!
//! Java encodes the path in the JVM's default charset, which is ASCII for Java 17 and older in the
//! POSIX locale. The digest does not name the charset, so a tree adopts the one that matches; see
//! [`Tree::adopt_charset`].

use crate::nodes::ROOT;
use crate::path::ZOOKEEPER;
use crate::{Charset, Tree};
use alloc::vec::Vec;
use crc32fast::Hasher;

/// A node's Stat as it is stored on disk, and the CRC-32 of its path and data. These are all the
/// inputs of its digest.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub(crate) struct StoredStat {
    pub(crate) czxid: i64,
    pub(crate) mzxid: i64,
    pub(crate) pzxid: i64,
    pub(crate) ctime: i64,
    pub(crate) mtime: i64,
    pub(crate) owner: i64,
    pub(crate) version: i32,
    /// Number of children ever created.
    pub(crate) cversion: i32,
    pub(crate) aversion: i32,
    /// The CRC-32 of path and data.
    pub(crate) content: u32,
}

impl StoredStat {
    /// The Stat of a node created by transaction `zxid` at `time`.
    pub(crate) fn created(zxid: i64, time: i64, owner: i64, content: u32) -> StoredStat {
        StoredStat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            owner,
            content,
            ..StoredStat::default()
        }
    }

    /// The node's contribution to the tree digest.
    pub(crate) fn digest(&self) -> u64 {
        let mut bytes = [0; 60];
        for (index, long) in
            [self.czxid, self.mzxid, self.pzxid, self.ctime, self.mtime].into_iter().enumerate()
        {
            bytes[index * 8..index * 8 + 8].copy_from_slice(&long.to_be_bytes());
        }
        for (index, int) in [self.version, self.cversion, self.aversion].into_iter().enumerate() {
            bytes[40 + index * 4..44 + index * 4].copy_from_slice(&int.to_be_bytes());
        }
        bytes[52..].copy_from_slice(&self.owner.to_be_bytes());
        let mut hasher = Hasher::new_with_initial(self.content);
        hasher.update(&bytes);
        u64::from(hasher.finalize())
    }
}

impl Tree {
    /// Switches to the other charset if the tree digest then is `expected`. This server's own
    /// transactions and snapshots use it too, so that Java accepts them. Scans every node.
    pub(crate) fn adopt_charset(&mut self, expected: u64) {
        let charset = if self.charset == Charset::Utf8 { Charset::Ascii } else { Charset::Utf8 };
        let mut digest = self.digest;
        let mut changes = Vec::new();
        for node in
            self.nodes.subtree(ROOT).filter(|node| !node.path.is_ascii() && includes(&node.path))
        {
            let content = content(&node.path, node.data.as_deref().unwrap_or(&[]), charset);
            digest = digest
                .wrapping_sub(node.stat.digest())
                .wrapping_add(StoredStat { content, ..node.stat }.digest());
            changes.push((self.nodes.find(&node.path).expect("node is in the index"), content));
        }
        if digest != expected {
            return;
        }

        self.charset = charset;
        for (slot, content) in changes {
            self.update_stat(slot, |stat| stat.content = content);
        }
    }
}

/// The CRC-32 of a node's path and data.
pub(crate) fn content(path: &str, data: &[u8], charset: Charset) -> u32 {
    let mut hasher = Hasher::new();
    match charset {
        _ if path == "/" => {}
        Charset::Ascii if !path.is_ascii() => {
            path.chars().for_each(|c| hasher.update(&[if c.is_ascii() { c as u8 } else { b'?' }]))
        }
        _ => hasher.update(path.as_bytes()),
    }
    hasher.update(data);
    hasher.finalize()
}

/// Whether the node at `path` is included in the tree digest.
pub(crate) fn includes(path: &str) -> bool {
    !path.strip_prefix(ZOOKEEPER).is_some_and(|rest| rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_descendants_of_zookeeper_are_excluded() {
        assert!(includes("/") && includes("/zookeeper") && includes("/zookeepers/a"));
        assert!(!includes("/zookeeper/quota") && !includes("/zookeeper/config"));
    }

    #[test]
    fn incremental_crc_matches_single_pass() {
        let stat = StoredStat::created(
            0x1_0000_0001,
            1_700_000_000_000,
            0,
            content("/a", b"data", Charset::Utf8),
        );
        let mut input = alloc::vec::Vec::from(*b"/adata");
        for long in [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime] {
            input.extend_from_slice(&long.to_be_bytes());
        }
        input.extend_from_slice(&[0; 20]);
        assert_eq!(stat.digest(), u64::from(crc32fast::hash(&input)));
    }
}
