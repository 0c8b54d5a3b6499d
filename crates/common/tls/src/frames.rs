//! Finds the boundaries in a stream of frames, each of which starts with its length as a big-endian
//! `u32`.

const PREFIX_BYTES: usize = 4;

/// A position in the stream. The stream may arrive in chunks of any size.
#[derive(Default, Debug)]
pub(crate) struct FrameCursor {
    /// Bytes passed of the current frame, including its prefix.
    offset: usize,
    /// The value of the prefix, as far as it has been passed.
    length: usize,
}

impl FrameCursor {
    /// Advances over `bytes`, but not beyond the end of the current frame. Returns the number of
    /// bytes passed.
    pub(crate) fn advance(&mut self, bytes: &[u8]) -> usize {
        let prefix = &bytes[..bytes.len().min(PREFIX_BYTES.saturating_sub(self.offset))];
        self.length =
            prefix.iter().fold(self.length, |length, &byte| length << 8 | usize::from(byte));

        let remaining = self.length.saturating_add(PREFIX_BYTES) - self.offset;
        if remaining > bytes.len() {
            self.offset += bytes.len();
            return bytes.len();
        }
        *self = FrameCursor::default();
        remaining
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boundaries_do_not_depend_on_the_chunk_size() {
        let frame =
            |length: u32| [&length.to_be_bytes()[..], &vec![0xff; length as usize]].concat();
        let stream = [3, 0, 300, 1].map(frame).concat();
        for chunk_bytes in 1..=stream.len() {
            let mut cursor = FrameCursor::default();
            let mut position = 0;
            let mut boundaries = Vec::new();
            for mut chunk in stream.chunks(chunk_bytes) {
                while !chunk.is_empty() {
                    let passed = cursor.advance(chunk);
                    chunk = &chunk[passed..];
                    position += passed;
                    boundaries.extend((cursor.offset == 0).then_some(position));
                }
            }
            assert_eq!(boundaries, [7, 11, 315, 320], "chunks of {chunk_bytes} bytes");
        }
    }
}
