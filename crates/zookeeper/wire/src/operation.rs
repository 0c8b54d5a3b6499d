//! Operations as clients and peers encode them: the record after a request's header.

mod multi;
mod query;
mod write;

pub(crate) use multi::MultiHeader;
pub(crate) use query::{query_opcode, read_query, write_query};
pub(crate) use write::{
    opcode_of, read_reconfig, read_write, try_write, write_reconfig, write_write,
};

/// The result of decoding a record.
pub(crate) type DecodeResult<T> = Result<T, crate::Malformed>;
