//! The HTTP layer of the peer protocol: paths, headers and rejection bodies.
//!
//! Members dial each other in both directions. Each *reads* from the streams that it dialed and
//! writes to those that the peer opened. Go etcd acts on some rejections: 410 on a stream and 403
//! on a POST mean "permanently removed" and make the Go server **shut down**. A peer that is merely
//! unknown gets 404.

use crate::version::{MIN_CLUSTER, SERVER, Version};
use consensus::NodeId;

/// POST: one unframed message.
pub const RAFT: &str = "/raft";
/// POST: a framed message, followed by the snapshot data up to the end of the body.
pub const SNAPSHOT: &str = "/raft/snapshot";
/// Quorate extension, POST: requests that the peer POST a snapshot to the sender.
pub const SNAPSHOT_REQUEST: &str = "/raft/snapshot/request";
/// Returns [`crate::json::PeerProbeResponse`] and a newline.
pub const PROBING: &str = "/raft/probing";
/// GET: a JSON array of [`crate::json::Member`], sorted by id, and a newline.
pub const MEMBERS: &str = "/members";
/// Like [`MEMBERS`], for a caller that waits as long as a linearizable read may take. Go etcd
/// ignores the query.
pub const MEMBERS_WAIT: &str = "/members?wait";
/// POST to the leader, with a decimal member id appended: promotes a learner.
pub const PROMOTE: &str = "/members/promote/";
/// GET: `true` or `false`.
pub const DOWNGRADE_ENABLED: &str = "/downgrade/enabled";
/// GET: [`crate::json::Versions`].
pub const VERSION: &str = "/version";

/// POST of a LeaseKeepAliveRequest, to the leader.
pub const LEASES: &str = "/leases";
/// POST of several keep-alives, to the leader. Only Quorate serves it.
pub const LEASES_BATCH: &str = "/leases/batch";
/// POST of a LeaseInternalRequest, to the leader.
pub const LEASES_INTERNAL: &str = "/leases/internal";
/// GET with a [`crate::json::PeerHashKvRequest`] body. Returns [`crate::json::PeerHashKvResponse`].
pub const HASH_KV: &str = "/members/hashkv";

/// The sender's member id, in hex.
pub const SERVER_FROM: &str = "x-server-from";
/// The sender's version. A Go server crashes on an invalid value, and assumes 2.0.0 if it is
/// absent.
pub const SERVER_VERSION: &str = "x-server-version";
/// The oldest version that the sender is compatible with.
pub const MIN_CLUSTER_VERSION: &str = "x-min-cluster-version";
/// The cluster id in hex, in both requests and responses.
pub const CLUSTER_ID: &str = "x-etcd-cluster-id";
/// The sender's comma-separated peer URLs, which let a lagging member reach a peer that it does not
/// know yet.
pub const PEER_URLS: &str = "x-peerurls";
/// On streams: the intended recipient's member id, in hex.
pub const RAFT_TO: &str = "x-raft-to";

/// Quorate extension, on a [`SNAPSHOT_REQUEST`]: the minimum index of the snapshot, in decimal.
pub const SNAPSHOT_INDEX_MIN: &str = "x-quorate-index-min";
/// Quorate extension: the data directory ids that the sender knows.
pub const DIR_IDS: &str = "x-quorate-births";
/// Quorate extension, on a [`MEMBERS`] response that failed for lack of a quorum: the member has
/// data.
pub const HAS_DATA: &str = "x-quorate-has-data";
/// Quorate extension, sent with [`STARTING`]: the data directory is empty.
pub const IS_EMPTY: &str = "x-quorate-is-empty";
/// The response body of a Quorate member that is still starting.
pub const STARTING: &str = "this member is starting\n";

/// The content type of a message.
pub const PROTOBUF: &str = "application/protobuf";
/// The content type of a snapshot.
pub const OCTET_STREAM: &str = "application/octet-stream";
/// The status of an accepted POST. Any other status is a failure.
pub const NO_CONTENT: u16 = 204;

/// Returns the path for promoting learner `id`.
pub fn promote_path(id: u64) -> String {
    format!("{PROMOTE}{id}")
}

/// The two streams that a member opens to each other member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum StreamType {
    /// Appends ([`super::msgapp`]).
    MsgApp,
    /// Everything else ([`super::frame`]).
    Message,
}

impl StreamType {
    /// Both stream types.
    pub const ALL: [StreamType; 2] = [StreamType::MsgApp, StreamType::Message];

    /// Returns the path that member `from` GETs to read this stream from a peer.
    pub fn path(self, from: NodeId) -> String {
        format!("{}/{from}", self.prefix())
    }

    fn prefix(self) -> &'static str {
        match self {
            StreamType::MsgApp => "/raft/stream/msgapp",
            StreamType::Message => "/raft/stream/message",
        }
    }

    /// Parses a path into the stream type and the requesting member.
    pub fn parse(path: &str) -> Result<(StreamType, NodeId), Rejection> {
        let (prefix, from) = path.rsplit_once('/').ok_or(Rejection::InvalidPath)?;
        let stream = StreamType::ALL
            .into_iter()
            .find(|stream| stream.prefix() == prefix)
            .ok_or(Rejection::InvalidPath)?;
        Ok((stream, parse_id(from).ok_or(Rejection::InvalidFrom)?))
    }
}

/// Parses a hexadecimal member id.
pub fn parse_id(hex: &str) -> Option<NodeId> {
    // `from_str_radix` would accept a plus sign.
    let is_hex = hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_hex { u64::from_str_radix(hex, 16).ok().map(NodeId) } else { None }
}

/// The reason for rejecting a peer's request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejection {
    /// The two members' versions are incompatible.
    IncompatibleVersion,
    /// The sender belongs to another cluster.
    ClusterIdMismatch,
    /// No such stream.
    InvalidPath,
    /// The sender's id is invalid.
    InvalidFrom,
    /// The sender was removed from the cluster. A Go server shuts down on this response.
    Removed,
    /// The sender is not known (yet).
    SenderNotFound,
    /// The sender addressed the request to another member.
    ToMismatch,
    /// The body could not be read.
    Unreadable,
    /// The body is not a valid message.
    Undecodable,
    /// The message was misaddressed or could not be processed.
    NotProcessed,
    /// Wrong HTTP method. The `Allow` header lists the correct one.
    MethodNotAllowed,
}

impl Rejection {
    /// The HTTP status.
    pub fn status(self) -> u16 {
        match self {
            Rejection::IncompatibleVersion
            | Rejection::ClusterIdMismatch
            | Rejection::ToMismatch => 412,
            Rejection::InvalidPath | Rejection::InvalidFrom | Rejection::SenderNotFound => 404,
            Rejection::Removed => 410,
            Rejection::Unreadable | Rejection::Undecodable => 400,
            Rejection::NotProcessed => 500,
            Rejection::MethodNotAllowed => 405,
        }
    }

    /// The response body, including the newline. Go matches the first two verbatim.
    pub fn body(self) -> &'static str {
        match self {
            Rejection::IncompatibleVersion => "incompatible version\n",
            Rejection::ClusterIdMismatch => "cluster ID mismatch\n",
            Rejection::InvalidPath => "invalid path\n",
            Rejection::InvalidFrom => "invalid from\n",
            Rejection::Removed => "removed member\n",
            Rejection::SenderNotFound => "error sender not found\n",
            Rejection::ToMismatch => "to field mismatch\n",
            Rejection::Unreadable => "error reading raft message\n",
            Rejection::Undecodable => "error unmarshalling raft message\n",
            Rejection::NotProcessed => "error processing raft message\n",
            Rejection::MethodNotAllowed => "Method Not Allowed\n",
        }
    }

    /// Parses a peer's error response. Returns `None` if it is not a known rejection.
    pub fn from_response(status: u16, body: &str) -> Option<Rejection> {
        let all = [
            Rejection::IncompatibleVersion,
            Rejection::ClusterIdMismatch,
            Rejection::ToMismatch,
            Rejection::InvalidPath,
            Rejection::InvalidFrom,
            Rejection::SenderNotFound,
            Rejection::Unreadable,
            Rejection::Undecodable,
            Rejection::NotProcessed,
            Rejection::MethodNotAllowed,
        ];
        match status {
            403 | 410 => Some(Rejection::Removed),
            _ => all.into_iter().find(|rejection| {
                rejection.status() == status && rejection.body().trim_end() == body.trim_end()
            }),
        }
    }
}

/// Checks that the headers identify a compatible member of this cluster.
pub fn check(
    server_version: Option<&str>,
    min_cluster_version: Option<&str>,
    cluster_id: Option<&str>,
    local_cluster_id: u64,
) -> Result<(), Rejection> {
    if !compatible(server_version, min_cluster_version) {
        return Err(Rejection::IncompatibleVersion);
    }
    // Compare as text, like Go: an id with leading zeros does not match.
    if cluster_id != Some(format!("{local_cluster_id:x}").as_str()) {
        return Err(Rejection::ClusterIdMismatch);
    }
    Ok(())
}

/// Whether each side meets the other's minimum version, ignoring the patch level. A missing version
/// means 2.0.0, and an invalid one is incompatible.
fn compatible(server: Option<&str>, min_cluster: Option<&str>) -> bool {
    let release =
        |text: Option<&str>| Version::parse(text.unwrap_or("2.0.0")).map(Version::release);
    match (release(server), release(min_cluster), release(Some(SERVER)), release(Some(MIN_CLUSTER)))
    {
        (Some(server), Some(min_cluster), Some(our_server), Some(our_min_cluster)) => {
            server >= our_min_cluster && min_cluster <= our_server
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_paths_round_trip() {
        let from = NodeId(0x8e9e_05c5_2164_694d);
        assert_eq!(StreamType::MsgApp.path(from), "/raft/stream/msgapp/8e9e05c52164694d");
        for stream in StreamType::ALL {
            assert_eq!(StreamType::parse(&stream.path(from)), Ok((stream, from)));
        }
        assert_eq!(
            StreamType::parse("/raft/stream/msgapp/0008"),
            Ok((StreamType::MsgApp, NodeId(8)))
        );
        assert_eq!(StreamType::parse("/raft/stream/mail/8"), Err(Rejection::InvalidPath));
        assert_eq!(StreamType::parse("nonsense"), Err(Rejection::InvalidPath));
        for from in ["", "+8", "-8", "g", "11111111111111111"] {
            assert_eq!(
                StreamType::parse(&format!("/raft/stream/message/{from}")),
                Err(Rejection::InvalidFrom),
                "{from}"
            );
        }
    }

    #[test]
    fn minimum_version_is_checked_both_ways() {
        assert!(compatible(Some("3.5.16"), Some("3.0.0")));
        assert!(compatible(Some("3.7.1"), Some("3.0.0")), "a newer peer that accepts our version");
        assert!(compatible(Some("3.7.1"), Some("3.5.99")), "the patch level is ignored");
        assert!(!compatible(Some("2.3.8"), Some("2.1.0")), "the peer is below our minimum");
        assert!(!compatible(Some("4.0.0"), Some("3.7.0")), "we are below the peer's minimum");
        assert!(!compatible(None, None), "a missing version means 2.0.0");
        assert!(!compatible(Some("nonsense"), Some("3.0.0")));
    }

    #[test]
    fn cluster_id_mismatch_is_rejected() {
        let check = |id| check(Some("3.5.16"), Some("3.0.0"), id, 0xcdf8_1819_4e3a_8c32);
        assert_eq!(check(Some("cdf818194e3a8c32")), Ok(()));
        assert_eq!(check(Some("cdf818194e3a8c33")), Err(Rejection::ClusterIdMismatch));
        assert_eq!(check(None), Err(Rejection::ClusterIdMismatch));
    }

    #[test]
    fn rejections_are_parsed() {
        assert_eq!(
            Rejection::from_response(412, "cluster ID mismatch\n"),
            Some(Rejection::ClusterIdMismatch)
        );
        assert_eq!(Rejection::from_response(410, "removed member\n"), Some(Rejection::Removed));
        assert_eq!(Rejection::from_response(403, "whatever"), Some(Rejection::Removed));
        assert_eq!(Rejection::from_response(404, "404 page not found\n"), None);
    }
}
