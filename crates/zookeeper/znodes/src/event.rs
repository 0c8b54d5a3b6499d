//! The events of a transaction, for watchers and for the server that holds the sessions'
//! connections.

use crate::Acl;
use alloc::sync::Arc;

/// An event caused by a transaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A node changed. Events for the parent's watchers are derived from this.
    Node {
        /// The node's path.
        path: Arc<str>,
        /// The kind of change.
        kind: NodeEventKind,
        /// The length of the data that was written. Zero for `Deleted`.
        data_length: i32,
        /// The node's ACL, or its last ACL if it was deleted. Watchers without read permission are
        /// not notified.
        acl: Arc<[Acl]>,
        /// The parent's ACL, which controls delivery of the children-changed event. Empty for
        /// `DataChanged`.
        parent_acl: Arc<[Acl]>,
    },
    /// A session ended. Its server disconnects the client.
    SessionClosed(i64),
}

/// How a node changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeEventKind {
    /// The node was created.
    Created,
    /// The node was deleted.
    Deleted,
    /// The node's data was set.
    DataChanged,
}

impl core::fmt::Display for Event {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Event::Node { path, kind: NodeEventKind::Created, .. } => {
                write!(f, "{path} was created")
            }
            Event::Node { path, kind: NodeEventKind::Deleted, .. } => {
                write!(f, "{path} was deleted")
            }
            Event::Node { path, kind: NodeEventKind::DataChanged, .. } => {
                write!(f, "the data of {path} changed")
            }
            Event::SessionClosed(id) => write!(f, "session 0x{id:x} ended"),
        }
    }
}
