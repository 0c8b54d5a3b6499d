//! ZooKeeper's tree, sessions, ACLs, watches and quotas, as a state machine without I/O.
//!
//! [`Tree`] is the state replicated on every server of an ensemble. On the leader it also turns
//! requests into transactions:
//!
//! ```text
//!   ClientWriteRequest ──▶ prepare.rs ──▶ Txn ──▶ the log ──▶ apply.rs ──▶ Response, Events
//!                           │    ▲                               │    │
//!                           ▼    │                               ▼    └──▶ Watches::fire
//!                tracker.rs   pending.rs                      nodes.rs ◀── read.rs ◀── Query
//!                (sessions)   (prepared but unapplied changes)    │
//!                                                                 ▼
//!                                                    snapshot.rs, restore.rs
//! ```
//!
//! The tree must be indistinguishable from Apache ZooKeeper 3.10's, including Stat fields, the
//! order of validation errors, and the tree digest. Each rule cites the corresponding Java class.
//!
//! [`Watches`] are not replicated. Each server tracks its own clients' watches, and fires them with
//! the events of the transactions that it applies.
//!
//! The crate is `no_std`, but its checksum library uses `std` to detect CPU features.
//!
//! # Differences from Java
//!
//! COMPATIBILITY.md has those that affect a migration. These are the others:
//!
//! | | Java 3.9.3 | Quorate |
//! |---|---|---|
//! | A TTL node is modified, or a container is recreated, between the expiry scan and the deletion | Deleted | Kept |
//! | With `emulate353TTLNodes`, a TTL from 3.5.3 exceeds 34 years | Keeps its low 40 bits, so the node expires early | Expires after 34 years |
//! | A TTL flag without `createTTL` in a `multi` | MARSHALLINGERROR | BADARGUMENTS for that operation |
//! | Warnings for exceeded quotas | Only with `enforceQuota=true` | Always |
//! | Characters above U+FFFF in ACLs | Written as a surrogate pair, and read back as two U+FFFD | Preserved |
//! | IPv6 addresses in ACLs | Rejected (accepted since 3.9.4) | Accepted |
//! | `reconfig` with whitespace, a control character, a bracket or a backslash in a host | Not checked | BADARGUMENTS |
//! | A version is incremented from -2 | -1, which matches any version (fixed in 3.10) | 0 |

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod access;
mod acl;
mod acls;
mod apply;
mod authorize;
mod digest;
mod epoch_floor;
mod error;
mod event;
mod local;
mod machine;
mod moves;
mod nodes;
mod owner;
mod path;
mod paths;
mod pending;
mod prepare;
mod query;
mod quota;
mod quota_check;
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
mod space;
mod stat;
mod sweep;
mod text;
mod trace;
mod tracker;
mod tree;
mod txn;
mod verify;
mod watches;

pub use access::{Access, SHORT_ACL_ENTRIES_MAX};
pub use acl::{Acl, Id, Permissions};
pub use epoch_floor::{CLOCK_EPOCH_MAX, epoch_floor};
pub use error::ErrorCode;
pub use event::{Event, NodeEventKind};
pub use owner::EphemeralOwner;
pub use paths::PathSet;
pub use query::{ClientInfo, MultiOpResult, OpResponse, Query, QueryOp, Response};
pub use quota::{QuotaValues, limits_of, limits_target, stats_of};
pub use quota_check::{QuotaLimit, QuotaResource, QuotaViolation, QuotaViolations};
pub use read::ReadableNode;
pub use reconfig::{EnsembleState, Reconfig};
pub use replace::ConfigZnodeContent;
pub use request::{ClientWriteRequest, CreateMode, WriteOp};
pub use settings::{AuthSchemes, Charset, MultiReadLimits, Settings};
pub use share::PublishableNode;
pub use snapshot::SnapshotCursor;
pub use space::SpaceCursor;
pub use stat::Stat;
pub use text::text;
pub use tracker::SessionTracker;
pub use tree::Tree;
pub use txn::{Change, Header, TreeDigest, Txn, TxnOpCode};
pub use watches::{
    AddMode, FiredWatch, Notification, SetWatches, Triggered, WatchEventKind, WatchSummary,
    WatcherGroup, WatcherType, Watches,
};
