//! The REQUEST packet, which forwards a write to the leader.
//!
//! ```text
//! │ type 1 │ zxid −1 │ length │ session: long │ cxid: int │ operation: int │ the client's record │ the client's identities │
//!                             └──────────────────── data of the QuorumPacket ────────────────────┘
//! ```

use crate::jute::{Reader, Writer};
use crate::operation::{opcode_of, read_write, write_write};
use crate::quorum::packet_type;
use crate::{Malformed, opcode};
use bytes::{Bytes, BytesMut};
use znodes::{ClientWriteRequest, ErrorCode, WriteOp};

/// Packs a session and a cxid into the id that identifies a write in the log.
pub fn id(session: i64, cxid: i32) -> u128 {
    u128::from(session as u64) << 32 | u128::from(cxid as u32)
}

/// Encodes a write as a complete REQUEST packet.
pub fn encode(request: &ClientWriteRequest) -> Bytes {
    let mut out = BytesMut::with_capacity(128);
    append(request, &mut out);
    out.freeze()
}

/// Like [`encode`], but appends to `out`.
pub fn append(request: &ClientWriteRequest, out: &mut BytesMut) {
    Writer::append(out, |writer| write(request, writer));
}

fn write(request: &ClientWriteRequest, writer: &mut Writer) {
    writer.int(packet_type::REQUEST);
    writer.long(-1);
    writer.framed(|writer| {
        writer.long(request.session);
        writer.int(request.cxid);
        writer.int(opcode_of(&request.op));
        write_write(&request.op, writer);
    });
    writer.ids(&request.ids);
}

/// Decodes the write in a packet. Invalid operations are rejected through the log
/// ([`WriteOp::Rejected`]), so that the client gets a reply. An error means that the packet itself
/// is malformed.
pub fn decode(packet: &Bytes, limit: usize) -> Result<ClientWriteRequest, Malformed> {
    let mut reader = Reader::new(packet, packet.len());
    let kind = reader.int()?;
    if kind != packet_type::REQUEST {
        return Err(Malformed::number(0, "a REQUEST", kind.into()));
    }
    reader.long()?;
    let Some(data) = reader.buffer()? else { return reader.fail("non-null REQUEST data") };
    let ids = reader.ids()?;

    let mut reader = Reader::new(&data, limit);
    let session = reader.long()?;
    let cxid = reader.int()?;
    let operation = reader.int()?;
    let record = reader.rest();
    // Java servers reject unknown operations locally and never forward them.
    let unknown = WriteOp::Rejected { op: operation, error: ErrorCode::Unimplemented };
    let op = read_write(operation, &record, limit).unwrap_or(unknown);
    Ok(ClientWriteRequest { session, cxid, ids, op })
}

/// Encodes a write that changes nothing: a check outside a multi always becomes an error
/// transaction. Its session and cxid are those of a Java leader's container deletions.
pub fn empty_write() -> Bytes {
    let op = WriteOp::Check { path: "/".to_owned(), version: -1 };
    encode(&ClientWriteRequest { session: 0, cxid: 0, ids: Vec::new(), op })
}

/// Returns the opcode in a REQUEST's data.
pub(crate) fn operation_of(data: &[u8]) -> Option<i32> {
    data.get(12..)?.first_chunk().map(|int| i32::from_be_bytes(*int))
}

/// Encodes a learner's sync request. The leader responds once everything proposed so far is
/// committed. No session is needed, because the leader responds to the requesting learner, in
/// order.
///
/// The session and cxid must differ from those of every transaction. Otherwise a Java follower
/// would mistake the transaction for its observer's sync, and apply it twice
/// (`CommitProcessor.run`). Container deletions also use session 0, with cxid 0 on Java leaders and
/// negative cxids on Quorate leaders.
pub(crate) fn sync() -> Bytes {
    let mut writer = Writer::with_capacity(64);
    writer.int(packet_type::REQUEST);
    writer.long(-1);
    writer.framed(|writer| {
        writer.long(0);
        writer.int(1);
        writer.int(opcode::SYNC);
        writer.string("/");
    });
    writer.ids(&[]);
    writer.finish()
}
