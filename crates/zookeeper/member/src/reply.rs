//! Appends replies to a connection's output, and counts them.

use crate::ConnectionId;
use crate::counters::Counters;
use crate::request::is_write;
use crate::stats::short_name;
use crate::table::ConnectionTable;
use bytes::{Bytes, BytesMut};
use consensus::Instant;

/// The request that a reply belongs to.
#[derive(Clone, Copy)]
pub(crate) struct ReplyTarget {
    pub(crate) id: ConnectionId,
    pub(crate) xid: i32,
    pub(crate) op: i32,
    pub(crate) received_at: Instant,
}

/// A reply that is encoded before its turn.
#[derive(Debug)]
pub(crate) struct EncodedReply {
    pub(crate) bytes: Bytes,
    pub(crate) then_close: bool,
}

impl EncodedReply {
    pub(crate) fn new(then_close: bool, encode: impl FnOnce(&mut BytesMut)) -> EncodedReply {
        let mut bytes = BytesMut::new();
        encode(&mut bytes);
        EncodedReply { bytes: bytes.freeze(), then_close }
    }
}

/// Writes to the connections' output, and keeps the statistics in step.
pub(crate) struct Responder<'a> {
    pub(crate) table: &'a mut ConnectionTable,
    pub(crate) counters: &'a mut Counters,
}

impl Responder<'_> {
    /// Appends a reply and updates the statistics.
    pub(crate) fn reply(
        &mut self,
        to: ReplyTarget,
        zxid: i64,
        now: Instant,
        encode: impl FnOnce(&mut BytesMut),
    ) {
        let Some(bytes) = self.append(to.id, encode) else { return };
        self.counters.mntr.response_bytes += bytes as u64;
        let latency = self.record_latency(to, zxid, now);
        if is_write(to.op) {
            self.counters.mntr.updatelatency.add(latency);
        } else {
            self.counters.mntr.readlatency.add(latency);
        }
    }

    /// Records a reply in the latency statistics, and returns its latency in milliseconds.
    pub(crate) fn record_latency(&mut self, to: ReplyTarget, zxid: i64, now: Instant) -> u64 {
        let Some(connection) = self.table.get_mut(to.id) else { return 0 };
        let latency =
            connection.stats.record_reply(short_name(to.op), to.xid, zxid, to.received_at, now);
        self.counters.srvr.latency.add(latency);
        latency
    }

    /// Appends a reply to the output, and returns its size. Every reply of this thread passes
    /// through here.
    ///
    /// A reply may have waited behind replies and events with later zxids. Clients adopt its zxid,
    /// so an older one would let them reconnect to a server that lacks data which they have seen.
    pub(crate) fn append(
        &mut self,
        id: ConnectionId,
        encode: impl FnOnce(&mut BytesMut),
    ) -> Option<usize> {
        let connection = self.table.get_mut(id)?;
        let zxid_min = connection.zxid_seen;
        let out = connection.last_buffer_mut();
        let start = out.len();
        encode(out);
        let bytes = out.len() - start - 4;
        let zxid = raise_zxid(&mut out[start..], zxid_min);

        connection.zxid_seen = connection.zxid_seen.max(zxid);
        connection.reply_bytes = connection.unsent_bytes();
        connection.stats.sent += 1;
        self.counters.srvr.record_sent(bytes);
        self.table.mark_dirty(id);
        Some(bytes)
    }
}

/// Raises the zxid of an encoded reply, unless it has none. Returns the result.
fn raise_zxid(reply: &mut [u8], zxid_min: i64) -> i64 {
    // │ length: int │ xid: int │ zxid: long │
    let zxid = reply[8..].first_chunk_mut().expect("a reply has a header");
    if (1..zxid_min).contains(&i64::from_be_bytes(*zxid)) {
        *zxid = zxid_min.to_be_bytes();
    }
    i64::from_be_bytes(*zxid)
}
