//! Rows of Go etcd's backend file, which holds all state except the log and also serves as its
//! snapshot.
//!
//! ```text
//!   alarm            AlarmMember → empty
//!   auth             authEnabled → 0 or 1, authRevision → u64
//!   authRoles        name → authpb.Role
//!   authUsers        name → authpb.User
//!   cluster          clusterVersion → text, downgrade → JSON
//!   key              main u64 │ _ │ sub u64 [│ t: tombstone] → mvccpb.KeyValue         see `keyspace::etcd_row`
//!   lease            id u64 → leasepb.Lease
//!   members          id in hex → JSON                                                  since 3.5
//!   members_removed  id in hex → "removed"
//!   meta             consistent_index → u64: the last applied entry
//!                    finishedCompactRev, scheduledCompactRev → a revision
//!                    term → u64, confState → JSON                                      since 3.5
//!                    storageVersion → text                                             since 3.6
//! ```
//!
//! Integers are big-endian. Source: etcd's `server/storage/schema`.

pub(crate) mod auth;
mod contents;

pub use contents::{BackendStateWithoutKeys, RowError, UnknownRow, key_row};

use crate::buckets::{ConfState, alarm, number};
use crate::json::{self, Member};
use crate::version::recorded_storage_version;
use keyspace::{DowngradeState, LeaseTerms, SnapshotHead};
use serde::{Deserialize, Serialize};

/// Name of the bucket that holds all keys and their history.
pub const KEY_BUCKET: &str = "key";

/// The contents of a bbolt bucket.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EncodedBucket {
    /// The bucket name.
    pub name: &'static str,
    /// Key-value pairs, sorted by key.
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
}

impl EncodedBucket {
    fn new(
        name: &'static str,
        rows: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>,
    ) -> EncodedBucket {
        let mut rows: Vec<_> = rows.into_iter().collect();
        rows.sort_unstable();
        EncodedBucket { name, rows }
    }
}

fn encode_be_u64(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

/// Encodes the buckets that sort before `key`, in order.
pub fn before_keys(head: &SnapshotHead) -> [EncodedBucket; 5] {
    let [auth, roles, users] = auth::buckets(&head.auth);
    let alarms =
        EncodedBucket::new("alarm", head.alarms().map(|raised| (alarm(raised), Vec::new())));
    [alarms, auth, roles, users, cluster_bucket(head.cluster_version.as_deref(), &head.downgrade)]
}

/// The `downgrade` row.
#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "kebab-case", default)]
struct DowngradeRow {
    target_version: String,
    enabled: bool,
}

fn cluster_bucket(version: Option<&str>, downgrade: &DowngradeState) -> EncodedBucket {
    let version = version.map(|version| (b"clusterVersion".to_vec(), version.as_bytes().to_vec()));
    let downgrade = downgrade.target().map(|target| {
        let row = DowngradeRow { target_version: target.to_owned(), enabled: true };
        (b"downgrade".to_vec(), json::to_string(&row).into_bytes())
    });
    EncodedBucket::new("cluster", version.into_iter().chain(downgrade))
}

/// Encodes the buckets that sort after `key`, in order.
///
/// With `resume_compaction`, Go removes the compacted rows when it opens the file.
pub fn after_keys(
    head: &SnapshotHead,
    leases: &[(i64, LeaseTerms)],
    resume_compaction: bool,
) -> [EncodedBucket; 4] {
    let member = |member: &keyspace::Member| {
        (
            format!("{:x}", member.id).into_bytes(),
            json::to_string(&Member::from(member.clone())).into_bytes(),
        )
    };
    let mut meta = vec![
        (
            b"confState".to_vec(),
            json::to_string(&ConfState::from_members(&head.members)).into_bytes(),
        ),
        (b"consistent_index".to_vec(), encode_be_u64(head.applied.index)),
        (b"term".to_vec(), encode_be_u64(head.applied.epoch)),
    ];
    if let Some(version) = recorded_storage_version(head.cluster_version.as_deref()) {
        meta.push((b"storageVersion".to_vec(), version.to_string().into_bytes()));
    }
    if let Ok(compacted @ 1..) = u64::try_from(head.compacted) {
        let revision = [&compacted.to_be_bytes()[..], b"_", &[0; 8]].concat();
        if !resume_compaction {
            meta.push((b"finishedCompactRev".to_vec(), revision.clone()));
        }
        meta.push((b"scheduledCompactRev".to_vec(), revision));
    }
    [
        EncodedBucket::new(
            "lease",
            leases
                .iter()
                .map(|&(id, terms)| (encode_be_u64(id.cast_unsigned()), encode_lease(id, terms))),
        ),
        EncodedBucket::new("members", head.members.iter().map(member)),
        EncodedBucket::new(
            "members_removed",
            head.removed.iter().map(|id| (format!("{id:x}").into_bytes(), b"removed".to_vec())),
        ),
        EncodedBucket::new("meta", meta),
    ]
}

/// Encodes a leasepb.Lease.
fn encode_lease(id: i64, terms: LeaseTerms) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (field, value) in (1..).zip([id, terms.ttl, terms.remaining_ttl]) {
        number(field, value.cast_unsigned(), &mut bytes);
    }
    bytes
}
