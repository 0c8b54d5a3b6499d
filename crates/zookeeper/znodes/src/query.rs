//! Read requests, and the responses to both reads and writes.

use crate::{Acl, ErrorCode, Id, Stat};
use alloc::string::String;
use alloc::vec::Vec;
use bytes::Bytes;

/// A read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Query {
    /// The session that asks.
    pub session: i64,
    /// As whom the client is known.
    pub ids: Vec<Id>,
    /// What it wants to know.
    pub op: QueryOp,
}

/// A read operation. It carries no watch: the server that keeps [`crate::Watches`] handles those.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the names are ZooKeeper's own (ZooDefs.OpCode)")]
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
    /// sync: answered when everything committed before it is applied. The path means nothing, and may be null.
    Sync {
        path: Option<String>,
    },
    /// multiRead: of `GetData` and `GetChildren` only.
    MultiRead(Vec<QueryOp>),
}

/// The answer to a request or a query: an error that clients see is an answer, too.
pub type Response = Result<OpResponse, ErrorCode>;

/// The result of a successful operation.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the fields are the wire's own")]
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
    Who(Vec<ClientInfo>),
    Synced {
        path: Option<String>,
    },
    /// multi, multiRead: one result for each operation.
    Multi(Vec<MultiOpResult>),
}

/// The result of one operation of a multi.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the fields are the wire's own")]
pub enum MultiOpResult {
    /// The operation's number in the result's header, and its result (`Created`, `Deleted`, `Stat`, `Data`, `Children`; check: `Deleted`,
    /// which says nothing, either).
    Done { kind: i32, answer: OpResponse },
    /// Its code: 0 for those before the one that failed. A number, since a Java leader may know more of them.
    Failed { code: i32 },
}

/// One entry of a whoAmI reply.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "the fields are the wire's own")]
pub struct ClientInfo {
    pub scheme: String,
    pub user: String,
}
