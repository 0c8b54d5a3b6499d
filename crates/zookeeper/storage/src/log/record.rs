//! The format of a log file.
//!
//! ```text
//!   header    "ZKLG", version i32 = 2, dbid i64                            16 bytes
//!   record    Adler-32 of the payload i64, length i32, payload, "B"        repeated
//!   zeros     padding to the preallocated length
//!
//!   payload   session i64, cxid i32, zxid i64, time i64, type i32, …       opaque here, except for the zxid
//! ```
//!
//! Integers are big-endian. Java treats a zero length as EOF. It writes 0 as the dbid and never
//! reads it, so Quorate uses that field to tag its own files: recovery needs to know which
//! implementation wrote a tail ([`super::recovery`]).

use bytes::Buf;
use consensus::Position;
use simd_adler32::adler32;
use std::io;
use storage::{File, ReadBuffer};

pub(super) const FILE_HEADER_BYTES: u64 = 16;

/// Size of a record's header and terminator.
pub(super) const OVERHEAD: usize = 13;

/// Size of the checksum and length fields.
pub(super) const RECORD_HEADER_BYTES: usize = 12;

/// The record terminator.
pub(super) const TERMINATOR: u8 = b'B';

/// Size above which a record's terminator is checked before the record is read.
const LARGE_RECORD_BYTES: u64 = 64 << 10;

/// Minimum payload size: a transaction header without a body.
const PAYLOAD_MIN: usize = 32;

/// Size of the digest that may follow a transaction.
const DIGEST_BYTES: usize = 12;

/// Offset of the end of the zxid within a record.
const ZXID_END: usize = RECORD_HEADER_BYTES + 20;

const MAGIC: [u8; 8] = *b"ZKLG\0\0\0\x02";
const QUORATE_DBID: [u8; 8] = *b"Quorate\0";

/// The program that wrote a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum WrittenBy {
    /// Quorate, which never leaves more than a batch unsynced.
    Quorate,
    /// Java, or another program.
    Other,
}

/// The file header that Quorate writes.
pub(super) fn file_header() -> [u8; FILE_HEADER_BYTES as usize] {
    let mut file_header = [0; FILE_HEADER_BYTES as usize];
    file_header[..8].copy_from_slice(&MAGIC);
    file_header[8..].copy_from_slice(&QUORATE_DBID);
    file_header
}

/// Identifies the writer from a file header. Returns `None` if the header is invalid.
pub(super) fn written_by(header: &[u8]) -> Option<WrittenBy> {
    let dbid = header.strip_prefix(&MAGIC)?.get(..8)?;
    Some(if dbid == QUORATE_DBID { WrittenBy::Quorate } else { WrittenBy::Other })
}

/// Returns the header's version if it is unsupported. Version 0 indicates a torn header instead.
pub(super) fn unsupported_version(header: &[u8]) -> Option<i32> {
    let version =
        header.strip_prefix(b"ZKLG")?.first_chunk().map(|bytes| i32::from_be_bytes(*bytes))?;
    (version != 2 && version != 0).then_some(version)
}

/// Appends a record.
pub(super) fn encode(buffer: &mut Vec<u8>, payload: &[u8]) {
    buffer.extend_from_slice(&u64::from(adler32(&payload)).to_be_bytes());
    buffer.extend_from_slice(&(payload.len() as u32).to_be_bytes());
    buffer.extend_from_slice(payload);
    buffer.push(TERMINATOR);
}

/// Extracts the zxid from a payload. Returns `None` if the payload is too short.
pub(super) fn position(payload: &[u8]) -> Option<Position> {
    let zxid = payload.get(..PAYLOAD_MIN)?.get(12..20)?;
    Some(Position::from_zxid(u64::from_be_bytes(zxid.try_into().ok()?)))
}

/// Whether a payload is an error transaction, which changes no state.
pub(super) fn is_error_txn(payload: &[u8]) -> bool {
    payload.get(28..PAYLOAD_MIN) == Some(&(-1i32).to_be_bytes())
}

/// Whether two payloads are the same transaction, ignoring the trailing digest that only some Java
/// servers log.
pub(super) fn is_same_txn(left: &[u8], right: &[u8]) -> bool {
    let (short, long) = if left.len() <= right.len() { (left, right) } else { (right, left) };
    long.strip_prefix(short).is_some_and(|digest| matches!(digest.len(), 0 | DIGEST_BYTES))
}

/// A complete record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Record<'a> {
    pub(super) position: Position,
    pub(super) payload: &'a [u8],
}

impl Record<'_> {
    /// Encoded size in bytes.
    pub(super) fn size(&self) -> u64 {
        (OVERHEAD + self.payload.len()) as u64
    }
}

/// Reads the record at `offset`, if it is valid, ends within `length` and has a zxid above `floor`.
/// When scanning unknown bytes, `floor` rejects candidates cheaply.
pub(super) fn read_at<'a>(
    window: &'a mut ReadBuffer<'_>,
    offset: u64,
    length: u64,
    floor: Position,
) -> io::Result<Option<Record<'a>>> {
    let header = window.at(offset, ZXID_END)?;
    let Some(size) = plausible_size(header, floor).filter(|&size| offset + size <= length) else {
        return Ok(None);
    };
    // A sync mark resembles the header of a 5 MB record. Checking the terminator first avoids that
    // read.
    if size > LARGE_RECORD_BYTES && window.byte(offset + size - 1)? != Some(TERMINATOR) {
        return Ok(None);
    }
    let record = window.at(offset, size as usize)?;
    // The file may have shrunk since its length was read.
    let (Some((header, rest)), true) =
        (record.split_at_checked(RECORD_HEADER_BYTES), record.len() as u64 == size)
    else {
        return Ok(None);
    };
    let (payload, end) = rest.split_at(rest.len() - 1);
    let checksum = u64::from(adler32(&payload)).to_be_bytes();
    if end != [TERMINATOR] || header[..8] != checksum {
        return Ok(None);
    }
    Ok(position(payload).map(|position| Record { position, payload }))
}

/// Whether the bytes at `offset` have a length field and a matching terminator. If [`read_at`]
/// still rejects the record, Java treats it as corrupt, whereas a record without a terminator is a
/// torn write (`FileTxnIterator.next`).
pub(super) fn has_terminator(file: &File, offset: u64, length: u64) -> io::Result<bool> {
    let mut window = ReadBuffer::with_capacity(file, RECORD_HEADER_BYTES);
    let payload = window
        .at(offset, RECORD_HEADER_BYTES)?
        .get(8..)
        .and_then(|bytes| bytes.try_into().ok())
        .map_or(0, i32::from_be_bytes);
    let end = offset + RECORD_HEADER_BYTES as u64 + u64::try_from(payload).unwrap_or(0);
    Ok(payload > 0 && end < length && window.byte(end)? == Some(TERMINATOR))
}

/// The end of the record at `offset` according to its length field. Returns `None` if there is no
/// such field.
pub(super) fn declared_end(file: &File, offset: u64) -> io::Result<Option<u64>> {
    // A single set bit is damaged padding.
    let header = checksum_and_length(file, offset)?
        .filter(|(checksum, length)| checksum.count_ones() + length.count_ones() > 1);
    Ok(header.map(|(_, length)| offset + OVERHEAD as u64 + u64::from(length)))
}

/// Whether the record at `offset` is valid except for one bit of its length.
pub(super) fn has_flipped_length(file: &File, offset: u64) -> io::Result<bool> {
    let Some((checksum, length)) = checksum_and_length(file, offset)? else { return Ok(false) };
    let mut window = ReadBuffer::with_capacity(file, 0);
    let start = offset + RECORD_HEADER_BYTES as u64;
    for intact in (0..u32::BITS).map(|bit| length ^ 1 << bit) {
        if window.byte(start + u64::from(intact))? == Some(TERMINATOR)
            && u64::from(adler32(&window.at(start, intact as usize)?)) == checksum
        {
            return Ok(true);
        }
    }
    Ok(false)
}

fn checksum_and_length(file: &File, offset: u64) -> io::Result<Option<(u64, u32)>> {
    let mut header = [0; RECORD_HEADER_BYTES];
    let count = file.read_at(offset, &mut header)?;
    let mut fields = &header[..];
    Ok((count == RECORD_HEADER_BYTES).then(|| (fields.get_u64(), fields.get_u32())))
}

/// Returns the record size if `header` is plausible.
fn plausible_size(header: &[u8], floor: Position) -> Option<u64> {
    let length = u32::from_be_bytes(header.get(8..12)?.try_into().ok()?) as usize;
    let zxid = u64::from_be_bytes(header.get(24..32)?.try_into().ok()?);
    let possible = header[..4] == [0; 4] && (PAYLOAD_MIN..=i32::MAX as usize).contains(&length);
    (possible && Position::from_zxid(zxid) > floor).then_some((OVERHEAD + length) as u64)
}

/// Whether the type in a transaction's header is `OpCode.reconfig`.
pub(super) fn is_reconfig(payload: &[u8]) -> bool {
    payload.get(28..PAYLOAD_MIN) == Some(&16i32.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_differs_from_java_only_in_dbid() {
        assert_eq!(written_by(&file_header()), Some(WrittenBy::Quorate));
        assert_eq!(written_by(b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0"), Some(WrittenBy::Other));
        assert_eq!(written_by(b"ZKSN\0\0\0\x02\0\0\0\0\0\0\0\0"), None);
        assert_eq!(written_by(b"ZKLG\0\0\0\x02\0\0\0"), None);
    }
}
