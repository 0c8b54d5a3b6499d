//! The encoding of a replica's writes: the text, followed by ` #` and an operation number whose
//! last digit is the member's id.

use crate::args;
use crate::machine::StateMachine;
use bytes::Bytes;
use checker::MemberChange;
use consensus::{Entry, EntryKind, NodeId};
use replica::{Codec, DecodedEntry, RequestId, Undecodable};

/// Encodes the `sequence`-th write of member `id`.
pub(crate) fn encode(text: &str, id: NodeId, sequence: u64) -> Bytes {
    format!("{text} #{}", sequence * 10 + id.0).into()
}

/// Splits a write into its text and its operation number, which is 0 if it has none.
pub(crate) fn decode(data: &[u8]) -> (&str, u64) {
    let data = str::from_utf8(data).unwrap_or_default();
    data.rsplit_once(" #")
        .and_then(|(text, op)| Some((text, op.parse().ok()?)))
        .unwrap_or((data, 0))
}

pub(crate) fn op_of(entry: &Entry) -> u64 {
    decode(&entry.data).1
}

/// Parses a Raft membership change. As in etcd, a new member starts as a learner, and `add`
/// promotes it.
pub(crate) fn member_change(text: &str) -> Option<MemberChange> {
    let (verb, id) = text.split_once(' ')?;
    let change = match verb {
        "learn" => MemberChange::Add,
        "add" => MemberChange::Promote,
        "remove" => MemberChange::Remove,
        _ => return None,
    };
    args::node(id).ok().map(change)
}

#[derive(Clone)]
pub(crate) struct RequestCodec {
    pub(crate) id: NodeId,
    /// Whether a former leader returns the writes that it has not proposed. Only Quorate's Raft
    /// members do.
    pub(crate) returns_writes: bool,
    /// Whether membership changes have their own kind of entry.
    pub(crate) has_change_entries: bool,
}

impl Codec for RequestCodec {
    type Machine = StateMachine;

    fn id(&mut self, request: &Bytes) -> RequestId {
        RequestId(decode(request).1.into())
    }

    fn is_local_id(&self, id: RequestId) -> Option<bool> {
        self.returns_writes.then_some(id.0 % 10 == self.id.0.into())
    }

    fn kind(&self, request: &Bytes) -> EntryKind {
        let is_change = self.has_change_entries && member_change(decode(request).0).is_some();
        if is_change { EntryKind::Configuration } else { EntryKind::Command }
    }

    fn encode_request(&self, _: RequestId, request: &Bytes) -> Bytes {
        request.clone()
    }

    fn decode_request(
        &self,
        _: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, Bytes), Undecodable> {
        Ok((RequestId(decode(data).1.into()), data.clone()))
    }

    fn encode(&self, _: RequestId, command: &Entry, _: Bytes) -> Bytes {
        command.data.clone()
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<Entry>, Undecodable> {
        Ok(DecodedEntry { id: Some(RequestId(op_of(entry).into())), command: Some(entry.clone()) })
    }
}
