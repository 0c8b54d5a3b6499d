//! The operations of ZooKeeper's client protocol.

use super::table::{code, table};
use zookeeper_wire::opcode;

/// Name, opcode and differences from Java.
const OPERATIONS: [(&str, i32, &str); 30] = [
    ("create", opcode::CREATE, ""),
    ("delete", opcode::DELETE, ""),
    ("exists", opcode::EXISTS, ""),
    ("getData", opcode::GET_DATA, ""),
    ("setData", opcode::SET_DATA, ""),
    ("getACL", opcode::GET_ACL, ""),
    ("setACL", opcode::SET_ACL, ""),
    ("getChildren", opcode::GET_CHILDREN, ""),
    (
        "sync",
        opcode::SYNC,
        "linearizable under a Quorate leader, which confirms its leadership with a quorum",
    ),
    ("ping", opcode::PING, ""),
    ("getChildren2", opcode::GET_CHILDREN2, ""),
    ("check", opcode::CHECK, "part of a multi"),
    ("multi", opcode::MULTI, ""),
    ("create2", opcode::CREATE2, ""),
    (
        "reconfig",
        opcode::RECONFIG,
        "requires `reconfigEnabled=true` on every server; returns RECONFIGDISABLED otherwise and \
         in standalone mode",
    ),
    ("checkWatches", opcode::CHECK_WATCHES, ""),
    ("removeWatches", opcode::REMOVE_WATCHES, ""),
    ("createContainer", opcode::CREATE_CONTAINER, ""),
    (
        "deleteContainer",
        opcode::DELETE_CONTAINER,
        "returns UNIMPLEMENTED to clients: only the leader deletes containers. Java allows it \
         without a permission check",
    ),
    ("createTTL", opcode::CREATE_TTL, "requires `extendedTypesEnabled=true`, as in Java"),
    ("multiRead", opcode::MULTI_READ, ""),
    (
        "auth",
        opcode::AUTH,
        "schemes `digest`, `ip` and, if configured, `ensemble`; returns AUTHFAILED for other \
         schemes, and above 4,096 identities or 512 KiB of identities per connection",
    ),
    ("setWatches", opcode::SET_WATCHES, ""),
    (
        "sasl",
        opcode::SASL,
        "Kerberos and DIGEST-MD5; see [SASL \
         authentication](../zookeeper/security.md#sasl-authentication)",
    ),
    ("getEphemerals", opcode::GET_EPHEMERALS, ""),
    ("getAllChildrenNumber", opcode::GET_ALL_CHILDREN_NUMBER, ""),
    ("setWatches2", opcode::SET_WATCHES2, ""),
    ("addWatch", opcode::ADD_WATCH, ""),
    ("whoAmI", opcode::WHO_AM_I, ""),
    ("closeSession", opcode::CLOSE_SESSION, ""),
];

pub(super) fn page() -> String {
    let rows =
        OPERATIONS.map(|(name, number, notes)| [code(name), number.to_string(), notes.to_owned()]);
    format!(
        "# ZooKeeper operations\n\nAll operations are supported, with the replies and errors of \
         ZooKeeper 3.10.0. See the [size limits](../../COMPATIBILITY.md#requests-and-replies).\n\n{}",
        table(["operation", "opcode", "notes"], rows)
    )
}
