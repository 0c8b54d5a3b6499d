//! Restores a tree from a snapshot: see [`crate::snapshot`] for the format. All input is validated.

mod reader;

use crate::acls::{self, AclKey};
use crate::digest::{self, StoredStat};
use crate::nodes::{Node, ROOT};
use crate::quota;
use crate::{Acl, Id, Permissions, Settings, Tree, TreeDigest, path};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Position, RestoreError};
use reader::SnapshotFieldReader;

/// Maps the snapshot's ACL ids to this tree's keys.
type AclKeyMap = BTreeMap<i64, AclKey>;

impl Tree {
    /// Restores a tree from a snapshot. [`consensus::StateMachine::restore`] does the same with
    /// default settings.
    pub fn restore_with(
        settings: Settings,
        chunks: &mut dyn Iterator<Item = Bytes>,
    ) -> Result<Tree, RestoreError> {
        let mut reader = SnapshotFieldReader::new(chunks);
        let zxid = reader.i64("a zxid")?;
        let mut tree = Tree::with_root_only(settings, StoredStat::default());
        tree.applied = Position::from_zxid(zxid as u64);
        for _ in 0..reader.count("the session count")? {
            let id = reader.i64("a session id")?;
            let timeout = reader.i32("a session timeout")?;
            tree.sessions.insert(id, timeout);
        }
        let acl_keys = tree.restore_acls(&mut reader)?;
        tree.restore_nodes(&mut reader, &acl_keys)?;
        tree.acls.remove_unused();
        tree.restore_quotas();
        tree.restore_digest(&mut reader)?;
        Ok(tree)
    }

    fn restore_acls(
        &mut self,
        reader: &mut SnapshotFieldReader,
    ) -> Result<AclKeyMap, RestoreError> {
        let mut acl_keys = AclKeyMap::new();
        for _ in 0..reader.count("the ACL count")? {
            let offset = reader.offset();
            let acl_id = reader.i64("an ACL id")?;
            let mut acl = Vec::new();
            for _ in 0..reader.count("an ACL entry count")? {
                acl.push(read_acl(reader)?);
            }
            let key = self.acl_key(acl_id);
            if acl_keys.insert(acl_id, key).is_some() || self.acls.restore(key, acl).is_none() {
                return Err(SnapshotFieldReader::error_at(offset, "a unique ACL id"));
            }
        }
        Ok(acl_keys)
    }

    /// Java's ACL ids have 64 bits and our keys have 32. An out-of-range id gets a fresh key.
    fn acl_key(&self, acl_id: i64) -> AclKey {
        match u32::try_from(acl_id) {
            Ok(acl_id) if (1..u32::MAX / 2).contains(&acl_id) => AclKey(acl_id),
            _ => AclKey((u32::MAX / 2).max(self.acls.last().0 + 1)),
        }
    }

    fn restore_nodes(
        &mut self,
        reader: &mut SnapshotFieldReader,
        acl_keys: &AclKeyMap,
    ) -> Result<(), RestoreError> {
        let offset = reader.offset();
        if !reader.string("the root path")?.is_empty() {
            return Err(SnapshotFieldReader::error_at(offset, "an empty root path"));
        }
        let (data, acl, stat) = self.restore_node(reader, "/", acl_keys)?;
        self.restore_root(data, acl, stat);
        loop {
            let offset = reader.offset();
            let path = reader.string("a node path or the end marker /")?;
            if path == "/" {
                return Ok(());
            }
            let is_well_formed = path.starts_with('/') && !path::name(&path).is_empty();
            let parent = if is_well_formed { path::parent(&path) } else { None };
            let Some(parent) = parent.and_then(|parent| self.nodes.find(parent)) else {
                return Err(SnapshotFieldReader::error_at(
                    offset,
                    &format!("a path whose parent precedes it, found {path:?}"),
                ));
            };
            if self.nodes.find(&path).is_some() {
                return Err(SnapshotFieldReader::error_at(
                    offset,
                    &format!("a unique path, found duplicate {path:?}"),
                ));
            }
            let (data, acl, stat) = self.restore_node(reader, &path, acl_keys)?;
            self.attach(Node::new(path.into(), data.as_deref(), stat, acl), parent);
        }
    }

    fn restore_node(
        &mut self,
        reader: &mut SnapshotFieldReader,
        path: &str,
        acl_keys: &AclKeyMap,
    ) -> Result<(Option<Vec<u8>>, AclKey, StoredStat), RestoreError> {
        let data = reader.buffer("a node's data")?;
        let acl_id = reader.i64("a node's ACL id")?;
        let content = digest::content(path, data.as_deref().unwrap_or(&[]), self.charset);
        let stat = read_stat(reader, content)?;
        let acl = if acl_id == -1 { AclKey::OPEN } else { self.acquire_acl(acl_id, acl_keys) };
        Ok((data, acl, stat))
    }

    /// A fuzzy Java snapshot may reference an ACL that it does not contain. The node denies all
    /// access until its create or setACL is replayed. The unknown id never becomes a key, so no
    /// later ACL can be mistaken for it (ZOOKEEPER-4689).
    fn acquire_acl(&mut self, acl_id: i64, acl_keys: &AclKeyMap) -> AclKey {
        match acl_keys.get(&acl_id) {
            Some(&key) => {
                self.acls.acquire_key(key);
                key
            }
            None => *self.pending_acl.insert(self.acls.acquire(acls::placeholder())),
        }
    }

    fn restore_root(&mut self, data: Option<Vec<u8>>, acl: AclKey, stat: StoredStat) {
        let content = stat.content;
        self.put_data(ROOT, data.as_deref());
        self.nodes.get_mut(ROOT).acl = acl;
        self.update_stat(ROOT, |root| *root = StoredStat { content, ..stat });
    }

    /// Recomputes quota usage (Java: `DataTree.setupQuota`).
    fn restore_quotas(&mut self) {
        let Some(top) = self.nodes.find(path::QUOTA) else { return };
        let quota_paths: Vec<String> = self
            .nodes
            .subtree(top)
            .filter_map(|node| quota::limits_target(&node.path))
            .map(String::from)
            .collect();
        for quota_path in quota_paths {
            self.recompute_quota_usage(&quota_path);
            self.quotas.insert(&quota_path);
        }
    }

    fn restore_digest(&mut self, reader: &mut SnapshotFieldReader) -> Result<(), RestoreError> {
        if reader.is_at_end() {
            return Ok(());
        }
        let zxid = reader.i64("the digest's zxid")?;
        let version = reader.i32("the digest's version")?;
        let value = reader.i64("the digest")? as u64;
        if !reader.is_at_end() {
            return Err(reader.error("the end of the snapshot"));
        }
        // Ignore a digest that predates the snapshot. Java leaders write one at the start of an
        // epoch, and write zeros before the first transaction.
        let is_current = zxid > 0 && zxid >= self.applied.zxid() as i64;
        if self.settings.digest && version == TreeDigest::VERSION && is_current {
            self.verify.fuzzy_until = Some((zxid, value));
            if zxid == self.applied.zxid() as i64 {
                self.check_digest(None);
            }
        }
        Ok(())
    }
}

fn read_acl(reader: &mut SnapshotFieldReader) -> Result<Acl, RestoreError> {
    let permissions = Permissions(reader.i32("permissions")?);
    let scheme = reader.string("a scheme")?;
    let id = reader.string("an id")?;
    Ok(Acl { permissions, id: Id { scheme, id } })
}

fn read_stat(reader: &mut SnapshotFieldReader, content: u32) -> Result<StoredStat, RestoreError> {
    Ok(StoredStat {
        czxid: reader.i64("a node's czxid")?,
        mzxid: reader.i64("a node's mzxid")?,
        ctime: reader.i64("a node's ctime")?,
        mtime: reader.i64("a node's mtime")?,
        version: reader.i32("a node's version")?,
        cversion: reader.i32("a node's cversion")?,
        aversion: reader.i32("a node's aversion")?,
        owner: reader.i64("a node's owner")?,
        pzxid: reader.i64("a node's pzxid")?,
        content,
    })
}
