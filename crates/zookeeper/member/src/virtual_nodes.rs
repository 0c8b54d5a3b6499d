//! Paths that are not in the tree, and that the driver serves.

use bytes::Bytes;
use consensus::Instant;
use core::net::SocketAddr;
use znodes::{ErrorCode, Id, Tree};

pub trait VirtualNodes {
    /// Serves getData for a path that is not in the tree. Fails with `NoNode` unless the path is a
    /// virtual node.
    fn read(&self, request: &VirtualRequest<'_>) -> Result<Bytes, ErrorCode>;

    /// Serves setData. Returns `None` unless the path is a virtual node.
    fn write(&self, path: &str, data: &Bytes) -> Option<Result<(), ErrorCode>>;
}

pub struct VirtualRequest<'a> {
    pub tree: &'a Tree,
    pub now: Instant,
    pub path: &'a str,
    pub client: SocketAddr,
    pub ids: &'a [Id],
    /// Whether the server has no quorum.
    pub is_read_only: bool,
}
