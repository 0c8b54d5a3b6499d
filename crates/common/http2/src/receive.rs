//! Handles the frames that a client sends (RFC 9113 §6).

use crate::frame::{
    self, ACK, CONTINUATION, ConnectionError, DATA, ENABLE_PUSH, END_HEADERS, END_STREAM,
    ErrorCode, Frame, GOAWAY, HEADER_BYTES, HEADER_TABLE_SIZE, HEADERS, INITIAL_WINDOW_SIZE,
    MAX_FRAME_SIZE, PAYLOAD_MAX, PING, PRIORITY, PUSH_PROMISE, RST_STREAM, SETTINGS, U31_MAX,
    WINDOW_UPDATE,
};
use crate::head::HeadBuilder;
use crate::send::SHUTDOWN_PING;
use crate::state::{
    BlockStart, ConnectionPhase, ConnectionState, Event, Stream, UnfinishedHead, wake,
};

/// Header bytes per stream that are not charged: the service limits the number of ordinary calls.
const UNCHARGED_HEAD_BYTES: usize = 2 << 10;

const fn protocol_error(message: &'static str) -> ConnectionError {
    ConnectionError(ErrorCode::Protocol, message)
}

impl ConnectionState {
    /// Processes the complete frames at the start of `bytes`. Returns the number of bytes consumed.
    pub(crate) fn receive(&mut self, bytes: &[u8]) -> Result<usize, ConnectionError> {
        let mut consumed = 0;
        let send_window = self.initial_send_window;
        while let Some(frame) = Frame::read(&bytes[consumed..])? {
            consumed += HEADER_BYTES + frame.payload.len();
            self.on_frame(&frame)?;
        }
        if self.initial_send_window > send_window {
            self.streams.values_mut().for_each(|stream| wake(&mut stream.writer));
        }
        Ok(consumed)
    }

    fn on_frame(&mut self, frame: &Frame<'_>) -> Result<(), ConnectionError> {
        if self.phase == ConnectionPhase::AwaitingSettings {
            if frame.kind != SETTINGS {
                return Err(protocol_error("the first frame is not SETTINGS"));
            }
            self.phase = ConnectionPhase::Open;
        }
        if let Some(unfinished) = self.unfinished.take() {
            return self.on_continuation(unfinished, frame);
        }
        match (frame.kind, frame.stream) {
            (DATA | HEADERS | PRIORITY | RST_STREAM, 0) => {
                Err(protocol_error("frame requires a nonzero stream id"))
            }
            (SETTINGS | PING | GOAWAY, 1..) => {
                Err(protocol_error("connection-level frame has a stream id"))
            }
            (DATA | RST_STREAM | WINDOW_UPDATE, id) if id > self.last_stream => {
                Err(protocol_error("frame on an idle stream"))
            }
            (DATA, _) => self.on_data(frame),
            (HEADERS, _) => self.on_headers(frame),
            (RST_STREAM, id) => frame.fixed_payload::<4>().map(|_| self.cancel(id)),
            (SETTINGS, _) => self.on_settings(frame),
            (PING, _) => self.on_ping(frame),
            (WINDOW_UPDATE, _) => self.on_window_update(frame),
            (PRIORITY, _) => self.on_priority(frame),
            (PUSH_PROMISE, _) => Err(protocol_error("a client cannot push")),
            (CONTINUATION, _) => Err(protocol_error("CONTINUATION without HEADERS")),
            // A client's GOAWAY only affects server-initiated streams. Unknown frame types are
            // ignored (§4.1).
            _ => Ok(()),
        }
    }

    fn on_data(&mut self, frame: &Frame<'_>) -> Result<(), ConnectionError> {
        // Padding counts toward flow control (§6.9.1).
        let id = frame.stream;
        let payload_bytes = frame.payload.len();
        let content = frame.content()?;
        if !self.window.admit(payload_bytes) {
            return Err(ConnectionError(
                ErrorCode::FlowControl,
                "more data than the connection's window allows",
            ));
        }
        let mut dropped = payload_bytes;
        if let Some(stream) = self.streams.get_mut(&id) {
            if stream.ended {
                self.reset(id, ErrorCode::StreamClosed);
            } else if !stream.window.admit(payload_bytes) {
                self.reset(id, ErrorCode::FlowControl);
            } else if !stream.count_content(content.len(), frame.has_flag(END_STREAM)) {
                self.reset(id, ErrorCode::Protocol);
            } else if stream.is_body_discarded || !self.memory.charge(content.len()) {
                // Only the call knows whether a retry is safe, and gRPC clients treat
                // ENHANCE_YOUR_CALM as final.
                let unread_bytes = std::mem::take(&mut stream.unread).len();
                self.memory.release(unread_bytes);
                dropped += unread_bytes;
                stream.is_body_discarded = true;
                stream.ended = frame.has_flag(END_STREAM);
                wake(&mut stream.reader);
            } else {
                dropped -= content.len();
                stream.unread.extend_from_slice(content);
                stream.ended = frame.has_flag(END_STREAM);
                stream.window.release(dropped, id, &mut self.out);
                wake(&mut stream.reader);
            }
        } else if id > self.last_reset {
            self.reset(id, ErrorCode::StreamClosed);
        }
        self.window.release(dropped, 0, &mut self.out);
        Ok(())
    }

    fn on_headers(&mut self, frame: &Frame<'_>) -> Result<(), ConnectionError> {
        let stream = frame.stream;
        let ends_stream = frame.has_flag(END_STREAM);
        let block = frame.content()?;
        if stream.is_multiple_of(2) {
            return Err(protocol_error("client stream ids must be odd"));
        }
        let start =
            BlockStart { stream, ends_stream, depends_on_itself: frame.depends_on_itself() };
        if frame.has_flag(END_HEADERS) {
            return self.on_block(start, block);
        }
        self.await_continuation(UnfinishedHead { start, block: block.to_vec() }, block.len())
    }

    fn on_continuation(
        &mut self,
        mut head: UnfinishedHead,
        frame: &Frame<'_>,
    ) -> Result<(), ConnectionError> {
        if (frame.kind, frame.stream) != (CONTINUATION, head.start.stream) {
            return Err(protocol_error("header block interrupted by another frame"));
        }
        if head.block.len() + frame.payload.len() > self.settings.head_bytes_max as usize {
            return Err(ConnectionError(
                ErrorCode::EnhanceYourCalm,
                "header block exceeds SETTINGS_MAX_HEADER_LIST_SIZE",
            ));
        }
        head.block.extend_from_slice(frame.payload);
        if frame.has_flag(END_HEADERS) {
            self.memory.release(head.block.len() - frame.payload.len());
            return self.on_block(head.start, &head.block);
        }
        self.await_continuation(head, frame.payload.len())
    }

    /// A header block cannot be skipped (§4.3), so exceeding the memory limit here is a connection
    /// error.
    fn await_continuation(
        &mut self,
        head: UnfinishedHead,
        added_bytes: usize,
    ) -> Result<(), ConnectionError> {
        if !self.memory.charge(added_bytes) {
            return Err(ConnectionError(
                ErrorCode::EnhanceYourCalm,
                "the memory limit for requests is reached",
            ));
        }
        self.unfinished = Some(head);
        Ok(())
    }

    /// Decodes the block even if the stream is rejected: later blocks depend on its dynamic table
    /// updates (§4.3).
    fn on_block(&mut self, start: BlockStart, block: &[u8]) -> Result<(), ConnectionError> {
        let BlockStart { stream: id, ends_stream, depends_on_itself } = start;
        let mut head = HeadBuilder::new(self.settings.head_bytes_max as usize);
        let read = self.table.read(block, |header| head.add(header));
        read.ok_or(ConnectionError(ErrorCode::Compression, "invalid HPACK header block"))?;
        head.is_malformed |= depends_on_itself;
        if id <= self.last_stream {
            return self.on_trailers(id, ends_stream && head.is_valid_as_trailers());
        }
        self.last_stream = id;
        match head.finish() {
            None => self.reset(id, ErrorCode::Protocol),
            Some(head) if ends_stream && head.content_length.is_some_and(|length| length > 0) => {
                self.reset(id, ErrorCode::Protocol)
            }
            // REFUSED_STREAM tells the client that a retry is safe (§8.7).
            Some(_)
                if self.phase == ConnectionPhase::Draining
                    || self.streams.len() >= self.settings.streams_max as usize =>
            {
                self.reset(id, ErrorCode::RefusedStream);
            }
            Some(head) => {
                self.streams
                    .insert(id, Stream::new(&self.settings, ends_stream, head.content_length));
                if head.bytes <= UNCHARGED_HEAD_BYTES
                    || self.charge(id, head.bytes, ErrorCode::RefusedStream)
                {
                    self.events.push(Event::Opened(id, head));
                }
            }
        }
        Ok(())
    }

    /// Trailers end a request (§8.1). Their content is discarded.
    fn on_trailers(&mut self, id: u32, is_valid: bool) -> Result<(), ConnectionError> {
        match self.streams.get_mut(&id) {
            None if id <= self.last_reset => {}
            None if id == self.last_stream => {
                return Err(ConnectionError(ErrorCode::StreamClosed, "HEADERS on a closed stream"));
            }
            None => return Err(protocol_error("stream ids must increase")),
            Some(stream) if stream.ended => self.reset(id, ErrorCode::StreamClosed),
            Some(stream)
                if !is_valid || stream.expected_bytes.is_some_and(|remaining| remaining > 0) =>
            {
                self.reset(id, ErrorCode::Protocol)
            }
            Some(stream) => {
                stream.ended = true;
                wake(&mut stream.reader);
            }
        }
        Ok(())
    }

    /// Priorities are validated and ignored (§5.3.2). The stream may be idle, where RST_STREAM is
    /// not allowed (§6.4).
    fn on_priority(&self, frame: &Frame<'_>) -> Result<(), ConnectionError> {
        frame.fixed_payload::<5>()?;
        if frame.depends_on_itself() {
            Err(protocol_error("a stream depends on itself"))
        } else {
            Ok(())
        }
    }

    fn on_settings(&mut self, frame: &Frame<'_>) -> Result<(), ConnectionError> {
        if frame.has_flag(ACK) {
            return frame.fixed_payload::<0>().map(drop);
        }
        let (settings, []) = frame.payload.as_chunks::<6>() else {
            return Err(ConnectionError(
                ErrorCode::FrameSize,
                "SETTINGS length is not a multiple of 6",
            ));
        };
        for &[a, b, ref value @ ..] in settings {
            match (u16::from_be_bytes([a, b]), u32::from_be_bytes(*value)) {
                (HEADER_TABLE_SIZE, _) => self.needs_table_size_update = true,
                (ENABLE_PUSH, 2..) => {
                    return Err(protocol_error("SETTINGS_ENABLE_PUSH is neither 0 nor 1"));
                }
                (INITIAL_WINDOW_SIZE, size) if size > U31_MAX => {
                    return Err(ConnectionError(
                        ErrorCode::FlowControl,
                        "SETTINGS_INITIAL_WINDOW_SIZE is 2^31 or more",
                    ));
                }
                // Also adjusts the windows of open streams (§6.9.2).
                (INITIAL_WINDOW_SIZE, size) => self.initial_send_window = size.into(),
                (MAX_FRAME_SIZE, size) if !(PAYLOAD_MAX..1 << 24).contains(&(size as usize)) => {
                    return Err(protocol_error(
                        "SETTINGS_MAX_FRAME_SIZE is not between 2^14 and 2^24",
                    ));
                }
                _ => {}
            }
        }
        frame::write(&mut self.out, SETTINGS, ACK, 0, &[]);
        Ok(())
    }

    fn on_ping(&mut self, frame: &Frame<'_>) -> Result<(), ConnectionError> {
        let payload = frame.fixed_payload::<8>()?;
        if !frame.has_flag(ACK) {
            if !self.bandwidth_probe.defer(payload) {
                frame::write(&mut self.out, PING, ACK, 0, &payload);
            }
        } else if self.phase == ConnectionPhase::GoAwaySent && payload == SHUTDOWN_PING {
            self.drain();
        }
        Ok(())
    }

    fn on_window_update(&mut self, frame: &Frame<'_>) -> Result<(), ConnectionError> {
        let id = frame.stream;
        let increment = i64::from(u32::from_be_bytes(frame.fixed_payload()?) & U31_MAX);
        if id == 0 {
            self.send_window += increment;
            return match increment {
                0 => Err(protocol_error("WINDOW_UPDATE with zero increment")),
                _ if self.send_window > U31_MAX.into() => {
                    Err(ConnectionError(ErrorCode::FlowControl, "flow-control window overflow"))
                }
                _ => Ok(()),
            };
        }
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        stream.send_window += increment;
        match increment {
            0 => self.reset(id, ErrorCode::Protocol),
            _ if stream.send_window + self.initial_send_window > U31_MAX.into() => {
                self.reset(id, ErrorCode::FlowControl)
            }
            _ => wake(&mut stream.writer),
        }
        Ok(())
    }
}
