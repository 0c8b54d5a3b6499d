//! Extracts what looks valid from corrupt bytes. No checksum covers the results.

use bytes::Bytes;
use consensus::{Position, RestoreError};
use std::collections::BTreeMap;
use znodes::{Settings, Tree, TxnOpCode};
use zookeeper_wire::jute::{Reader, Writer};

/// Maximum length of a path that is recognized.
const PATH_BYTES_MAX: usize = 4096;
const STAT_BYTES: usize = 60;
/// An ACL id that no snapshot defines. Its nodes deny all access.
const UNKNOWN_ACL: i64 = i64::MAX;

/// Returns the paths in corrupt log records, each with whether it seems to belong to a setACL.
pub(super) fn logged_paths(bytes: &[u8]) -> impl Iterator<Item = (&str, bool)> {
    let set_acl = TxnOpCode::SET_ACL.0.to_be_bytes();
    (0..bytes.len())
        .filter_map(move |at| Some((path_at(&bytes[at..])?, bytes[..at].ends_with(&set_acl))))
}

/// The readable parts of a corrupt snapshot.
pub(super) struct Snapshot {
    /// The encoded sessions and ACLs.
    preamble: Option<Bytes>,
    /// The encoded nodes. The root's path is empty.
    nodes: BTreeMap<String, Bytes>,
}

impl Snapshot {
    pub(super) fn parse(body: &Bytes) -> Snapshot {
        let preamble = preamble_length(body).map(|length| body.slice(..length));
        let root = preamble.as_ref().map(Bytes::len);
        let mut nodes = BTreeMap::new();
        let mut at = root.unwrap_or(0);
        while at < body.len() {
            let path = if Some(at) == root { Some("") } else { path_at(&body[at..]) };
            if let Some(path) = path
                && let Some(length) = node_length(&body.slice(at..), path)
            {
                nodes.insert(path.to_owned(), body.slice(at..at + length));
                at += length;
            } else {
                at += 1;
            }
        }
        Snapshot { preamble, nodes }
    }

    pub(super) fn paths(&self) -> impl Iterator<Item = &str> {
        self.nodes.keys().map(String::as_str).filter(|path| !path.is_empty())
    }

    /// Builds a tree. A missing ancestor becomes a node without data that denies all access.
    pub(super) fn restore(&self, position: Position) -> Result<Tree, RestoreError> {
        let mut nodes = self.nodes.clone();
        for path in self.paths().chain(["/zookeeper/config/", "/zookeeper/quota/"]) {
            for (end, _) in path.match_indices('/') {
                nodes.entry(path[..end].to_owned()).or_insert_with(|| locked_node(&path[..end]));
            }
        }
        let restore = |preamble: Bytes| {
            let zxid = Bytes::copy_from_slice(&position.zxid().to_be_bytes());
            let end = Bytes::from_static(b"\0\0\0\x01/");
            Tree::restore_with(
                Settings::default(),
                &mut [zxid, preamble].into_iter().chain(nodes.values().cloned()).chain([end]),
            )
        };
        self.preamble
            .clone()
            .and_then(|preamble| restore(preamble).ok())
            .map_or_else(|| restore(Bytes::from_static(&[0; 8])), Ok)
    }
}

fn path_at(bytes: &[u8]) -> Option<&str> {
    let (length, rest) = bytes.split_first_chunk()?;
    let path = rest
        .get(..u32::from_be_bytes(*length) as usize)
        .filter(|path| path.len() <= PATH_BYTES_MAX && path.starts_with(b"/"))?;
    std::str::from_utf8(path).ok().filter(|path| {
        !path.ends_with('/') && !path.contains("//") && !path.contains(char::is_control)
    })
}

fn preamble_length(body: &Bytes) -> Option<usize> {
    let mut reader = Reader::new(body, body.len());
    reader.vector(|reader| reader.long().and_then(|_| reader.int())).ok()?;
    let acls = reader.vector(|reader| reader.long().and_then(|_| reader.acl())).ok()??;
    // Zeros parse as empty ACLs, which would allow all access.
    acls.iter().all(|acl| !acl.is_empty()).then(|| reader.offset())
}

/// The length of the node that starts `bytes`, if its Stat is plausible.
fn node_length(bytes: &Bytes, path: &str) -> Option<usize> {
    let mut reader = Reader::new(bytes, bytes.len());
    reader.buffer().ok()?.filter(|found| found == path)?;
    reader.buffer().ok()?;
    let acl = reader.long().ok()?;
    let end = reader.offset() + STAT_BYTES;
    let czxid = reader.long().ok()?;
    let mzxid = reader.long().ok()?;
    let pzxid = i64::from_be_bytes(*bytes.get(..end)?.last_chunk()?);
    (acl != 0 && i32::try_from(acl).is_ok() && (0..=mzxid.min(pzxid)).contains(&czxid))
        .then_some(end)
}

fn locked_node(path: &str) -> Bytes {
    let mut writer = Writer::new();
    writer.buffer(Some(path.as_bytes()));
    writer.buffer(None);
    writer.long(UNKNOWN_ACL);
    [&writer.finish()[..], &[0; STAT_BYTES]].concat().into()
}
