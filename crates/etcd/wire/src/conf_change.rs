//! Log encoding of membership changes: raftpb.ConfChange with a JSON context.
//!
//! | change | type | context |
//! |---|---|---|
//! | add | AddNode (0), AddLearnerNode (3) | the member |
//! | promote | AddNode (0) | `{"id":…,"peerURLs":null,"isPromote":true}` |
//! | update | UpdateNode (2) | the member |
//! | remove | RemoveNode (1) | none |

use crate::Malformed;
use crate::json::{self, Member};
use crate::pb::raftpb as pb;
use crate::peer::raftpb::{put_delimited_header, put_varint_field};
use bytes::{BufMut, Bytes, BytesMut};
use keyspace::MemberChange;
use prost::Message as _;
use serde::{Deserialize, Serialize};

const ADD_NODE: u32 = 0;
const REMOVE_NODE: u32 = 1;
const UPDATE_NODE: u32 = 2;
const ADD_LEARNER_NODE: u32 = 3;

/// A membership change with its request id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfChange {
    /// The request id, or 0 in bootstrap entries.
    pub id: u64,
    /// The membership change.
    pub change: MemberChange,
}

impl ConfChange {
    /// Encodes entry data as etcd 3.5 does: integers are written even if zero, the context only if
    /// non-empty.
    pub fn encode(&self) -> Bytes {
        let context = context(&self.change);
        let kind = match &self.change {
            MemberChange::Add(member) if member.is_learner => ADD_LEARNER_NODE,
            MemberChange::AddLearner { .. } => ADD_LEARNER_NODE,
            MemberChange::Add(_) | MemberChange::Promote { .. } => ADD_NODE,
            MemberChange::Update { .. } => UPDATE_NODE,
            MemberChange::Remove { .. } => REMOVE_NODE,
        };
        let mut out = BytesMut::with_capacity(40 + context.len());
        put_varint_field(1, self.id, &mut out);
        put_varint_field(2, u64::from(kind), &mut out);
        put_varint_field(3, self.change.member(), &mut out);
        if !context.is_empty() {
            put_delimited_header(4, context.len(), &mut out);
            out.put_slice(context.as_bytes());
        }
        out.freeze()
    }

    /// Decodes entry data. The change is `None` for a no-op: etcd sets the node id of an invalid
    /// change to 0.
    pub fn decode(data: &[u8]) -> Result<(u64, Option<MemberChange>), Malformed> {
        let conf_change = pb::ConfChange::decode(data)
            .map_err(|source| Malformed::Protobuf { message_type: "raftpb.ConfChange", source })?;
        let id = conf_change.id();
        let node = conf_change.node_id();
        if node == 0 {
            return Ok((id, None));
        }
        let kind = conf_change.r#type();
        let change = match kind {
            REMOVE_NODE => MemberChange::Remove { id: node },
            ADD_NODE | ADD_LEARNER_NODE | UPDATE_NODE => {
                let context: DecodedChangeContext =
                    json::from_slice("a ConfChange context", conf_change.context())?;
                if context.member.id != node {
                    return Err(Malformed::MemberMismatch { node, context: context.member.id });
                }
                context.change(kind)
            }
            _ => return Err(Malformed::ConfChangeType(kind)),
        };
        Ok((id, Some(change)))
    }
}

/// The context of a change: the member, and whether the change is only a promotion.
#[derive(Deserialize)]
struct DecodedChangeContext {
    #[serde(flatten)]
    member: Member,
    #[serde(rename = "isPromote", default)]
    is_promote: bool,
    #[serde(rename = "becomesVoter", default)]
    becomes_voter: bool,
    #[serde(rename = "maxLearners")]
    learners_max: Option<usize>,
}

/// The context of an addition. `becomesVoter` and `maxLearners` are Quorate extensions that Go
/// members ignore.
#[derive(Serialize)]
struct AdditionContext {
    #[serde(flatten)]
    member: Member,
    #[serde(rename = "becomesVoter", skip_serializing_if = "std::ops::Not::not")]
    becomes_voter: bool,
    #[serde(rename = "maxLearners", skip_serializing_if = "Option::is_none")]
    learners_max: Option<usize>,
}

impl DecodedChangeContext {
    fn change(self, kind: u32) -> MemberChange {
        let DecodedChangeContext {
            member: Member { id, name, peer_urls, client_urls, is_learner },
            becomes_voter,
            ..
        } = self;
        let becomes_voter = is_learner && becomes_voter;
        match kind {
            UPDATE_NODE => MemberChange::Update { id, peer_urls, is_learner },
            _ if self.is_promote => MemberChange::Promote { id },
            _ => {
                let member = keyspace::Member {
                    id,
                    name,
                    peer_urls,
                    client_urls,
                    is_learner,
                    becomes_voter,
                };
                match self.learners_max {
                    Some(learners_max) if is_learner => {
                        MemberChange::AddLearner { member, learners_max }
                    }
                    _ => MemberChange::Add(member),
                }
            }
        }
    }
}

/// The context of a promotion, which has no URLs.
#[derive(Serialize)]
struct PromotionContext {
    id: u64,
    #[serde(rename = "peerURLs")]
    peer_urls: Option<()>,
    #[serde(rename = "isPromote")]
    is_promote: bool,
}

fn context(change: &MemberChange) -> String {
    let addition = |member: &keyspace::Member, learners_max| {
        json::to_string(&AdditionContext {
            becomes_voter: member.becomes_voter,
            member: member.clone().into(),
            learners_max,
        })
    };
    match change {
        MemberChange::Add(member) => addition(member, None),
        MemberChange::AddLearner { member, learners_max } => addition(member, Some(*learners_max)),
        MemberChange::Promote { id } => {
            json::to_string(&PromotionContext { id: *id, peer_urls: None, is_promote: true })
        }
        MemberChange::Update { id, peer_urls, is_learner } => json::to_string(&Member {
            id: *id,
            peer_urls: peer_urls.clone(),
            is_learner: *is_learner,
            ..Member::default()
        }),
        MemberChange::Remove { .. } => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(is_learner: bool) -> keyspace::Member {
        let peer_urls = vec!["http://a:1".into()];
        keyspace::Member {
            id: 7,
            name: "m".into(),
            peer_urls,
            is_learner,
            ..keyspace::Member::default()
        }
    }

    #[test]
    fn every_change_round_trips() {
        let changes = [
            MemberChange::Add(member(false)),
            MemberChange::Add(member(true)),
            MemberChange::Add(keyspace::Member { becomes_voter: true, ..member(true) }),
            MemberChange::AddLearner { member: member(true), learners_max: 3 },
            MemberChange::Promote { id: 7 },
            MemberChange::Update { id: 7, peer_urls: vec!["http://b:1".into()], is_learner: false },
            MemberChange::Remove { id: 7 },
        ];
        for change in changes {
            let data = ConfChange { id: 99, change: change.clone() }.encode();
            assert_eq!(ConfChange::decode(&data), Ok((99, Some(change))));
        }
    }

    #[test]
    fn contexts_match_etcd() {
        let encoded =
            |change| String::from_utf8_lossy(&ConfChange { id: 0, change }.encode()).into_owned();
        assert!(
            encoded(MemberChange::Promote { id: 7 })
                .ends_with(r#"{"id":7,"peerURLs":null,"isPromote":true}"#)
        );
        let added = encoded(MemberChange::Add(member(true)));
        assert!(
            added.ends_with(r#"{"id":7,"peerURLs":["http://a:1"],"isLearner":true,"name":"m"}"#)
        );
        let removed = ConfChange { id: 1, change: MemberChange::Remove { id: 7 } }.encode();
        assert_eq!(removed[..], [0x08, 1, 0x10, 1, 0x18, 7]);
    }

    #[test]
    fn node_zero_is_noop() {
        assert_eq!(ConfChange::decode(&[0x08, 5, 0x10, 0, 0x18, 0]), Ok((5, None)));
        // etcd 3.7 omits zero fields.
        assert_eq!(ConfChange::decode(&[]), Ok((0, None)));
    }

    #[test]
    fn mismatched_context_is_rejected() {
        let mut data = vec![0x10, 0, 0x18, 8];
        let context = br#"{"id":7,"peerURLs":["http://a:1"]}"#;
        data.extend([0x22, context.len() as u8]);
        data.extend(context);
        assert_eq!(
            ConfChange::decode(&data),
            Err(Malformed::MemberMismatch { node: 8, context: 7 })
        );
        assert_eq!(ConfChange::decode(&[0x10, 9, 0x18, 8]), Err(Malformed::ConfChangeType(9)));
        assert!(matches!(ConfChange::decode(&[0x18, 8]), Err(Malformed::Json { .. })));
    }
}
