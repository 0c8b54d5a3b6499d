//! Buffered sequential file reads.

use crate::disk::File;
use std::io;

const DEFAULT_CAPACITY: u64 = 1 << 20;

/// An in-memory window into a file.
pub struct ReadBuffer<'a> {
    file: &'a File,
    start: u64,
    filled: usize,
    buffer: Vec<u8>,
}

impl<'a> ReadBuffer<'a> {
    /// A buffer for reading a whole file of `length` bytes.
    pub fn new(file: &'a File, length: u64) -> ReadBuffer<'a> {
        ReadBuffer::with_capacity(file, length.min(DEFAULT_CAPACITY) as usize)
    }

    /// Creates a buffer that reads `size` bytes at a time.
    pub fn with_capacity(file: &'a File, size: usize) -> ReadBuffer<'a> {
        ReadBuffer { file, start: 0, filled: 0, buffer: vec![0; size] }
    }

    /// Returns `length` bytes at `offset`, or fewer at EOF.
    pub fn at(&mut self, offset: u64, length: usize) -> io::Result<&[u8]> {
        let end = self.start + self.filled as u64;
        if offset < self.start || offset + length as u64 > end {
            if self.buffer.len() < length {
                self.buffer = vec![0; length];
            }
            self.filled = self.file.read_at(offset, &mut self.buffer)?;
            self.start = offset;
        }
        let from = (offset - self.start) as usize;
        Ok(&self.buffer[from..self.filled.min(from + length)])
    }

    /// Reads one byte at `offset` without moving the window.
    pub fn byte(&self, offset: u64) -> io::Result<Option<u8>> {
        let mut byte = [0];
        Ok((self.file.read_at(offset, &mut byte)? == 1).then_some(byte[0]))
    }
}
