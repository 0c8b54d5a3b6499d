//! A minimal reference model of the tree: a map, without pending transactions, slots or ACL keys.
//!
//! Unlike the simulator's model, it has `multi`, sequential nodes, sessions and the digest.

use std::collections::{BTreeMap, BTreeSet};
use znodes::{Acl, CreateMode, ErrorCode, MultiOpResult, OpResponse, Response, Stat, WriteOp};

#[derive(Clone, Default)]
pub(crate) struct Model {
    nodes: BTreeMap<String, Node>,
    sessions: BTreeSet<i64>,
}

#[derive(Clone, Default)]
struct Node {
    data: Vec<u8>,
    /// Permissions of `world:anyone`. The model supports no other ACLs.
    allowed: i32,
    stat: Stat,
    /// Number of children ever created.
    creations: i32,
    /// The raw `ephemeralOwner`, as used in the digest.
    owner: i64,
}

const READ: i32 = 1;
const WRITE: i32 = 2;
const CREATE: i32 = 4;
const DELETE: i32 = 8;
const ADMIN: i32 = 16;

impl Model {
    pub(crate) fn new() -> Model {
        let mut model = Model::default();
        for (path, allowed, aversion) in [
            ("/", 31, 0),
            ("/zookeeper", 31, 0),
            ("/zookeeper/quota", 31, 0),
            ("/zookeeper/config", 1, -1),
        ] {
            let stat = Stat { aversion, ..Stat::default() };
            model.nodes.insert(path.into(), Node { allowed, stat, ..Node::default() });
        }
        model
    }

    pub(crate) fn execute(&mut self, zxid: i64, time: i64, session: i64, op: &WriteOp) -> Response {
        match op {
            WriteOp::Multi(ops) => {
                let before = self.clone();
                let mut results = Vec::new();
                for (index, op) in ops.iter().enumerate() {
                    match self.execute(zxid, time, session, op) {
                        Ok(response) => {
                            let kind = match op {
                                WriteOp::Create { op: 1, .. } => 1,
                                WriteOp::Create { .. } => 15,
                                WriteOp::Delete { .. } => 2,
                                WriteOp::SetData { .. } => 5,
                                _ => 13,
                            };
                            results.push(MultiOpResult::Done { kind, response });
                        }
                        Err(error) => {
                            *self = before;
                            let code = |other| {
                                if other < index {
                                    0
                                } else if other == index {
                                    error.number()
                                } else {
                                    -2
                                }
                            };
                            return Ok(OpResponse::Multi(
                                (0..ops.len())
                                    .map(|index| MultiOpResult::Failed { code: code(index) })
                                    .collect(),
                            ));
                        }
                    }
                }
                Ok(OpResponse::Multi(results))
            }
            WriteOp::CreateSession { timeout } => {
                self.sessions.insert(session);
                Ok(OpResponse::SessionCreated { timeout: *timeout })
            }
            WriteOp::CloseSession => {
                self.sessions.remove(&session);
                let owned =
                    self.nodes.iter().filter(|(_, node)| node.stat.ephemeral_owner == session);
                for path in owned.map(|(path, _)| path.clone()).collect::<Vec<_>>() {
                    self.nodes.remove(&path);
                    self.parent(&path).stat.pzxid = zxid;
                }
                Ok(OpResponse::SessionClosed)
            }
            _ if !self.sessions.contains(&session) => Err(ErrorCode::SessionExpired),
            WriteOp::Create { path, data, acl, mode, .. } => {
                self.create(zxid, time, session, path, data.as_deref(), acl, *mode)
            }
            WriteOp::Delete { path, version } => {
                let parent = self.nodes.get(parent(path)).ok_or(ErrorCode::NoNode)?;
                check_acl(parent, DELETE)?;
                let node = self.nodes.get(path).ok_or(ErrorCode::NoNode)?;
                check_version(node.stat.version, *version)?;
                if self.children(path) > 0 {
                    return Err(ErrorCode::NotEmpty);
                }
                self.nodes.remove(path);
                self.parent(path).stat.pzxid = zxid;
                Ok(OpResponse::Deleted)
            }
            WriteOp::SetData { path, data, version } => {
                let node = self.nodes.get_mut(path).ok_or(ErrorCode::NoNode)?;
                check_acl(node, WRITE)?;
                check_version(node.stat.version, *version)?;
                node.data = data.as_deref().unwrap_or(&[]).to_vec();
                node.stat.version += 1;
                node.stat.mzxid = zxid;
                node.stat.mtime = time;
                Ok(OpResponse::Stat(self.stat(path).unwrap()))
            }
            WriteOp::SetAcl { path, acl, version } => {
                let node = self.nodes.get_mut(path).ok_or(ErrorCode::NoNode)?;
                check_acl(node, ADMIN)?;
                check_version(node.stat.aversion, *version)?;
                node.allowed = acl[0].permissions.0;
                node.stat.aversion += 1;
                Ok(OpResponse::Stat(self.stat(path).unwrap()))
            }
            WriteOp::Check { path, version } => {
                let node = self.nodes.get(path).ok_or(ErrorCode::NoNode)?;
                check_acl(node, READ)?;
                check_version(node.stat.version, *version)?;
                Ok(OpResponse::Deleted)
            }
            other => panic!("the model does not support {other:?}"),
        }
    }

    #[expect(clippy::too_many_arguments, reason = "fields of a create request")]
    fn create(
        &mut self,
        zxid: i64,
        time: i64,
        session: i64,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
    ) -> Response {
        let parent_node = self.nodes.get(parent(path)).ok_or(ErrorCode::NoNode)?.clone();
        check_acl(&parent_node, CREATE)?;
        let (sequential, owner) = match mode {
            CreateMode::Persistent { sequential } => (sequential, 0),
            CreateMode::Ephemeral { sequential } => (sequential, session),
            CreateMode::Container => (false, i64::MIN),
            CreateMode::Ttl { .. } => panic!("the model does not support TTL nodes"),
        };
        let path = if sequential {
            format!("{path}{:010}", parent_node.creations)
        } else {
            path.to_string()
        };
        if self.nodes.contains_key(&path) {
            return Err(ErrorCode::NodeExists);
        }
        if parent_node.stat.ephemeral_owner != 0 {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let parent = self.parent(&path);
        parent.creations += 1;
        parent.stat.pzxid = zxid;
        let ephemeral_owner = if owner == i64::MIN { 0 } else { owner };
        let stat = Stat {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: time,
            mtime: time,
            ephemeral_owner,
            ..Stat::default()
        };
        let data = data.unwrap_or(&[]).to_vec();
        self.nodes.insert(
            path.clone(),
            Node { data, allowed: acl[0].permissions.0, stat, creations: 0, owner },
        );
        Ok(OpResponse::Created { stat: self.stat(&path).unwrap(), path })
    }

    pub(crate) fn stat(&self, path: &str) -> Option<Stat> {
        let node = self.nodes.get(path)?;
        let num_children = self.children(path);
        let cversion = node.creations * 2 - num_children;
        // The initial nodes are not counted in `creations`.
        Some(Stat { num_children, cversion, data_length: node.data.len() as i32, ..node.stat })
    }

    pub(crate) fn paths(&self) -> Vec<String> {
        self.nodes.keys().cloned().collect()
    }

    pub(crate) fn sessions(&self) -> Vec<i64> {
        self.sessions.iter().copied().collect()
    }

    /// Computes the tree digest from scratch.
    pub(crate) fn digest(&self) -> u64 {
        let counted = self.nodes.iter().filter(|(path, _)| !path.starts_with("/zookeeper/"));
        counted.fold(0, |sum, (path, node)| {
            let mut bytes = if path == "/" { Vec::new() } else { path.as_bytes().to_vec() };
            bytes.extend_from_slice(&node.data);
            let stat = &node.stat;
            for long in [stat.czxid, stat.mzxid, stat.pzxid, stat.ctime, stat.mtime] {
                bytes.extend_from_slice(&long.to_be_bytes());
            }
            for int in [stat.version, node.creations, stat.aversion] {
                bytes.extend_from_slice(&int.to_be_bytes());
            }
            bytes.extend_from_slice(&node.owner.to_be_bytes());
            sum.wrapping_add(u64::from(crc32(&bytes)))
        })
    }

    fn parent(&mut self, path: &str) -> &mut Node {
        self.nodes.get_mut(parent(path)).unwrap()
    }

    fn children(&self, path: &str) -> i32 {
        self.nodes.keys().filter(|other| *other != "/" && parent(other) == path).count() as i32
    }
}

fn parent(path: &str) -> &str {
    match path.rfind('/').unwrap() {
        0 => "/",
        slash => &path[..slash],
    }
}

fn check_acl(node: &Node, wanted: i32) -> Result<(), ErrorCode> {
    if node.allowed & wanted != 0 { Ok(()) } else { Err(ErrorCode::NoAuth) }
}

fn check_version(current: i32, expected: i32) -> Result<(), ErrorCode> {
    if expected == -1 || expected == current { Ok(()) } else { Err(ErrorCode::BadVersion) }
}

/// Bitwise reference implementation.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(u32::MAX, |crc, &byte| {
        (0..8).fold(crc ^ u32::from(byte), |crc, _| {
            if crc & 1 == 1 { crc >> 1 ^ 0xedb8_8320 } else { crc >> 1 }
        })
    })
}
