//! The transaction format, used in the log and in PROPOSAL and INFORM.
//!
//! ```text
//! │ session: long │ cxid: int │ zxid: long │ time: long │ type: int │ record │ digest version: int, digest: long │
//! └─────────────────────────── header, 32 bytes ────────────────────┘        └──────────── optional ─────────────┘
//! ```

mod record;

use crate::Malformed;
use crate::jute::{Reader, Writer};
use bytes::{Bytes, BytesMut};
use consensus::Position;
use znodes::{Header, TreeDigest, Txn, TxnOpCode};

const HEADER_BYTES: usize = 32;

const DIGEST_BYTES: usize = 12;

/// Decodes a transaction. Its data shares memory with `payload`; the tree copies the data that it
/// retains.
///
/// Bytes after the record and digest come from a newer version and are ignored. The log preserves
/// them, because it stores payloads verbatim.
pub fn decode(payload: &Bytes) -> Result<Txn, Malformed> {
    // The payload's size was checked on receipt, so no tighter limit is needed.
    let mut reader = Reader::new(payload, payload.len());
    let header = header(&mut reader)?;
    let change = record::read(header.kind, &mut reader)?;
    let digest = if reader.remaining() >= DIGEST_BYTES {
        Some(TreeDigest { version: reader.int()?, value: reader.long()? as u64 })
    } else {
        None
    };
    Ok(Txn { header, change, digest })
}

/// Encodes a transaction.
pub fn encode(txn: &Txn) -> Bytes {
    let mut out = BytesMut::with_capacity(256);
    append(txn, &mut out);
    out.freeze()
}

/// Like [`encode`], but appends to `out`.
pub fn append(txn: &Txn, out: &mut BytesMut) {
    Writer::append(out, |writer| write(txn, true, writer));
}

/// Encodes closeSession without its list of ephemeral nodes. Servers before 3.6 use this format, as
/// do those with `closeSessionTxn.enabled=false`, which would misread the record as the digest.
pub fn encode_legacy_close_session(txn: &Txn) -> Bytes {
    assert_eq!(txn.header.kind, TxnOpCode::CLOSE_SESSION, "only closeSession can omit its record");
    let mut writer = Writer::new();
    write(txn, false, &mut writer);
    writer.finish()
}

fn write(txn: &Txn, with_record: bool, writer: &mut Writer) {
    writer.long(txn.header.session);
    writer.int(txn.header.cxid);
    writer.long(txn.header.position.zxid() as i64);
    writer.long(txn.header.time);
    writer.int(txn.header.kind.0);
    if with_record {
        record::write(txn.header.kind, &txn.change, writer);
    }
    if let Some(digest) = txn.digest {
        writer.int(digest.version);
        writer.long(digest.value as i64);
    }
}

/// Reads the position from the header, without decoding the rest.
pub fn position_of(payload: &[u8]) -> Option<Position> {
    let zxid = payload.get(..HEADER_BYTES)?.get(12..)?.first_chunk::<8>()?;
    Some(Position::from_zxid(u64::from_be_bytes(*zxid)))
}

/// Whether the transaction is a reconfig. Reads only the header.
pub fn is_reconfig(payload: &[u8]) -> bool {
    let kind = payload.get(..HEADER_BYTES).and_then(|header| header.last_chunk::<4>());
    kind.is_some_and(|kind| i32::from_be_bytes(*kind) == TxnOpCode::RECONFIG.0)
}

/// Reads the session and cxid from the header, without decoding the rest.
pub fn origin_of(payload: &[u8]) -> Option<(i64, i32)> {
    let header = payload.get(..HEADER_BYTES)?;
    let session = i64::from_be_bytes(*header.first_chunk()?);
    let cxid = i32::from_be_bytes(*header.get(8..)?.first_chunk()?);
    Some((session, cxid))
}

fn header(reader: &mut Reader<'_>) -> Result<Header, Malformed> {
    let session = reader.long()?;
    let cxid = reader.int()?;
    let offset = reader.offset();
    let zxid = reader.long()?;
    let Ok(position) = u64::try_from(zxid).map(Position::from_zxid) else {
        return Err(Malformed::number(offset, "a zxid", zxid));
    };
    Ok(Header { session, cxid, position, time: reader.long()?, kind: TxnOpCode(reader.int()?) })
}
