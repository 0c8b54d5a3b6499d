//! ZooKeeper's tree, sessions, ACLs, watches and quotas, as a state machine without IO.
//!
//! [`Tree`] is what every server of an ensemble keeps alike. On the leader it also turns requests into transactions:
//!
//! ```text
//!   ClientWriteRequest ──▶ prepare.rs ──▶ Txn ──▶ the log ──▶ apply.rs ──▶ Response, Events
//!                           │    ▲                               │    │
//!                           ▼    │                               ▼    └──▶ Watches::fire
//!                tracker.rs   pending.rs                      nodes.rs ◀── read.rs ◀── Query
//!                (sessions)   (what is prepared and not applied)  │
//!                                                                 ▼
//!                                                    snapshot.rs, restore.rs
//! ```
//!
//! It must be indistinguishable from Apache ZooKeeper 3.9's tree: the numbers in a Stat, the order in which a request is found wrong, the
//! digest of the tree. Where a rule acts, its Java class is named.
//!
//! [`Watches`] are not replicated: each server keeps those of its own clients, and feeds them the events of the transactions that it
//! applies.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod acl;
mod acls;
mod apply;
mod authorize;
mod digest;
mod error;
mod event;
mod local;
mod machine;
mod nodes;
mod owner;
mod path;
mod paths;
mod pending;
mod prepare;
mod query;
mod quota;
mod read;
mod reconfig;
mod replace;
mod report;
mod request;
mod restore;
mod settings;
mod share;
mod sizes;
mod slots;
mod snapshot;
mod stat;
mod sweep;
mod text;
mod trace;
mod tracker;
mod tree;
mod txn;
mod verify;
mod watches;

pub use acl::{Acl, Id, Permissions};
pub use error::ErrorCode;
pub use event::{Event, NodeEventKind};
pub use owner::EphemeralOwner;
pub use paths::PathSet;
pub use query::{ClientInfo, MultiOpResult, OpResponse, Query, QueryOp, Response};
pub use quota::{QuotaValues, limited, limits_of, stats_of};
pub use reconfig::{EnsembleState, Reconfig};
pub use replace::ConfigZnodeContent;
pub use request::{ClientWriteRequest, CreateMode, WriteOp};
pub use settings::{AuthSchemes, Settings};
pub use share::PublishableNode;
pub use snapshot::SnapshotCursor;
pub use stat::Stat;
pub use text::text;
pub use tracker::SessionTracker;
pub use tree::Tree;
pub use txn::{Change, Header, TreeDigest, Txn, TxnOpCode};
pub use watches::{AddMode, FiredWatch, SetWatches, WatchEventKind, WatchSummary, WatcherType, Watches};
