//! JSON used by peers, log entries and HTTP endpoints, with Go's key order and escaping.

use crate::{Malformed, version};
use jiff::Timestamp;
use serde::{Deserialize, Deserializer, Serialize};

/// A member, as it appears in `/members` and in the context of a membership change.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Member {
    /// The member id. Only here does etcd write it in decimal.
    pub id: u64,
    /// Advertised peer URLs.
    #[serde(rename = "peerURLs", default, deserialize_with = "list")]
    pub peer_urls: Vec<String>,
    /// A learner replicates the log but does not count toward a quorum.
    #[serde(rename = "isLearner", default, skip_serializing_if = "is_false")]
    pub is_learner: bool,
    /// The member name. Empty until the member has started.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Advertised client URLs. Empty until the member has started.
    #[serde(
        rename = "clientURLs",
        default,
        deserialize_with = "list",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub client_urls: Vec<String>,
}

impl From<keyspace::Member> for Member {
    fn from(member: keyspace::Member) -> Member {
        let keyspace::Member { id, name, peer_urls, client_urls, is_learner, becomes_voter: _ } =
            member;
        Member { id, peer_urls, is_learner, name, client_urls }
    }
}

/// The attributes that a member announces when it starts.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Attributes {
    /// The member name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Advertised client URLs.
    #[serde(
        rename = "clientURLs",
        default,
        deserialize_with = "list",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub client_urls: Vec<String>,
}

/// The `/version` response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Versions {
    /// The responding member's version.
    #[serde(rename = "etcdserver")]
    pub server: String,
    /// The cluster version, initially [`crate::version::UNDECIDED`].
    #[serde(rename = "etcdcluster")]
    pub cluster: String,
    /// The storage version. Empty before etcd 3.6.
    #[serde(default)]
    pub storage: String,
    /// Quorate extension, on the peer port only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorate: Option<VersionSupport>,
}

impl Versions {
    /// The response to a client.
    pub fn new(cluster_version: Option<&str>) -> Versions {
        Versions {
            server: version::SERVER.to_owned(),
            cluster: cluster_version.unwrap_or(version::UNDECIDED).to_owned(),
            storage: version::storage_version(cluster_version).to_string(),
            quorate: None,
        }
    }
}

/// A Quorate member's input to the negotiation of the cluster version.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionSupport {
    /// The highest cluster version that the member supports.
    pub max_cluster: String,
    /// Whether the member's process started without data.
    pub is_new: bool,
    /// Whether the member applies [`keyspace::Command::SkipRevisions`].
    #[serde(default)]
    pub skips_revisions: bool,
}

/// The `/health` response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Health {
    /// The string `true` or `false`, as in etcd.
    pub health: String,
    /// The failure reason. Empty if healthy.
    #[serde(default)]
    pub reason: String,
}

impl Health {
    /// A healthy response.
    pub fn healthy() -> Health {
        Health { health: "true".into(), reason: String::new() }
    }

    /// An unhealthy response with the given reason.
    pub fn unhealthy(reason: impl Into<String>) -> Health {
        Health { health: "false".into(), reason: reason.into() }
    }
}

/// The `/raft/probing` response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PeerProbeResponse {
    /// Always true.
    #[serde(rename = "OK")]
    pub ok: bool,
    /// Wall-clock time, formatted by [`rfc3339`].
    #[serde(rename = "Now")]
    pub now: String,
}

/// The `/members/hashkv` request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PeerHashKvRequest {
    /// The last revision to hash, or 0 for the latest.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub revision: i64,
}

/// The `/members/hashkv` response.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PeerHashKvResponse {
    /// The response header.
    #[serde(default)]
    pub header: HashKvHeader,
    /// The checksum.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub hash: u32,
    /// The compact revision at which the hash starts.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub compact_revision: i64,
}

/// The part of etcd's header that `/members/hashkv` fills.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct HashKvHeader {
    /// The current revision.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub revision: i64,
}

/// Serializes like Go's json.Marshal. Go's Encoder appends a newline, as do `/members` and
/// `/raft/probing`.
pub fn to_string<T: Serialize>(value: &T) -> String {
    escape_html(serde_json::to_string(value).expect("plain data serializes to JSON"))
}

/// Escapes the characters that Go escapes to make JSON safe in HTML.
pub fn escape_html(text: String) -> String {
    if !text.contains(['<', '>', '&', '\u{2028}', '\u{2029}']) {
        return text;
    }
    // These characters occur only inside JSON strings, so a textual replacement is sound.
    let mut safe = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        match character {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                safe.push_str(&format!("\\u{:04x}", u32::from(character)))
            }
            _ => safe.push(character),
        }
    }
    safe
}

/// Deserializes like Go's json.Unmarshal: unknown keys are ignored, and null is an empty list.
pub fn from_slice<'a, T: Deserialize<'a>>(
    expected: &'static str,
    text: &'a [u8],
) -> Result<T, Malformed> {
    serde_json::from_slice(text)
        .map_err(|error| Malformed::Json { expected, reason: error.to_string() })
}

/// Formats a Unix time like Go: in UTC, without trailing zeros in the fraction.
pub fn rfc3339(unix_time: core::time::Duration) -> String {
    Timestamp::UNIX_EPOCH.checked_add(unix_time).unwrap_or(Timestamp::MAX).to_string()
}

fn list<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Option::<Vec<String>>::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_false(flag: &bool) -> bool {
    !flag
}

fn is_zero<N: Default + PartialEq>(number: &N) -> bool {
    *number == N::default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    #[test]
    fn member_keys_and_order_match_go() {
        let mut member = Member {
            id: u64::MAX,
            name: "m1".into(),
            peer_urls: vec!["http://a:1".into()],
            ..Member::default()
        };
        assert_eq!(
            to_string(&member),
            r#"{"id":18446744073709551615,"peerURLs":["http://a:1"],"name":"m1"}"#
        );
        member.is_learner = true;
        member.client_urls = vec!["http://a:2".into()];
        assert_eq!(
            to_string(&member),
            r#"{"id":18446744073709551615,"peerURLs":["http://a:1"],"isLearner":true,"name":"m1","clientURLs":["http://a:2"]}"#
        );
        assert_eq!(from_slice::<Member>("a member", to_string(&member).as_bytes()), Ok(member));
    }

    #[test]
    fn html_characters_are_escaped() {
        let member = Member { id: 1, name: "<a&b>\u{2028}\"\\\n".into(), ..Member::default() };
        let text = r#"{"id":1,"peerURLs":[],"name":"\u003ca\u0026b\u003e\u2028\"\\\n"}"#;
        assert_eq!(to_string(&member), text);
        assert_eq!(from_slice::<Member>("a member", text.as_bytes()), Ok(member));
    }

    #[test]
    fn null_is_empty_list_and_unknown_keys_are_ignored() {
        let member =
            from_slice::<Member>("a member", br#"{"id":7,"peerURLs":null,"isPromote":true}"#);
        assert_eq!(member, Ok(Member { id: 7, ..Member::default() }));
        let error = from_slice::<Member>("a member", b"[]").unwrap_err();
        assert!(error.to_string().starts_with("invalid JSON for a member: "), "{error}");
    }

    #[test]
    fn responses_match_etcd() {
        let versions = Versions::new(Some("3.6.0"));
        assert_eq!(
            to_string(&versions),
            r#"{"etcdserver":"3.6.18","etcdcluster":"3.6.0","storage":"3.6.0"}"#
        );
        assert_eq!(to_string(&Health::healthy()), r#"{"health":"true","reason":""}"#);
        // The first two were captured from a Go member.
        let response = PeerHashKvResponse {
            header: HashKvHeader { revision: 6 },
            hash: 1_192_213_516,
            compact_revision: 5,
        };
        assert_eq!(
            to_string(&response),
            r#"{"header":{"revision":6},"hash":1192213516,"compact_revision":5}"#
        );
        let first = r#"{"header":{"revision":1},"hash":1084519789,"compact_revision":-1}"#;
        assert_eq!(
            from_slice::<PeerHashKvResponse>("a checksum", first.as_bytes())
                .map(|response| response.compact_revision),
            Ok(-1)
        );
        assert_eq!(to_string(&PeerHashKvRequest { revision: 0 }), "{}");
        let probe =
            PeerProbeResponse { ok: true, now: rfc3339(Duration::new(1_700_000_000, 120_000_000)) };
        assert_eq!(to_string(&probe), r#"{"OK":true,"Now":"2023-11-14T22:13:20.12Z"}"#);
    }

    #[test]
    fn dates_are_gregorian() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (951_782_399, "2000-02-28T23:59:59Z"),
            (951_782_400, "2000-02-29T00:00:00Z"),
            (1_709_251_199, "2024-02-29T23:59:59Z"),
            (1_709_251_200, "2024-03-01T00:00:00Z"),
            (4_107_542_400, "2100-03-01T00:00:00Z"),
        ] {
            assert_eq!(rfc3339(Duration::from_secs(seconds)), text);
        }
    }
}
