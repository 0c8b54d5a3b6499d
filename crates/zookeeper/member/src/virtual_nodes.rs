//! Paths that are not in the tree, and that the driver serves.

use crate::{Eviction, OpenConnections};
use bytes::Bytes;
use consensus::Instant;
use core::net::SocketAddr;
use znodes::{ErrorCode, Id, Tree};

pub trait VirtualNodes {
    /// Serves getData for a path that is not in the tree. Fails with `NoNode` unless the path is a
    /// virtual node.
    fn read(&self, request: &VirtualRequest<'_>) -> Result<Bytes, ErrorCode>;

    /// Serves setData. Returns `None` unless the path is a virtual node.
    fn write(&self, request: &VirtualRequest<'_>, data: &Bytes) -> Option<VirtualWrite>;
}

/// The effect of setData on a virtual node.
pub enum VirtualWrite {
    Done(Result<(), ErrorCode>),
    Evict(Eviction),
}

pub struct VirtualRequest<'a> {
    pub tree: &'a Tree,
    pub now: Instant,
    pub path: &'a str,
    pub client: SocketAddr,
    pub ids: &'a [Id],
    pub connections: OpenConnections<'a>,
    /// Whether the server has no quorum.
    pub is_read_only: bool,
}
