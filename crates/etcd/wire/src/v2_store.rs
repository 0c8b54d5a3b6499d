//! The membership as Go members store and exchange it: a dump of etcd's v2 store. It appears in
//! their `*.snap` files and in the message that precedes each snapshot transfer.
//!
//! ```text
//!   file: snappb.snapshot: CRC-32C │ raftpb.Snapshot: metadata │ JSON
//!   raftpb.Message:                  raftpb.Snapshot: metadata │ JSON
//!     /0/members/<hex>/raftAttributes    {"peerURLs":[…],"isLearner":true?}
//!     /0/members/<hex>/attributes        {"name":…,"clientURLs":[…]}
//!     /0/removed_members/<hex>
//!     /0/version                         3.5.0
//!     /1/…                               client data written through the v2 API
//! ```
//!
//! The metadata lists Raft's voters and learners, which take precedence. Several etcd bugs make the
//! v2 store disagree with them: a `member update` marks a learner as a voter (fixed in 3.5.31), and
//! 3.6 builds the store from a database that may have missed a promotion or a removal (fixed in
//! 3.5.20 and 3.5.26).

use crate::Malformed;
use crate::json::{self, Attributes};
use crate::pb::raftpb;
use crate::peer::message::{self, Envelope};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::{Position, SmallMap, SmallSet};
use prost::Message;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The cluster's membership as of a log entry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Membership {
    /// The last applied entry.
    pub position: Position,
    /// Members by id.
    pub members: SmallMap<u64, keyspace::Member>,
    /// Ids of removed members.
    pub removed: SmallSet<u64>,
    /// The negotiated cluster version.
    pub cluster_version: Option<String>,
    /// Whether the v2 store also has keys that clients wrote. They are not decoded.
    pub has_client_keys: bool,
}

impl Membership {
    pub(crate) fn conf_state(&self) -> raftpb::ConfState {
        let ids = |learners| {
            self.members
                .values()
                .filter(move |member| member.is_learner == learners)
                .map(|member| member.id)
        };
        raftpb::ConfState {
            voters: ids(false).collect(),
            learners: ids(true).collect(),
            auto_leave: Some(false),
            ..raftpb::ConfState::default()
        }
    }
}

#[derive(Clone, PartialEq, Message)]
struct SnapFileRecord {
    #[prost(uint32, optional, tag = "1")]
    checksum: Option<u32>,
    #[prost(bytes = "bytes", optional, tag = "2")]
    data: Option<Bytes>,
}

/// A node of the v2 store. A node with a list of children is a directory, even if the list is
/// empty.
#[derive(Serialize, Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct Node {
    path: String,
    value: String,
    children: Option<BTreeMap<String, Node>>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Store<Root> {
    root: Root,
}

/// A node of which only the children are decoded.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Directory<Children> {
    children: Option<Children>,
}

/// The children of the root. The clients' keys may be nested more deeply than a recursive parser
/// allows.
#[derive(Deserialize)]
struct Namespaces {
    #[serde(rename = "0")]
    cluster: Option<Node>,
    #[serde(rename = "1")]
    clients: Option<Directory<BTreeMap<String, IgnoredAny>>>,
}

#[derive(Serialize, Deserialize, Default)]
#[serde(default)]
struct RaftAttributes {
    #[serde(rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(rename = "isLearner", skip_serializing_if = "std::ops::Not::not")]
    is_learner: bool,
}

impl Node {
    /// Sets the value at `path`, creating parent directories as needed.
    fn put(&mut self, path: &str, value: String) {
        let mut node = self;
        for name in path.split('/') {
            let path = format!("{}/{name}", node.path);
            node = node
                .children
                .get_or_insert_default()
                .entry(name.to_owned())
                .or_insert(Node { path, ..Node::default() });
        }
        node.value = value;
    }

    fn child(&self, name: &str) -> Option<&Node> {
        self.children.as_ref()?.get(name)
    }

    fn children(&self) -> impl Iterator<Item = (&String, &Node)> {
        self.children.iter().flatten()
    }
}

/// Reads a `*.snap` file.
pub fn membership(file: Bytes) -> Result<Membership, Malformed> {
    let protobuf = |message_type| move |source| Malformed::Protobuf { message_type, source };
    let invalid = |reason: &str| Malformed::Json {
        expected: "a snapshot of the v2 store",
        reason: reason.to_owned(),
    };
    let SnapFileRecord { checksum, data } =
        SnapFileRecord::decode(file).map_err(protobuf("snappb.snapshot"))?;
    let data = data.unwrap_or_default();
    if checksum != Some(crc32c::crc32c(&data)) {
        return Err(invalid("checksum mismatch"));
    }
    members(raftpb::Snapshot::decode(data).map_err(protobuf("raftpb.Snapshot"))?)
}

/// Reads the membership from a Go leader's snapshot message. It is empty if the message has no v2
/// store.
pub fn membership_in_message(message: &[u8]) -> Result<Membership, Malformed> {
    let message = raftpb::Message::decode(message)
        .map_err(|source| Malformed::Protobuf { message_type: "raftpb.Message", source })?;
    let snapshot = message.snapshot.unwrap_or_default();
    if snapshot.data().is_empty() { Ok(Membership::default()) } else { members(snapshot) }
}

/// Encodes a snapshot message for a Go member, framed like [`crate::peer::frame::encode`].
pub fn encode_message(envelope: &Envelope, cluster: &Membership, out: &mut BytesMut) {
    let mut plain = BytesMut::new();
    message::encode(envelope, &mut plain);
    let mut message = raftpb::Message::decode(plain).expect("an encoded message decodes");
    message.snapshot.get_or_insert_default().data = Some(store(cluster).into());
    out.put_u64(message.encoded_len() as u64);
    message.encode(out).expect("BytesMut grows on demand");
}

/// Encodes a `*.snap` file, from which a Go member loads the membership at startup.
pub fn encode_file(cluster: &Membership) -> Vec<u8> {
    let Position { epoch, index } = cluster.position;
    let metadata = raftpb::SnapshotMetadata {
        conf_state: Some(cluster.conf_state()),
        index: Some(index),
        term: Some(epoch),
    };
    let data = Bytes::from(
        raftpb::Snapshot { data: Some(store(cluster).into()), metadata: Some(metadata) }
            .encode_to_vec(),
    );
    SnapFileRecord { checksum: Some(crc32c::crc32c(&data)), data: Some(data) }.encode_to_vec()
}

/// Returns the name of the `*.snap` file for `position`.
pub fn file_name(position: Position) -> String {
    format!("{:016x}-{:016x}.snap", position.epoch, position.index)
}

fn store(cluster: &Membership) -> String {
    let mut root = Node { path: String::new(), children: Some(BTreeMap::new()), ..Node::default() };
    for member in cluster.members.values() {
        let member_path = format!("0/members/{:x}", member.id);
        let raft = RaftAttributes {
            peer_urls: Some(member.peer_urls.clone()),
            is_learner: member.is_learner,
        };
        root.put(&format!("{member_path}/raftAttributes"), json::to_string(&raft));
        // Go members treat a member without attributes as unstarted.
        if !member.name.is_empty() {
            let attributes =
                Attributes { name: member.name.clone(), client_urls: member.client_urls.clone() };
            root.put(&format!("{member_path}/attributes"), json::to_string(&attributes));
        }
    }
    for id in &cluster.removed {
        root.put(&format!("0/removed_members/{id:x}"), "removed".to_owned());
    }
    if let Some(version) = &cluster.cluster_version {
        root.put("0/version", version.clone());
    }
    root.path = "/".to_owned();
    json::to_string(&Store { root })
}

fn members(snapshot: raftpb::Snapshot) -> Result<Membership, Malformed> {
    let invalid = |reason: &str| Malformed::Json {
        expected: "a snapshot of the v2 store",
        reason: reason.to_owned(),
    };
    let raftpb::Snapshot { data, metadata } = snapshot;
    let metadata = metadata.unwrap_or_default();
    let store: Store<Directory<Namespaces>> =
        json::from_slice("a snapshot of the v2 store", &data.unwrap_or_default())?;
    let Some(Namespaces { cluster: Some(cluster_dir), clients }) = store.root.children else {
        return Err(invalid("no membership data"));
    };
    let mut decoded = Membership {
        position: Position::new(metadata.term(), metadata.index()),
        has_client_keys: clients
            .and_then(|clients| clients.children)
            .is_some_and(|keys| !keys.is_empty()),
        ..Membership::default()
    };

    let id = |hex: &str| {
        u64::from_str_radix(hex, 16).map_err(|_| invalid(&format!("invalid member id {hex:?}")))
    };
    let raftpb::ConfState { voters, learners, .. } = metadata.conf_state.unwrap_or_default();
    for (hex, node) in cluster_dir.child("members").into_iter().flat_map(Node::children) {
        let id = id(hex)?;
        let is_learner = learners.contains(&id);
        if !is_learner && !voters.contains(&id) {
            continue;
        }
        let raft = node
            .child("raftAttributes")
            .ok_or_else(|| invalid(&format!("member {hex} has no URLs")))?;
        let RaftAttributes { peer_urls, .. } =
            json::from_slice("a member's URLs", raft.value.as_bytes())?;
        let Attributes { name, client_urls } = match node.child("attributes") {
            Some(node) if !node.value.is_empty() => {
                json::from_slice("a member's attributes", node.value.as_bytes())?
            }
            _ => Attributes::default(),
        };
        let peer_urls = peer_urls.unwrap_or_default();
        decoded.members.insert(
            id,
            keyspace::Member { id, name, peer_urls, client_urls, is_learner, becomes_voter: false },
        );
    }
    for (hex, _) in cluster_dir.child("removed_members").into_iter().flat_map(Node::children) {
        decoded.removed.insert(id(hex)?);
    }
    decoded.cluster_version = cluster_dir
        .child("version")
        .map(|node| node.value.clone())
        .filter(|version| !version.is_empty());
    Ok(decoded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{Configuration, NodeId};

    fn file(json: &str) -> Bytes {
        let conf_state = raftpb::ConfState {
            voters: vec![0xc3],
            learners: vec![0xa1],
            ..raftpb::ConfState::default()
        };
        let metadata = raftpb::SnapshotMetadata {
            index: Some(9),
            term: Some(3),
            conf_state: Some(conf_state),
        };
        let snapshot =
            raftpb::Snapshot { data: Some(json.to_owned().into()), metadata: Some(metadata) };
        let data = Bytes::from(snapshot.encode_to_vec());
        SnapFileRecord { checksum: Some(crc32c::crc32c(&data)), data: Some(data) }
            .encode_to_vec()
            .into()
    }

    #[test]
    fn membership_is_read_from_snap_file() {
        let text = r#"{"Root":{"Path":"/","Value":"","Children":{"0":{"Path":"/0","Children":{
            "members":{"Path":"/0/members","Children":{"a1":{"Path":"/0/members/a1","Children":{
                "attributes":{"Value":"{\"name\":\"m1\",\"clientURLs\":[\"http://a:1\"]}","Children":null},
                "raftAttributes":{"Value":"{\"peerURLs\":[\"http://a:2\"],\"isLearner\":true}","Children":null}}}}},
            "removed_members":{"Children":{"b2":{"Value":"removed"}}},
            "version":{"Value":"3.5.0","Children":null}}},
            "1":{"Path":"/1","Children":{}}}},"CurrentIndex":5}"#;
        let decoded = membership(file(text)).unwrap();
        let member = &decoded.members[&0xa1];
        assert_eq!(
            (decoded.position, &member.name[..], member.is_learner),
            (Position::new(3, 9), "m1", true)
        );
        assert_eq!(
            (&member.peer_urls[..], &member.client_urls[..]),
            (&["http://a:2".to_owned()][..], &["http://a:1".to_owned()][..])
        );
        assert_eq!(
            (decoded.removed, decoded.cluster_version),
            (SmallSet::from([0xb2]), Some("3.5.0".to_owned()))
        );
        assert!(!decoded.has_client_keys);
        let deep_key =
            format!(r#""1":{}{{}}{}"#, r#"{"Children":{"dir":"#.repeat(500), "}}".repeat(500));
        let with_client_keys =
            membership(file(&text.replace(r#""1":{"Path":"/1","Children":{}}"#, &deep_key)))
                .unwrap();
        assert!(with_client_keys.has_client_keys && with_client_keys.members == decoded.members);
        let mut corrupt = file(text).to_vec();
        corrupt[40] ^= 1;
        assert!(membership(corrupt.into()).is_err());
    }

    #[test]
    fn raft_configuration_overrides_the_store() {
        let member = |id, is_learner| {
            (id, keyspace::Member { id, is_learner, ..keyspace::Member::default() })
        };
        let members = [member(0xa1, false), member(0xb2, false), member(0xc3, true)].into();
        let decoded =
            membership(file(&store(&Membership { members, ..Membership::default() }))).unwrap();
        assert_eq!(decoded.members, [member(0xa1, true), member(0xc3, false)].into());
    }

    #[test]
    fn membership_round_trips_through_message_and_file() {
        let member = |id, name: &str, is_learner| keyspace::Member {
            id,
            name: name.to_owned(),
            peer_urls: vec![format!("http://m{id}:2380")],
            client_urls: if name.is_empty() {
                Vec::new()
            } else {
                vec![format!("http://m{id}:2379")]
            },
            is_learner,
            becomes_voter: false,
        };
        let cluster = Membership {
            position: Position::new(3, 9),
            members: [member(1, "m<1>", false), member(0xab, "", true)]
                .map(|member| (member.id, member))
                .into(),
            removed: SmallSet::from([7, 0xcd]),
            cluster_version: Some("3.5.0".to_owned()),
            has_client_keys: false,
        };
        let configuration =
            Configuration { learners: [NodeId(0xab)].into(), ..Configuration::of([NodeId(1)]) };
        let snapshot = consensus::Snapshot { position: cluster.position, configuration };
        let message = raft::Message { term: 4, body: raft::Body::InstallSnapshot { snapshot } };
        let envelope = Envelope { from: NodeId(1), to: NodeId(0xab), message };
        let mut without_store = BytesMut::new();
        message::encode(&envelope, &mut without_store);
        assert_eq!(membership_in_message(&without_store), Ok(Membership::default()));
        let mut framed = BytesMut::new();
        encode_message(&envelope, &cluster, &mut framed);
        let message = framed.split_off(8);
        assert_eq!(framed[..], (message.len() as u64).to_be_bytes());
        assert_eq!(membership_in_message(&message), Ok(cluster.clone()));
        assert_eq!(membership(encode_file(&cluster).into()), Ok(cluster));
        assert_eq!(
            message::decode(NodeId(1), &message),
            Ok(message::ReceivedMessage::Message(envelope))
        );
        // Go's store relies on the `Path` fields.
        assert!(
            message.windows(29).any(|window| window == br#""Path":"/0/members/ab/raftAtt"#),
            "{}",
            message.escape_ascii()
        );
    }
}
