//! Frames (RFC 9113 §4.1).
//!
//! ```text
//!   length: 3 bytes │ kind: 1 │ flags: 1 │ stream: 4 │ payload
//! ```

/// The first bytes that a client sends (§3.4).
pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(crate) const HEADER_BYTES: usize = 9;
/// The default maximum payload size (§4.2). We never advertise or send more.
pub(crate) const PAYLOAD_MAX: usize = 16 << 10;
/// Maximum window size and stream id.
pub(crate) const U31_MAX: u32 = (1 << 31) - 1;

// Frame types (§6).
pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const PRIORITY: u8 = 2;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PUSH_PROMISE: u8 = 5;
pub(crate) const PING: u8 = 6;
pub(crate) const GOAWAY: u8 = 7;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;

// Flags.
pub(crate) const END_STREAM: u8 = 0x01;
pub(crate) const ACK: u8 = 0x01;
pub(crate) const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const HAS_PRIORITY: u8 = 0x20;

// Settings (§6.5.2).
pub(crate) const HEADER_TABLE_SIZE: u16 = 1;
pub(crate) const ENABLE_PUSH: u16 = 2;
pub(crate) const MAX_CONCURRENT_STREAMS: u16 = 3;
pub(crate) const INITIAL_WINDOW_SIZE: u16 = 4;
pub(crate) const MAX_FRAME_SIZE: u16 = 5;
pub(crate) const MAX_HEADER_LIST_SIZE: u16 = 6;

/// Error codes for RST_STREAM and GOAWAY (§7).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ErrorCode {
    NoError = 0,
    Protocol = 1,
    Internal = 2,
    FlowControl = 3,
    StreamClosed = 5,
    FrameSize = 6,
    RefusedStream = 7,
    Cancel = 8,
    Compression = 9,
    EnhanceYourCalm = 11,
}

/// A protocol violation that closes the connection (§5.4.1). The code and message are sent to the
/// client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionError(pub(crate) ErrorCode, pub(crate) &'static str);

/// A received frame.
pub(crate) struct Frame<'a> {
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
    pub(crate) payload: &'a [u8],
}

impl<'a> Frame<'a> {
    /// Parses the first frame in `bytes`. Returns `None` if it is incomplete.
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Option<Frame<'a>>, ConnectionError> {
        let Some((&[a, b, c, kind, flags, ref stream @ ..], rest)) =
            bytes.split_first_chunk::<HEADER_BYTES>()
        else {
            return Ok(None);
        };
        let length = u32::from_be_bytes([0, a, b, c]) as usize;
        if length > PAYLOAD_MAX {
            return Err(ConnectionError(
                ErrorCode::FrameSize,
                "a frame is longer than 16,384 bytes",
            ));
        }
        let stream = u32::from_be_bytes(*stream) & U31_MAX;
        Ok(rest.get(..length).map(|payload| Frame { kind, flags, stream, payload }))
    }

    /// Returns the number of bytes needed to complete the frame header or, once that is complete,
    /// the payload.
    pub(crate) fn missing_bytes(partial: &[u8]) -> usize {
        let payload = partial
            .first_chunk::<HEADER_BYTES>()
            .map_or(0, |&[a, b, c, ..]| u32::from_be_bytes([0, a, b, c]));
        HEADER_BYTES + payload as usize - partial.len()
    }

    pub(crate) fn has_flag(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// The payload of DATA or HEADERS, without padding and priority (§6.1, §6.2).
    pub(crate) fn content(&self) -> Result<&'a [u8], ConnectionError> {
        let content = || {
            let (padding, rest) = if self.has_flag(PADDED) {
                self.payload.split_first()?
            } else {
                (&0, self.payload)
            };
            let rest = if self.kind == HEADERS && self.has_flag(HAS_PRIORITY) {
                rest.get(5..)?
            } else {
                rest
            };
            rest.get(..rest.len().checked_sub(usize::from(*padding))?)
        };
        content().ok_or(ConnectionError(ErrorCode::Protocol, "a frame is shorter than its padding"))
    }

    /// Whether a HEADERS or PRIORITY frame makes its stream depend on itself (RFC 7540 §5.3.1).
    pub(crate) fn depends_on_itself(&self) -> bool {
        let priority = match self.kind {
            HEADERS if self.has_flag(HAS_PRIORITY) => {
                self.payload.get(usize::from(self.has_flag(PADDED))..)
            }
            PRIORITY => Some(self.payload),
            _ => None,
        };
        priority
            .and_then(<[u8]>::first_chunk)
            .is_some_and(|&parent| u32::from_be_bytes(parent) & U31_MAX == self.stream)
    }

    /// Returns the payload of a fixed-length frame type.
    pub(crate) fn fixed_payload<const N: usize>(&self) -> Result<[u8; N], ConnectionError> {
        self.payload
            .try_into()
            .map_err(|_| ConnectionError(ErrorCode::FrameSize, "invalid length for frame type"))
    }
}

/// Appends a frame.
pub(crate) fn write(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    debug_assert!(payload.len() <= PAYLOAD_MAX, "oversized frame: {} bytes", payload.len());
    let [_, a, b, c] = (payload.len() as u32).to_be_bytes();
    let [d, e, f, g] = stream.to_be_bytes();
    out.extend_from_slice(&[a, b, c, kind, flags, d, e, f, g]);
    out.extend_from_slice(payload);
}
