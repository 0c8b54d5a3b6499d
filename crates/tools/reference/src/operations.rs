//! The operations of ZooKeeper's client protocol.

use super::table::{code, table};
use zookeeper_wire::opcode;

/// Name, number, and what differs from Java.
const OPERATIONS: [(&str, i32, &str); 30] = [
    ("create", opcode::CREATE, ""),
    ("delete", opcode::DELETE, ""),
    ("exists", opcode::EXISTS, ""),
    ("getData", opcode::GET_DATA, ""),
    ("setData", opcode::SET_DATA, ""),
    ("getACL", opcode::GET_ACL, ""),
    ("setACL", opcode::SET_ACL, ""),
    ("getChildren", opcode::GET_CHILDREN, ""),
    ("sync", opcode::SYNC, "linearizable under a Quorate leader, which confirms its leadership with a quorum"),
    ("ping", opcode::PING, ""),
    ("getChildren2", opcode::GET_CHILDREN2, ""),
    ("check", opcode::CHECK, "part of a multi"),
    ("multi", opcode::MULTI, ""),
    ("create2", opcode::CREATE2, ""),
    (
        "reconfig",
        opcode::RECONFIG,
        "needs `reconfigEnabled=true` on every server; RECONFIGDISABLED without it, and from a server that stands alone",
    ),
    ("checkWatches", opcode::CHECK_WATCHES, ""),
    ("removeWatches", opcode::REMOVE_WATCHES, ""),
    ("createContainer", opcode::CREATE_CONTAINER, ""),
    (
        "deleteContainer",
        opcode::DELETE_CONTAINER,
        "UNIMPLEMENTED to clients: only the leader deletes containers. Java allows it without asking for permission",
    ),
    ("createTTL", opcode::CREATE_TTL, "needs `extendedTypesEnabled=true`, as in Java"),
    ("multiRead", opcode::MULTI_READ, ""),
    (
        "auth",
        opcode::AUTH,
        "schemes `digest` (SHA1) and `ip`; AUTHFAILED for others, and beyond 64 names or 16 KiB of names for one connection",
    ),
    ("setWatches", opcode::SET_WATCHES, ""),
    ("sasl", opcode::SASL, "**not built**: an answer without a token, as from a Java server without a login configuration"),
    ("getEphemerals", opcode::GET_EPHEMERALS, ""),
    ("getAllChildrenNumber", opcode::GET_ALL_CHILDREN_NUMBER, ""),
    ("setWatches2", opcode::SET_WATCHES2, ""),
    ("addWatch", opcode::ADD_WATCH, ""),
    ("whoAmI", opcode::WHO_AM_I, ""),
    ("closeSession", opcode::CLOSE_SESSION, ""),
];

pub(super) fn page() -> String {
    let rows = OPERATIONS.map(|(name, number, remark)| {
        let remark = if remark.is_empty() { "as in Java" } else { remark };
        [code(name), number.to_string(), remark.to_owned()]
    });
    format!(
        "# ZooKeeper's operations\n\n\
         Answers and errors are those of ZooKeeper 3.9.3. [Limits on size](../../COMPATIBILITY.md#requests-and-replies)\n\n{}",
        table(["operation", "number", "here"], rows)
    )
}
