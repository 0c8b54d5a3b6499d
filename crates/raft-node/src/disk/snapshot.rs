//! A snapshot file, as a sequence of [frames](crate::frame). No byte is used before its checksum is
//! verified.
//!
//! ```text
//!   JSON: [cluster id, header] │ the user's data │ … │ an empty frame
//! ```

use crate::NodeError;
use crate::frame::{self, HEADER_BYTES, invalid};
use consensus::{Position, Snapshot};
use replica::Roster;
use serde::{Deserialize, Serialize};
use std::io::{self, BufRead, Cursor, Read};
use std::sync::Arc;
use storage::{Disk, DiskError, DiskOperation, File, disk_error};

pub(crate) const CHUNK_BYTES_MAX: usize = 1 << 20;
/// Maximum size of the unsynced data. One large sync would stall those of the WAL.
const UNSYNCED_BYTES_MAX: u64 = 8 << 20;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotHeader {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) roster: Roster,
}

/// A complete snapshot. It stays readable after a newer one has replaced it.
#[derive(Clone)]
pub(crate) struct SnapshotFile {
    pub(crate) header: Arc<SnapshotHeader>,
    data: FrameCursor,
}

pub(crate) struct SnapshotReader {
    frames: FrameCursor,
    chunk: Cursor<Vec<u8>>,
}

pub(crate) struct SnapshotWriter {
    file: SnapshotFile,
    frames: FrameCursor,
    synced: u64,
}

#[derive(Clone)]
struct FrameCursor {
    file: Arc<File>,
    path: String,
    offset: u64,
}

impl SnapshotHeader {
    pub(crate) fn position(&self) -> Position {
        Position::new(self.term, self.index)
    }

    pub(crate) fn metadata(&self) -> Snapshot {
        Snapshot { position: self.position(), configuration: self.roster.configuration() }
    }
}

impl SnapshotFile {
    pub(super) fn open(disk: &Disk, name: &str, cluster: u64) -> Result<SnapshotFile, NodeError> {
        let file = disk
            .open(name)
            .map_err(disk_error(disk, DiskOperation::Open, name))
            .map_err(NodeError::disk)?;
        let mut data = FrameCursor { file: Arc::new(file), path: disk.describe(name), offset: 0 };
        match serde_json::from_slice::<(u64, SnapshotHeader)>(&data.read()?) {
            Ok((owner, header)) if owner == cluster => {
                Ok(SnapshotFile { header: Arc::new(header), data })
            }
            _ => {
                Err(NodeError::Corrupt(format!("{} is not a snapshot of this cluster", data.path)))
            }
        }
    }

    pub(crate) fn reader(&self) -> SnapshotReader {
        SnapshotReader { frames: self.data.clone(), chunk: Cursor::default() }
    }

    pub(super) fn renamed(&self, path: String) -> SnapshotFile {
        SnapshotFile {
            header: self.header.clone(),
            data: FrameCursor { path, ..self.data.clone() },
        }
    }
}

impl SnapshotReader {
    /// Returns an empty chunk at the end.
    pub(crate) fn next_chunk(&mut self) -> Result<Vec<u8>, NodeError> {
        self.frames.read()
    }
}

impl BufRead for SnapshotReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.chunk.fill_buf()?.is_empty() {
            self.chunk = Cursor::new(self.next_chunk().map_err(io::Error::other)?);
        }
        self.chunk.fill_buf()
    }

    fn consume(&mut self, count: usize) {
        self.chunk.consume(count);
    }
}

impl Read for SnapshotReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.fill_buf()?;
        self.chunk.read(buffer)
    }
}

impl SnapshotWriter {
    pub(crate) fn create(
        disk: &Disk,
        name: &str,
        cluster: u64,
        header: SnapshotHeader,
    ) -> Result<SnapshotWriter, NodeError> {
        let file = disk
            .create(name)
            .map_err(disk_error(disk, DiskOperation::Create, name))
            .map_err(NodeError::disk)?;
        let mut frames = FrameCursor { file: Arc::new(file), path: disk.describe(name), offset: 0 };
        frames.write(&serde_json::to_vec(&(cluster, &header)).expect("a header is valid JSON"))?;
        Ok(SnapshotWriter {
            file: SnapshotFile { header: Arc::new(header), data: frames.clone() },
            frames,
            synced: 0,
        })
    }

    pub(crate) fn append(&mut self, data: &[u8]) -> Result<(), NodeError> {
        for chunk in data.chunks(CHUNK_BYTES_MAX) {
            self.frames.write(chunk)?;
            if self.frames.offset - self.synced >= UNSYNCED_BYTES_MAX {
                self.sync()?;
            }
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<SnapshotFile, NodeError> {
        self.frames.write(&[])?;
        self.sync()?;
        Ok(self.file)
    }

    fn sync(&mut self) -> Result<(), NodeError> {
        self.synced = self.frames.offset;
        self.frames.file.sync().map_err(|error| self.frames.error(DiskOperation::Sync, error))
    }
}

impl FrameCursor {
    /// Does not advance past an error or the empty frame.
    fn read(&mut self) -> Result<Vec<u8>, NodeError> {
        let payload = self.peek().map_err(|error| self.error(DiskOperation::Read, error))?;
        if !payload.is_empty() {
            self.offset += (HEADER_BYTES + payload.len()) as u64;
        }
        Ok(payload)
    }

    fn peek(&self) -> io::Result<Vec<u8>> {
        let read = |offset, bytes| {
            let mut buffer = vec![0; bytes];
            if self.file.read_at(offset, &mut buffer)? == bytes {
                Ok(buffer)
            } else {
                Err(invalid("the file is truncated"))
            }
        };
        let header = read(self.offset, HEADER_BYTES)?;
        let payload = read(
            self.offset + HEADER_BYTES as u64,
            frame::payload_bytes(&header, CHUNK_BYTES_MAX)?,
        )?;
        frame::verify(&header, self.offset, &payload)?;
        Ok(payload)
    }

    fn write(&mut self, payload: &[u8]) -> Result<(), NodeError> {
        let mut buffer = Vec::with_capacity(HEADER_BYTES + payload.len());
        frame::put(&mut buffer, self.offset, |buffer| buffer.extend_from_slice(payload));
        self.file
            .write_at(self.offset, &buffer)
            .map_err(|error| self.error(DiskOperation::Write, error))?;
        self.offset += buffer.len() as u64;
        Ok(())
    }

    fn error(&self, operation: DiskOperation, source: io::Error) -> NodeError {
        NodeError::disk(DiskError { operation, path: self.path.clone(), source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn noise_is_reported_as_corruption_or_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Disk::preview(dir.path());
        let header = SnapshotHeader {
            term: 2,
            index: 9,
            roster: Roster::new([(1, "a:1".to_owned())].into()),
        };
        let mut writer = SnapshotWriter::create(&disk, "snapshot", 7, header).unwrap();
        writer.append(b"first").and_then(|()| writer.append(b"second")).unwrap();
        let file = writer.finish().unwrap().data.file;
        let mut original = vec![0; file.len().unwrap() as usize];
        file.read_at(0, &mut original).unwrap();

        for noisy in crate::tests::noise(&original) {
            let disk = Disk::preview(dir.path());
            disk.create("snapshot").unwrap().write_at(0, &noisy).unwrap();
            let read = SnapshotFile::open(&disk, "snapshot", 7).and_then(|file| {
                let mut reader = file.reader();
                Ok([reader.next_chunk()?, reader.next_chunk()?, reader.next_chunk()?].concat())
            });
            match read {
                Ok(data) => assert!(noisy.starts_with(&original) && data == b"firstsecond"),
                Err(error) => {
                    assert!(noisy != original && matches!(error, NodeError::Corrupt(_)), "{error}")
                }
            }
        }
    }
}
