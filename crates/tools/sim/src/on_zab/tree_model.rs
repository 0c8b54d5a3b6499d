//! A naive reference model of the nodes that [`super::tree_clients`] share. It executes requests,
//! not transactions, and shares no logic with the tree.
//!
//! Unlike the model in the tree's tests, it has identities, TTL nodes and watch events.

use bytes::Bytes;
use std::collections::BTreeMap;
use znodes::{
    Acl, CreateMode, ErrorCode, Header, Id, OpResponse, Permissions, QueryOp, Response, Stat,
    WatchEventKind, WriteOp,
};

/// The modeled nodes. Their common parent, the root, is open to all and not modeled.
pub(super) const PATHS: [&str; 6] = ["/f", "/f/a", "/f/b", "/f/a/x", "/fg", "/fg/a"];

#[derive(Clone, Debug, Default)]
pub(super) struct TreeModel {
    pub(super) nodes: BTreeMap<String, ModelNode>,
}

#[derive(Clone, Debug)]
pub(super) struct ModelNode {
    data: Option<Bytes>,
    pub(super) acl: Vec<Acl>,
    pub(super) mode: CreateMode,
    pub(super) stat: Stat,
}

/// A change that triggers watches.
#[derive(Debug)]
pub(super) struct Trigger {
    pub(super) kind: WatchEventKind,
    pub(super) path: String,
    pub(super) acl: Vec<Acl>,
}

impl TreeModel {
    /// Executes a write of a client with the identities `ids`. A failed write changes nothing.
    pub(super) fn write(
        &mut self,
        header: &Header,
        ids: &[Id],
        op: WriteOp,
        triggers: &mut Vec<Trigger>,
    ) -> Response {
        let zxid = header.position.zxid() as i64;
        let time = header.time;
        let length = |data: &Option<Bytes>| data.as_ref().map_or(0, |data| data.len() as i32);
        match op {
            WriteOp::Create { path, data, acl, mode, .. } => {
                let parent = parent(&path)
                    .map(|parent| self.node(parent, Permissions::CREATE, ids))
                    .transpose()?;
                require(!self.nodes.contains_key(&path), ErrorCode::NodeExists)?;
                require(
                    parent.is_none_or(|parent| parent.stat.ephemeral_owner == 0),
                    ErrorCode::NoChildrenForEphemerals,
                )?;
                let ephemeral_owner =
                    if matches!(mode, CreateMode::Ephemeral { .. }) { header.session } else { 0 };
                let stat = Stat {
                    czxid: zxid,
                    mzxid: zxid,
                    pzxid: zxid,
                    ctime: time,
                    mtime: time,
                    ..Stat::default()
                };
                let stat = Stat { ephemeral_owner, data_length: length(&data), ..stat };
                triggers.push(Trigger {
                    kind: WatchEventKind::Created,
                    path: path.clone(),
                    acl: acl.clone(),
                });
                self.nodes.insert(path.clone(), ModelNode { data, acl, mode, stat });
                self.update_parent(&path, 1, zxid, triggers);
                Ok(OpResponse::Created { path, stat })
            }
            WriteOp::Delete { path, version } => {
                parent(&path)
                    .map(|parent| self.node(parent, Permissions::DELETE, ids))
                    .transpose()?;
                let stat = self.nodes.get(&path).ok_or(ErrorCode::NoNode)?.stat;
                require([-1, stat.version].contains(&version), ErrorCode::BadVersion)?;
                require(stat.num_children == 0, ErrorCode::NotEmpty)?;
                self.delete(&path, zxid, triggers);
                Ok(OpResponse::Deleted)
            }
            WriteOp::DeleteContainer { path } => {
                let node = self.nodes.get(&path).ok_or(ErrorCode::NoNode)?;
                require(node.stat.num_children == 0, ErrorCode::NotEmpty)?;
                require(node.is_due(time), ErrorCode::BadVersion)?;
                self.delete(&path, zxid, triggers);
                Ok(OpResponse::Deleted)
            }
            WriteOp::SetData { path, data, version } => {
                let node = self.node(&path, Permissions::WRITE, ids)?.clone();
                require([-1, node.stat.version].contains(&version), ErrorCode::BadVersion)?;
                let stat = Stat {
                    version: node.stat.version + 1,
                    mzxid: zxid,
                    mtime: time,
                    data_length: length(&data),
                    ..node.stat
                };
                triggers.push(Trigger {
                    kind: WatchEventKind::DataChanged,
                    path: path.clone(),
                    acl: node.acl.clone(),
                });
                self.nodes.insert(path, ModelNode { data, stat, ..node });
                Ok(OpResponse::Stat(stat))
            }
            WriteOp::SetAcl { path, acl, version } => {
                let node = self.node(&path, Permissions::ADMIN, ids)?.clone();
                require([-1, node.stat.aversion].contains(&version), ErrorCode::BadVersion)?;
                let stat = Stat { aversion: node.stat.aversion + 1, ..node.stat };
                self.nodes.insert(path, ModelNode { acl, stat, ..node });
                Ok(OpResponse::Stat(stat))
            }
            WriteOp::CloseSession => {
                let owned = self
                    .nodes
                    .iter()
                    .filter(|(_, node)| node.stat.ephemeral_owner == header.session);
                let owned: Vec<String> = owned.map(|(path, _)| path.clone()).collect();
                owned.iter().for_each(|path| self.delete(path, zxid, triggers));
                Ok(OpResponse::SessionClosed)
            }
            _ => unreachable!("clients never generate this write"),
        }
    }

    pub(super) fn read(&self, ids: &[Id], op: &QueryOp) -> Response {
        match op {
            QueryOp::GetData { path } => self
                .node(path, Permissions::READ, ids)
                .map(|node| OpResponse::Data { data: node.data.clone(), stat: node.stat }),
            QueryOp::GetChildren { path } => {
                let stat = self.node(path, Permissions::READ, ids)?.stat;
                let children = self.nodes.keys().filter(|child| parent(child) == Some(path));
                Ok(OpResponse::Children {
                    children: children.map(|child| child[path.len() + 1..].to_owned()).collect(),
                    stat,
                })
            }
            QueryOp::GetAcl { path } => {
                let as_admin = self.node(path, Permissions::ADMIN, ids);
                let ModelNode { mut acl, stat, .. } =
                    as_admin.or(self.node(path, Permissions::READ, ids))?.clone();
                // Only an administrator sees password hashes.
                for entry in acl.iter_mut().filter(|_| as_admin.is_err()) {
                    if let Some((user, _)) = entry.id.id.split_once(':') {
                        entry.id.id = format!("{user}:x");
                    }
                }
                Ok(OpResponse::Acl { acl, stat })
            }
            _ => unreachable!("clients never generate this read"),
        }
    }

    fn node(
        &self,
        path: &str,
        permission: Permissions,
        ids: &[Id],
    ) -> Result<&ModelNode, ErrorCode> {
        let node = self.nodes.get(path).ok_or(ErrorCode::NoNode)?;
        require(permits(&node.acl, permission, ids), ErrorCode::NoAuth).map(|()| node)
    }

    fn delete(&mut self, path: &str, zxid: i64, triggers: &mut Vec<Trigger>) {
        let (path, node) = self.nodes.remove_entry(path).expect("the caller has found the node");
        triggers.push(Trigger { kind: WatchEventKind::Deleted, path: path.clone(), acl: node.acl });
        self.update_parent(&path, -1, zxid, triggers);
    }

    fn update_parent(&mut self, child: &str, added: i32, zxid: i64, triggers: &mut Vec<Trigger>) {
        let Some(path) = parent(child) else { return };
        let ModelNode { stat, acl, .. } =
            self.nodes.get_mut(path).expect("a parent outlives its children");
        *stat = Stat {
            num_children: stat.num_children + added,
            cversion: stat.cversion + 1,
            pzxid: zxid,
            ..*stat
        };
        triggers.push(Trigger {
            kind: WatchEventKind::ChildrenChanged,
            path: path.to_owned(),
            acl: acl.clone(),
        });
    }
}

impl ModelNode {
    /// Whether the leader may delete this node at wall-clock `time`.
    pub(super) fn is_due(&self, time: i64) -> bool {
        match self.mode {
            _ if self.stat.num_children > 0 => false,
            CreateMode::Container => self.stat.cversion > 0,
            CreateMode::Ttl { ttl, .. } => time > self.stat.mtime + ttl,
            CreateMode::Persistent { .. } | CreateMode::Ephemeral { .. } => false,
        }
    }
}

/// Whether a write can change a modeled node.
pub(super) fn is_modeled(op: &WriteOp) -> bool {
    match op {
        WriteOp::Create { path, .. }
        | WriteOp::Delete { path, .. }
        | WriteOp::DeleteContainer { path }
        | WriteOp::SetData { path, .. }
        | WriteOp::SetAcl { path, .. } => PATHS.contains(&path.as_str()),
        _ => *op == WriteOp::CloseSession,
    }
}

pub(super) fn permits(acl: &[Acl], permission: Permissions, ids: &[Id]) -> bool {
    acl.iter().any(|entry| {
        entry.permissions.0 & permission.0 != 0
            && (entry.id.scheme == "world" || ids.contains(&entry.id))
    })
}

/// `None` for a child of the root.
pub(super) fn parent(path: &str) -> Option<&str> {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|parent| !parent.is_empty())
}

fn require(condition: bool, error: ErrorCode) -> Result<(), ErrorCode> {
    if condition { Ok(()) } else { Err(error) }
}
