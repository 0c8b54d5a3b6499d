//! Reads jute's primitive types from chunks that may be split anywhere.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use bytes::{Buf, Bytes};
use consensus::RestoreError;

/// Maximum bytes preallocated based on an untrusted length.
const PREALLOC_BYTES_MAX: usize = 64 << 10;

pub(super) struct SnapshotFieldReader<'a> {
    chunks: &'a mut dyn Iterator<Item = Bytes>,
    chunk: Bytes,
    offset: u64,
}

impl<'a> SnapshotFieldReader<'a> {
    pub(super) fn new(chunks: &'a mut dyn Iterator<Item = Bytes>) -> SnapshotFieldReader<'a> {
        SnapshotFieldReader { chunks, chunk: Bytes::new(), offset: 0 }
    }

    /// Bytes read so far.
    pub(super) fn offset(&self) -> u64 {
        self.offset
    }

    pub(super) fn is_at_end(&mut self) -> bool {
        while self.chunk.is_empty() {
            match self.chunks.next() {
                Some(chunk) => self.chunk = chunk,
                None => return true,
            }
        }
        false
    }

    pub(super) fn error(&self, expected: &str) -> RestoreError {
        SnapshotFieldReader::error_at(self.offset, expected)
    }

    pub(super) fn error_at(offset: u64, expected: &str) -> RestoreError {
        RestoreError { offset, expected: expected.into() }
    }

    pub(super) fn i32(&mut self, expected: &str) -> Result<i32, RestoreError> {
        self.array(expected).map(i32::from_be_bytes)
    }

    pub(super) fn i64(&mut self, expected: &str) -> Result<i64, RestoreError> {
        self.array(expected).map(i64::from_be_bytes)
    }

    /// Reads an item count. As in Java, −1 is a null list.
    pub(super) fn count(&mut self, expected: &str) -> Result<u32, RestoreError> {
        let start = self.offset;
        match self.i32(expected)? {
            -1 => Ok(0),
            count => {
                u32::try_from(count).map_err(|_| SnapshotFieldReader::error_at(start, expected))
            }
        }
    }

    /// Reads a nullable buffer.
    pub(super) fn buffer(&mut self, expected: &str) -> Result<Option<Vec<u8>>, RestoreError> {
        let start = self.offset;
        let len = match self.i32(expected)? {
            -1 => return Ok(None),
            len => usize::try_from(len).map_err(|_| {
                SnapshotFieldReader::error_at(
                    start,
                    &format!("{expected}, found invalid length {len}"),
                )
            })?,
        };
        let mut bytes = Vec::with_capacity(len.min(PREALLOC_BYTES_MAX));
        while bytes.len() < len {
            if self.is_at_end() {
                return Err(self.error(&format!("{} more bytes of {expected}", len - bytes.len())));
            }
            let part = self.chunk.split_to(self.chunk.len().min(len - bytes.len()));
            self.offset += part.len() as u64;
            bytes.extend_from_slice(&part);
        }
        Ok(Some(bytes))
    }

    /// Reads a non-null string.
    pub(super) fn string(&mut self, expected: &str) -> Result<String, RestoreError> {
        let start = self.offset;
        let bytes =
            self.buffer(expected)?.ok_or_else(|| SnapshotFieldReader::error_at(start, expected))?;
        Ok(crate::text(&bytes))
    }

    fn array<const N: usize>(&mut self, expected: &str) -> Result<[u8; N], RestoreError> {
        let mut array = [0; N];
        let mut filled = 0;
        while filled < N {
            if self.is_at_end() {
                return Err(self.error(expected));
            }
            let len = self.chunk.len().min(N - filled);
            self.chunk.copy_to_slice(&mut array[filled..filled + len]);
            filled += len;
            self.offset += len as u64;
        }
        Ok(array)
    }
}
