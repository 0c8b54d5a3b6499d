//! Encoding of read operations.

use super::{DecodeResult, multi};
use crate::jute::{Reader, Writer};
use crate::opcode;
use znodes::QueryOp;

/// Decodes a read and its watch flag. Returns `None` if `op_code` is not a read.
pub(crate) fn read_query(
    op_code: i32,
    reader: &mut Reader<'_>,
) -> Option<DecodeResult<(QueryOp, bool)>> {
    match op_code {
        opcode::MULTI_READ => Some(multi::read_queries(reader).map(|op| (op, false))),
        _ => single(op_code, reader),
    }
}

/// Decodes a read other than multiRead.
pub(super) fn single(
    op_code: i32,
    reader: &mut Reader<'_>,
) -> Option<DecodeResult<(QueryOp, bool)>> {
    Some(match op_code {
        opcode::EXISTS => watchable(reader, |path| QueryOp::Exists { path }),
        opcode::GET_DATA => watchable(reader, |path| QueryOp::GetData { path }),
        opcode::GET_CHILDREN | opcode::GET_CHILDREN2 => {
            watchable(reader, |path| QueryOp::GetChildren { path })
        }
        opcode::GET_ACL => plain(reader, |path| QueryOp::GetAcl { path }),
        opcode::GET_ALL_CHILDREN_NUMBER => {
            plain(reader, |path| QueryOp::GetAllChildrenNumber { path })
        }
        opcode::SYNC => reader.string().map(|path| (QueryOp::Sync { path }, false)),
        // A null prefix matches every path.
        opcode::GET_EPHEMERALS => reader
            .string()
            .map(|prefix| (QueryOp::GetEphemerals { prefix: prefix.unwrap_or_default() }, false)),
        opcode::WHO_AM_I => Ok((QueryOp::WhoAmI, false)),
        _ => return None,
    })
}

/// Returns the opcode of a read. `with_stat` selects getChildren2.
pub(crate) fn query_opcode(op: &QueryOp, with_stat: bool) -> i32 {
    match op {
        QueryOp::Exists { .. } => opcode::EXISTS,
        QueryOp::GetData { .. } => opcode::GET_DATA,
        QueryOp::GetAcl { .. } => opcode::GET_ACL,
        QueryOp::GetChildren { .. } if with_stat => opcode::GET_CHILDREN2,
        QueryOp::GetChildren { .. } => opcode::GET_CHILDREN,
        QueryOp::GetAllChildrenNumber { .. } => opcode::GET_ALL_CHILDREN_NUMBER,
        QueryOp::GetEphemerals { .. } => opcode::GET_EPHEMERALS,
        QueryOp::WhoAmI => opcode::WHO_AM_I,
        QueryOp::Sync { .. } => opcode::SYNC,
        QueryOp::MultiRead(_) => opcode::MULTI_READ,
    }
}

/// Encodes the record of a read.
pub(crate) fn write_query(op: &QueryOp, watch: bool, writer: &mut Writer) {
    match op {
        QueryOp::Exists { path } | QueryOp::GetData { path } | QueryOp::GetChildren { path } => {
            writer.string(path);
            writer.bool(watch);
        }
        QueryOp::GetAcl { path } | QueryOp::GetAllChildrenNumber { path } => writer.string(path),
        QueryOp::Sync { path } => writer.buffer(path.as_ref().map(|path| path.as_bytes())),
        QueryOp::GetEphemerals { prefix } => writer.string(prefix),
        QueryOp::WhoAmI => {}
        QueryOp::MultiRead(ops) => multi::write_queries(ops, writer),
    }
}

fn watchable(
    reader: &mut Reader<'_>,
    op: impl FnOnce(String) -> QueryOp,
) -> DecodeResult<(QueryOp, bool)> {
    Ok((op(reader.required_string("a path")?), reader.bool()?))
}

fn plain(
    reader: &mut Reader<'_>,
    op: impl FnOnce(String) -> QueryOp,
) -> DecodeResult<(QueryOp, bool)> {
    Ok((op(reader.required_string("a path")?), false))
}
