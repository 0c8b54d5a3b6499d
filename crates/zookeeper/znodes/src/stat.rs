//! A node's metadata.

/// A node's metadata, as clients see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stat {
    /// The zxid that created the node.
    pub czxid: i64,
    /// The zxid that last modified the data.
    pub mzxid: i64,
    /// Creation time on the leader's clock, in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// Time of the last data change, in the same form as `ctime`.
    pub mtime: i64,
    /// Number of changes to the data.
    pub version: i32,
    /// Number of changes to the children. The stored value counts only creations; clients see twice
    /// that, minus the current number of children (Java: `DataNode.copyStat`).
    pub cversion: i32,
    /// Number of changes to the ACL.
    pub aversion: i32,
    /// 0 for a persistent node. Otherwise the owning session, or a container or TTL marker.
    pub ephemeral_owner: i64,
    /// Bytes of data.
    pub data_length: i32,
    /// Number of children.
    pub num_children: i32,
    /// The zxid that last created or deleted a child.
    pub pzxid: i64,
}
