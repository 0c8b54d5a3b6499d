//! Encodes the commands of the register map.

use crate::registers::{Change, Command, PlainFormat, RegisterMap, ServerList};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use checker::MemberChange;
use consensus::{Entry, EntryKind, NodeId, Position};
use replica::{Codec, DecodedEntry, RequestId, Undecodable};

/// Command ⇄ bytes:
///
/// ```text
/// op: 8 | kind: 1 | key: 2 | old: 8 | new: 8 | length of padding: 2 | padding
/// ```
#[derive(Clone, Copy, Debug)]
pub(crate) struct RegisterMapCodec;

/// Bytes before the padding.
const FIXED_BYTES: usize = 29;
/// Kind tag of a ZooKeeper membership change.
const KIND_SERVERS: u8 = 6;

impl RegisterMapCodec {
    pub(crate) fn write(command: &Command) -> Bytes {
        let mut bytes = BytesMut::with_capacity(FIXED_BYTES + usize::from(command.padding));
        bytes.put_u64(command.op);
        let (kind, old, new) = match command.change {
            Change::Put(new) => (0, 0, new),
            Change::CompareAndSwap { old, new } => (1, old, new),
            Change::Servers(ServerList { voters, observers }) => (KIND_SERVERS, voters, observers),
            Change::Members(MemberChange::RegisterInitial(id)) => (5, 0, id.0),
            Change::Members(MemberChange::Add(id)) => (2, 0, id.0),
            Change::Members(MemberChange::Promote(id)) => (3, 0, id.0),
            Change::Members(MemberChange::Remove(id)) => (4, 0, id.0),
        };
        bytes.put_u8(kind);
        bytes.put_u16(command.key);
        bytes.put_u64(old);
        bytes.put_u64(new);
        bytes.put_u16(command.padding);
        // `put_bytes` writes byte by byte in test builds.
        bytes.put_slice(&vec![command.op as u8; usize::from(command.padding)]);
        bytes.freeze()
    }

    /// Decodes the new membership, if `data` is a ZooKeeper membership change.
    pub(crate) fn read_servers(data: &[u8]) -> Option<ServerList> {
        let kind = data.get(8).filter(|&&kind| kind == KIND_SERVERS);
        match RegisterMapCodec::read(kind.and(Some(data))?).ok()?.change {
            Change::Servers(list) => Some(list),
            _ => None,
        }
    }

    pub(crate) fn read(data: &[u8]) -> Result<Command, Undecodable> {
        let invalid = |reason: &str| Undecodable(format!("invalid register map command: {reason}"));
        let mut rest = data;
        if rest.len() < FIXED_BYTES {
            return Err(invalid("too short"));
        }
        let op = rest.get_u64();
        let kind = rest.get_u8();
        let key = rest.get_u16();
        let old = rest.get_u64();
        let new = rest.get_u64();
        let padding = rest.get_u16();
        // All bytes are equal if each equals the next. One slice comparison is much faster than a
        // loop over bytes.
        let padding_valid = rest
            .split_first()
            .is_none_or(|(&first, others)| first == op as u8 && rest.starts_with(others));
        if rest.len() != usize::from(padding) || !padding_valid {
            return Err(invalid("corrupt padding"));
        }
        let change = match kind {
            0 => Change::Put(new),
            1 => Change::CompareAndSwap { old, new },
            2 => Change::Members(MemberChange::Add(NodeId(new))),
            3 => Change::Members(MemberChange::Promote(NodeId(new))),
            4 => Change::Members(MemberChange::Remove(NodeId(new))),
            5 => Change::Members(MemberChange::RegisterInitial(NodeId(new))),
            KIND_SERVERS => Change::Servers(ServerList { voters: old, observers: new }),
            _ => return Err(invalid("unknown kind")),
        };
        Ok(Command { op, key, change, padding, position: Position::ZERO })
    }
}

/// The entry's operation number, or 0 if it has none.
pub(crate) fn op_of(entry: &Entry) -> u64 {
    if entry.data.len() >= FIXED_BYTES { (&entry.data[..]).get_u64() } else { 0 }
}

impl Codec for RegisterMapCodec {
    type Machine = RegisterMap<PlainFormat>;

    fn id(&mut self, request: &Command) -> RequestId {
        RequestId(u128::from(request.op))
    }

    fn kind(&self, request: &Command) -> EntryKind {
        if matches!(request.change, Change::Members(_)) {
            EntryKind::Configuration
        } else {
            EntryKind::Command
        }
    }

    fn encode_request(&self, _id: RequestId, request: &Command) -> Bytes {
        RegisterMapCodec::write(request)
    }

    fn decode_request(
        &self,
        _: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, Command), Undecodable> {
        let command = RegisterMapCodec::read(data)?;
        Ok((RequestId(u128::from(command.op)), command))
    }

    fn encode(&self, _id: RequestId, _command: &Command, request: Bytes) -> Bytes {
        request
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<Command>, Undecodable> {
        if entry.data.is_empty() {
            return Ok(DecodedEntry { id: None, command: None });
        }
        let command = RegisterMapCodec::read(&entry.data)?;
        Ok(DecodedEntry { id: Some(RequestId(u128::from(command.op))), command: Some(command) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_round_trips() {
        let command = Command {
            op: 300,
            key: 7,
            change: Change::CompareAndSwap { old: 1, new: 2 },
            padding: 5,
            position: Position::ZERO,
        };
        let bytes = RegisterMapCodec::write(&command);
        assert_eq!(RegisterMapCodec::read(&bytes), Ok(command));
        assert!(RegisterMapCodec::read(&bytes.slice(..bytes.len() - 1)).is_err());
    }
}
