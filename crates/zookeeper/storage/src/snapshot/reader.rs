//! Reads a snapshot.

use super::SnapshotError;
use super::catalog::CatalogEntry;
use super::outline::BodyScanner;
use super::seal::{DIGEST, HEAD, RunningChecksum, TAIL_MAX};
use super::source::{DecompressingReader, nonsense};
use bytes::Bytes;
use std::io;
use storage::{DiskOperation, fault};

const CHUNK: usize = 256 << 10;

/// The purpose for which a snapshot is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReadPurpose {
    /// Restoring a state machine: yields the zxid, the body and the digest, if any.
    Machine,
    /// Sending to a learner: yields only the body.
    Learner,
}

/// Reads a snapshot in chunks. The checksums come last, so the data is verified only once `None` is returned.
pub struct SnapshotReader {
    named: CatalogEntry,
    reader: ReadPurpose,
    source: DecompressingReader,
    /// Number of uncompressed bytes read.
    offset: u64,
    sum: RunningChecksum,
    outline: BodyScanner,
    state: State,
}

enum State {
    Head,
    Body,
    Digest([u8; DIGEST]),
    Done,
}

impl SnapshotReader {
    pub(super) fn open(named: CatalogEntry, reader: ReadPurpose) -> Result<SnapshotReader, SnapshotError> {
        let CatalogEntry { disk, path, packing, position } = &named;
        let file = match disk.open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(SnapshotError::NoSuch { position: *position }),
            opened => opened.map_err(fault(disk, DiskOperation::Open, path))?,
        };
        let source = DecompressingReader::new(file, *packing);
        Ok(SnapshotReader {
            named,
            reader,
            source,
            offset: 0,
            sum: RunningChecksum::new(),
            outline: BodyScanner::new(),
            state: State::Head,
        })
    }

    /// Returns the next chunk, or `None` after all checksums have been verified.
    pub fn next_chunk(&mut self) -> Result<Option<Bytes>, SnapshotError> {
        if let State::Head = self.state {
            let head = self.fill(HEAD.len())?;
            if head != HEAD {
                // Like Java, check only the magic. The checksum covers the rest of the header.
                if head.len() < HEAD.len() || head[..4] != HEAD[..4] {
                    return Err(self.damaged(0, "a snapshot header"));
                }
            }
            self.sum.add(&head);
            self.offset = HEAD.len() as u64;
            self.state = State::Body;
            if self.reader == ReadPurpose::Machine {
                return Ok(Some(Bytes::copy_from_slice(&self.named.position.zxid().to_be_bytes())));
            }
        }
        match self.state {
            State::Head | State::Body => self.body().map(Some),
            State::Digest(digest) => {
                self.state = State::Done;
                Ok(Some(Bytes::copy_from_slice(&digest)))
            }
            State::Done => Ok(None),
        }
    }

    /// Returns the next chunk of the body, and verifies the trailer after the last one.
    fn body(&mut self) -> Result<Bytes, SnapshotError> {
        let mut piece = self.fill(CHUNK)?;
        if piece.is_empty() {
            return Err(self.damaged(self.offset, "more data"));
        }
        let taken = self.outline.take(&piece).map_err(|wrong| self.damaged(HEAD.len() as u64 + wrong.offset, wrong.expected))?;
        self.sum.add(&piece[..taken]);
        self.offset += taken as u64;
        if self.outline.whole() {
            let mut tail = piece.split_off(taken);
            tail.extend(self.fill(TAIL_MAX)?);
            let sum = std::mem::replace(&mut self.sum, RunningChecksum::new());
            let digest = sum.check(&tail).map_err(|(offset, expected)| self.damaged(self.offset + offset, expected))?;
            self.state = match digest {
                Some(digest) if self.reader == ReadPurpose::Machine => State::Digest(digest),
                _ => State::Done,
            };
        }
        Ok(Bytes::from(piece))
    }

    /// Reads `length` bytes, or fewer at EOF.
    fn fill(&mut self, most: usize) -> Result<Vec<u8>, SnapshotError> {
        let mut buffer = vec![0; most];
        match self.source.fill(&mut buffer) {
            Ok(count) => {
                buffer.truncate(count);
                Ok(buffer)
            }
            Err(error) if nonsense(&error) => Err(self.damaged(self.offset, "valid compressed data")),
            Err(error) => Err(fault(&self.named.disk, DiskOperation::Read, &self.named.path)(error).into()),
        }
    }

    fn damaged(&self, offset: u64, expected: &'static str) -> SnapshotError {
        SnapshotError::Damaged { file: self.named.disk.describe(&self.named.path), offset, expected }
    }
}
