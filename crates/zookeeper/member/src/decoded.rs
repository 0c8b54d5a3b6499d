//! Decodes writes on the client's thread to offload the server's thread.
//!
//! The raw bytes are still forwarded, and only the connection decides where a frame starts and
//! whether to accept it. If a write was decoded at exactly that offset, the connection uses it.
//! Otherwise it decodes the frame itself, with the same result. That happens if the frame was split
//! across reads, had to wait for an earlier request, or did not fit in the queue.

use crate::connection::Connection;
use crate::request::{decode_request, is_write, opcode_of};
use alloc::collections::VecDeque;
use znodes::WriteOp;
use zookeeper_wire::client::{RequestBody, RequestWithHeader};

/// Memory limit for a queue of decoded writes.
const DECODED_BYTES_MAX: usize = 128 << 10;

/// Tracks frame boundaries in one client's stream and decodes its writes.
#[derive(Debug)]
pub struct WriteDecoder {
    frame_bytes_max: usize,
    /// The part of the next length prefix received so far.
    length: u32,
    length_bytes: usize,
    /// Bytes remaining in the current frame.
    remaining_bytes: usize,
}

/// Decoded writes, in the order of their frames.
#[derive(Debug, Default)]
pub struct DecodedWrites {
    writes: VecDeque<DecodedWrite>,
    bytes: usize,
    /// The time at which the relay read the oldest input that comes with these writes.
    pub(crate) read_at: Option<consensus::Instant>,
}

#[derive(Debug)]
struct DecodedWrite {
    /// Offset of the frame's length prefix. Initially relative to the decoded buffer; the relay
    /// rebases it onto the stream forwarded to the server.
    offset: u64,
    /// Approximate memory usage.
    bytes: usize,
    request: RequestWithHeader,
}

impl WriteDecoder {
    /// Creates a decoder for a new connection, given the server's [frame size
    /// limit](crate::Settings::frame_bytes_max).
    pub fn new(frame_bytes_max: usize) -> WriteDecoder {
        WriteDecoder { frame_bytes_max, length: 0, length_bytes: 0, remaining_bytes: 0 }
    }

    /// Decodes the writes that are fully contained in `bytes`, for
    /// [`crate::ConnectionRelay::receive`].
    pub fn decode(&mut self, bytes: &[u8]) -> DecodedWrites {
        let mut decoded = DecodedWrites::default();
        let mut rest = bytes;
        loop {
            let skipped = self.remaining_bytes.min(rest.len());
            self.remaining_bytes -= skipped;
            rest = &rest[skipped..];
            let Some(length) = self.take_length(&mut rest) else { return decoded };
            self.remaining_bytes = length;
            let offset = (bytes.len() - rest.len()).checked_sub(4);
            if let Some(offset) = offset
                && let Some(frame) = rest.get(..length)
                && length <= self.frame_bytes_max
                && decoded.has_capacity()
                && is_write_frame(frame)
                && let Ok(request) = decode_request(frame, self.frame_bytes_max)
                && let RequestBody::Write(write) = &request.request
            {
                // Count the frame twice: the data references it, and the strings are copied.
                decoded.push(DecodedWrite {
                    offset: offset as u64,
                    bytes: 2 * length + memory_overhead(write),
                    request,
                });
            }
        }
    }

    fn take_length(&mut self, rest: &mut &[u8]) -> Option<usize> {
        while self.length_bytes < 4 {
            self.length = self.length << 8 | u32::from(*rest.split_off_first()?);
            self.length_bytes += 1;
        }
        self.length_bytes = 0;
        Some(core::mem::take(&mut self.length) as usize)
    }
}

fn is_write_frame(frame: &[u8]) -> bool {
    opcode_of(frame).is_some_and(is_write)
}

fn memory_overhead(write: &WriteOp) -> usize {
    size_of::<DecodedWrite>()
        + match write {
            WriteOp::Create { acl, .. } | WriteOp::SetAcl { acl, .. } => size_of_val(&acl[..]),
            WriteOp::Multi(parts) => parts.iter().map(memory_overhead).sum(),
            _ => 0,
        }
}

impl DecodedWrites {
    /// Approximate memory usage.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Appends the writes of `later` that fit. Drops those before offset `from`, and rebases the
    /// rest so that `from` becomes `to`.
    pub(crate) fn append(&mut self, later: DecodedWrites, from: u64, to: u64) {
        for write in later.writes.into_iter().filter(|write| write.offset >= from) {
            if !self.has_capacity() {
                return;
            }
            self.push(DecodedWrite { offset: write.offset - from + to, ..write });
        }
    }

    /// Takes the write whose frame starts at `offset`, if any. Drops earlier writes.
    pub(crate) fn take(&mut self, offset: u64) -> Option<RequestWithHeader> {
        let mut found = None;
        while self.writes.front().is_some_and(|write| write.offset <= offset)
            && let Some(write) = self.writes.pop_front()
        {
            self.bytes -= write.bytes;
            found = (write.offset == offset).then_some(write.request);
        }
        if self.writes.is_empty() {
            // Release the allocation, in case the connection goes idle.
            self.writes = VecDeque::new();
        }
        found
    }

    fn has_capacity(&self) -> bool {
        self.bytes < DECODED_BYTES_MAX
    }

    fn push(&mut self, write: DecodedWrite) {
        self.bytes += write.bytes;
        self.writes.push_back(write);
    }
}

impl Connection {
    pub(crate) fn add_decoded(&mut self, writes: DecodedWrites) {
        self.traces.arrivals.relayed_at = writes.read_at;
        if self.decoded.writes.is_empty() {
            self.decoded = writes;
        } else {
            self.decoded.append(writes, 0, 0);
        }
    }
}
