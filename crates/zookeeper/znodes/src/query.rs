//! Read requests, and the responses to both reads and writes.

use crate::{Acl, ErrorCode, Id, Stat};
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

/// A read request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Query {
    /// The requesting session.
    pub session: i64,
    /// The client's identities.
    pub ids: Vec<Id>,
    /// The read operation.
    pub op: QueryOp,
}

/// A read operation. It carries no watch: the server that keeps [`crate::Watches`] handles those.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "names mirror ZooDefs.OpCode")]
pub enum QueryOp {
    Exists {
        path: String,
    },
    GetData {
        path: String,
    },
    GetAcl {
        path: String,
    },
    /// getChildren, getChildren2.
    GetChildren {
        path: String,
    },
    GetAllChildrenNumber {
        path: String,
    },
    GetEphemerals {
        prefix: String,
    },
    WhoAmI,
    /// sync: completes once all earlier commits are applied. The path is ignored and may be null.
    Sync {
        path: Option<String>,
    },
    /// multiRead. May contain only `GetData` and `GetChildren`.
    MultiRead(Vec<QueryOp>),
}

/// The response to a write or query, including client-visible errors.
pub type Response = Result<OpResponse, ErrorCode>;

/// The result of a successful operation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "fields mirror the wire format")]
pub enum OpResponse {
    SessionCreated {
        timeout: i32,
    },
    SessionClosed,
    /// create, create2, createContainer, createTTL. The reply to a plain `create` omits the Stat.
    Created {
        path: String,
        stat: Stat,
    },
    Deleted,
    /// setData, setACL, exists.
    Stat(Stat),
    Data {
        data: Option<Bytes>,
        stat: Stat,
    },
    Acl {
        acl: Vec<Acl>,
        stat: Stat,
    },
    Children {
        children: Vec<String>,
        stat: Stat,
    },
    Count(i32),
    Paths(Vec<String>),
    WhoAmI(Vec<ClientInfo>),
    Synced {
        path: Option<String>,
    },
    /// multi, multiRead: one result for each operation.
    Multi(Vec<MultiOpResult>),
}

/// The result of one operation of a multi.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "fields mirror the wire format")]
pub enum MultiOpResult {
    /// The opcode for the result header, and the result: `Created`, `Deleted`, `Stat`, `Data` or
    /// `Children`. A check uses `Deleted`, since neither has a payload.
    Done { kind: i32, response: OpResponse },
    /// The error code, or 0 for operations before the failed one. Kept as an integer because a Java
    /// leader may send unknown codes.
    Failed { code: i32 },
}

/// One entry of a whoAmI reply.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "fields mirror the wire format")]
pub struct ClientInfo {
    pub scheme: String,
    pub user: String,
}
