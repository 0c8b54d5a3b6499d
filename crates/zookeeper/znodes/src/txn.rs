//! Transactions, as the log carries them: deterministic, and the same on every server.

use crate::Acl;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Position;

/// A transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Txn {
    /// The session, position and timestamp.
    pub header: Header,
    /// The change to apply.
    pub change: Change,
    /// The tree digest after this transaction, if the leader included it.
    pub digest: Option<TreeDigest>,
}

/// A transaction's header: its session, its position, and when it was prepared.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// Session id.
    pub session: i64,
    /// The [cxid](crate::ClientWriteRequest::cxid) of the request.
    pub cxid: i32,
    /// The transaction's zxid.
    pub position: Position,
    /// The leader's wall clock, in milliseconds since the Unix epoch.
    pub time: i64,
    /// The transaction type.
    pub kind: TxnOpCode,
}

/// The opcode in a transaction header. It determines the reply format: for example, `create` and
/// `create2` make the same change.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TxnOpCode(pub i32);

#[expect(missing_docs, reason = "names mirror ZooDefs.OpCode")]
impl TxnOpCode {
    pub const CREATE: TxnOpCode = TxnOpCode(1);
    pub const DELETE: TxnOpCode = TxnOpCode(2);
    pub const SET_DATA: TxnOpCode = TxnOpCode(5);
    pub const SET_ACL: TxnOpCode = TxnOpCode(7);
    pub const CHECK: TxnOpCode = TxnOpCode(13);
    pub const MULTI: TxnOpCode = TxnOpCode(14);
    pub const CREATE2: TxnOpCode = TxnOpCode(15);
    pub const RECONFIG: TxnOpCode = TxnOpCode(16);
    pub const CREATE_CONTAINER: TxnOpCode = TxnOpCode(19);
    pub const DELETE_CONTAINER: TxnOpCode = TxnOpCode(20);
    pub const CREATE_TTL: TxnOpCode = TxnOpCode(21);
    pub const ERROR: TxnOpCode = TxnOpCode(-1);
    pub const CREATE_SESSION: TxnOpCode = TxnOpCode(-10);
    pub const CLOSE_SESSION: TxnOpCode = TxnOpCode(-11);
}

/// The effect of a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Creates a session.
    CreateSession {
        /// Session timeout in milliseconds.
        timeout: i32,
    },
    /// Closes a session and deletes its ephemeral nodes.
    CloseSession {
        /// The ephemeral nodes known to the leader. Any others that the session owns are also
        /// deleted.
        paths: Vec<String>,
    },
    /// Creates a node. The header's opcode determines the node type.
    Create {
        /// The node's path, including any sequence suffix.
        path: String,
        /// The node's data.
        data: Option<Bytes>,
        /// The node's ACL, with `auth` expanded.
        acl: Vec<Acl>,
        /// Whether the header's session owns the node.
        ephemeral: bool,
        /// The parent's new cversion. −1 means increment it (ZooKeeper before 3.3).
        parent_cversion: i32,
        /// TTL in milliseconds (createTTL only).
        ttl: Option<i64>,
    },
    /// Deletes a node (delete, deleteContainer).
    Delete {
        /// The node's path.
        path: String,
    },
    /// Sets a node's data (setData, reconfig).
    SetData {
        /// The node's path.
        path: String,
        /// The new data.
        data: Option<Bytes>,
        /// The new data version.
        version: i32,
    },
    /// Sets a node's ACL.
    SetAcl {
        /// The node's path.
        path: String,
        /// The new ACL.
        acl: Vec<Acl>,
        /// The new ACL version.
        version: i32,
    },
    /// A successful version check. Only valid in a multi.
    Check {
        /// The node's path.
        path: String,
        /// The version.
        version: i32,
    },
    /// A rejected request, which changes nothing.
    Error {
        /// The error code. Kept as an integer because a Java leader may send unknown codes.
        code: i32,
    },
    /// Applies several changes atomically.
    Multi(Vec<(TxnOpCode, Change)>),
}

/// A digest of the whole tree.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TreeDigest {
    /// The algorithm version, normally 2.
    pub version: i32,
    /// The digest value.
    pub value: u64,
}

impl TreeDigest {
    /// The supported algorithm: a wrapping sum of CRC-32s.
    pub const VERSION: i32 = 2;
}
