//! Splits a client's bytes into frames.

use bytes::BytesMut;
use zookeeper_wire::words::{FACTS_REQUEST, FourLetterWord};

/// The maximum frame size for a client without a session. Java applies the same limit as to any
/// other client.
const HANDSHAKE_BYTES_MAX: usize = 4096;

/// The meaning of the first bytes of the input.
pub(crate) enum FrameStart {
    Incomplete,
    /// A four-letter word and its argument.
    Word(FourLetterWord, i64),
    /// A negative or oversized length (Java: `NIOServerCnxn.readLength`).
    InvalidLength(i32),
    /// The length of a frame, which may not have arrived yet.
    Length(usize),
}

impl FrameStart {
    pub(crate) fn parse(bytes: &[u8], is_handshake: bool, frame_bytes_max: usize) -> FrameStart {
        let Some(&first) = bytes.first_chunk::<4>() else { return FrameStart::Incomplete };
        if is_handshake && let Some(word) = FourLetterWord::from_bytes(first) {
            return parse_argument(word, bytes)
                .map_or(FrameStart::Incomplete, |mask| FrameStart::Word(word, mask));
        }
        let limit =
            if is_handshake { frame_bytes_max.min(HANDSHAKE_BYTES_MAX) } else { frame_bytes_max };
        let length = i32::from_be_bytes(first);
        usize::try_from(length)
            .ok()
            .filter(|&length| length <= limit)
            .map_or(FrameStart::InvalidLength(length), FrameStart::Length)
    }
}

/// The bytes that the first frame still lacks, if its length has arrived and is not negative.
pub(crate) fn missing_bytes(bytes: &[u8]) -> usize {
    let Some((length, rest)) = bytes.split_first_chunk::<4>() else { return 0 };
    usize::try_from(i32::from_be_bytes(*length))
        .map_or(0, |length| length.saturating_sub(rest.len()))
}

/// Appends received bytes. The buffer of an incomplete frame doubles as needed, but not beyond the
/// end of the frame.
pub(crate) fn append_input(input: &mut BytesMut, bytes: &[u8]) {
    let needed = input.len() + bytes.len();
    let missing = missing_bytes(input);
    if needed > input.capacity() && missing > 0 {
        let capacity = needed.max(input.len() + missing.min(input.len()));
        let old = core::mem::replace(input, BytesMut::with_capacity(capacity));
        input.extend_from_slice(&old);
    }
    input.extend_from_slice(bytes);
}

/// Whether `bytes` starts with a complete frame or an invalid length.
pub(crate) fn has_complete_frame(bytes: &[u8]) -> bool {
    let Some((length, rest)) = bytes.split_first_chunk::<4>() else { return false };
    usize::try_from(i32::from_be_bytes(*length)).map_or(true, |length| rest.len() >= length)
}

/// Returns the 8-byte mask after `stmk`, 1 for a [`FACTS_REQUEST`], or else 0. Returns `None` if
/// the mask is incomplete.
fn parse_argument(word: FourLetterWord, bytes: &[u8]) -> Option<i64> {
    match word {
        FourLetterWord::SetTraceMask => {
            bytes[4..].first_chunk().map(|mask| i64::from_be_bytes(*mask))
        }
        _ => Some(bytes.starts_with(FACTS_REQUEST).into()),
    }
}
