//! Point-in-time snapshots. Any thread can encode one in chunks while the tree keeps changing.
//!
//! ```text
//!   zxid 8                                    position at the start of the snapshot
//!   count 4   { session 8, timeout 4 }*       ┐
//!   count 4   { ACL key 8, ACL }*             │ exactly as in ZooKeeper's snapshot files, between header and seal
//!   { path, data, ACL key 8, Stat 60 }*       │ (Java: `SerializeUtils.serializeSnapshot`); the root's path is ""
//!   "/"                                       ┘
//!   zxid 8   version 4   digest 8             if digests are enabled: a zxid (the first, unless fuzzy) and the tree digest at it
//! ```
//!
//! Snapshots from Java and from older releases are *fuzzy*: each node is captured when the
//! traversal reaches it. After restoring one, a server replays the transactions after the first
//! zxid, and its tree matches the digest at the last zxid. Any snapshot that it takes before then
//! is also fuzzy. It omits the nodes that still wait for the ACL of their create, because Java up
//! to 3.9.3 does not take the ACL from a replayed create if the node exists.

use crate::acls::AclKey;
use crate::digest::StoredStat;
use crate::nodes::{Node, NodeSlot, ROOT};
use crate::slots::Slots;
use crate::{Acl, Tree, TreeDigest};
use alloc::sync::Arc;
use alloc::vec::{self, Vec};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::{DetachedSnapshot, Position};

/// A point-in-time view of the tree, and the progress of encoding it.
pub struct SnapshotCursor {
    zxid: u64,
    sessions: vec::IntoIter<(i64, i32)>,
    acls: vec::IntoIter<(AclKey, Arc<[Acl]>)>,
    pending_acl: Option<AclKey>,
    nodes: Slots<Node>,
    /// See [`SnapshotCursor::make_fuzzy`].
    later_nodes: Option<Slots<Node>>,
    /// A zxid and the tree digest at that zxid.
    digest: Option<(i64, u64)>,
    stage: Stage,
}

/// The part of the snapshot that is written next.
#[derive(Clone, Copy)]
enum Stage {
    Header,
    Sessions,
    Acls,
    Node(NodeSlot),
    End,
    Done,
}

impl Tree {
    /// A snapshot of the current state, in chunks of about `budget` bytes.
    pub fn frozen_snapshot(&self, budget: usize) -> DetachedSnapshot {
        let mut cursor = SnapshotCursor::new(self);
        DetachedSnapshot::new(core::iter::from_fn(move || cursor.next_chunk(budget)))
    }
}

impl SnapshotCursor {
    /// Copies 16 bytes per session and 24 per distinct ACL. The nodes are shared.
    pub(crate) fn new(tree: &Tree) -> SnapshotCursor {
        let sessions: Vec<_> = tree.sessions.iter().map(|(&id, &timeout)| (id, timeout)).collect();
        SnapshotCursor {
            zxid: tree.applied.zxid(),
            sessions: sessions.into_iter(),
            acls: tree.acls.to_vec().into_iter(),
            pending_acl: tree.pending_acl,
            nodes: tree.nodes.freeze(),
            later_nodes: None,
            digest: digest_of(tree),
            stage: Stage::Header,
        }
    }

    /// Encodes the next chunk of about `budget` bytes. Returns `None` at the end.
    pub fn next_chunk(&mut self, budget: usize) -> Option<Bytes> {
        let mut out = BytesMut::with_capacity(budget.clamp(1 << 10, 1 << 20) + (1 << 10));
        while out.len() < budget.max(1) && !matches!(self.stage, Stage::Done) {
            self.stage = self.write_one(&mut out);
        }
        (!out.is_empty()).then(|| out.freeze())
    }

    /// Makes the remaining nodes use their current data and Stat in `tree`, the source of this
    /// snapshot. Deleted nodes are omitted. Only tests and the simulator call this, to produce the
    /// fuzzy snapshots that a server must be able to read.
    pub fn make_fuzzy(&mut self, tree: &Tree) {
        self.later_nodes = Some(tree.nodes.freeze());
        self.digest = digest_of(tree);
    }

    /// Writes one record and returns the next stage.
    fn write_one(&mut self, out: &mut BytesMut) -> Stage {
        match self.stage {
            Stage::Header => {
                out.put_u64(self.zxid);
                out.put_i32(count(self.sessions.len()));
                Stage::Sessions
            }
            Stage::Sessions => {
                let Some((id, timeout)) = self.sessions.next() else {
                    out.put_i32(count(self.acls.len()));
                    return Stage::Acls;
                };
                out.put_i64(id);
                out.put_i32(timeout);
                Stage::Sessions
            }
            Stage::Acls => {
                let Some((key, acl)) = self.acls.next() else { return Stage::Node(ROOT) };
                out.put_i64(key.number());
                put_acl(out, &acl);
                Stage::Acls
            }
            Stage::Node(slot) => self
                .nodes
                .next_preorder(slot, ROOT, self.write_node(slot, out))
                .map_or(Stage::End, Stage::Node),
            Stage::End => {
                put_string(out, "/");
                if let Some((zxid, digest)) = self.digest {
                    out.put_i64(zxid);
                    out.put_i32(TreeDigest::VERSION);
                    out.put_u64(digest);
                }
                Stage::Done
            }
            Stage::Done => Stage::Done,
        }
    }

    /// Returns `false` if a fuzzy snapshot omits the node, and therefore its subtree.
    fn write_node(&self, slot: NodeSlot, out: &mut BytesMut) -> bool {
        let original = self.nodes.get(slot as usize);
        let node = self.later_nodes.as_ref().map_or(original, |later| later.get(slot as usize));
        let awaits_create = slot != ROOT
            && Some(original.acl) == self.pending_acl
            && original.stat.czxid > self.zxid as i64;
        if awaits_create || !Arc::ptr_eq(&node.path, &original.path) {
            return false;
        }

        put_string(out, if slot == ROOT { "" } else { &node.path });
        match &node.data {
            Some(data) => put_buffer(out, data),
            None => out.put_i32(-1),
        }
        out.put_i64(original.acl.number());
        put_stat(out, &node.stat);
        true
    }
}

/// While a tree is replaying over a fuzzy snapshot, its digest is not comparable, so the expected
/// digest is stored instead.
fn digest_of(tree: &Tree) -> Option<(i64, u64)> {
    // Java writes zero if nothing has been applied yet.
    let current = if tree.applied == Position::ZERO { 0 } else { tree.digest };
    tree.settings
        .digest
        .then(|| tree.verify.fuzzy_until.unwrap_or((tree.applied.zxid() as i64, current)))
}

fn put_stat(out: &mut BytesMut, stat: &StoredStat) {
    for long in [stat.czxid, stat.mzxid, stat.ctime, stat.mtime] {
        out.put_i64(long);
    }
    for int in [stat.version, stat.cversion, stat.aversion] {
        out.put_i32(int);
    }
    out.put_i64(stat.owner);
    out.put_i64(stat.pzxid);
}

fn put_acl(out: &mut BytesMut, acl: &[Acl]) {
    out.put_i32(count(acl.len()));
    for Acl { permissions, id } in acl {
        out.put_i32(permissions.0);
        put_string(out, &id.scheme);
        put_string(out, &id.id);
    }
}

fn put_string(out: &mut BytesMut, string: &str) {
    put_buffer(out, string.as_bytes());
}

fn put_buffer(out: &mut BytesMut, bytes: &[u8]) {
    out.put_i32(count(bytes.len()));
    out.put_slice(bytes);
}

/// Every length was already limited to 32 bits on the wire or in a file.
fn count(len: usize) -> i32 {
    i32::try_from(len).expect("length fits in i32")
}
