//! The non-key contents of Go etcd's backend file that the Hash RPC covers. These are the bbolt
//! buckets sorted by name, each as its name followed by the key and value of every row.
//!
//! ```text
//!   alarm auth authRoles authUsers cluster   │ key │   lease members members_removed meta
//!   before_keys                              │     │   after_keys
//! ```
//!
//! At cluster version 3.5, the result matches etcd's only while the cluster has its initial
//! members. etcd 3.5.1 to 3.5.19 keep the first record written for a member, and for an added
//! member that record lacks attributes that become known later.

use crate::backend::{EncodedBucket, auth};
use crate::json::{self, Member};
use crate::version::recorded_storage_version;
use keyspace::{Alarm, AlarmKind, AuthStore, MembersResult};
use serde::{Deserialize, Serialize};

/// Encodes a `members` row. Before 3.6, it omits the client URLs, which are published later.
fn member_row(member: &keyspace::Member, cluster_version: Option<&str>) -> Vec<u8> {
    let mut row = Member::from(member.clone());
    if recorded_storage_version(cluster_version).is_none() {
        row.client_urls.clear();
    }
    json::to_string(&row).into_bytes()
}

/// raftpb.ConfState, as Go's json.Marshal writes it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ConfState {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    voters: Vec<u64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    learners: Vec<u64>,
    auto_leave: bool,
}

impl ConfState {
    pub(crate) fn from_members(members: &[keyspace::Member]) -> ConfState {
        let ids = |learner: bool| {
            members
                .iter()
                .filter(|member| member.is_learner == learner)
                .map(|member| member.id)
                .collect()
        };
        ConfState { voters: ids(false), learners: ids(true), auto_leave: false }
    }
}

/// Returns the hash input for the buckets that sort before `key`.
pub fn before_keys(
    alarms: &[Alarm],
    auth_store: &AuthStore,
    cluster_version: Option<&str>,
) -> Vec<u8> {
    let mut bytes = b"alarm".to_vec();
    let mut rows: Vec<Vec<u8>> = alarms.iter().map(alarm).collect();
    rows.sort_unstable();
    bytes.extend(rows.concat());
    for EncodedBucket { name, rows } in auth::buckets(auth_store) {
        bytes.extend(name.as_bytes());
        rows.into_iter().for_each(|(key, value)| bytes.extend([key, value].concat()));
    }
    bytes.extend(b"cluster");
    if let Some(version) = cluster_version {
        bytes.extend(b"clusterVersion");
        bytes.extend(version.as_bytes());
    }
    bytes
}

/// Returns the hash input for the buckets that sort after `key`. `leases` yields (id, granted TTL
/// in seconds) in id order. `compacted` is the compact revision, negative before the first
/// compaction.
pub fn after_keys(
    leases: impl Iterator<Item = (i64, i64)>,
    members: &MembersResult,
    compacted: i64,
    cluster_version: Option<&str>,
) -> Vec<u8> {
    let mut bytes = b"lease".to_vec();
    for (id, ttl) in leases {
        bytes.extend(id.to_be_bytes());
        number(1, id as u64, &mut bytes);
        number(2, ttl as u64, &mut bytes);
    }
    let mut rows: Vec<(String, Vec<u8>)> = members
        .members
        .iter()
        .map(|member| (format!("{:x}", member.id), member_row(member, cluster_version)))
        .collect();
    rows.sort_unstable();
    bytes.extend(b"members");
    for (id, member) in rows {
        bytes.extend(id.into_bytes());
        bytes.extend(member);
    }
    let mut removed: Vec<String> = members.removed.iter().map(|id| format!("{id:x}")).collect();
    removed.sort_unstable();
    bytes.extend(b"members_removed");
    for id in removed {
        bytes.extend(id.into_bytes());
        bytes.extend(b"removed");
    }
    let state = ConfState::from_members(&members.members);
    bytes.extend(b"metaconfState");
    bytes.extend(json::to_string(&state).into_bytes());
    if compacted >= 0 {
        for key in ["finishedCompactRev", "scheduledCompactRev"] {
            bytes.extend(key.as_bytes());
            bytes.extend(compacted.to_be_bytes());
            bytes.push(b'_');
            bytes.extend([0; 8]);
        }
    }
    bytes
}

/// Encodes an AlarmMember as a row key. The row's value is empty.
pub(crate) fn alarm(raised: &Alarm) -> Vec<u8> {
    let mut bytes = Vec::new();
    number(1, raised.member, &mut bytes);
    let kind = match raised.alarm {
        AlarmKind::None => 0,
        AlarmKind::NoSpace => 1,
        AlarmKind::Corrupt => 2,
    };
    number(2, kind, &mut bytes);
    bytes
}

/// Encodes a protobuf varint field, omitting zero.
pub(crate) fn number(field: u32, number: u64, bytes: &mut Vec<u8>) {
    if number != 0 {
        prost::encoding::uint64::encode(field, &number, bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected bytes come from a Go member's file.
    #[test]
    fn initial_buckets_match_go() {
        let alarm = Alarm { alarm: AlarmKind::NoSpace, member: 1 };
        let before = b"alarm\x08\x01\x10\x01authauthRevision\0\0\0\0\0\0\0\x01authRolesauthUsersclusterclusterVersion3.5.0";
        assert_eq!(before_keys(&[alarm], &AuthStore::default(), Some("3.5.0")), before);
        let member = keyspace::Member {
            id: 0xba19_5f80_73e9_23ac,
            name: "m2".into(),
            peer_urls: vec!["http://127.0.0.1:34322".into()],
            client_urls: vec!["http://127.0.0.1:34312".into()],
            is_learner: false,
            becomes_voter: false,
        };
        let members = MembersResult { members: vec![member], removed: Vec::new() };
        let mut after = b"lease\x29\x05\xa2\x01\x97\x4f\xda\x09\x08\x89\xb4\xbf\xba\x99\xc0\xe8\x82\x29\x10\xd8\x04".to_vec();
        after.extend(br#"membersba195f8073e923ac{"id":13409854370777473964,"peerURLs":["http://127.0.0.1:34322"],"name":"m2"}"#);
        after.extend(
            br#"members_removedmetaconfState{"voters":[13409854370777473964],"auto_leave":false}"#,
        );
        let uncompacted =
            after_keys([(0x2905_a201_974f_da09, 600)].into_iter(), &members, -1, Some("3.5.0"));
        assert_eq!(uncompacted, after);
        after.extend(b"finishedCompactRev\0\0\0\0\0\0\0\x04_\0\0\0\0\0\0\0\0");
        after.extend(b"scheduledCompactRev\0\0\0\0\0\0\0\x04_\0\0\0\0\0\0\0\0");
        assert_eq!(
            after_keys([(0x2905_a201_974f_da09, 600)].into_iter(), &members, 4, Some("3.5.0")),
            after
        );
        let since_3_6 =
            String::from_utf8(after_keys([].into_iter(), &members, -1, Some("3.6.0"))).unwrap();
        assert!(
            since_3_6.contains(r#""name":"m2","clientURLs":["http://127.0.0.1:34312"]}"#),
            "{since_3_6}"
        );
    }
}
