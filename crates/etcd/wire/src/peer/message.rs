//! Converts between [`raft::Message`] and raftpb.Message.
//!
//! | # | etcd's name | [`Body`] | fields beyond type, to, from, term |
//! |---|---|---|---|
//! | 2 | Prop | `Propose` | entries without position; term 0 |
//! | 102 | – | `Propose` with a term | entries without position |
//! | 3 | App | `Append` | index and logTerm of the previous entry, entries, commit |
//! | 4 | AppResp | `Appended`, `Refused` | index; reject, rejectHint and logTerm: the last possible match |
//! | 5, 17 | Vote, PreVote | `RequestVote`, `RequestPreVote` | index and logTerm of the last entry; context |
//! | 6, 18 | VoteResp, PreVoteResp | `Vote`, `PreVote` | reject |
//! | 7 | Snap | `InstallSnapshot` | snapshot |
//! | 8, 9 | Heartbeat, HeartbeatResp | `Heartbeat`, `HeartbeatAck` | commit; context |
//! | 13 | TransferLeader | `TransferLeadership` | `from` is the transferee |
//! | 14 | TimeoutNow | `TimeoutNow` | – |
//! | 15, 16 | ReadIndex, ReadIndexResp | `ReadIndex`, `ReadIndexReady` | the data of the only entry; index; term 0 in the request |
//! | 115 | – | `ReadIndex` with a term | the data of the only entry |

use super::raftpb::{BorrowedMessage, EntriesFieldContents, kind};
use super::reassembly::Frame;
use crate::Malformed;
use crate::pb::raftpb as pb;
use bytes::{Buf, Bytes};
use consensus::{Configuration, Entry, EntryKind, EntrySink, NodeId, Position, Snapshot};
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use raft::{Body, Message};

/// The context of a vote request triggered by a leadership transfer.
const CAMPAIGN_TRANSFER: &[u8] = b"CampaignTransfer";

/// Maximum number of entries per message. etcd sends at most 1 MiB of entries, each at least 6
/// bytes. In memory, each takes about 100 bytes.
pub(super) const ENTRIES_MAX: u64 = 1 << 18;

/// A message between two members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Envelope {
    /// The original sender. It can differ from the connection's peer, because followers forward
    /// messages to the leader.
    pub from: NodeId,
    /// The recipient.
    pub to: NodeId,
    /// The Raft message.
    pub message: Message,
}

/// A message received over a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReceivedMessage {
    /// A keep-alive for the connection.
    LinkHeartbeat,
    /// A Raft message.
    Message(Envelope),
    /// A message type that peers should not send: a local-only type, or one from a future version.
    Ignored {
        /// raftpb.MessageType.
        kind: u32,
    },
}

/// Returns the number of bytes that [`encode`] appends.
pub fn encoded_len(envelope: &Envelope) -> usize {
    fields(envelope).size()
}

/// Appends raftpb.Message as etcd 3.5 writes it.
pub fn encode(envelope: &Envelope, out: &mut impl EntrySink) {
    fields(envelope).write(out);
}

/// The connection keep-alive: a heartbeat with `from` and `to` set to 0.
pub(super) fn link_heartbeat() -> BorrowedMessage<'static> {
    BorrowedMessage { kind: kind::HEARTBEAT, ..BorrowedMessage::default() }
}

fn fields(envelope: &Envelope) -> BorrowedMessage<'_> {
    let Envelope { from, to, message: Message { term, body } } = envelope;
    let base =
        BorrowedMessage { to: to.0, from: from.0, term: *term, ..BorrowedMessage::default() };
    match body {
        Body::RequestPreVote { last } => BorrowedMessage {
            kind: kind::PRE_VOTE,
            log_term: last.epoch,
            index: last.index,
            ..base
        },
        Body::PreVote { granted } => {
            BorrowedMessage { kind: kind::PRE_VOTE_RESP, reject: !granted, ..base }
        }
        Body::RequestVote { last, transfer } => BorrowedMessage {
            kind: kind::VOTE,
            log_term: last.epoch,
            index: last.index,
            context: if *transfer { CAMPAIGN_TRANSFER } else { b"" },
            ..base
        },
        Body::Vote { granted } => {
            BorrowedMessage { kind: kind::VOTE_RESP, reject: !granted, ..base }
        }
        Body::Append { previous, entries, commit } => BorrowedMessage {
            kind: kind::APP,
            log_term: previous.epoch,
            index: previous.index,
            entries: EntriesFieldContents::Log(entries),
            commit: *commit,
            ..base
        },
        Body::Appended { upto } => BorrowedMessage { kind: kind::APP_RESP, index: *upto, ..base },
        Body::Refused { previous, hint } => BorrowedMessage {
            kind: kind::APP_RESP,
            log_term: hint.epoch,
            index: *previous,
            reject: true,
            reject_hint: hint.index,
            ..base
        },
        Body::Heartbeat { commit, context } => {
            BorrowedMessage { kind: kind::HEARTBEAT, commit: *commit, context, ..base }
        }
        Body::HeartbeatAck { context } => {
            BorrowedMessage { kind: kind::HEARTBEAT_RESP, context, ..base }
        }
        Body::InstallSnapshot { snapshot } => {
            BorrowedMessage { kind: kind::SNAP, snapshot: Some(snapshot), ..base }
        }
        Body::Propose { proposals } => {
            let kind = if *term == 0 { kind::PROP } else { kind::BOUND_PROP };
            BorrowedMessage { kind, entries: EntriesFieldContents::Proposals(proposals), ..base }
        }
        Body::ReadIndex { context } => {
            let kind = if *term == 0 { kind::READ_INDEX } else { kind::BOUND_READ_INDEX };
            BorrowedMessage { kind, entries: EntriesFieldContents::Context(context), ..base }
        }
        Body::ReadIndexReady { context, index } => BorrowedMessage {
            kind: kind::READ_INDEX_RESP,
            index: *index,
            entries: EntriesFieldContents::Context(context),
            ..base
        },
        // In this message type, `from` is the transferee rather than the sender.
        Body::TransferLeadership { to: transferee } => {
            BorrowedMessage { kind: kind::TRANSFER_LEADER, from: transferee.0, ..base }
        }
        Body::TimeoutNow => BorrowedMessage { kind: kind::TIMEOUT_NOW, ..base },
    }
}

/// Decodes a raftpb.Message from etcd 3.5, 3.6 or 3.7. `remote` is the connection's peer.
pub fn decode(remote: NodeId, data: &[u8]) -> Result<ReceivedMessage, Malformed> {
    received(remote, parse(data)?)
}

/// Like [`decode`], for a frame of a [stream](super::reassembly).
pub(super) fn decode_frame(remote: NodeId, frame: &Frame) -> Result<ReceivedMessage, Malformed> {
    let mut message = parse(frame.bytes.clone())?;
    message.entries.iter_mut().for_each(|entry| frame.detach(&mut entry.data));
    received(remote, message)
}

fn parse(data: impl Buf + AsRef<[u8]>) -> Result<pb::Message, Malformed> {
    check_entry_count(data.as_ref())?;
    pb::Message::decode(data)
        .map_err(|source| Malformed::Protobuf { message_type: "raftpb.Message", source })
}

fn received(remote: NodeId, message: pb::Message) -> Result<ReceivedMessage, Malformed> {
    let from = NodeId(message.from());
    let to = NodeId(message.to());
    if message.r#type() == kind::HEARTBEAT && from.0 == 0 && to.0 == 0 {
        return Ok(ReceivedMessage::LinkHeartbeat);
    }
    // This type names the transferee instead of the sender.
    let sender = if message.r#type() == kind::TRANSFER_LEADER { remote } else { from };
    let kind = message.r#type();
    let term = if matches!(kind, kind::PROP | kind::READ_INDEX) { 0 } else { message.term() };
    Ok(match body(message)? {
        Some(body) => {
            ReceivedMessage::Message(Envelope { from: sender, to, message: Message { term, body } })
        }
        None => ReceivedMessage::Ignored { kind },
    })
}

/// Limits the entry count before decoding, because an entry can be two bytes on the wire but far
/// larger in memory. Parse errors are left for the decoder to report.
fn check_entry_count(mut data: &[u8]) -> Result<(), Malformed> {
    const ENTRIES: u32 = 7;
    let mut count = 0;
    while let Ok((field, wire_type)) = decode_key(&mut data) {
        count += u64::from(field == ENTRIES);
        if count > ENTRIES_MAX {
            return Err(Malformed::TooLong {
                subject: "message",
                unit: "entries",
                length: count,
                limit: ENTRIES_MAX,
            });
        }
        if skip_field(wire_type, field, &mut data, DecodeContext::default()).is_err() {
            break;
        }
    }
    Ok(())
}

/// Converts the message body. Returns `None` for an ignored type.
fn body(message: pb::Message) -> Result<Option<Body>, Malformed> {
    let last = Position::new(message.log_term(), message.index());
    let granted = !message.reject();
    let context = copy_context(message.context.as_deref());
    Ok(Some(match message.r#type() {
        kind::PRE_VOTE => Body::RequestPreVote { last },
        kind::PRE_VOTE_RESP => Body::PreVote { granted },
        kind::VOTE => Body::RequestVote { last, transfer: context == CAMPAIGN_TRANSFER },
        kind::VOTE_RESP => Body::Vote { granted },
        kind::APP => append(message, last)?,
        kind::APP_RESP if message.reject() => Body::Refused {
            previous: message.index(),
            hint: Position::new(message.log_term(), message.reject_hint()),
        },
        kind::APP_RESP => Body::Appended { upto: message.index() },
        kind::HEARTBEAT => Body::Heartbeat { commit: message.commit(), context },
        kind::HEARTBEAT_RESP => Body::HeartbeatAck { context },
        kind::SNAP => Body::InstallSnapshot { snapshot: snapshot(message)? },
        kind::PROP | kind::BOUND_PROP => propose(message)?,
        kind::READ_INDEX | kind::BOUND_READ_INDEX => {
            Body::ReadIndex { context: only_entry(message)? }
        }
        kind::READ_INDEX_RESP => {
            Body::ReadIndexReady { index: message.index(), context: only_entry(message)? }
        }
        kind::TRANSFER_LEADER => Body::TransferLeadership { to: NodeId(message.from()) },
        kind::TIMEOUT_NOW => Body::TimeoutNow,
        _ => return Ok(None),
    }))
}

fn append(message: pb::Message, previous: Position) -> Result<Body, Malformed> {
    let term = message.term();
    let commit = message.commit();
    let mut entries = Vec::with_capacity(message.entries.len());
    let mut preceding = previous;
    for entry in message.entries {
        let entry = validate_entry(preceding, term, entry)?;
        preceding = entry.position;
        entries.push(entry);
    }
    Ok(Body::Append { previous, entries, commit })
}

/// Converts an entry, checking that it can follow `preceding` in the log of a leader of `term`:
/// indexes are consecutive and terms never decrease (Raft §5.3).
pub(super) fn validate_entry(
    preceding: Position,
    term: u64,
    entry: pb::Entry,
) -> Result<Entry, Malformed> {
    let position = Position::new(entry.term(), entry.index());
    if preceding.index.checked_add(1) != Some(position.index) || position.epoch < preceding.epoch {
        return Err(Malformed::Gap { previous: preceding, found: position });
    }
    if position.epoch > term {
        return Err(Malformed::FutureTerm { found: position, term });
    }
    let kind = entry_kind(position, entry.r#type())?;
    Ok(Entry { position, kind, data: entry.data.unwrap_or_default() })
}

fn propose(message: pb::Message) -> Result<Body, Malformed> {
    let mut proposals = Vec::with_capacity(message.entries.len());
    for entry in message.entries {
        let kind = entry_kind(Position::new(entry.term(), entry.index()), entry.r#type())?;
        proposals.push((kind, entry.data.unwrap_or_default()));
    }
    if proposals.is_empty() {
        return Err(Malformed::MissingField { kind: kind::PROP, field: "entries" });
    }
    Ok(Body::Propose { proposals })
}

pub(crate) fn entry_kind(position: Position, kind: u32) -> Result<EntryKind, Malformed> {
    match kind {
        0 => Ok(EntryKind::Command),
        1 => Ok(EntryKind::Configuration),
        _ => Err(Malformed::EntryType { position, kind }),
    }
}

fn only_entry(mut message: pb::Message) -> Result<Bytes, Malformed> {
    let kind = message.r#type();
    match message.entries.pop() {
        Some(entry) if message.entries.is_empty() => Ok(copy_context(entry.data.as_deref())),
        _ => Err(Malformed::MissingField { kind, field: "exactly one entry for the read context" }),
    }
}

/// Copies the context, so that its few bytes do not keep the receive buffer alive.
fn copy_context(context: Option<&[u8]>) -> Bytes {
    context.map_or(Bytes::new(), Bytes::copy_from_slice)
}

fn snapshot(message: pb::Message) -> Result<Snapshot, Malformed> {
    let missing =
        Malformed::MissingField { kind: kind::SNAP, field: "a snapshot's index and members" };
    let metadata =
        message.snapshot.and_then(|snapshot| snapshot.metadata).ok_or_else(|| missing.clone())?;
    let position = Position::new(metadata.term(), metadata.index());
    let state = metadata.conf_state.unwrap_or_default();
    if !state.voters_outgoing.is_empty() || !state.learners_next.is_empty() {
        return Err(Malformed::JointConfiguration);
    }
    if position.index == 0 || state.voters.is_empty() {
        return Err(missing);
    }
    let ids = |ids: Vec<u64>| ids.into_iter().map(NodeId).collect();
    let configuration =
        Configuration { voters: ids(state.voters), learners: ids(state.learners), hierarchy: None };
    Ok(Snapshot { position, configuration })
}
