//! Encodes the register map so that ZooKeeper's files can hold its snapshots and transactions.

use crate::codec::RegisterMapCodec;
use crate::registers::Command;
use crate::registers::{
    Change, RegisterMap, SnapshotContent, SnapshotFormat, SnapshotWriteCursor, restore_error,
};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use consensus::{Entry, EntryKind, Position, RestoreError, SmallMap};
use replica::{Codec, DecodedEntry, RequestId, Undecodable};
use zab::Membership;

/// A snapshot in ZooKeeper's format: no sessions, no ACLs, and a tree with one level.
///
/// ```text
/// zxid: 8 | sessions: 4 (none) | ACLs: 4 (none)
/// node ""        data: the digest
/// node "/rNNNNN" data: the value        for each register
/// "/"                                   the end
/// ```
#[derive(Debug)]
pub(crate) struct RegistersAsZnodesFormat;

/// Encoded size of a node's ACL and stat.
const STAT_BYTES: usize = 8 + 60;
/// Length of a register's path.
const PATH_BYTES: usize = 7;

/// Writes a node with eight bytes of data.
pub(super) fn node(path: &[u8], data: u64, chunk: &mut BytesMut) {
    chunk.put_u32(path.len() as u32);
    chunk.put_slice(path);
    chunk.put_u32(8);
    chunk.put_u64(data);
    chunk.put_i64(-1);
    chunk.put_bytes(0, STAT_BYTES - 8);
}

impl SnapshotFormat for RegistersAsZnodesFormat {
    const REGISTER_BYTES_MAX: usize = 4 + PATH_BYTES + 4 + 8 + STAT_BYTES;

    fn write_header(cursor: &SnapshotWriteCursor, chunk: &mut BytesMut) {
        chunk.put_u64(cursor.applied.zxid());
        chunk.put_u32(0);
        chunk.put_u32(0);
        node(b"", cursor.digest, chunk);
    }

    fn write_register(_cursor: &SnapshotWriteCursor, key: u16, value: u64, chunk: &mut BytesMut) {
        node(format!("/r{key:05}").as_bytes(), value, chunk);
    }

    fn write_end(chunk: &mut BytesMut) {
        chunk.put_u32(1);
        chunk.put_u8(b'/');
    }

    fn decode(bytes: Bytes) -> Result<SnapshotContent, RestoreError> {
        let length = bytes.len();
        let mut rest = bytes;
        if rest.len() < 16 {
            return Err(restore_error(length, "a zxid, sessions and ACLs"));
        }
        let applied = Position::from_zxid(rest.get_u64());
        if (rest.get_u32(), rest.get_u32()) != (0, 0) {
            return Err(restore_error(8, "neither sessions nor ACLs"));
        }
        let mut digest = 0;
        let mut registers = SmallMap::new();
        loop {
            let offset = length - rest.len();
            let path = buffer(&mut rest).ok_or_else(|| restore_error(offset, "a path"))?;
            if path == b"/"[..] {
                return Ok(SnapshotContent { applied, digest, registers });
            }
            let data = buffer(&mut rest).filter(|data| data.len() == 8 && rest.len() >= STAT_BYTES);
            let value = data
                .ok_or_else(|| restore_error(offset, "a node with eight bytes of data"))?
                .get_u64();
            rest.advance(STAT_BYTES);
            match path
                .strip_prefix(b"/r")
                .and_then(|key| std::str::from_utf8(key).ok()?.parse().ok())
            {
                Some(key) => drop(registers.insert(key, value)),
                None => digest = value,
            }
        }
    }
}

fn buffer(rest: &mut Bytes) -> Option<Bytes> {
    let length = (rest.len() >= 4).then(|| rest.get_u32() as usize)?;
    (rest.len() >= length).then(|| rest.split_to(length))
}

/// A transaction: the header that ZooKeeper's log reads, and then the map's own bytes.
///
/// ```text
/// session: 8 | cxid: 4 | zxid: 8 | time: 8 | type: 4 | command
/// ```
#[derive(Clone, Copy, Debug)]
pub(crate) struct RegisterTxnCodec;

/// Size of a transaction header.
const HEADER_BYTES: usize = 32;
/// The type of a setData transaction.
const SET_DATA: u32 = 5;
/// Recovery looks for this transaction type.
const RECONFIG: u32 = 16;

impl RegisterTxnCodec {
    fn read(data: &Bytes) -> Result<(Position, Command), Undecodable> {
        if data.len() < HEADER_BYTES {
            return Err(Undecodable("invalid transaction: too short".into()));
        }
        let zxid = (&data[12..20]).get_u64();
        Ok((Position::from_zxid(zxid), RegisterMapCodec::read(&data[HEADER_BYTES..])?))
    }
}

/// The entry's operation number, or 0 if it has none.
pub(super) fn op_of(entry: &Entry) -> u64 {
    entry.data.first_chunk().map_or(0, |session| u64::from_be_bytes(*session))
}

/// Decodes the new membership, if the entry is a reconfig.
pub(super) fn read_membership(entry: &Entry) -> Option<Membership> {
    let list = RegisterMapCodec::read_servers(entry.data.get(HEADER_BYTES..)?)?;
    Some(Membership {
        version: entry.position,
        configuration: list.configuration(),
        text: Bytes::new(),
    })
}

impl Codec for RegisterTxnCodec {
    type Machine = RegisterMap<RegistersAsZnodesFormat>;

    fn id(&mut self, request: &Command) -> RequestId {
        RequestId(u128::from(request.op))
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

    fn encode(&self, _id: RequestId, command: &Command, request: Bytes) -> Bytes {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + request.len());
        bytes.put_u64(command.op);
        bytes.put_u32(0);
        bytes.put_u64(command.position.zxid());
        bytes.put_u64(0);
        bytes.put_u32(if matches!(command.change, Change::Servers(_)) {
            RECONFIG
        } else {
            SET_DATA
        });
        bytes.extend_from_slice(&request);
        bytes.freeze()
    }

    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<Command>, Undecodable> {
        let (position, command) = RegisterTxnCodec::read(&entry.data)?;
        if position != entry.position {
            return Err(Undecodable(format!(
                "transaction at {} has mismatched zxid {position}",
                entry.position
            )));
        }
        Ok(DecodedEntry { id: Some(RequestId(u128::from(command.op))), command: Some(command) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registers::RegisterMachine;
    use consensus::{Restore, StateMachine};

    #[test]
    fn snapshot_round_trips() {
        let mut map = RegisterMap::<RegistersAsZnodesFormat>::new();
        for op in 1..=30 {
            let command = Command {
                op,
                key: op as u16,
                change: Change::Put(op * 7),
                padding: 0,
                position: Position::new(3, op),
            };
            map.apply(command.position, command, &mut Vec::new());
        }
        let mut cursor = map.begin_snapshot();
        let chunks: Vec<Bytes> =
            std::iter::from_fn(|| map.snapshot_chunk(&mut cursor, 300)).collect();
        assert!(chunks.len() > 5);
        let restored =
            RegisterMap::<RegistersAsZnodesFormat>::restore(&mut chunks.into_iter()).unwrap();
        assert_eq!(
            (restored.applied(), restored.digest(), restored.read(4)),
            (map.applied(), map.digest(), map.read(4))
        );
    }

    #[test]
    fn decode_rejects_mismatched_zxid() {
        let command = Command {
            op: 9,
            key: 1,
            change: Change::Put(5),
            padding: 3,
            position: Position::new(2, 7),
        };
        let request = RegisterTxnCodec.encode_request(RequestId(9), &command);
        let entry = |position| Entry {
            position,
            kind: consensus::EntryKind::Command,
            data: RegisterTxnCodec.encode(RequestId(9), &command, request.clone()),
        };
        assert!(RegisterTxnCodec.decode(&entry(Position::new(2, 7))).is_ok());
        assert!(RegisterTxnCodec.decode(&entry(Position::new(2, 8))).is_err());
        assert_eq!(op_of(&entry(Position::new(2, 7))), 9);
    }
}
