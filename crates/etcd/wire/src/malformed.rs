//! Errors for malformed input.

use consensus::Position;
use thiserror::Error;

/// Malformed input. It is not inherently fatal: the sender's connection is closed or its request is
/// rejected.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Malformed {
    /// An invalid protobuf message.
    #[error("cannot decode {message_type}: {source}")]
    Protobuf {
        /// The message name in etcd's .proto files.
        message_type: &'static str,
        /// The decoder's error.
        r#source: prost::DecodeError,
    },

    /// Invalid JSON.
    #[error("invalid JSON for {expected}: {reason}")]
    Json {
        /// A description of the expected value.
        expected: &'static str,
        /// The parser's error.
        reason: String,
    },

    /// A length that no correct sender would declare.
    #[error("{subject} is too large: {length} {unit}, the limit is {limit}")]
    TooLong {
        /// The oversized item.
        subject: &'static str,
        /// The unit of `length` and `limit`.
        unit: &'static str,
        /// The declared length.
        length: u64,
        /// The maximum accepted length.
        limit: u64,
    },

    /// An unknown frame type in a msgapp stream.
    #[error("invalid msgapp frame type {0}: expected 0, 1 or 2")]
    FrameType(u8),

    /// A message other than an append in a msgapp stream.
    #[error("unexpected non-append message in a msgapp stream")]
    NotAnAppend,

    /// Non-consecutive entries.
    #[error("entry {found} cannot follow entry {previous}")]
    Gap {
        /// The position of the preceding entry.
        previous: Position,
        /// The position of the offending entry.
        found: Position,
    },

    /// An entry whose term is higher than its message's.
    #[error("entry {found} has a higher term than its message (term {term})")]
    FutureTerm {
        /// The position of the entry.
        found: Position,
        /// The term of the message.
        term: u64,
    },

    /// An entry that is neither a command nor a simple membership change. Go etcd exits on such an
    /// entry.
    #[error("entry {position} has unsupported type {kind}: expected 0 (normal) or 1 (ConfChange)")]
    EntryType {
        /// The position of the entry.
        position: Position,
        /// raftpb.EntryType.
        kind: u32,
    },

    /// A joint configuration, which etcd never uses.
    #[error("unsupported joint configuration in a snapshot")]
    JointConfiguration,

    /// A message lacks a field that its type requires.
    #[error("message of type {kind} without {field}")]
    MissingField {
        /// raftpb.MessageType.
        kind: u32,
        /// The missing field.
        field: &'static str,
    },

    /// An unknown type of membership change.
    #[error("invalid ConfChange type {0}: expected 0 to 3")]
    ConfChangeType(u32),

    /// A membership change whose node id and context disagree.
    #[error("ConfChange for member {node:x} has a context for member {context:x}")]
    MemberMismatch {
        /// The id in `node_id`.
        node: u64,
        /// The id in the context.
        context: u64,
    },

    /// A logged request with no known field, possibly from a newer etcd.
    #[error("unknown request type")]
    UnknownRequest,
}
