//! The state of a connection and its streams. `receive` and `send` change it.

use crate::bandwidth_probe::BandwidthProbe;
use crate::frame::{self, ErrorCode, RST_STREAM, WINDOW_UPDATE};
use crate::head::Head;
use crate::hpack::DynamicTable;
use crate::memory::MemoryAccount;
use crate::{BodyError, ConnectionSettings};
use bytes::{Bytes, BytesMut};
use std::collections::{HashMap, VecDeque};
use std::task::{Poll, Waker};

/// The initial flow-control window, before any SETTINGS or WINDOW_UPDATE (RFC 9113 §6.9.2).
pub(crate) const DEFAULT_WINDOW: u32 = 65_535;

/// A map from stream id to a value.
pub(crate) type ByStream<T> = HashMap<u32, T, foldhash::fast::RandomState>;

/// The protocol state of a connection.
///
/// Invariant: a stream is in `streams` from its request headers until its response ends or either
/// side resets it.
pub(crate) struct ConnectionState {
    pub(crate) settings: ConnectionSettings,
    pub(crate) phase: ConnectionPhase,
    pub(crate) streams: ByStream<Stream>,
    /// The highest stream id that the client has opened.
    pub(crate) last_stream: u32,
    /// The highest stream that the server has reset. Frames for closed streams up to it may have
    /// been in flight, and are ignored (§5.1).
    pub(crate) last_reset: u32,
    pub(crate) memory: MemoryAccount,
    pub(crate) table: DynamicTable,
    /// A header block awaiting CONTINUATION frames.
    pub(crate) unfinished: Option<UnfinishedHead>,
    /// Events that the connection task has not processed yet.
    pub(crate) events: Vec<Event>,
    /// The connection-level receive window.
    pub(crate) window: ReceiveWindow,
    /// Encoded frames not yet written to the socket.
    pub(crate) out: Vec<u8>,
    pub(crate) bandwidth_probe: BandwidthProbe,
    /// The connection-level send window, in bytes.
    pub(crate) send_window: i64,
    /// The client's SETTINGS_INITIAL_WINDOW_SIZE, which is added to each stream's `send_window`.
    pub(crate) initial_send_window: i64,
    /// FIFO queue of streams waiting for connection-level credit or for space in `out`.
    pub(crate) blocked: VecDeque<u32>,
    /// The client set its header table size, so the next block must start with a size update (RFC
    /// 7541 §4.2).
    pub(crate) needs_table_size_update: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ConnectionPhase {
    /// The client's first SETTINGS frame has not arrived.
    AwaitingSettings,
    Open,
    /// The first GOAWAY was sent. New streams may still be in flight.
    GoAwaySent,
    /// The client has seen the GOAWAY. The connection closes after the last call.
    Draining,
}

/// The state of one stream.
pub(crate) struct Stream {
    /// Received data that the call has not read. Copied, so that a small frame does not pin a large
    /// buffer.
    pub(crate) unread: BytesMut,
    /// Whether the client has sent END_STREAM.
    pub(crate) ended: bool,
    /// See [`BodyError::MemoryLimit`].
    pub(crate) is_body_discarded: bool,
    /// The part of `content-length` that has not arrived.
    pub(crate) expected_bytes: Option<u64>,
    /// Memory charged until the stream closes, in addition to `unread`.
    pub(crate) charged_bytes: usize,
    pub(crate) has_sent_headers: bool,
    pub(crate) window: ReceiveWindow,
    /// The part of `window` that the client does not know yet. It is not enforced, because data may
    /// precede our SETTINGS (§6.9.3).
    withheld_window: u32,
    /// The sum of WINDOW_UPDATE increments, minus the bytes sent.
    pub(crate) send_window: i64,
    /// Bytes pending while the stream is queued in `blocked`, or 0 if it is not queued.
    pub(crate) blocked_bytes: usize,
    pub(crate) reader: Option<Waker>,
    pub(crate) writer: Option<Waker>,
}

/// The properties of the HEADERS frame that starts a block.
#[derive(Clone, Copy)]
pub(crate) struct BlockStart {
    pub(crate) stream: u32,
    pub(crate) ends_stream: bool,
    pub(crate) depends_on_itself: bool,
}

pub(crate) struct UnfinishedHead {
    pub(crate) start: BlockStart,
    pub(crate) block: Vec<u8>,
}

pub(crate) enum Event {
    Opened(u32, Head),
    /// The stream was reset, so its response is no longer needed.
    Reset(u32),
}

/// The flow-control window for data from the client, on a stream or on the connection (§5.2).
pub(crate) struct ReceiveWindow {
    size: u32,
    /// Bytes received and not yet credited back with WINDOW_UPDATE.
    received: u32,
    /// The part of `received` that has been consumed.
    consumed: u32,
}

impl ReceiveWindow {
    pub(crate) fn new(size: u32) -> ReceiveWindow {
        ReceiveWindow { size, received: 0, consumed: 0 }
    }

    /// Accounts for received bytes. Returns false if they exceed the window.
    pub(crate) fn admit(&mut self, bytes: usize) -> bool {
        let fits = bytes <= (self.size - self.received) as usize;
        if fits {
            self.received += bytes as u32;
        }
        fits
    }

    /// Marks bytes as consumed. Sends WINDOW_UPDATE once they reach a quarter of the window.
    pub(crate) fn release(&mut self, bytes: usize, stream: u32, out: &mut Vec<u8>) {
        self.consumed += bytes as u32;
        if self.consumed >= self.size / 4 {
            frame::write(out, WINDOW_UPDATE, 0, stream, &self.consumed.to_be_bytes());
            self.received -= std::mem::take(&mut self.consumed);
        }
    }
}

impl Stream {
    pub(crate) fn new(
        settings: &ConnectionSettings,
        ended: bool,
        expected_bytes: Option<u64>,
    ) -> Stream {
        Stream {
            unread: BytesMut::new(),
            ended,
            is_body_discarded: false,
            expected_bytes,
            charged_bytes: 0,
            has_sent_headers: false,
            window: ReceiveWindow::new(settings.stream_window),
            withheld_window: settings.withheld_window,
            send_window: 0,
            blocked_bytes: 0,
            reader: None,
            writer: None,
        }
    }

    /// Counts body bytes. Returns false if they contradict `content-length` (§8.1.1).
    pub(crate) fn count_content(&mut self, bytes: usize, is_last: bool) -> bool {
        let Some(expected) = self.expected_bytes else { return true };
        self.expected_bytes = expected.checked_sub(bytes as u64);
        self.expected_bytes.is_some_and(|remaining| remaining == 0 || !is_last)
    }
}

impl ConnectionState {
    pub(crate) fn new(settings: ConnectionSettings) -> ConnectionState {
        assert!(
            settings.stream_window.min(settings.connection_window) >= DEFAULT_WINDOW,
            "windows must be at least the default size: {settings:?}"
        );
        let mut state = ConnectionState {
            settings,
            phase: ConnectionPhase::AwaitingSettings,
            streams: ByStream::default(),
            last_stream: 0,
            last_reset: 0,
            memory: MemoryAccount::default(),
            table: DynamicTable::default(),
            unfinished: None,
            events: Vec::new(),
            window: ReceiveWindow::new(settings.connection_window),
            out: Vec::new(),
            bandwidth_probe: BandwidthProbe::default(),
            send_window: DEFAULT_WINDOW.into(),
            initial_send_window: DEFAULT_WINDOW.into(),
            blocked: VecDeque::new(),
            needs_table_size_update: false,
        };
        state.send_preface();
        state
    }

    /// Waits until `count` body bytes are buffered or the request ends. Returns the buffered bytes.
    pub(crate) fn poll_unread(
        &mut self,
        id: u32,
        count: usize,
        waker: &Waker,
    ) -> Poll<Result<&[u8], BodyError>> {
        let Some(stream) = self.streams.get_mut(&id) else {
            return Poll::Ready(Err(BodyError::Cancelled));
        };
        if stream.is_body_discarded {
            return Poll::Ready(Err(BodyError::MemoryLimit));
        }
        if stream.unread.len() >= count || stream.ended {
            return Poll::Ready(Ok(&stream.unread));
        }
        stream.reader = Some(waker.clone());
        Poll::Pending
    }

    /// Takes all buffered body bytes of a stream.
    pub(crate) fn take_unread(&mut self, id: u32) -> Bytes {
        let Some(stream) = self.streams.get_mut(&id) else { return Bytes::new() };
        let bytes = std::mem::take(&mut stream.unread).freeze();
        self.memory.release(bytes.len());
        if !stream.ended {
            if let increment @ 1.. = std::mem::take(&mut stream.withheld_window) {
                frame::write(&mut self.out, WINDOW_UPDATE, 0, id, &increment.to_be_bytes());
            }
            stream.window.release(bytes.len(), id, &mut self.out);
        }
        self.window.release(bytes.len(), 0, &mut self.out);
        bytes
    }

    /// Charges memory to a stream until it closes. If the budget is exhausted, resets the stream
    /// with `code` and returns false.
    pub(crate) fn charge(&mut self, id: u32, bytes: usize, code: ErrorCode) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        let fits = self.memory.charge(bytes);
        if fits {
            stream.charged_bytes += bytes;
        } else {
            self.reset(id, code);
        }
        fits
    }

    /// Sends RST_STREAM and cancels the stream (§5.4.2).
    pub(crate) fn reset(&mut self, id: u32, code: ErrorCode) {
        frame::write(&mut self.out, RST_STREAM, 0, id, &(code as u32).to_be_bytes());
        self.last_reset = self.last_reset.max(id.min(self.last_stream));
        self.cancel(id);
    }

    /// Closes a stream before its response is complete.
    pub(crate) fn cancel(&mut self, id: u32) {
        if self.close(id).is_some() {
            self.events.push(Event::Reset(id));
        }
    }

    pub(crate) fn close_all(&mut self) {
        for id in self.streams.keys().copied().collect::<Vec<_>>() {
            self.close(id);
        }
    }

    /// Removes a stream. Returns whether its request was complete, or `None` if it was not open.
    pub(crate) fn close(&mut self, id: u32) -> Option<bool> {
        let Stream { unread, ended, charged_bytes, blocked_bytes, mut reader, mut writer, .. } =
            self.streams.remove(&id)?;
        self.memory.release(unread.len() + charged_bytes);
        self.window.release(unread.len(), 0, &mut self.out);
        // Prune stale entries: a client that withholds credit can cancel any number of blocked
        // calls.
        if blocked_bytes > 0 && self.blocked.len() > 2 * self.streams.len() {
            self.blocked.retain(|id| self.streams.contains_key(id));
        }
        wake(&mut reader);
        wake(&mut writer);
        Some(ended)
    }
}

pub(crate) fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}
