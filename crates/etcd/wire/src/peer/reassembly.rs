//! Reassembles integers and frames from an arbitrarily chunked byte stream.
//!
//! A frame that arrives in one chunk is decoded in place, and its entries share that buffer. A
//! fragmented frame is collected in a buffer of its exact size. An entry that fills nearly all of
//! that buffer keeps it, and smaller entries are copied out.

use super::frame::MESSAGE_BYTES_MAX;
use crate::Malformed;
use bytes::buf::Limit;
use bytes::{Buf, BufMut, Bytes};

/// Maximum ratio of a frame's allocation to the bytes received so far. The declared length is
/// untrusted.
const GROWTH_FACTOR: usize = 8;

/// A complete frame.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Frame {
    pub(super) bytes: Bytes,
    /// The frame was reassembled from several chunks into a dedicated buffer.
    is_reassembled: bool,
}

/// A partially received integer or frame.
#[derive(Debug, Default)]
pub(super) struct Reassembly {
    partial: Vec<u8>,
    /// Declared length of the partial frame.
    length: Option<usize>,
}

impl Reassembly {
    /// Reads a big-endian `u64`. Returns `None` if `input` is exhausted first.
    pub(super) fn number(&mut self, input: &mut impl Buf) -> Option<u64> {
        if self.partial.is_empty()
            && let Ok(number) = input.try_get_u64()
        {
            return Some(number);
        }
        self.take(input, size_of::<u64>()).map(|mut frame| frame.bytes.get_u64())
    }

    /// Reads a length-prefixed frame. Returns `None` if `input` is exhausted first.
    pub(super) fn frame(
        &mut self,
        input: &mut impl Buf,
        subject: &'static str,
    ) -> Result<Option<Frame>, Malformed> {
        let length = match self.length {
            Some(length) => length,
            None => match self.number(input) {
                None => return Ok(None),
                Some(length @ ..=MESSAGE_BYTES_MAX) => length as usize,
                Some(length) => {
                    return Err(Malformed::TooLong {
                        subject,
                        unit: "bytes",
                        length,
                        limit: MESSAGE_BYTES_MAX,
                    });
                }
            },
        };
        let frame = self.take(input, length);
        self.length = frame.is_none().then_some(length);
        Ok(frame)
    }

    /// Returns spare capacity in the partial frame, if there is one. It never extends past the end
    /// of the frame.
    pub(super) fn spare_frame_capacity(&mut self) -> Option<Limit<&mut Vec<u8>>> {
        let length = self.length?;
        self.reserve(1, length);
        let spare = length.min(self.partial.capacity()) - self.partial.len();
        Some((&mut self.partial).limit(spare))
    }

    fn take(&mut self, input: &mut impl Buf, length: usize) -> Option<Frame> {
        let count = input.remaining().min(length - self.partial.len());
        if count == length {
            self.partial = Vec::new();
            return Some(Frame { bytes: input.copy_to_bytes(length), is_reassembled: false });
        }
        self.reserve(count, length);
        self.partial.put(input.take(count));
        (self.partial.len() == length).then(|| Frame {
            bytes: std::mem::take(&mut self.partial).into(),
            is_reassembled: true,
        })
    }

    fn reserve(&mut self, count: usize, length: usize) {
        let collected = self.partial.len() + count;
        if collected > self.partial.capacity() {
            self.partial.reserve_exact(
                length.min(collected.saturating_mul(GROWTH_FACTOR)) - self.partial.len(),
            );
        }
    }
}

impl Frame {
    /// Copies a field out of a reassembled frame unless it fills nearly all of it, because queues
    /// and caches account only for the field's length.
    pub(super) fn detach(&self, field: &mut Option<Bytes>) {
        let length = self.bytes.len();
        if let Some(data) =
            field.as_mut().filter(|data| self.is_reassembled && data.len() < length - length / 8)
        {
            *data = Bytes::copy_from_slice(data);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffer_grows_with_input_up_to_frame_size() {
        let mut reassembly = Reassembly::default();
        assert_eq!(reassembly.frame(&mut &100_000_u64.to_be_bytes()[..], "frame"), Ok(None));
        assert_eq!(reassembly.partial.capacity(), 0);
        for chunks in 1..100 {
            assert_eq!(reassembly.frame(&mut &[7; 1000][..], "frame"), Ok(None));
            assert!(reassembly.partial.capacity() <= GROWTH_FACTOR * 1000 * chunks);
        }
        let mut last = &[7; 1003][..];
        let frame = Vec::from(reassembly.frame(&mut last, "frame").unwrap().unwrap().bytes);
        assert_eq!((frame.len(), frame.capacity(), last.len()), (100_000, 100_000, 3));
    }

    #[test]
    fn small_field_does_not_retain_large_frame() {
        let frame = Bytes::from(vec![7; 1000]);
        for (length, is_shared) in [(1, false), (800, false), (980, true)] {
            let mut field = Some(frame.slice(..length));
            Frame { bytes: frame.clone(), is_reassembled: true }.detach(&mut field);
            assert_eq!(
                field.map(|data| (data.len(), data.as_ptr() == frame.as_ptr())),
                Some((length, is_shared))
            );
        }
    }
}
