//! Write requests.

use crate::{Acl, ErrorCode, Id, Reconfig};
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

/// A write, as forwarded to the leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientWriteRequest {
    /// The requesting session.
    pub session: i64,
    /// Identifies the write within its session. Java uses the client's xid.
    pub cxid: i32,
    /// The client's identities.
    pub ids: Vec<Id>,
    /// The write operation.
    pub op: WriteOp,
}

/// A write operation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteOp {
    /// Creates a session.
    CreateSession {
        /// Session timeout in milliseconds.
        timeout: i32,
    },
    /// Closes the requesting session.
    CloseSession,
    /// create, create2, createContainer, createTTL.
    Create {
        /// The node's path, without the sequence suffix.
        path: String,
        /// The node's data. `None` is distinct from empty, although clients can rarely observe the
        /// difference.
        data: Option<Bytes>,
        /// The node's ACL.
        acl: Vec<Acl>,
        /// The node type.
        mode: CreateMode,
        /// The client's opcode, which determines the reply: 1 returns the path; 15, 19 and 21 also
        /// return the Stat.
        op: i32,
    },
    /// delete.
    Delete {
        /// The node's path.
        path: String,
        /// Expected version, or −1 for any.
        version: i32,
    },
    /// deleteContainer: issued by the leader for an empty container or an expired TTL node.
    DeleteContainer {
        /// The node's path.
        path: String,
    },
    /// setData.
    SetData {
        /// The node's path.
        path: String,
        /// The new data.
        data: Option<Bytes>,
        /// Expected version, or −1 for any.
        version: i32,
    },
    /// setACL.
    SetAcl {
        /// The node's path.
        path: String,
        /// The new ACL.
        acl: Vec<Acl>,
        /// Expected ACL version, or −1 for any.
        version: i32,
    },
    /// check: only within a multi.
    Check {
        /// The node's path.
        path: String,
        /// Expected version, or −1 to check only that the node exists.
        version: i32,
    },
    /// reconfig.
    Reconfig(Reconfig),
    /// multi: applies all operations atomically.
    Multi(Vec<WriteOp>),
    /// An invalid request. It still goes through the log, like any write.
    Rejected {
        /// The opcode.
        op: i32,
        /// The error to return.
        error: ErrorCode,
    },
}

/// The type of node to create.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CreateMode {
    /// Exists until explicitly deleted.
    Persistent {
        /// Whether to append a sequence number to the name.
        sequential: bool,
    },
    /// Deleted when its session ends.
    Ephemeral {
        /// Whether to append a sequence number to the name.
        sequential: bool,
    },
    /// Deleted after its last child is deleted.
    Container,
    /// Deleted once it has no children and has been unmodified for `ttl`.
    Ttl {
        /// TTL in milliseconds.
        ttl: i64,
        /// Whether to append a sequence number to the name.
        sequential: bool,
    },
}
