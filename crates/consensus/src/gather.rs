//! An output buffer that references large entries instead of copying them, for vectored writes to
//! the WAL and to peers.

use alloc::vec::Vec;
use bytes::{BufMut, Bytes, BytesMut};

/// Minimum size of data to share rather than copy. Sharing less saves no measurable time, and hyper
/// writes at most 64 slices at a time.
const SHARED_MIN: usize = 4 << 10;

/// The destination of an encoder.
pub trait EntrySink {
    /// The buffer for the framing between entries.
    fn buffer(&mut self) -> &mut impl BufMut;

    /// Appends an entry's data.
    fn put_data(&mut self, data: &Bytes);

    /// Total number of bytes written.
    fn written(&self) -> usize;
}

impl EntrySink for BytesMut {
    fn buffer(&mut self) -> &mut impl BufMut {
        self
    }

    fn put_data(&mut self, data: &Bytes) {
        self.extend_from_slice(data);
    }

    fn written(&self) -> usize {
        self.len()
    }
}

/// An owned buffer interleaved with references to shared data.
#[derive(Debug, Default)]
pub struct GatherBuffer {
    own: Vec<u8>,
    /// Shared data, each with the offset in `own` that it precedes. Sorted by offset.
    shared: Vec<(usize, Bytes)>,
    shared_bytes: usize,
}

impl GatherBuffer {
    /// The owned bytes. Callers may modify or append bytes, but must not remove any.
    pub fn owned_mut(&mut self) -> &mut Vec<u8> {
        &mut self.own
    }

    /// Iterates over the contents that follow the first `skipped` owned bytes. No slice is empty.
    pub fn slices(&self, skipped: usize) -> impl Iterator<Item = &[u8]> {
        let shared = &self.shared[self.shared.partition_point(|(at, _)| *at < skipped)..];
        let mut from = skipped;
        let last = shared.last().map_or(skipped, |(at, _)| *at);
        let before_last = shared
            .iter()
            .flat_map(move |(at, data)| [&self.own[core::mem::replace(&mut from, *at)..*at], data]);
        before_last.chain([&self.own[last..]]).filter(|slice| !slice.is_empty())
    }

    /// Converts the buffer into a sequence of chunks.
    pub fn into_chunks(self) -> Vec<Bytes> {
        let mut own = Bytes::from(self.own);
        let mut from = 0;
        let mut chunks = Vec::with_capacity(2 * self.shared.len() + 1);
        for (at, data) in self.shared {
            chunks.extend([own.split_to(at - from), data]);
            from = at;
        }
        chunks.push(own);
        chunks
    }

    /// Clears the buffer and shrinks its capacity to at most `capacity_max` bytes.
    pub fn clear(&mut self, capacity_max: usize) {
        self.own.clear();
        self.own.shrink_to(capacity_max);
        self.shared.clear();
        self.shared_bytes = 0;
    }
}

impl EntrySink for GatherBuffer {
    fn buffer(&mut self) -> &mut impl BufMut {
        &mut self.own
    }

    fn put_data(&mut self, data: &Bytes) {
        if data.len() < SHARED_MIN {
            return self.own.extend_from_slice(data);
        }
        self.shared.push((self.own.len(), data.clone()));
        self.shared_bytes += data.len();
    }

    fn written(&self) -> usize {
        self.own.len() + self.shared_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn contents_match_a_copying_buffer() {
        let lengths = [0, 1, SHARED_MIN - 1, SHARED_MIN];
        // All combinations of three entries of these lengths, with and without a header.
        for choice in 0..512_usize {
            let mut gathered = GatherBuffer::default();
            let mut copied = BytesMut::new();
            let mut starts = vec![(0, 0)];
            for number in 0..3 {
                let has_header = choice >> (3 * number) & 4 != 0;
                let length = lengths[choice >> (3 * number) & 3];
                if has_header {
                    gathered.buffer().put_u8(100 + number);
                    copied.put_u8(100 + number);
                    starts.push((gathered.owned_mut().len(), copied.len()));
                }
                let data = Bytes::from(vec![number; length]);
                gathered.put_data(&data);
                copied.put_data(&data);
                assert_eq!(
                    gathered.slices(0).any(|slice| slice.as_ptr() == data.as_ptr()),
                    length == SHARED_MIN
                );
            }
            assert_eq!(gathered.written(), copied.len());
            for (own, all) in starts {
                assert_eq!(
                    gathered.slices(own).collect::<Vec<_>>().concat(),
                    copied[all..],
                    "{choice}"
                );
            }
            assert_eq!(gathered.into_chunks().concat(), copied, "{choice}");
        }
    }
}
