//! A non-contiguous buffer for vectored writes to a peer.

use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::io::IoSlice;

/// Part of an HTTP body. No chunk is empty.
pub(crate) struct Chunks {
    chunks: VecDeque<Bytes>,
    remaining: usize,
}

impl Chunks {
    pub(crate) fn new(mut chunks: Vec<Bytes>) -> Chunks {
        chunks.retain(|chunk| !chunk.is_empty());
        Chunks { remaining: chunks.iter().map(Bytes::len).sum(), chunks: chunks.into() }
    }
}

impl Buf for Chunks {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        self.chunks.front().map_or(&[], |chunk| chunk)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        for (slice, chunk) in slices.iter_mut().zip(&self.chunks) {
            *slice = IoSlice::new(chunk);
        }
        slices.len().min(self.chunks.len())
    }

    fn advance(&mut self, mut count: usize) {
        self.remaining =
            self.remaining.checked_sub(count).expect("advanced past the end of the buffer");
        while let Some(first) = self.chunks.front_mut() {
            if count < first.len() {
                return first.advance(count);
            }
            count -= first.len();
            self.chunks.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advance_handles_any_partial_write() {
        for written in 0..=6 {
            let mut chunks = Chunks::new(["ab", "", "c", "def"].map(Bytes::from).to_vec());
            chunks.advance(written);
            let mut slices = [IoSlice::new(&[]); 4];
            let count = chunks.chunks_vectored(&mut slices);
            let rest: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).collect();
            assert_eq!(rest, b"abcdef"[written..]);
            assert_eq!(chunks.copy_to_bytes(chunks.remaining()), rest);
        }
    }
}
