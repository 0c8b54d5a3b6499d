//! Requests of etcd's v2 API. etcd 3.5 writes these two to the log itself:
//!
//! | method, path | value |
//! |---|---|
//! | PUT `/0/members/<hex>/attributes` | `{"name":…,"clientURLs":[…]}` |
//! | PUT `/0/version` | `3.5.0` |
//!
//! Any other write comes from a v2 client. It changes only the v2 store of Go members, which has no
//! effect on keys, revisions, leases or v3 users, so Quorate skips it.
//!
//! A v2 write times out while a Quorate member leads. From a Go leader's snapshot, Quorate installs
//! everything but the v2 keys. A Go member that receives a Quorate leader's snapshot loses them.

use crate::Malformed;
use crate::json::{self, Attributes};
use crate::peer::http::parse_id;
use crate::peer::raftpb::{put_delimited_header, put_varint_field};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::NodeId;
use keyspace::Command;
use prost::Message;

const VERSION_PATH: &str = "/0/version";
/// Maximum length of a path in a log message.
const LOGGED_PATH_BYTES_MAX: usize = 256;

/// The fields of a v2 request that matter here. Its strings are bytes, because a client may send
/// invalid UTF-8.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(bytes = "bytes", tag = "2")]
    method: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    value: Bytes,
    #[prost(bytes = "bytes", tag = "6")]
    prev_value: Bytes,
    #[prost(uint64, tag = "7")]
    prev_index: u64,
    #[prost(bool, optional, tag = "8")]
    prev_exist: Option<bool>,
}

/// Encodes an entry that publishes a member's name and client URLs.
pub(crate) fn attributes(id: u64, member: NodeId, attributes: &Attributes) -> Bytes {
    put(id, &format!("/0/members/{member}/attributes"), &json::to_string(attributes))
}

/// Encodes an entry that sets the cluster version.
pub(crate) fn version(id: u64, version: &str) -> Bytes {
    put(id, VERSION_PATH, version)
}

/// Encodes a PUT as etcd 3.5 does, including zero and empty fields.
fn put(id: u64, path: &str, value: &str) -> Bytes {
    let mut out = BytesMut::with_capacity(50 + path.len() + value.len());
    let text = |tag, text: &str, out: &mut BytesMut| {
        put_delimited_header(tag, text.len(), out);
        out.put_slice(text.as_bytes());
    };
    put_varint_field(1, id, &mut out);
    text(2, "PUT", &mut out);
    text(3, path, &mut out);
    text(4, value, &mut out);
    put_varint_field(5, 0, &mut out); // Dir
    text(6, "", &mut out); // PrevValue
    put_varint_field(7, 0, &mut out); // PrevIndex
    // PrevExist, 8, only if set
    for tag in 9..=15 {
        put_varint_field(tag, 0, &mut out); // Expiration, Wait, Since, Recursive, Sorted, Quorum, Time
    }
    out.put_slice(&[0x80, 0x01, 0]); // Stream, whose tag, 16, takes two bytes
    out.freeze()
}

impl Request {
    /// Returns `None` unless `data` is a request with a known method. A malformed v3 request may
    /// otherwise parse as a v2 request, and must not be skipped like one.
    pub(crate) fn parse(data: Bytes) -> Option<Request> {
        Request::decode(data).ok().filter(|request| {
            matches!(&request.method[..], b"PUT" | b"POST" | b"DELETE" | b"QGET" | b"SYNC")
        })
    }

    /// Converts the request to a command. Returns `None` for a no-op.
    pub(crate) fn command(&self) -> Result<Option<Command>, Malformed> {
        let is_conditional =
            self.prev_exist.is_some() || self.prev_index != 0 || !self.prev_value.is_empty();
        match &self.method[..] {
            // QGET is a read, and SYNC removes expired v2 keys.
            b"QGET" | b"SYNC" => return Ok(None),
            b"PUT" if !is_conditional => {}
            _ => return Ok(Some(self.unsupported())),
        }

        if self.path == VERSION_PATH {
            return Ok(Some(Command::ClusterVersion(
                String::from_utf8_lossy(&self.value).into_owned(),
            )));
        }
        let Some(NodeId(id)) = str::from_utf8(&self.path).ok().and_then(member) else {
            return Ok(Some(self.unsupported()));
        };
        let Attributes { name, client_urls } =
            json::from_slice("a member's attributes", &self.value)?;
        Ok(Some(Command::MemberAttributes { id, name, client_urls }))
    }

    fn unsupported(&self) -> Command {
        let path = &self.path[..self.path.len().min(LOGGED_PATH_BYTES_MAX)];
        Command::Unsupported(format!(
            "v2 API write {} {}",
            self.method.escape_ascii(),
            path.escape_ascii()
        ))
    }
}

/// Extracts the member id from an attributes path.
fn member(path: &str) -> Option<NodeId> {
    let id = path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
    if id.len() <= 16 { parse_id(id) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: &'static str, path: &'static [u8], value: &'static [u8]) -> Request {
        Request {
            method: method.into(),
            path: path.into(),
            value: value.into(),
            ..Request::default()
        }
    }

    #[test]
    fn put_encoding_matches_etcd_35() {
        let mut expected = vec![0x08, 0x07, 0x12, 3];
        expected.extend(b"PUT\x1a\x0a/0/version\x22\x053.5.0");
        expected.extend([
            0x28, 0, 0x32, 0, 0x38, 0, 0x48, 0, 0x50, 0, 0x58, 0, 0x60, 0, 0x68, 0, 0x70, 0, 0x78,
            0, 0x80, 1, 0,
        ]);
        assert_eq!(version(7, "3.5.0"), expected);
    }

    #[test]
    fn version_and_attributes_round_trip() {
        let decode = |data: Bytes| Request::parse(data).unwrap().command();
        assert_eq!(decode(version(7, "3.5.0")), Ok(Some(Command::ClusterVersion("3.5.0".into()))));
        let published = Attributes { name: "m<1>".into(), client_urls: vec!["http://a:2".into()] };
        let id = 0xabc;
        let name = published.name.clone();
        let client_urls = published.client_urls.clone();
        let expected = Command::MemberAttributes { id, name, client_urls };
        assert_eq!(decode(attributes(7, NodeId(0xabc), &published)), Ok(Some(expected)));
    }

    #[test]
    fn other_writes_have_no_effect() {
        for (method, path) in [
            ("PUT", &b"/1/user/data"[..]),
            ("PUT", b"/1/\xff"),
            ("PUT", b"/2/users/root"),
            ("DELETE", b"/0/version"),
            ("POST", b"/1/queue"),
            ("PUT", b"/0/members//attributes"),
            ("PUT", b"/0/members/xyz/attributes"),
            ("PUT", b"/0/members/11111111111111111/attributes"),
        ] {
            let parsed =
                Request::parse(request(method, path, b"\xfe").encode_to_vec().into()).unwrap();
            let expected =
                Command::Unsupported(format!("v2 API write {method} {}", path.escape_ascii()));
            assert_eq!(parsed.command(), Ok(Some(expected)));
        }
        let conditional =
            Request { prev_exist: Some(false), ..request("PUT", b"/0/version", b"3.5.0") };
        assert!(matches!(conditional.command(), Ok(Some(Command::Unsupported(_)))));
        assert_eq!(request("SYNC", b"", b"").command(), Ok(None));
        assert!(matches!(
            request("PUT", b"/0/members/1/attributes", b"nonsense").command(),
            Err(Malformed::Json { .. })
        ));
    }

    #[test]
    fn request_without_a_known_method_is_not_a_v2_request() {
        assert_eq!(
            Request::parse(request("", b"", b"a malformed v3 put").encode_to_vec().into()),
            None
        );
    }
}
