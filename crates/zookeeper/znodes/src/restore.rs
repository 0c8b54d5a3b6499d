//! Restores a tree from a snapshot: see [`crate::snapshot`] for the format. All input is validated.

mod reader;

use crate::acls::AclKey;
use crate::digest::{self, StoredStat};
use crate::nodes::{Node, ROOT};
use crate::quota;
use crate::{Acl, Id, Permissions, Settings, Tree, TreeDigest, path};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Position, RestoreError};
use reader::SnapshotFieldReader;

/// Maps the snapshot's ACL ids to this tree's keys.
type AclNumbers = BTreeMap<i64, AclKey>;

impl Tree {
    /// Restores a tree from a snapshot. [`consensus::StateMachine::restore`] does the same with default settings.
    pub fn restore_with(settings: Settings, chunks: &mut dyn Iterator<Item = Bytes>) -> Result<Tree, RestoreError> {
        let mut reader = SnapshotFieldReader::new(chunks);
        let zxid = reader.i64("a zxid")?;
        let mut tree = Tree::bare(settings, StoredStat::default());
        tree.applied = Position::from_zxid(zxid as u64);
        for _ in 0..reader.count("the session count")? {
            let (id, timeout) = (reader.i64("a session id")?, reader.i32("a session timeout")?);
            tree.sessions.insert(id, timeout);
        }
        let mut lists = tree.restore_acls(&mut reader)?;
        tree.restore_nodes(&mut reader, &mut lists)?;
        tree.acls.remove_unused();
        tree.restore_quotas();
        tree.restore_digest(&mut reader)?;
        Ok(tree)
    }

    fn restore_acls(&mut self, reader: &mut SnapshotFieldReader) -> Result<AclNumbers, RestoreError> {
        let mut lists = AclNumbers::new();
        for _ in 0..reader.count("the ACL count")? {
            let at = reader.offset();
            let number = reader.i64("an ACL id")?;
            let mut acl = Vec::new();
            for _ in 0..reader.count("an ACL entry count")? {
                acl.push(read_acl(reader)?);
            }
            let key = self.list_key(number);
            if lists.insert(number, key).is_some() || self.acls.restore(key, acl).is_none() {
                return Err(SnapshotFieldReader::error_at(at, "a unique ACL id"));
            }
        }
        Ok(lists)
    }

    /// Java's ACL ids have 64 bits and our keys have 32. An out-of-range id gets a fresh key.
    fn list_key(&self, number: i64) -> AclKey {
        match u32::try_from(number) {
            Ok(number) if (1..u32::MAX / 2).contains(&number) => AclKey(number),
            _ => AclKey((u32::MAX / 2).max(self.acls.last().0 + 1)),
        }
    }

    fn restore_nodes(&mut self, reader: &mut SnapshotFieldReader, lists: &mut AclNumbers) -> Result<(), RestoreError> {
        let at = reader.offset();
        if !reader.string("the root path")?.is_empty() {
            return Err(SnapshotFieldReader::error_at(at, "an empty root path"));
        }
        let (data, acl, numbers) = self.restore_node(reader, "/", lists)?;
        self.become_root(data, acl, numbers);
        loop {
            let at = reader.offset();
            let path = reader.string("a node path or the end marker /")?;
            if path == "/" {
                return Ok(());
            }
            let parent = path::parent(&path).filter(|_| path.starts_with('/') && !path::name(&path).is_empty());
            let Some(parent) = parent.and_then(|parent| self.nodes.find(parent)) else {
                return Err(SnapshotFieldReader::error_at(at, &format!("a path whose parent precedes it, found {path:?}")));
            };
            if self.nodes.find(&path).is_some() {
                return Err(SnapshotFieldReader::error_at(at, &format!("a unique path, found duplicate {path:?}")));
            }
            let (data, acl, numbers) = self.restore_node(reader, &path, lists)?;
            self.attach(Node::new(path.into(), data.as_deref(), numbers, acl), parent);
        }
    }

    fn restore_node(
        &mut self,
        reader: &mut SnapshotFieldReader,
        path: &str,
        lists: &mut AclNumbers,
    ) -> Result<(Option<Vec<u8>>, AclKey, StoredStat), RestoreError> {
        let data = reader.buffer("a node's data")?;
        let number = reader.i64("a node's ACL id")?;
        let content = digest::content(path, data.as_deref().unwrap_or(&[]));
        let numbers = read_numbers(reader, content)?;
        let acl = if number == -1 { AclKey::OPEN } else { self.use_list(number, lists) };
        Ok((data, acl, numbers))
    }

    /// A fuzzy Java snapshot may reference an ACL that it does not contain. The node denies all access until the transaction that
    /// set the ACL is replayed.
    fn use_list(&mut self, number: i64, lists: &mut AclNumbers) -> AclKey {
        let key = match lists.get(&number) {
            Some(&key) => key,
            None => {
                let key = self.list_key(number);
                let nobody = vec![crate::acls::anyone(Permissions(0))];
                self.acls.restore(key, nobody).expect("ACL key is unused");
                lists.insert(number, key);
                key
            }
        };
        self.acls.acquire_key(key);
        key
    }

    fn become_root(&mut self, data: Option<Vec<u8>>, acl: AclKey, numbers: StoredStat) {
        let content = numbers.content;
        self.put_data(ROOT, data.as_deref());
        self.nodes.get_mut(ROOT).acl = acl;
        self.renumber(ROOT, |root| *root = StoredStat { content, ..numbers });
    }

    /// Recomputes quota usage (Java: `DataTree.setupQuota`).
    fn restore_quotas(&mut self) {
        let Some(top) = self.nodes.find(path::QUOTA) else { return };
        let subjects: Vec<String> =
            self.nodes.below(top).filter_map(|node| quota::limited(&node.path)).map(String::from).collect();
        for subject in subjects {
            self.measure(&subject);
            self.quotas.insert(&subject);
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
        // Ignore a digest that predates the snapshot. Java leaders write one at the start of an epoch, and write zeros before the
        // first transaction.
        let useful = zxid > 0 && zxid >= self.applied.zxid() as i64;
        if self.settings.digest && version == TreeDigest::VERSION && useful {
            self.verify.fuzzy_until = Some((zxid, value));
            if zxid == self.applied.zxid() as i64 {
                self.verify.check(self.applied, self.digest, None);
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

fn read_numbers(reader: &mut SnapshotFieldReader, content: u32) -> Result<StoredStat, RestoreError> {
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
