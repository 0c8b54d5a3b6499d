//! Reads a snapshot.

use super::SnapshotError;
use super::catalog::CatalogEntry;
use super::scanner::BodyScanner;
use super::seal::{DIGEST_BYTES, HEADER, RunningChecksum, TRAILER_BYTES_MAX};
use super::source::{DecompressingReader, is_corruption};
use bytes::Bytes;
use std::io;
use storage::{DiskOperation, File, disk_error};

const CHUNK_BYTES: usize = 256 << 10;

/// The purpose for which a snapshot is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReadPurpose {
    /// Restoring a state machine: yields the zxid, the body and the digest, if any.
    Machine,
    /// Sending to a learner: yields only the body.
    Learner,
}

/// Reads a snapshot in chunks. The checksums come last, so the data is verified only once `None` is
/// returned.
pub struct SnapshotReader {
    entry: CatalogEntry,
    purpose: ReadPurpose,
    source: DecompressingReader,
    /// Number of uncompressed bytes read.
    offset: u64,
    checksum: RunningChecksum,
    scanner: BodyScanner,
    state: State,
}

enum State {
    Header,
    Body,
    Digest([u8; DIGEST_BYTES]),
    Done,
}

impl SnapshotReader {
    pub(super) fn open(
        entry: CatalogEntry,
        purpose: ReadPurpose,
    ) -> Result<SnapshotReader, SnapshotError> {
        let CatalogEntry { disk, path, position, .. } = &entry;
        let file = match disk.open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(SnapshotError::NotFound { position: *position });
            }
            opened => opened.map_err(disk_error(disk, DiskOperation::Open, path))?,
        };
        Ok(SnapshotReader::new(file, entry, purpose))
    }

    pub(super) fn new(file: File, entry: CatalogEntry, purpose: ReadPurpose) -> SnapshotReader {
        let source = DecompressingReader::new(file, entry.compression);
        SnapshotReader {
            entry,
            purpose,
            source,
            offset: 0,
            checksum: RunningChecksum::new(),
            scanner: BodyScanner::new(),
            state: State::Header,
        }
    }

    /// Returns the next chunk, or `None` after all checksums have been verified.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        if let State::Header = self.state {
            let header = self.fill(HEADER.len())?;
            if header != HEADER {
                // Like Java, check only the magic. The checksum covers the rest of the header.
                if header.len() < HEADER.len() || header[..4] != HEADER[..4] {
                    return Err(self.corruption_error(0, "a snapshot header"));
                }
            }
            self.checksum.update(&header);
            self.offset = HEADER.len() as u64;
            self.state = State::Body;
            if self.purpose == ReadPurpose::Machine {
                return Ok(Some(Bytes::copy_from_slice(&self.entry.position.zxid().to_be_bytes())));
            }
        }
        match self.state {
            State::Header | State::Body => self.body().map(Some),
            State::Digest(digest) => {
                self.state = State::Done;
                Ok(Some(Bytes::copy_from_slice(&digest)))
            }
            State::Done => Ok(None),
        }
    }

    /// Returns the next chunk of the body, and verifies the trailer after the last one.
    fn body(&mut self) -> Result<Bytes, SnapshotError> {
        let mut chunk = self.fill(CHUNK_BYTES)?;
        if chunk.is_empty() {
            return Err(self.corruption_error(self.offset, "more data"));
        }
        let consumed = self.scanner.feed(&chunk).map_err(|error| {
            self.corruption_error(HEADER.len() as u64 + error.offset, error.expected)
        })?;
        self.checksum.update(&chunk[..consumed]);
        self.offset += consumed as u64;
        if self.scanner.is_complete() {
            let mut trailer = chunk.split_off(consumed);
            trailer.extend(self.fill(TRAILER_BYTES_MAX)?);
            let checksum = std::mem::replace(&mut self.checksum, RunningChecksum::new());
            let digest = checksum.check(&trailer).map_err(|(offset, expected)| {
                self.corruption_error(self.offset + offset, expected)
            })?;
            self.state = match digest {
                Some(digest) if self.purpose == ReadPurpose::Machine => State::Digest(digest),
                _ => State::Done,
            };
        }
        Ok(Bytes::from(chunk))
    }

    /// Reads `length` bytes, or fewer at EOF.
    fn fill(&mut self, length: usize) -> Result<Vec<u8>, SnapshotError> {
        let mut buffer = vec![0; length];
        match self.source.fill(&mut buffer) {
            Ok(count) => {
                buffer.truncate(count);
                Ok(buffer)
            }
            Err(error) if is_corruption(&error) => {
                Err(self.corruption_error(self.offset, "valid compressed data"))
            }
            Err(error) => {
                Err(disk_error(&self.entry.disk, DiskOperation::Read, &self.entry.path)(error)
                    .into())
            }
        }
    }

    fn corruption_error(&self, offset: u64, expected: &'static str) -> SnapshotError {
        SnapshotError::Corrupt {
            file: self.entry.disk.describe(&self.entry.path),
            offset,
            expected,
        }
    }
}
