//! Bootstraps a cluster. Every member computes the same result without communication.
//!
//! ```text
//! member id  = first 8 bytes of SHA-1( its peer URLs, sorted ‖ the cluster's token [‖ unix seconds, if added later] )
//! cluster id = first 8 bytes of SHA-1( the member ids, ascending, 8 bytes each )
//! ```
//!
//! The log begins with one entry per member, in order of id, all at term 1 and committed at once:
//! each adds that member. Go and Quorate members must agree on these bytes, because the leader
//! sends them to members that join later.

use crate::conf_change::ConfChange;
use crate::url::{Url, UrlError};
use consensus::{Configuration, Entry, EntryKind, HardState, NodeId, Position, SmallMap, SmallSet};
use keyspace::MemberChange;
use sha1::{Digest, Sha1};
use thiserror::Error;

/// The term of a cluster's first entries.
pub const FIRST_TERM: u64 = 1;

/// A member listed in `--initial-cluster`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberSpec {
    /// The member name.
    pub name: String,
    /// Peer URLs, sorted lexicographically.
    pub peer_urls: Vec<Url>,
}

/// The initial state of a member of a new cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Bootstrap {
    /// The cluster's id.
    pub cluster_id: u64,
    /// Each member's id, by name.
    pub ids: SmallMap<String, NodeId>,
    /// The first entries of the log.
    pub entries: Vec<Entry>,
    /// Term 1, no vote, all entries committed.
    pub hard_state: HardState,
    /// All members are voters. Takes effect once the entries are applied.
    pub configuration: Configuration,
}

/// An error in `--initial-cluster`.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum InitialClusterError {
    /// The list is empty.
    #[error("lists no members: expected comma-separated name=http://host:port")]
    Empty,
    /// An item lacks `=` or has an empty name.
    #[error("{0:?} has no member name: expected name=http://host:port")]
    NameMissing(String),
    /// An invalid URL.
    #[error("invalid URL for {name:?}: {source}")]
    Url {
        /// The member name.
        name: String,
        /// The parse error.
        r#source: UrlError,
    },
    /// A duplicate URL.
    #[error("{url} is listed for both {first:?} and {second:?}: peer URLs must be unique")]
    Duplicate {
        /// The URL.
        url: String,
        /// The first member with this URL.
        first: String,
        /// The second member with this URL.
        second: String,
    },
}

/// Parses a list such as `m1=http://a:2380,m2=http://b:2380` into members sorted by name. A member
/// with several URLs appears once per URL.
pub fn parse_initial_cluster(text: &str) -> Result<Vec<MemberSpec>, InitialClusterError> {
    let mut members: SmallMap<String, Vec<Url>> = SmallMap::new();
    let mut owners: SmallMap<String, String> = SmallMap::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, url) =
            part.split_once('=').ok_or_else(|| InitialClusterError::NameMissing(part.into()))?;
        if name.is_empty() {
            return Err(InitialClusterError::NameMissing(part.into()));
        }
        let url = Url::parse(url)
            .map_err(|source| InitialClusterError::Url { name: name.into(), source })?;
        if let Some(first) = owners.insert(url.as_str().into(), name.into()) {
            return Err(InitialClusterError::Duplicate {
                url: url.to_string(),
                first,
                second: name.into(),
            });
        }
        members.get_or_default(name.into()).push(url);
    }
    if members.is_empty() {
        return Err(InitialClusterError::Empty);
    }
    let specs = members.into_iter().map(|(name, mut peer_urls)| {
        peer_urls.sort();
        MemberSpec { name, peer_urls }
    });
    Ok(specs.collect())
}

/// Computes a member id. `added` is `None` for initial members, and the Unix time in seconds for
/// members added later.
pub fn member_id<'a>(
    peer_urls: impl IntoIterator<Item = &'a str>,
    token: &str,
    added: Option<u64>,
) -> NodeId {
    let mut urls: Vec<&str> = peer_urls.into_iter().collect();
    urls.sort_unstable();
    let mut hash = Sha1::new();
    for url in urls {
        hash.update(url);
    }
    hash.update(token);
    if let Some(seconds) = added {
        hash.update(seconds.to_string());
    }
    NodeId(digest_prefix(hash))
}

/// Computes the cluster id from the initial member ids.
pub fn cluster_id(members: &SmallSet<NodeId>) -> u64 {
    let mut hash = Sha1::new();
    for id in members {
        hash.update(id.0.to_be_bytes());
    }
    digest_prefix(hash)
}

fn digest_prefix(hash: Sha1) -> u64 {
    let digest = hash.finalize();
    let (first, _) = digest.split_first_chunk().expect("SHA-1 has 20 bytes");
    u64::from_be_bytes(*first)
}

/// Computes the initial state of a cluster. Members must not share URLs (see
/// [`parse_initial_cluster`]).
pub fn bootstrap(cluster: &[MemberSpec], token: &str) -> Bootstrap {
    let members: SmallMap<NodeId, &MemberSpec> = cluster
        .iter()
        .map(|spec| (member_id(spec.peer_urls.iter().map(Url::as_str), token, None), spec))
        .collect();
    assert_eq!(members.len(), cluster.len(), "members have identical peer URLs: {cluster:?}");

    let ids: SmallSet<NodeId> = members.keys().copied().collect();
    let entries: Vec<Entry> =
        members.iter().zip(1..).map(|((&id, spec), index)| entry(id, spec, index)).collect();
    let hard_state =
        HardState { epoch: FIRST_TERM, committed: entries.len() as u64, ..HardState::default() };
    Bootstrap {
        cluster_id: cluster_id(&ids),
        ids: members.iter().map(|(&id, spec)| (spec.name.clone(), id)).collect(),
        entries,
        hard_state,
        configuration: Configuration::of(ids),
    }
}

fn entry(id: NodeId, spec: &MemberSpec, index: u64) -> Entry {
    let member = keyspace::Member {
        id: id.0,
        name: spec.name.clone(),
        peer_urls: spec.peer_urls.iter().map(Url::to_string).collect(),
        ..keyspace::Member::default()
    };
    Entry {
        position: Position::new(FIRST_TERM, index),
        kind: EntryKind::Configuration,
        data: ConfChange { id: 0, change: MemberChange::Add(member) }.encode(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const THREE: &str =
        "infra1=http://127.0.0.1:12380,infra2=http://127.0.0.1:22380,infra3=http://127.0.0.1:32380";

    #[test]
    fn ids_match_etcd() {
        let three = bootstrap(&parse_initial_cluster(THREE).unwrap(), "etcd-cluster-1");
        let id = |name: &str| three.ids[name].0;
        assert_eq!(id("infra1"), 0x8211_f1d0_f64f_3269);
        assert_eq!(id("infra2"), 0x91bc_3c39_8fb3_c146);
        assert_eq!(id("infra3"), 0xfd42_2379_fda5_0e48);
        assert_eq!(three.cluster_id, 0xef37_ad9d_c622_a7c4);

        let one = bootstrap(
            &parse_initial_cluster("default=http://localhost:2380").unwrap(),
            "etcd-cluster",
        );
        assert_eq!(one.ids["default"].0, 0x8e9e_05c5_2164_694d);
        assert_eq!(one.cluster_id, 0xcdf8_1819_4e3a_8c32);
    }

    #[test]
    fn initial_entries_match_etcd() {
        let Bootstrap { entries, hard_state, configuration, .. } =
            bootstrap(&parse_initial_cluster(THREE).unwrap(), "etcd-cluster-1");
        assert_eq!(hard_state, HardState { epoch: 1, current: 0, vote: None, committed: 3 });
        assert_eq!(configuration.voters.len(), 3);
        let positions: Vec<Position> = entries.iter().map(|entry| entry.position).collect();
        assert_eq!(positions, [1, 2, 3].map(|index| Position::new(1, index)));

        let json =
            br#"{"id":9372538179322589801,"peerURLs":["http://127.0.0.1:12380"],"name":"infra1"}"#;
        let mut data = vec![0x08, 0x00, 0x10, 0x00, 0x18];
        data.extend([0xe9, 0xe4, 0xbc, 0xb2, 0x8f, 0xba, 0xfc, 0x88, 0x82, 0x01]); // 8211f1d0f64f3269 as a varint
        data.extend([0x22, json.len() as u8]);
        data.extend(json);
        assert_eq!(entries[0].data, data);
    }

    #[test]
    fn member_order_is_irrelevant() {
        let reordered = "infra3=http://127.0.0.1:32380,infra1=http://127.0.0.1:12380,infra2=http://127.0.0.1:22380";
        let bootstrap_from = |text| bootstrap(&parse_initial_cluster(text).unwrap(), "t");
        assert_eq!(bootstrap_from(THREE), bootstrap_from(reordered));
        let a = parse_initial_cluster("m=http://a:1,m=http://b:1").unwrap();
        assert_eq!(a, parse_initial_cluster("m=http://b:1,m=http://a:1").unwrap());
        assert_eq!(a[0].peer_urls.len(), 2);
    }

    #[test]
    fn added_member_id_depends_on_time() {
        let id_at = |added| member_id(["http://a:1"], "etcd-cluster", added);
        assert_ne!(id_at(None), id_at(Some(1_700_000_000)));
        assert_eq!(
            id_at(Some(1)),
            member_id(["http://a:1"], "etcd-cluster1", None),
            "the time is hashed as decimal text"
        );
    }

    #[test]
    fn errors_describe_invalid_input() {
        for (text, error) in [
            ("", "lists no members: expected comma-separated name=http://host:port"),
            ("http://a:1", r#""http://a:1" has no member name: expected name=http://host:port"#),
            ("=http://a:1", r#""=http://a:1" has no member name: expected name=http://host:port"#),
            (
                "m1=a:1",
                r#"invalid URL for "m1": "a:1" must begin with http://, https://, unix:// or unixs://"#,
            ),
            (
                "m1=http://a:1,m2=http://a:1",
                r#"http://a:1 is listed for both "m1" and "m2": peer URLs must be unique"#,
            ),
        ] {
            assert_eq!(parse_initial_cluster(text).unwrap_err().to_string(), error);
        }
    }
}
