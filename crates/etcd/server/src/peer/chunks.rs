//! A non-contiguous buffer for vectored writes to a peer.

use bytes::{Buf, Bytes};
use std::collections::VecDeque;
use std::io::IoSlice;

/// Part of an HTTP body. No chunk is empty.
pub(crate) struct Pieces {
    pieces: VecDeque<Bytes>,
    remaining: usize,
}

impl Pieces {
    pub(crate) fn new(mut pieces: Vec<Bytes>) -> Pieces {
        pieces.retain(|piece| !piece.is_empty());
        Pieces { remaining: pieces.iter().map(Bytes::len).sum(), pieces: pieces.into() }
    }
}

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        self.pieces.front().map_or(&[], |piece| piece)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        for (slice, piece) in slices.iter_mut().zip(&self.pieces) {
            *slice = IoSlice::new(piece);
        }
        slices.len().min(self.pieces.len())
    }

    fn advance(&mut self, mut count: usize) {
        self.remaining = self.remaining.checked_sub(count).expect("advanced past the end of the buffer");
        while let Some(first) = self.pieces.front_mut() {
            if count < first.len() {
                return first.advance(count);
            }
            count -= first.len();
            self.pieces.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_may_end_anywhere() {
        for written in 0..=6 {
            let mut pieces = Pieces::new(["ab", "", "c", "def"].map(Bytes::from).to_vec());
            pieces.advance(written);
            let mut slices = [IoSlice::new(&[]); 4];
            let count = pieces.chunks_vectored(&mut slices);
            let rest: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).collect();
            assert_eq!(rest, b"abcdef"[written..]);
            assert_eq!(pieces.copy_to_bytes(pieces.remaining()), rest);
        }
    }
}
