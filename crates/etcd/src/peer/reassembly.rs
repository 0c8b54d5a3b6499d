//! Finds numbers and frames in a connection's bytes, however those are cut.
//!
//! An entry needs memory of its own: it may live long, and would keep the connection's whole buffer. A frame that arrives whole is decoded
//! where it lies, which copies its entries out. One that arrives in pieces is collected in memory of its own size. An entry that is nearly
//! all of that frame keeps this memory; others are copied out.

use super::frame::LIMIT;
use crate::Malformed;
use bytes::{Buf, Bytes};
use std::borrow::Cow;

/// A length is not believed: the memory for a frame is at most so many times what has arrived of it.
const GROWTH: usize = 8;

/// The beginning of a number or a frame.
#[derive(Debug, Default)]
pub(super) struct Reassembly {
    begun: Vec<u8>,
    /// Of the frame that has begun.
    length: Option<usize>,
}

impl Reassembly {
    /// Takes a number off `arrived`: 8 bytes, big-endian. `None`: all was taken, and more has to come.
    pub(super) fn number(&mut self, arrived: &mut &[u8]) -> Option<u64> {
        self.take(arrived, size_of::<u64>()).map(|bytes| (&bytes[..]).get_u64())
    }

    /// The same for a length and the frame behind it.
    pub(super) fn frame<'a>(&mut self, arrived: &mut &'a [u8], what: &'static str) -> Result<Option<Cow<'a, [u8]>>, Malformed> {
        let length = match self.length {
            Some(length) => length,
            None => match self.number(arrived) {
                None => return Ok(None),
                Some(length @ ..=LIMIT) => length as usize,
                Some(length) => return Err(Malformed::TooLong { what, unit: "bytes", length, limit: LIMIT }),
            },
        };
        let frame = self.take(arrived, length);
        self.length = frame.is_none().then_some(length);
        Ok(frame)
    }

    fn take<'a>(&mut self, arrived: &mut &'a [u8], length: usize) -> Option<Cow<'a, [u8]>> {
        let (part, rest) = arrived.split_at(arrived.len().min(length - self.begun.len()));
        *arrived = rest;
        if part.len() == length {
            return Some(Cow::Borrowed(part));
        }
        let collected = self.begun.len() + part.len();
        if collected > self.begun.capacity() {
            self.begun.reserve_exact(length.min(collected.saturating_mul(GROWTH)) - self.begun.len());
        }
        self.begun.extend_from_slice(part);
        (collected == length).then(|| Cow::Owned(std::mem::take(&mut self.begun)))
    }
}

/// Copies a field out of a collected frame, unless it is nearly all of it. Queues and caches count the field's bytes only.
pub(super) fn detach(field: &mut Option<Bytes>, frame_bytes: usize) {
    if let Some(data) = field.as_mut().filter(|data| data.len() < frame_bytes - frame_bytes / 8) {
        *data = Bytes::copy_from_slice(data);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_comes_with_the_bytes_and_ends_at_the_frames_size() {
        let mut reassembly = Reassembly::default();
        assert_eq!(reassembly.frame(&mut &100_000_u64.to_be_bytes()[..], "frame"), Ok(None));
        assert_eq!(reassembly.begun.capacity(), 0);
        for pieces in 1..100 {
            assert_eq!(reassembly.frame(&mut &[7; 1000][..], "frame"), Ok(None));
            assert!(reassembly.begun.capacity() <= GROWTH * 1000 * pieces);
        }
        let mut last = &[7; 1003][..];
        let Ok(Some(Cow::Owned(frame))) = reassembly.frame(&mut last, "frame") else { panic!("it is whole") };
        assert_eq!((frame.len(), frame.capacity(), last.len()), (100_000, 100_000, 3));
    }

    #[test]
    fn a_small_field_does_not_keep_a_large_frame() {
        let frame = Bytes::from(vec![7; 1000]);
        for (length, is_shared) in [(1, false), (800, false), (980, true)] {
            let mut field = Some(frame.slice(..length));
            detach(&mut field, frame.len());
            assert_eq!(field.map(|data| (data.len(), data.as_ptr() == frame.as_ptr())), Some((length, is_shared)));
        }
    }
}
