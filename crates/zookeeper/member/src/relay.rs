//! The relay between a socket on a client thread and its connection on the server's thread.
//!
//! ```text
//!   socket ──▶ receive ──────── input ───────▶ take_input ──▶ Connections
//!                 │ a read of a published node                     │
//!                 ▼                                                ▼
//!   socket ◀── take_output ◀─── output ◀────── deliver, with a permit or none
//! ```
//!
//! A relay serves getData, exists and getChildren without a watch, and only if they succeed. It
//! needs a [`ReadPermit`], which is valid until the relay forwards another byte. This guarantees
//! that the session's earlier requests have completed. Replies from the relay and the server share
//! one buffer, in the order they were produced. Any other request is forwarded unchanged, along
//! with all input after it. Forwarded writes may also be [decoded](crate::WriteDecoder) in advance.

use crate::namespaces::{RelayedSizes, data_bytes};
use crate::read::SimpleRead;
use crate::{DecodedWrites, PacketSizes, PublishedNodes, SendResult, Traffic, TrafficKind};
use alloc::sync::Arc;
use alloc::vec::Vec;
use bytes::{Buf, BytesMut};
use consensus::Instant;
use core::net::SocketAddr;
use znodes::{Id, OpResponse};
use zookeeper_wire::client::{encode_children, encode_data, encode_reply};
use zookeeper_wire::opcode;

/// Capacity of a relay's input and output buffers. A full buffer triggers the same backpressure as
/// a full socket.
pub(crate) const BUFFER_BYTES: usize = 64 << 10;

/// Passes one connection's bytes between two threads. The driver must make each call atomic.
#[derive(Debug, Default)]
pub struct ConnectionRelay {
    input: Vec<u8>,
    /// Decoded writes in `input`, with their offsets in the forwarded stream.
    decoded: DecodedWrites,
    output: BytesMut,
    /// Total bytes ever appended to `input`.
    forwarded_bytes: u64,
    /// Whether the output counts as full until the socket takes it.
    awaits_drain: bool,
    permit: Option<ReadPermit>,
    reads: Option<RelayedReads>,
}

/// The server's guarantee that a session is being served, and that its connection has nothing
/// pending there.
#[derive(Debug)]
pub struct ReadPermit {
    /// Bytes that the server had received when it issued the permit.
    pub(crate) received_bytes: u64,
    /// The client has been sent no later zxid, and has all its watch events up to this one.
    pub(crate) zxid: i64,
    pub(crate) ids: Arc<[Id]>,
    pub(crate) client: SocketAddr,
    /// The end of the session's [lease](crate::lease).
    pub(crate) valid_until: Instant,
}

/// Reads served by a relay that the server has not counted yet.
#[derive(Debug, Default)]
pub struct RelayedReads {
    pub(crate) count: u64,
    pub(crate) request_bytes: u64,
    pub(crate) reply_bytes: u64,
    pub(crate) reply_sizes: PacketSizes,
    pub(crate) sizes: RelayedSizes,
    // The remaining fields describe the last read.
    pub(crate) op: i32,
    pub(crate) xid: i32,
    pub(crate) zxid: i64,
    pub(crate) at: Instant,
}

/// Methods for the client's thread.
impl ConnectionRelay {
    /// Processes client input and the writes `decoded` from it. Returns the number of reads served.
    /// `published` must not change during the call.
    pub fn receive(
        &mut self,
        published: &PublishedNodes,
        now: Instant,
        mut bytes: &[u8],
        decoded: DecodedWrites,
    ) -> usize {
        let length = bytes.len();
        let mut served = 0;
        while let Some(consumed) = self.try_serve(published, now, bytes) {
            bytes = &bytes[consumed..];
            served += 1;
        }
        self.decoded.append(decoded, (length - bytes.len()) as u64, self.forwarded_bytes);
        if !bytes.is_empty() {
            self.decoded.read_at.get_or_insert(now);
        }
        self.input.extend_from_slice(bytes);
        self.forwarded_bytes += bytes.len() as u64;
        served
    }

    /// Whether the input buffer has capacity.
    pub fn wants_input(&self) -> bool {
        self.input.len() < BUFFER_BYTES
    }

    /// Swaps the pending output with an `empty` buffer.
    pub fn take_output(&mut self, empty: &mut BytesMut) {
        assert!(empty.is_empty(), "unsent output would be lost");
        core::mem::swap(&mut self.output, empty);
        self.awaits_drain = false;
    }

    /// Serves the request at the start of `bytes` if permitted, and returns its length.
    fn try_serve(
        &mut self,
        published: &PublishedNodes,
        now: Instant,
        bytes: &[u8],
    ) -> Option<usize> {
        let permit =
            self.permit.as_ref().filter(|permit| permit.received_bytes == self.forwarded_bytes)?;
        if now >= published.valid_until.min(permit.valid_until) || !self.has_output_capacity() {
            return None;
        }
        let (length, rest) = bytes.split_first_chunk::<4>()?;
        let length = usize::try_from(i32::from_be_bytes(*length))
            .ok()
            .filter(|&length| length <= published.frame_bytes_max)?;
        let SimpleRead { xid, op, path, .. } =
            SimpleRead::parse(rest.get(..length)?).filter(|read| !read.watch)?;
        let found = published.readable(path, &permit.ids)?;
        let node = &found.node;
        let zxid = published.zxid.max(permit.zxid);
        let content_bytes = match op {
            opcode::GET_DATA => data_bytes(&node.stat),
            opcode::EXISTS => 0,
            // Each name is followed by a slash.
            _ => found
                .children
                .as_ref()?
                .len()
                .saturating_sub(usize::try_from(node.stat.num_children).unwrap_or(0)),
        };
        let reads = self.reads.get_or_insert_default();
        reads.sizes.record_read(path, content_bytes);

        let before = self.output.len();
        match op {
            opcode::GET_DATA => {
                encode_data(xid, zxid, node.data.as_deref(), &node.stat, &mut self.output)
            }
            opcode::EXISTS => {
                encode_reply(xid, zxid, op, &Ok(OpResponse::Stat(node.stat)), &mut self.output)
            }
            _ => encode_children(
                xid,
                zxid,
                op,
                found.children.as_ref()?.split_terminator('/'),
                &node.stat,
                &mut self.output,
            ),
        }
        let reply_bytes = self.output.len() - before - 4;
        if let Some(observer) = &published.load_observer {
            let kind = TrafficKind::Request(&rest[..length]);
            observer.observe(
                now,
                &Traffic {
                    client: permit.client,
                    ids: &permit.ids,
                    bytes: length + reply_bytes,
                    kind,
                },
            );
        }
        reads.count += 1;
        reads.request_bytes += 4 + length as u64;
        reads.reply_bytes += reply_bytes as u64;
        reads.reply_sizes.add(reply_bytes);
        reads.op = op;
        reads.xid = xid;
        reads.zxid = zxid;
        reads.at = now;
        Some(4 + length)
    }
}

/// Methods for the server's thread.
impl ConnectionRelay {
    /// Whether there is input for the server.
    pub fn has_input(&self) -> bool {
        !self.input.is_empty()
    }

    /// Takes up to `limit` bytes of input, for [`crate::Connections::receive`].
    pub fn take_input(&mut self, limit: usize) -> Vec<u8> {
        let rest = self.input.split_off(limit.min(self.input.len()));
        core::mem::replace(&mut self.input, rest)
    }

    /// Takes the decoded writes, for [`crate::Connections::add_decoded`].
    pub fn take_decoded(&mut self) -> DecodedWrites {
        core::mem::take(&mut self.decoded)
    }

    /// Whether output waits for the socket.
    pub fn has_output(&self) -> bool {
        !self.output.is_empty()
    }

    /// Whether the output buffer has capacity.
    pub fn has_output_capacity(&self) -> bool {
        self.output.len() < BUFFER_BYTES && !self.awaits_drain
    }

    /// Revokes the permit, and returns whether output is pending. If so, the relay counts as full
    /// until the socket takes that output. Thousands of watchers may get a long stream at once, and
    /// each then holds one chunk here instead of a full buffer.
    pub fn await_drain(&mut self) -> bool {
        self.permit = None;
        self.awaits_drain = !self.output.is_empty();
        self.awaits_drain
    }

    /// Implements [`crate::Sockets::send`].
    pub fn deliver(&mut self, output: &mut BytesMut, permit: Option<ReadPermit>) -> SendResult {
        let taken = output.len().min(BUFFER_BYTES.saturating_sub(self.output.len()));
        self.output.extend_from_slice(&output[..taken]);
        output.advance(taken);
        // A relayed reply must not overtake the remaining output or land in the middle of a frame.
        self.permit = if output.is_empty() { permit } else { None };
        if output.is_empty() { SendResult::All } else { SendResult::Partial }
    }

    /// Stops serving reads from this relay.
    pub fn revoke_permit(&mut self) {
        self.permit = None;
    }

    /// Takes the statistics of reads served since the last call, for
    /// [`crate::Connections::count_relayed`].
    pub fn take_reads(&mut self) -> Option<RelayedReads> {
        self.reads.take()
    }
}
