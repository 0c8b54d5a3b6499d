//! Encoding of multi and multiRead requests.
//!
//! ```text
//! │ type: int │ done: false │ err: int −1 │ record │ type │ done │ err │ record │ … │ type −1 │ done: true │ err −1 │
//! ```

use super::write::OpContext;
use super::{DecodeResult, query, write};
use crate::jute::{Reader, Writer};
use crate::{Malformed, opcode};
use znodes::{QueryOp, WriteOp};

/// The header before each operation, before each result, and at the end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MultiHeader {
    pub(crate) kind: i32,
    pub(crate) done: bool,
    pub(crate) err: i32,
}

impl MultiHeader {
    /// The terminating header.
    pub(crate) const END: MultiHeader = MultiHeader { kind: -1, done: true, err: -1 };

    fn for_op(kind: i32) -> MultiHeader {
        MultiHeader { kind, done: false, err: -1 }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> DecodeResult<MultiHeader> {
        Ok(MultiHeader { kind: reader.int()?, done: reader.bool()?, err: reader.int()? })
    }

    pub(crate) fn write(self, writer: &mut Writer) {
        writer.int(self.kind);
        writer.bool(self.done);
        writer.int(self.err);
    }
}

/// Reads the operations of a multi. A disallowed operation fails the whole request (Java:
/// `MultiOperationRecord.deserialize`).
pub(super) fn read_writes(reader: &mut Reader<'_>) -> DecodeResult<WriteOp> {
    let ops = read_ops(reader, |kind, reader| match kind {
        opcode::CREATE
        | opcode::CREATE2
        | opcode::CREATE_CONTAINER
        | opcode::CREATE_TTL
        | opcode::DELETE
        | opcode::SET_DATA
        | opcode::CHECK => match write::single(kind, OpContext::InMulti, reader) {
            Some(Ok(WriteOp::Rejected { .. })) | None => None,
            read => read,
        },
        _ => None,
    })?;
    Ok(WriteOp::Multi(ops))
}

/// Reads the operations of a multiRead.
pub(super) fn read_queries(reader: &mut Reader<'_>) -> DecodeResult<QueryOp> {
    let ops = read_ops(reader, |kind, reader| match kind {
        opcode::GET_DATA | opcode::GET_CHILDREN => {
            Some(query::single(kind, reader)?.map(|(op, _watch)| op))
        }
        _ => None,
    })?;
    Ok(QueryOp::MultiRead(ops))
}

pub(super) fn write_writes(ops: &[WriteOp], writer: &mut Writer) {
    for op in ops {
        MultiHeader::for_op(write::opcode_of(op)).write(writer);
        write::write_write(op, writer);
    }
    MultiHeader::END.write(writer);
}

pub(super) fn write_queries(ops: &[QueryOp], writer: &mut Writer) {
    for op in ops {
        // multiRead allows getChildren but not getChildren2.
        MultiHeader::for_op(query::query_opcode(op, false)).write(writer);
        query::write_query(op, false, writer);
    }
    MultiHeader::END.write(writer);
}

fn read_ops<T>(
    reader: &mut Reader<'_>,
    mut read_op: impl FnMut(i32, &mut Reader<'_>) -> Option<DecodeResult<T>>,
) -> DecodeResult<Vec<T>> {
    let mut ops = Vec::new();
    loop {
        let offset = reader.offset();
        let header = MultiHeader::read(reader)?;
        if header.done {
            return Ok(ops);
        }
        match read_op(header.kind, reader) {
            Some(op) => ops.push(op?),
            None => {
                return Err(Malformed::number(
                    offset,
                    "an operation that is allowed in this multi",
                    header.kind.into(),
                ));
            }
        }
    }
}
