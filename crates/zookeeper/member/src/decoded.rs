//! Decodes a client's writes on the client's thread, so that the server's thread does not have to.
//!
//! The bytes are passed on all the same, and the connection alone decides where a frame begins and whether it is taken. If a write was
//! decoded at that very place, the connection uses it. Otherwise it decodes the frame itself, with the same result: a frame that was cut
//! by a read, one that had to wait for an earlier request, and those for which there was no room.

use crate::request::{decode_request, is_write};
use crate::{ConnectionId, Connections};
use alloc::collections::VecDeque;
use znodes::WriteOp;
use zookeeper_wire::client::{RequestBody, RequestWithHeader};

/// Once a queue takes this much memory, no write is added.
const DECODED_BYTES_MAX: usize = 128 << 10;

/// Follows the frames of one client.
#[derive(Debug)]
pub struct WriteDecoder {
    frame_bytes_max: usize,
    /// What has come of the next frame's length.
    length: u32,
    length_bytes: usize,
    /// What is left of the current frame.
    skipped_bytes: usize,
}

/// Decoded writes, in the order of their frames.
#[derive(Debug, Default)]
pub struct DecodedWrites {
    writes: VecDeque<DecodedWrite>,
    bytes: usize,
}

#[derive(Debug)]
struct DecodedWrite {
    /// The offset of its frame's length: at first in the bytes that were decoded, from the relay on among all bytes passed to the server.
    at: u64,
    /// About how much memory it takes.
    bytes: usize,
    call: RequestWithHeader,
}

impl WriteDecoder {
    /// For a new connection of a server with this [limit](crate::Settings::frame_bytes_max).
    pub fn new(frame_bytes_max: usize) -> WriteDecoder {
        WriteDecoder { frame_bytes_max, length: 0, length_bytes: 0, skipped_bytes: 0 }
    }

    /// The writes that lie whole in the client's next bytes, for [`crate::ConnectionRelay::receive`].
    pub fn decode(&mut self, bytes: &[u8]) -> DecodedWrites {
        let (mut decoded, mut rest) = (DecodedWrites::default(), bytes);
        loop {
            let skipped = self.skipped_bytes.min(rest.len());
            self.skipped_bytes -= skipped;
            rest = &rest[skipped..];
            let Some(length) = self.take_length(&mut rest) else { return decoded };
            self.skipped_bytes = length;
            let at = (bytes.len() - rest.len()).checked_sub(4);
            let frame = rest.get(..length).filter(|_| length <= self.frame_bytes_max && decoded.has_room());
            if let Some((at, frame)) = at.zip(frame.filter(|frame| names_a_write(frame)))
                && let Ok(call) = decode_request(frame, self.frame_bytes_max)
                && let RequestBody::Write(write) = &call.request
            {
                // The frame is kept for its data, and its texts are copied.
                decoded.push(DecodedWrite { at: at as u64, bytes: 2 * length + weight(write), call });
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

fn names_a_write(frame: &[u8]) -> bool {
    frame.get(4..).and_then(<[u8]>::first_chunk).is_some_and(|op| is_write(i32::from_be_bytes(*op)))
}

fn weight(write: &WriteOp) -> usize {
    size_of::<DecodedWrite>()
        + match write {
            WriteOp::Create { acl, .. } | WriteOp::SetAcl { acl, .. } => size_of_val(&acl[..]),
            WriteOp::Multi(parts) => parts.iter().map(weight).sum(),
            _ => 0,
        }
}

impl DecodedWrites {
    /// The memory that they take.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds those of `later` that there is room for. Drops those before the offset `from`, and moves the rest so that `from`
    /// becomes `to`.
    pub(crate) fn append(&mut self, later: DecodedWrites, from: u64, to: u64) {
        for write in later.writes.into_iter().filter(|write| write.at >= from) {
            if !self.has_room() {
                return;
            }
            self.push(DecodedWrite { at: write.at - from + to, ..write });
        }
    }

    /// The write whose frame begins `at` this place, if it is here. Earlier ones are dropped.
    pub(crate) fn take(&mut self, at: u64) -> Option<RequestWithHeader> {
        let mut found = None;
        while self.writes.front().is_some_and(|write| write.at <= at)
            && let Some(write) = self.writes.pop_front()
        {
            self.bytes -= write.bytes;
            found = (write.at == at).then_some(write.call);
        }
        if self.writes.is_empty() {
            // An idle connection keeps no memory.
            self.writes = VecDeque::new();
        }
        found
    }

    fn has_room(&self) -> bool {
        self.bytes < DECODED_BYTES_MAX
    }

    fn push(&mut self, write: DecodedWrite) {
        self.bytes += write.bytes;
        self.writes.push_back(write);
    }
}

impl Connections {
    /// Takes the writes that a connection's [relay](crate::ConnectionRelay::take_decoded) has. Call it before their bytes are
    /// [received](Connections::receive).
    pub fn add_decoded(&mut self, id: ConnectionId, writes: DecodedWrites) {
        match self.get_mut(id) {
            Some(connection) if connection.decoded.writes.is_empty() => connection.decoded = writes,
            Some(connection) => connection.decoded.append(writes, 0, 0),
            None => {}
        }
    }
}
