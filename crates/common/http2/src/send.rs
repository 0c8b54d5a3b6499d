//! Encodes outgoing frames.

use crate::frame::{
    self, CONTINUATION, ConnectionError, DATA, END_HEADERS, END_STREAM, ErrorCode, GOAWAY, HEADERS,
    INITIAL_WINDOW_SIZE, MAX_CONCURRENT_STREAMS, MAX_HEADER_LIST_SIZE, PAYLOAD_MAX, PING, SETTINGS,
    U31_MAX, WINDOW_UPDATE,
};
use crate::hpack::{EMPTY_TABLE, EncodedResponseHeaders};
use crate::state::{ConnectionPhase, ConnectionState, DEFAULT_WINDOW, wake};
use bytes::{Buf, Bytes};
use std::task::{Poll, Waker};

/// Output buffer size, in bytes, at which no more DATA frames are queued.
const BUFFERED_MAX: usize = 64 << 10;

/// Payload of the ping that follows the first GOAWAY. Its ACK shows that the client has read the
/// GOAWAY.
pub(crate) const SHUTDOWN_PING: [u8; 8] = *b"good-bye";

impl ConnectionState {
    /// Sends the server connection preface (RFC 9113 §3.4).
    pub(crate) fn send_preface(&mut self) {
        let mut payload = Vec::new();
        for (setting, value) in [
            (MAX_CONCURRENT_STREAMS, self.settings.streams_max),
            (INITIAL_WINDOW_SIZE, self.settings.stream_window - self.settings.withheld_window),
            (MAX_HEADER_LIST_SIZE, self.settings.head_bytes_max),
        ] {
            // An absent limit means unlimited (§6.5.2). Go's gRPC omits it, too.
            if value == u32::MAX {
                continue;
            }
            payload.extend_from_slice(&setting.to_be_bytes());
            payload.extend_from_slice(&value.to_be_bytes());
        }
        frame::write(&mut self.out, SETTINGS, 0, 0, &payload);
        if let increment @ 1.. = self.settings.connection_window - DEFAULT_WINDOW {
            frame::write(&mut self.out, WINDOW_UPDATE, 0, 0, &increment.to_be_bytes());
        }
    }

    /// Sends headers, which are not subject to flow control (§5.2.1).
    pub(crate) fn send_headers(
        &mut self,
        id: u32,
        EncodedResponseHeaders(block): &EncodedResponseHeaders,
        ends_stream: bool,
    ) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.has_sent_headers = true;
        let with_size = std::mem::take(&mut self.needs_table_size_update)
            .then(|| [&[EMPTY_TABLE], &block[..]].concat());
        let mut rest = with_size.as_deref().unwrap_or(block);
        let mut kind = HEADERS;
        let mut flags = if ends_stream { END_STREAM } else { 0 };
        while rest.len() > PAYLOAD_MAX {
            frame::write(&mut self.out, kind, flags, id, &rest[..PAYLOAD_MAX]);
            kind = CONTINUATION;
            flags = 0;
            rest = &rest[PAYLOAD_MAX..];
        }
        frame::write(&mut self.out, kind, flags | END_HEADERS, id, rest);
        if ends_stream {
            self.finish_response(id);
        }
    }

    /// Sends as much of `data` as capacity allows, and advances it. Returns `Ready` once it is
    /// empty or the stream is closed.
    pub(crate) fn poll_send(&mut self, id: u32, data: &mut Bytes, waker: &Waker) -> Poll<()> {
        let send_capacity = self.send_capacity();
        let Some(stream) = self.streams.get_mut(&id) else { return Poll::Ready(()) };
        let allowed = data
            .len()
            .min(usize::try_from(stream.send_window + self.initial_send_window).unwrap_or(0));
        let count = allowed.min(send_capacity);
        self.out.reserve(count + count.div_ceil(PAYLOAD_MAX) * frame::HEADER_BYTES);
        for chunk in data[..count].chunks(PAYLOAD_MAX) {
            frame::write(&mut self.out, DATA, 0, id, chunk);
        }
        data.advance(count);
        stream.send_window -= count as i64;
        self.send_window -= count as i64;
        if data.is_empty() {
            stream.writer = None;
            return Poll::Ready(());
        }
        stream.writer = Some(waker.clone());
        if count < allowed && std::mem::replace(&mut stream.blocked_bytes, allowed - count) == 0 {
            self.blocked.push_back(id);
        }
        Poll::Pending
    }

    /// Sends a complete response if there is capacity for all of it. Otherwise sends nothing and
    /// returns false.
    pub(crate) fn try_send_response(
        &mut self,
        id: u32,
        head: &EncodedResponseHeaders,
        data: &[u8],
        trailers: &EncodedResponseHeaders,
    ) -> bool {
        let Some(stream) = self.streams.get(&id) else { return true };
        if data.len() > self.send_capacity()
            || data.len() as i64 > stream.send_window + self.initial_send_window
        {
            return false;
        }
        self.send_headers(id, head, false);
        for chunk in data.chunks(PAYLOAD_MAX) {
            frame::write(&mut self.out, DATA, 0, id, chunk);
        }
        self.send_window -= data.len() as i64;
        self.send_headers(id, trailers, true);
        true
    }

    /// Ends a response without trailers.
    pub(crate) fn send_end(&mut self, id: u32) {
        if self.streams.contains_key(&id) {
            frame::write(&mut self.out, DATA, END_STREAM, id, &[]);
            self.finish_response(id);
        }
    }

    /// Closes a stream after its response. If the client is still sending its request, RST_STREAM
    /// with NO_ERROR asks it to stop (§8.1).
    fn finish_response(&mut self, id: u32) {
        if self.close(id) == Some(false) {
            self.reset(id, ErrorCode::NoError);
        }
    }

    /// Wakes blocked streams in FIFO order, up to the available send capacity.
    pub(crate) fn unblock(&mut self) {
        let mut send_capacity = self.send_capacity();
        while send_capacity > 0
            && let Some(id) = self.blocked.pop_front()
        {
            if let Some(stream) = self.streams.get_mut(&id) {
                // The stream may have been woken for another reason and already sent its data.
                let bytes = std::mem::take(&mut stream.blocked_bytes);
                send_capacity =
                    send_capacity.saturating_sub(if stream.writer.is_some() { bytes } else { 0 });
                wake(&mut stream.writer);
            }
        }
    }

    /// The number of DATA bytes that can be sent now, across all streams.
    fn send_capacity(&self) -> usize {
        BUFFERED_MAX
            .saturating_sub(self.out.len())
            .min(usize::try_from(self.send_window).unwrap_or(0))
    }

    pub(crate) fn ping(&mut self) {
        frame::write(&mut self.out, PING, 0, 0, &[0; 8]);
    }

    /// First phase of a graceful shutdown (§6.8): requests already in flight are still accepted.
    pub(crate) fn begin_shutdown(&mut self) {
        if matches!(self.phase, ConnectionPhase::AwaitingSettings | ConnectionPhase::Open) {
            self.phase = ConnectionPhase::GoAwaySent;
            self.go_away(U31_MAX, ErrorCode::NoError, "");
            frame::write(&mut self.out, PING, 0, 0, &SHUTDOWN_PING);
        }
    }

    /// Second phase of a graceful shutdown: sends the final GOAWAY and rejects new streams.
    pub(crate) fn drain(&mut self) {
        self.phase = ConnectionPhase::Draining;
        self.go_away(self.last_stream, ErrorCode::NoError, "");
    }

    /// Reports a connection error to the client with GOAWAY.
    pub(crate) fn send_connection_error(
        &mut self,
        ConnectionError(code, message): ConnectionError,
    ) {
        self.go_away(self.last_stream, code, message);
    }

    fn go_away(&mut self, last: u32, code: ErrorCode, message: &str) {
        let payload =
            [&last.to_be_bytes(), &(code as u32).to_be_bytes(), message.as_bytes()].concat();
        frame::write(&mut self.out, GOAWAY, 0, 0, &payload);
    }
}
