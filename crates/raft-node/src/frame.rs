//! The checksummed unit of snapshot files and peer connections. All integers in this crate's
//! formats are big-endian.
//!
//! ```text
//!   length: u32 │ CRC-32C of the offset, the length and the payload: u32 │ payload
//! ```
//!
//! The offset is the frame's position in a file, and 0 on a connection.

use bytes::Buf;
use std::io::{Error, ErrorKind, Result};

pub(crate) const HEADER_BYTES: usize = 8;

/// Appends a frame whose payload `encode` writes.
pub(crate) fn put(buffer: &mut Vec<u8>, offset: u64, encode: impl FnOnce(&mut Vec<u8>)) {
    let start = buffer.len();
    buffer.extend([0; HEADER_BYTES]);
    encode(buffer);

    let (header, payload) = buffer[start..].split_at_mut(HEADER_BYTES);
    header[..4].copy_from_slice(&(payload.len() as u32).to_be_bytes());
    header[4..].copy_from_slice(&checksum(offset, payload).to_be_bytes());
}

pub(crate) fn payload_bytes(mut header: &[u8], bytes_max: usize) -> Result<usize> {
    let bytes = header.get_u32() as usize;
    if bytes <= bytes_max {
        Ok(bytes)
    } else {
        Err(invalid(format!("a frame has {bytes} bytes, but the maximum is {bytes_max}")))
    }
}

pub(crate) fn verify(header: &[u8], offset: u64, payload: &[u8]) -> Result<()> {
    if header[4..HEADER_BYTES] == checksum(offset, payload).to_be_bytes() {
        Ok(())
    } else {
        Err(invalid("checksum mismatch"))
    }
}

pub(crate) fn invalid(reason: impl ToString) -> Error {
    Error::new(ErrorKind::InvalidData, reason.to_string())
}

fn checksum(offset: u64, payload: &[u8]) -> u32 {
    let prefix = u128::from(offset) << 64 | payload.len() as u128;
    crc32c::crc32c_append(crc32c::crc32c(&prefix.to_be_bytes()), payload)
}
