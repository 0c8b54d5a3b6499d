//! A snapshot of one moment. Any thread can encode it, in pieces, while the tree goes on changing.
//!
//! ```text
//!   zxid 8                                    when it was begun
//!   count 4   { session 8, time-out 4 }*      ┐
//!   count 4   { list 8, access list }*        │ exactly as in ZooKeeper's snapshot files, between header and seal
//!   { path, data, list 8, numbers 60 }*       │ (Java: `SerializeUtils.serializeSnapshot`); the root's path is ""
//!   "/"                                       ┘
//!   zxid 8   version 4   digest 8             a zxid (the first, unless fuzzy) and the tree's digest there, if digests are kept
//! ```
//!
//! Java's snapshots, and those of older releases, are *fuzzy*: each node is as it was when the walk came to it. A server that
//! restores one applies the transactions after the first zxid again, and has at the last zxid a tree with that digest. A snapshot that it
//! takes before then is fuzzy, too.

use crate::acls::AclKey;
use crate::digest::StoredStat;
use crate::nodes::{Node, NodeSlot, ROOT};
use crate::slots::Slots;
use crate::{Acl, Tree, TreeDigest};
use alloc::sync::Arc;
use alloc::vec::{self, Vec};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::Position;

/// The tree of one moment, and how much of it is encoded.
pub struct SnapshotCursor {
    zxid: u64,
    sessions: vec::IntoIter<(i64, i32)>,
    acls: vec::IntoIter<(AclKey, Arc<[Acl]>)>,
    nodes: Slots<Node>,
    /// See [`SnapshotCursor::make_fuzzy`].
    later_nodes: Option<Slots<Node>>,
    /// A zxid, and the digest that the tree has there.
    digest: Option<(i64, u64)>,
    stage: Stage,
}

/// The part of the snapshot that is written next.
#[derive(Clone, Copy)]
enum Stage {
    Head,
    Sessions,
    Acls,
    Node(NodeSlot),
    End,
    Over,
}

impl SnapshotCursor {
    /// Copies 16 bytes for each session and 24 for each distinct access list. The nodes are shared.
    pub(crate) fn new(tree: &Tree) -> SnapshotCursor {
        let sessions: Vec<_> = tree.sessions.iter().map(|(&id, &timeout)| (id, timeout)).collect();
        SnapshotCursor {
            zxid: tree.applied.zxid(),
            sessions: sessions.into_iter(),
            acls: tree.acls.to_vec().into_iter(),
            nodes: tree.nodes.freeze(),
            later_nodes: None,
            digest: digest_of(tree),
            stage: Stage::Head,
        }
    }

    /// The next piece, of about `budget` bytes; `None` when all was given.
    pub fn next_chunk(&mut self, budget: usize) -> Option<Bytes> {
        let mut out = BytesMut::with_capacity(budget.clamp(1 << 10, 1 << 20) + (1 << 10));
        while out.len() < budget.max(1) && !matches!(self.stage, Stage::Over) {
            self.stage = self.write_one(&mut out);
        }
        (!out.is_empty()).then(|| out.freeze())
    }

    /// From here on, nodes are written with the data and numbers that they have now in `tree`, from which this snapshot was begun. Those
    /// that were deleted are left out. No server calls this: it gives tests and the simulator the fuzzy snapshots that a server must read.
    pub fn make_fuzzy(&mut self, tree: &Tree) {
        (self.later_nodes, self.digest) = (Some(tree.nodes.freeze()), digest_of(tree));
    }

    /// Writes one record, and returns what comes after it.
    fn write_one(&mut self, out: &mut BytesMut) -> Stage {
        match self.stage {
            Stage::Head => {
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
            Stage::Node(slot) => self.nodes.after(slot, ROOT, self.write_node(slot, out)).map_or(Stage::End, Stage::Node),
            Stage::End => {
                put_string(out, "/");
                if let Some((zxid, digest)) = self.digest {
                    out.put_i64(zxid);
                    out.put_i32(TreeDigest::VERSION);
                    out.put_u64(digest);
                }
                Stage::Over
            }
            Stage::Over => Stage::Over,
        }
    }

    /// False if a fuzzy snapshot leaves the node out, and so everything below it.
    fn write_node(&self, slot: NodeSlot, out: &mut BytesMut) -> bool {
        let original = self.nodes.get(slot as usize);
        let node = self.later_nodes.as_ref().map_or(original, |later| later.get(slot as usize));
        if !Arc::ptr_eq(&node.path, &original.path) {
            return false;
        }
        put_string(out, if slot == ROOT { "" } else { &node.path });
        match &node.data {
            Some(data) => put_buffer(out, data),
            None => out.put_i32(-1),
        }
        out.put_i64(original.acl.number());
        put_numbers(out, &node.numbers);
        true
    }
}

/// A tree that is still catching up with a fuzzy snapshot has no digest that others know. It passes on the one that it expects.
fn digest_of(tree: &Tree) -> Option<(i64, u64)> {
    // Nothing was applied yet: Java says nothing then.
    let own = if tree.applied == Position::ZERO { 0 } else { tree.digest };
    tree.settings.digest.then(|| tree.verify.fuzzy_until.unwrap_or((tree.applied.zxid() as i64, own)))
}

fn put_numbers(out: &mut BytesMut, numbers: &StoredStat) {
    for long in [numbers.czxid, numbers.mzxid, numbers.ctime, numbers.mtime] {
        out.put_i64(long);
    }
    for int in [numbers.version, numbers.cversion, numbers.aversion] {
        out.put_i32(int);
    }
    out.put_i64(numbers.owner);
    out.put_i64(numbers.pzxid);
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

/// What came through the wire or out of a file was counted by 32 bits there, too.
fn count(len: usize) -> i32 {
    i32::try_from(len).expect("what is counted fits into 32 bits")
}
