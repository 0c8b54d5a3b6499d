//! Parses the rows of Go etcd's backend file.
//!
//! A row is rejected unless it is recognized or known to be irrelevant, because skipping it could
//! drop data that a user relies on.

use super::{DowngradeRow, KEY_BUCKET, auth};
use crate::buckets::ConfState;
use crate::json::Member;
use crate::pb::etcdserverpb::AlarmMember;
use crate::pb::mvccpb::KeyValue;
use crate::version::Version;
use bytes::Bytes;
use consensus::{Position, SmallMap, SmallSet};
use keyspace::{
    Alarm, AlarmKind, AuthStore, DowngradeState, KeyChange, LeaseTerms, Revision, SnapshotHead,
};
use prost::Message;
use std::collections::BTreeMap;

/// An unrecognized or invalid row.
#[derive(Debug, thiserror::Error)]
#[error("cannot parse row {} in bucket {bucket}: {reason}", .key.escape_ascii())]
pub struct UnknownRow {
    /// The bucket's name.
    pub bucket: String,
    /// The row's key.
    pub key: Vec<u8>,
    /// The reason for rejecting the row.
    pub reason: RowError,
}

/// Why a row is rejected.
#[derive(Debug, thiserror::Error)]
pub enum RowError {
    #[error("no such bucket in etcd 3.4 to 3.7")]
    UnknownBucket,
    #[error("unknown key")]
    UnknownKey,
    #[error("unknown alarm type {0}")]
    UnknownAlarm(i32),
    #[error("storage version {} is newer than this release supports", .0.escape_ascii())]
    NewerStorageVersion(Vec<u8>),
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    #[error("{0}")]
    Json(serde_json::Error),
    #[error("empty key")]
    EmptyKey,
    #[error("key does not match lease {0:x}")]
    LeaseMismatch(i64),
    #[error("key does not match member {0:x}")]
    MemberMismatch(u64),
    #[error("key does not match name {:?}", .0.escape_ascii().to_string())]
    NameMismatch(Vec<u8>),
    #[error("mod_revision {0} does not match the row's revision")]
    RevisionMismatch(i64),
    #[error("invalid target version {0:?}")]
    InvalidTargetVersion(String),
    #[error("invalid revision {}", .0.escape_ascii())]
    InvalidRevision(Vec<u8>),
    #[error("invalid 8-byte integer {}", .0.escape_ascii())]
    InvalidInteger(Vec<u8>),
    #[error("invalid member id")]
    InvalidMemberId,
    #[error("invalid UTF-8 in {}", .0.escape_ascii())]
    InvalidUtf8(Vec<u8>),
}

/// The contents of a backend file, except for the `key` bucket.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BackendStateWithoutKeys {
    /// The last applied entry. Its term is 0 before etcd 3.5, which did not store it.
    pub applied: Position,
    /// The compact revision, or below 1 if never compacted. Compacted rows may still be present.
    pub compacted: i64,
    /// Leases by id.
    pub leases: BTreeMap<i64, LeaseTerms>,
    /// Members by id. Empty before etcd 3.5, which stored them elsewhere.
    pub members: SmallMap<u64, keyspace::Member>,
    /// Ids of removed members.
    pub removed: SmallSet<u64>,
    /// The negotiated cluster version.
    pub cluster_version: Option<String>,
    /// The version of the file's schema, since etcd 3.6.
    pub storage_version: Option<String>,
    /// Users and roles.
    pub auth: AuthStore,
    /// The state of a cluster downgrade.
    pub downgrade: DowngradeState,
    conf_state: Option<ConfState>,
    /// The active alarms.
    pub alarms: SmallSet<Alarm>,
}

impl BackendStateWithoutKeys {
    /// Loads a row of any bucket other than `key`.
    pub fn load_row(&mut self, bucket: &str, key: &[u8], value: &[u8]) -> Result<(), UnknownRow> {
        let result = match bucket {
            "alarm" => self.alarm(key),
            "auth" | "authRoles" | "authUsers" => {
                auth::load_row(&mut self.auth, bucket, key, value)
            }
            "cluster" => self.cluster(key, value),
            "lease" => self.lease(key, value),
            "members" => self.member(key, value),
            "members_removed" => id(key).map(|id| {
                self.removed.insert(id);
            }),
            "meta" => self.meta(key, value),
            _ => Err(RowError::UnknownBucket),
        };
        result.map_err(|reason| UnknownRow { bucket: bucket.to_owned(), key: key.to_vec(), reason })
    }

    /// Builds the equivalent Quorate snapshot head. `last_revision` is the revision of the last row
    /// in the `key` bucket.
    pub fn head(&self, last_revision: i64) -> SnapshotHead {
        let compacted = if self.compacted > 0 { self.compacted } else { -1 };
        // Compaction may have removed the most recent rows (etcd: store.restore).
        let revision = last_revision.max(compacted).max(1);
        let mut head = SnapshotHead::new(self.applied, revision, compacted, self.alarms.clone());
        head.members = self.members.values().cloned().collect();
        head.removed = self.removed.clone();
        head.cluster_version = self.cluster_version.clone();
        head.auth = self.auth.clone();
        head.downgrade = self.downgrade.clone();
        head
    }

    /// Whether `members` is valid without a v2 store: the schema is that of 3.6 or later, and the
    /// Raft configuration agrees.
    pub fn has_authoritative_members(&self) -> bool {
        let members: Vec<_> = self.members.values().cloned().collect();
        self.storage_version.is_some() && self.conf_state == Some(ConfState::from_members(&members))
    }

    fn alarm(&mut self, key: &[u8]) -> Result<(), RowError> {
        let AlarmMember { member_id: member, alarm } = AlarmMember::decode(key)?;
        let alarm = match alarm {
            // etcd also stores alarms of type NONE, which have no effect.
            0 => return Ok(()),
            1 => AlarmKind::NoSpace,
            2 => AlarmKind::Corrupt,
            other => return Err(RowError::UnknownAlarm(other)),
        };
        self.alarms.insert(Alarm { alarm, member });
        Ok(())
    }

    fn cluster(&mut self, key: &[u8], value: &[u8]) -> Result<(), RowError> {
        match key {
            b"clusterVersion" => self.cluster_version = Some(decode_utf8(value)?),
            b"downgrade" => {
                let DowngradeRow { target_version, enabled } =
                    serde_json::from_slice(value).map_err(RowError::Json)?;
                if enabled && Version::parse(&target_version).is_none() {
                    return Err(RowError::InvalidTargetVersion(target_version));
                }
                self.downgrade = DowngradeState { enabled, version: target_version };
            }
            _ => return Err(RowError::UnknownKey),
        }
        Ok(())
    }

    fn lease(&mut self, key: &[u8], value: &[u8]) -> Result<(), RowError> {
        let lease = Lease::decode(value)?;
        if key != lease.id.to_be_bytes() {
            return Err(RowError::LeaseMismatch(lease.id));
        }
        self.leases
            .insert(lease.id, LeaseTerms { ttl: lease.ttl, remaining_ttl: lease.remaining_ttl });
        Ok(())
    }

    fn member(&mut self, key: &[u8], value: &[u8]) -> Result<(), RowError> {
        let member: Member = serde_json::from_slice(value).map_err(RowError::Json)?;
        if id(key)? != member.id {
            return Err(RowError::MemberMismatch(member.id));
        }
        let Member { id, peer_urls, is_learner, name, client_urls } = member;
        self.members.insert(
            id,
            keyspace::Member { id, name, peer_urls, client_urls, is_learner, becomes_voter: false },
        );
        Ok(())
    }

    fn meta(&mut self, key: &[u8], value: &[u8]) -> Result<(), RowError> {
        match key {
            b"consistent_index" => self.applied.index = decode_be_u64(value)?,
            b"term" => self.applied.epoch = decode_be_u64(value)?,
            // A scheduled compaction is in effect even if it has not finished.
            b"finishedCompactRev" | b"scheduledCompactRev" => {
                self.compacted = self.compacted.max(revision(value)?.main)
            }
            // Only confirms the `members` bucket.
            b"confState" => self.conf_state = serde_json::from_slice(value).ok(),
            b"storageVersion"
                if ["3.6.", "3.7."].iter().any(|known| value.starts_with(known.as_bytes())) =>
            {
                self.storage_version = Some(value.escape_ascii().to_string());
            }
            b"storageVersion" => {
                return Err(RowError::NewerStorageVersion(value.to_vec()));
            }
            _ => return Err(RowError::UnknownKey),
        }
        Ok(())
    }
}

/// leasepb.Lease.
#[derive(Clone, Copy, PartialEq, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
    #[prost(int64, tag = "3")]
    remaining_ttl: i64,
}

/// Decodes a row of the `key` bucket. The change is `None` for the empty row that a restore writes
/// to bump the revision (etcdutl: unsafeBumpBucketsRevision). Such a row is included in checksums.
pub fn key_row(key: &[u8], value: Bytes) -> Result<(Revision, Option<KeyChange>), UnknownRow> {
    change(key, value).map_err(|reason| UnknownRow {
        bucket: KEY_BUCKET.to_owned(),
        key: key.to_vec(),
        reason,
    })
}

fn change(key: &[u8], value: Bytes) -> Result<(Revision, Option<KeyChange>), RowError> {
    let (at, deleted) = match key {
        [at @ .., b't'] if key.len() == 18 => (revision(at)?, true),
        _ => (revision(key)?, false),
    };
    let KeyValue { key, create_revision, mod_revision, version, value, lease } =
        KeyValue::decode(value)?;
    if key.is_empty() {
        let is_revision_bump = !deleted && version == 0;
        return if is_revision_bump { Ok((at, None)) } else { Err(RowError::EmptyKey) };
    }
    if deleted {
        return Ok((at, Some(KeyChange::Delete { key })));
    }
    if mod_revision != at.main {
        return Err(RowError::RevisionMismatch(mod_revision));
    }
    Ok((
        at,
        Some(KeyChange::Put(keyspace::KeyValue {
            key,
            create_revision,
            mod_revision,
            version,
            value,
            lease,
        })),
    ))
}

/// Parses `main │ _ │ sub`.
fn revision(bytes: &[u8]) -> Result<Revision, RowError> {
    let numbers = bytes.split_at_checked(8).and_then(|(main, rest)| {
        let sub = rest.strip_prefix(b"_")?;
        let number = |bytes: &[u8]| {
            Some(i64::from_be_bytes(bytes.try_into().ok()?)).filter(|&number| number >= 0)
        };
        Some(Revision::new(number(main)?, number(sub)?))
    });
    numbers.ok_or_else(|| RowError::InvalidRevision(bytes.to_vec()))
}

pub(super) fn decode_be_u64(bytes: &[u8]) -> Result<u64, RowError> {
    bytes.try_into().map(u64::from_be_bytes).map_err(|_| RowError::InvalidInteger(bytes.to_vec()))
}

fn id(hex: &[u8]) -> Result<u64, RowError> {
    u64::from_str_radix(&decode_utf8(hex)?, 16).map_err(|_| RowError::InvalidMemberId)
}

fn decode_utf8(bytes: &[u8]) -> Result<String, RowError> {
    String::from_utf8(bytes.to_vec()).map_err(|_| RowError::InvalidUtf8(bytes.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::super::{EncodedBucket, after_keys, before_keys};
    use super::*;
    use keyspace::{PasswordHash, Permission, PermissionKind, Role, User};

    fn contents() -> BackendStateWithoutKeys {
        let member = |id| keyspace::Member {
            id,
            name: format!("m{id}"),
            is_learner: id == 3,
            ..keyspace::Member::default()
        };
        let password = PasswordHash(Bytes::from_static(b"$2a$10$..."));
        let alice = User {
            password,
            roles: ["reader".into(), "root".into()].into(),
            no_password: Some(false),
        };
        let key = Permission {
            kind: PermissionKind::ReadWrite,
            key: "a".into(),
            range_end: Bytes::new(),
        };
        let range =
            Permission { kind: PermissionKind::Read, key: "b".into(), range_end: "\0".into() };
        BackendStateWithoutKeys {
            applied: Position::new(4, 99),
            compacted: 17,
            leases: [(7, 600), (-1, 5)]
                .map(|(id, ttl)| (id, LeaseTerms { ttl, remaining_ttl: ttl / 100 }))
                .into(),
            members: [1, 0xba19_5f80_73e9_23ac, 3].map(|id| (id, member(id))).into(),
            removed: SmallSet::from([2, 20]),
            cluster_version: Some("3.6.0".to_owned()),
            storage_version: Some("3.6.0".to_owned()),
            downgrade: DowngradeState { enabled: true, version: "3.6.0".to_owned() },
            alarms: SmallSet::from([Alarm { alarm: AlarmKind::NoSpace, member: 1 }]),
            auth: AuthStore {
                enabled: Some(true),
                revision: 300,
                users: [("alice".into(), alice), ("root".into(), User::default())].into(),
                roles: [
                    ("reader".into(), Role::new([key, range].into())),
                    ("root".into(), Role::default()),
                ]
                .into(),
            },
            ..BackendStateWithoutKeys::default()
        }
    }

    #[test]
    fn encoded_buckets_round_trip() {
        let written = contents();
        let head = written.head(20);
        assert_eq!((head.revision, written.head(3).revision), (20, 17));
        let leases: Vec<_> = written.leases.clone().into_iter().collect();
        let mut read = BackendStateWithoutKeys::default();
        for EncodedBucket { name, rows } in
            before_keys(&head).into_iter().chain(after_keys(&head, &leases, false))
        {
            assert!(rows.is_sorted());
            rows.iter().for_each(|(key, value)| read.load_row(name, key, value).unwrap());
        }
        assert!(read.has_authoritative_members());
        assert_eq!(BackendStateWithoutKeys { conf_state: None, ..read }, written);
    }

    #[test]
    fn errors_identify_invalid_row() {
        let load_error = |bucket, key: &[u8], value: &[u8]| {
            BackendStateWithoutKeys::default().load_row(bucket, key, value).unwrap_err().to_string()
        };
        assert_eq!(
            load_error("quotas", b"a", b""),
            "cannot parse row a in bucket quotas: no such bucket in etcd 3.4 to 3.7"
        );
        assert_eq!(
            load_error("meta", b"term", b"\x01"),
            r"cannot parse row term in bucket meta: invalid 8-byte integer \x01"
        );
        assert!(load_error("meta", b"storageVersion", b"4.0.0").contains("4.0.0 is newer"));
        assert!(
            load_error("cluster", b"downgrade", br#"{"enabled":true}"#)
                .contains("invalid target version")
        );
        assert!(
            load_error("members", b"2", br#"{"id":3}"#).contains("key does not match member 3")
        );
        assert!(
            load_error("authUsers", b"alice", b"\x0a\x03bob")
                .contains("key does not match name \"bob\"")
        );
    }

    #[test]
    fn key_rows_round_trip() {
        let at = Revision::new(300, 1);
        let key = Bytes::from_static(b"k");
        let value = Bytes::from_static(b"v");
        let put = keyspace::KeyValue {
            key: key.clone(),
            value,
            create_revision: 2,
            mod_revision: 300,
            version: 2,
            lease: -1,
        };
        for change in [KeyChange::Put(put), KeyChange::Delete { key }] {
            let mut row = Vec::new();
            let length = keyspace::etcd_row(at, &change, &mut row);
            let value = Bytes::from(row.split_off(length));
            assert_eq!(key_row(&row, value.clone()).unwrap(), (at, Some(change)));
            row[8] = b'-';
            assert!(key_row(&row, value).is_err());
        }
        let revision_bump = [&7i64.to_be_bytes()[..], b"_", &[0; 8]].concat();
        assert_eq!(key_row(&revision_bump, Bytes::new()).unwrap(), (Revision::new(7, 0), None));
    }
}
