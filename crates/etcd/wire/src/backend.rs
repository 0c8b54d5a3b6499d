//! The rows of a Go member's database file, which holds everything except its log. The same file is its snapshot.
//!
//! ```text
//!   alarm            AlarmMember → nothing
//!   auth             authEnabled → 0 or 1, authRevision → u64
//!   authRoles        name → authpb.Role
//!   authUsers        name → authpb.User
//!   cluster          clusterVersion → text
//!   key              main u64 │ _ │ sub u64 [│ t: deleted] → mvccpb.KeyValue           by `keyspace::etcd_row`
//!   lease            id u64 → leasepb.Lease
//!   members          id in hex → JSON                                                  since 3.5
//!   members_removed  id in hex → "removed"
//!   meta             consistent_index → u64: the last entry whose effect is here
//!                    finishedCompactRev, scheduledCompactRev → a revision
//!                    term → u64, confState → JSON                                      since 3.5
//! ```
//!
//! Numbers are big-endian. Source: `server/storage/schema` of etcd.

pub(crate) mod auth;
mod contents;

pub use contents::{BackendStateWithoutKeys, UnknownRow, key_row};

use crate::buckets::{ConfState, alarm, number};
use crate::json::{self, Member};
use keyspace::{LeaseTerms, SnapshotHead};

/// The bucket of all keys and their history.
pub const KEYS: &str = "key";

/// A bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncodedBucket {
    /// Its name.
    pub name: &'static str,
    /// Keys and values, in order.
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
}

impl EncodedBucket {
    fn new(name: &'static str, rows: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> EncodedBucket {
        let mut rows: Vec<_> = rows.into_iter().collect();
        rows.sort_unstable();
        EncodedBucket { name, rows }
    }
}

fn big(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

/// The buckets before the keys, in order.
pub fn before_keys(head: &SnapshotHead) -> [EncodedBucket; 5] {
    let version = head.cluster_version.iter().map(|version| (b"clusterVersion".to_vec(), version.clone().into_bytes()));
    let [auth, roles, users] = auth::buckets(&head.auth);
    let alarms = EncodedBucket::new("alarm", head.alarms().map(|raised| (alarm(raised), Vec::new())));
    [alarms, auth, roles, users, EncodedBucket::new("cluster", version)]
}

/// The buckets behind them, in order.
pub fn behind_keys(head: &SnapshotHead, leases: &[(i64, LeaseTerms)]) -> [EncodedBucket; 4] {
    let member = |member: &keyspace::Member| {
        (format!("{:x}", member.id).into_bytes(), json::to_string(&Member::from(member.clone())).into_bytes())
    };
    let mut meta = vec![
        (b"confState".to_vec(), json::to_string(&ConfState::of(&head.members)).into_bytes()),
        (b"consistent_index".to_vec(), big(head.applied.index)),
        (b"term".to_vec(), big(head.applied.epoch)),
    ];
    if let Ok(compacted @ 1..) = u64::try_from(head.compacted) {
        // What a compaction has left to remove may still be there, as in a Go member's file after a crash, and means as little.
        let revision = [&compacted.to_be_bytes()[..], b"_", &[0; 8]].concat();
        meta.extend([&b"finishedCompactRev"[..], b"scheduledCompactRev"].map(|key| (key.to_vec(), revision.clone())));
    }
    [
        EncodedBucket::new("lease", leases.iter().map(|&(id, terms)| (big(id.cast_unsigned()), lease(id, terms)))),
        EncodedBucket::new("members", head.members.iter().map(member)),
        EncodedBucket::new(
            "members_removed",
            head.removed.iter().map(|id| (format!("{id:x}").into_bytes(), b"removed".to_vec())),
        ),
        EncodedBucket::new("meta", meta),
    ]
}

/// leasepb.Lease.
fn lease(id: i64, terms: LeaseTerms) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (field, value) in (1..).zip([id, terms.ttl, terms.remaining_ttl]) {
        number(field, value.cast_unsigned(), &mut bytes);
    }
    bytes
}
