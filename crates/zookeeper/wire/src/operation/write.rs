//! Writes: the operations that become transactions.

use super::{DecodeResult, multi};
use crate::jute::{Reader, Writer};
use crate::opcode;
use bytes::Bytes;
use znodes::{Acl, CreateMode, ErrorCode, Id, Permissions, Reconfig, WriteOp};

/// Decodes a write forwarded by another server. Returns `None` if `op_code` is not a write.
///
/// A malformed record decodes to [`WriteOp::Rejected`], which is logged as an error transaction
/// (Java: `PrepRequestProcessor.pRequestHelper`).
pub(crate) fn read_write(op_code: i32, record: &Bytes, limit: usize) -> Option<WriteOp> {
    let read = try_write(op_code, record, limit)?;
    Some(read.unwrap_or_else(|_| WriteOp::Rejected { op: op_code, error: rejection_code(record) }))
}

/// Decodes a write. Returns `None` if `op_code` is not a write.
pub(crate) fn try_write(
    op_code: i32,
    record: &Bytes,
    limit: usize,
) -> Option<DecodeResult<WriteOp>> {
    let mut reader = Reader::new(record, limit);
    Some(match op_code {
        opcode::CREATE_SESSION => reader.int().map(|timeout| WriteOp::CreateSession { timeout }),
        opcode::CLOSE_SESSION => Ok(WriteOp::CloseSession),
        opcode::MULTI => multi::read_writes(&mut reader),
        opcode::RECONFIG => read_reconfig(&mut reader).map(WriteOp::Reconfig),
        // check is only valid inside a multi.
        opcode::CHECK => return None,
        _ => single(op_code, OpContext::Standalone, &mut reader)?,
    })
}

/// Whether an operation is standalone or part of a multi.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OpContext {
    Standalone,
    /// Java deserializes all operations of a multi before validating any, and throws on null fields
    /// (`MultiOperationRecord.deserialize`, `PrepRequestProcessor.getPendingChanges`).
    InMulti,
}

/// Decodes a single-node write, standalone or in a multi. Returns `None` for other opcodes.
pub(super) fn single(
    op_code: i32,
    context: OpContext,
    reader: &mut Reader<'_>,
) -> Option<DecodeResult<WriteOp>> {
    Some(match op_code {
        opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => {
            create(op_code, context, reader)
        }
        opcode::DELETE => read_path_and_version(op_code, reader, |path, version| WriteOp::Delete {
            path,
            version,
        }),
        opcode::DELETE_CONTAINER => {
            reader.string_or_empty().map(|path| WriteOp::DeleteContainer { path })
        }
        opcode::SET_DATA => set_data(context, reader),
        opcode::SET_ACL => set_acl(reader),
        opcode::CHECK => {
            read_path_and_version(op_code, reader, |path, version| WriteOp::Check { path, version })
        }
        _ => return None,
    })
}

pub(crate) fn opcode_of(op: &WriteOp) -> i32 {
    match op {
        WriteOp::CreateSession { .. } => opcode::CREATE_SESSION,
        WriteOp::CloseSession => opcode::CLOSE_SESSION,
        WriteOp::Create { op, .. } | WriteOp::Rejected { op, .. } => *op,
        WriteOp::Delete { .. } => opcode::DELETE,
        WriteOp::DeleteContainer { .. } => opcode::DELETE_CONTAINER,
        WriteOp::SetData { .. } => opcode::SET_DATA,
        WriteOp::SetAcl { .. } => opcode::SET_ACL,
        WriteOp::Check { .. } => opcode::CHECK,
        WriteOp::Reconfig(_) => opcode::RECONFIG,
        WriteOp::Multi(_) => opcode::MULTI,
    }
}

/// Encodes the record of a write.
pub(crate) fn write_write(op: &WriteOp, writer: &mut Writer) {
    match op {
        WriteOp::CreateSession { timeout } => writer.int(*timeout),
        WriteOp::CloseSession => {}
        WriteOp::Create { path, data, acl, mode, op } => {
            writer.string(path);
            writer.buffer(data.as_deref());
            writer.acl(acl);
            writer.int(flags(*mode));
            if *op == opcode::CREATE_TTL {
                writer.long(if let CreateMode::Ttl { ttl, .. } = mode { *ttl } else { NO_TTL });
            }
        }
        WriteOp::Delete { path, version } | WriteOp::Check { path, version } => {
            writer.string(path);
            writer.int(*version);
        }
        WriteOp::DeleteContainer { path } => writer.string(path),
        WriteOp::SetData { path, data, version } => {
            writer.string(path);
            writer.buffer(data.as_deref());
            writer.int(*version);
        }
        WriteOp::SetAcl { path, acl, version } => {
            writer.string(path);
            writer.acl(acl);
            writer.int(*version);
        }
        WriteOp::Reconfig(reconfig) => write_reconfig(reconfig, writer),
        WriteOp::Multi(ops) => multi::write_writes(ops, writer),
        WriteOp::Rejected { op, error } => write_rejected(*op, *error, writer),
    }
}

/// Encodes a reconfig request. Each string may be null.
pub(crate) fn write_reconfig(reconfig: &Reconfig, writer: &mut Writer) {
    for servers in [&reconfig.joining, &reconfig.leaving, &reconfig.members] {
        writer.buffer(servers.as_ref().map(|servers| servers.as_bytes()));
    }
    writer.long(reconfig.from_version);
}

pub(crate) fn read_reconfig(reader: &mut Reader<'_>) -> DecodeResult<Reconfig> {
    let joining = reader.string()?;
    let leaving = reader.string()?;
    let members = reader.string()?;
    Ok(Reconfig { joining, leaving, members, from_version: reader.long()? })
}

/// Writes a record that the receiving server rejects with `error`. The record is complete where
/// possible, because a Java leader assigns no zxid to an unparsable request, and its followers then
/// send no reply. (Only a multi gets its zxid before it is parsed.)
fn write_rejected(op: i32, error: ErrorCode, writer: &mut Writer) {
    match (op, error) {
        (
            opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL,
            ErrorCode::BadArguments | ErrorCode::MarshallingError,
        ) => {
            writer.buffer(None);
            writer.buffer(None);
            writer.acl(&[]);
            writer.int(if error == ErrorCode::BadArguments { INVALID_FLAGS } else { 0 });
            if op == opcode::CREATE_TTL {
                writer.long(NO_TTL);
            }
        }
        (opcode::DELETE, ErrorCode::MarshallingError) => {
            writer.buffer(None);
            writer.int(-1);
        }
        (opcode::SET_ACL, ErrorCode::MarshallingError) => {
            writer.string("/");
            // One entry, with no permissions and a null id.
            writer.int(1);
            writer.int(0);
            writer.string("world");
            writer.buffer(None);
            writer.int(-1);
        }
        (_, error) => writer.int(error.number()),
    }
}

/// Returns the error for a malformed record, which may itself encode a forwarded rejection.
fn rejection_code(record: &Bytes) -> ErrorCode {
    let forwarded = <[u8; 4]>::try_from(&record[..]).ok().map(i32::from_be_bytes);
    forwarded.and_then(ErrorCode::from_number).unwrap_or(ErrorCode::MarshallingError)
}

/// Sentinel for an absent TTL.
const NO_TTL: i64 = -1;
/// Flags that match no create mode.
const INVALID_FLAGS: i32 = -1;

fn create(op_code: i32, context: OpContext, reader: &mut Reader<'_>) -> DecodeResult<WriteOp> {
    let path = reader.string()?;
    let data = reader.buffer()?;
    let acl = RequestedAclList::read(reader)?;
    let flags = reader.int()?;
    let ttl = if op_code == opcode::CREATE_TTL { reader.long()? } else { NO_TTL };
    let rejected = |error| Ok(WriteOp::Rejected { op: op_code, error });
    match (mode(flags, ttl), path) {
        // Java: CreateMode.fromFlag.
        (None, _) => rejected(ErrorCode::BadArguments),
        // Java: `PrepRequestProcessor.validatePathForCreate` requires a non-null path.
        (_, None) => rejected(ErrorCode::MarshallingError),
        _ if acl.is_malformed(op_code, context) => rejected(ErrorCode::MarshallingError),
        (Some(mode), Some(path)) => {
            Ok(WriteOp::Create { path, data, acl: acl.entries, mode, op: op_code })
        }
    }
}

/// Reads a path and a version. The path must not be null (Java:
/// `PrepRequestProcessor.getParentPathAndValidate`).
fn read_path_and_version(
    op_code: i32,
    reader: &mut Reader<'_>,
    op: impl FnOnce(String, i32) -> WriteOp,
) -> DecodeResult<WriteOp> {
    let path = reader.string()?;
    let version = reader.int()?;
    Ok(path.map_or(WriteOp::Rejected { op: op_code, error: ErrorCode::MarshallingError }, |path| {
        op(path, version)
    }))
}

fn set_data(context: OpContext, reader: &mut Reader<'_>) -> DecodeResult<WriteOp> {
    let path = reader.string()?;
    let data = reader.buffer()?;
    let version = reader.int()?;
    if path.is_none() && context == OpContext::InMulti {
        return Ok(WriteOp::Rejected { op: opcode::SET_DATA, error: ErrorCode::MarshallingError });
    }
    Ok(WriteOp::SetData { path: path.unwrap_or_default(), data, version })
}

fn set_acl(reader: &mut Reader<'_>) -> DecodeResult<WriteOp> {
    let path = reader.string_or_empty()?;
    let acl = RequestedAclList::read(reader)?;
    let version = reader.int()?;
    if acl.is_malformed(opcode::SET_ACL, OpContext::Standalone) {
        return Ok(WriteOp::Rejected { op: opcode::SET_ACL, error: ErrorCode::MarshallingError });
    }
    Ok(WriteOp::SetAcl { path, acl: acl.entries, version })
}

/// The ACL in a request. Null fields are treated as empty; kazoo sends a null id for `auth`.
struct RequestedAclList {
    entries: Vec<Acl>,
    is_null: bool,
    /// Whether an entry has a null id in a scheme that requires one.
    lacks_id: bool,
}

impl RequestedAclList {
    fn read(reader: &mut Reader<'_>) -> DecodeResult<RequestedAclList> {
        let mut lacks_id = false;
        let entries = reader.vector(|reader| {
            let permissions = Permissions(reader.int()?);
            let scheme = reader.string_or_empty()?;
            let id = reader.string()?;
            lacks_id |= id.is_none() && matches!(scheme.as_str(), "world" | "digest" | "ip");
            Ok(Acl { permissions, id: Id { scheme, id: id.unwrap_or_default() } })
        })?;
        Ok(RequestedAclList {
            is_null: entries.is_none(),
            entries: entries.unwrap_or_default(),
            lacks_id,
        })
    }

    /// Whether Java throws on this ACL in this operation (`PrepRequestProcessor.fixupACL`,
    /// `CreateOptions`).
    fn is_malformed(&self, op: i32, context: OpContext) -> bool {
        self.lacks_id || self.is_null && context == OpContext::InMulti && op != opcode::CREATE_TTL
    }
}

/// Decodes create flags (Java: `CreateMode`).
fn mode(flags: i32, ttl: i64) -> Option<CreateMode> {
    Some(match flags {
        0 => CreateMode::Persistent { sequential: false },
        1 => CreateMode::Ephemeral { sequential: false },
        2 => CreateMode::Persistent { sequential: true },
        3 => CreateMode::Ephemeral { sequential: true },
        4 => CreateMode::Container,
        5 => CreateMode::Ttl { ttl, sequential: false },
        6 => CreateMode::Ttl { ttl, sequential: true },
        _ => return None,
    })
}

fn flags(mode: CreateMode) -> i32 {
    match mode {
        CreateMode::Persistent { sequential: false } => 0,
        CreateMode::Ephemeral { sequential: false } => 1,
        CreateMode::Persistent { sequential: true } => 2,
        CreateMode::Ephemeral { sequential: true } => 3,
        CreateMode::Container => 4,
        CreateMode::Ttl { sequential: false, .. } => 5,
        CreateMode::Ttl { sequential: true, .. } => 6,
    }
}
