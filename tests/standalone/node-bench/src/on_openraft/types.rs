//! openraft's type parameters.

use bytes::Bytes;
use openraft::type_config::alias;
use serde::{Deserialize, Serialize};
use std::fmt;

openraft::declare_raft_types!(pub Types: D = Command, R = ());

pub type Entry = alias::EntryOf<Types>;
pub type LogId = alias::LogIdOf<Types>;
pub type Membership = alias::StoredMembershipOf<Types>;
pub type Snapshot = alias::SnapshotOf<Types, Bytes>;
pub type SnapshotMeta = alias::SnapshotMetaOf<Types>;
pub type Vote = alias::VoteOf<Types>;

/// Clones share the bytes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command(pub Bytes);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}
