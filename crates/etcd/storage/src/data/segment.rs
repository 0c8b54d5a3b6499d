//! A file of changes in revision order. Its bytes never change once they are committed.
//!
//! ```text
//!   record │ record │ … │ index        the index is added when the segment is sealed
//! ```
//!
//! Only the last segment can be unsealed. Flushes append to it, and the [manifest](super::manifest)
//! holds its index meanwhile. The manifest also has the lengths, so bytes that a crash leaves
//! beyond them are never read.

use super::error::DataError;
use super::index::IndexEntry;
use super::locations::{Location, Locations};
use super::record::{self, RecordError, Seed};
use keyspace::Revision;
use keyspace::row::{ChangeRef, WireRow};
use std::io;
use std::sync::Arc;
use storage::{Disk, DiskError, DiskOperation, File, disk_error};

/// Size at which buffered records are written.
const BUFFER_BYTES: usize = 256 << 10;
/// Maximum number of unsynced bytes. Each sync costs the disk's latency, but a large one delays the
/// WAL's.
const UNSYNCED_BYTES_MAX: usize = 16 << 20;

/// What the manifest records about a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct SegmentMeta {
    pub(super) number: u64,
    pub(super) first: Revision,
    pub(super) last_main: i64,
    pub(super) records_bytes: u64,
    pub(super) index_bytes: u64,
    pub(super) index_checksum: u32,
    pub(super) is_sealed: bool,
}

/// An open segment file. It stays readable after its name is removed.
pub(super) struct SegmentFile {
    pub(super) disk: Disk,
    pub(super) path: String,
    pub(super) file: File,
}

/// A segment as of one commit.
#[derive(Clone)]
pub(super) struct Segment {
    pub(super) meta: SegmentMeta,
    pub(super) file: Arc<SegmentFile>,
    pub(super) locations: Locations,
}

impl SegmentMeta {
    /// The size of the records and their index.
    pub(super) fn bytes(&self) -> u64 {
        self.records_bytes + self.index_bytes
    }

    /// Reads the index of a sealed segment.
    pub(super) fn read_index(&self, seed: Seed, file: &File) -> Result<Vec<u8>, RecordError> {
        if file.len().map_err(RecordError::Disk)? < self.bytes() {
            return Err(RecordError::Corrupt);
        }
        let mut index = vec![0; self.index_bytes as usize];
        file.read_at(self.records_bytes, &mut index).map_err(RecordError::Disk)?;
        if self.matches(seed, &index) { Ok(index) } else { Err(RecordError::Corrupt) }
    }

    /// Whether `index` is this segment's.
    pub(super) fn matches(&self, seed: Seed, index: &[u8]) -> bool {
        seed.checksum(index) == self.index_checksum
    }
}

impl SegmentFile {
    pub(super) fn open(disk: &Disk, path: String) -> Result<SegmentFile, DataError> {
        match disk.open(&path) {
            Ok(file) => Ok(SegmentFile { disk: disk.clone(), path, file }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Err(DataError::MissingFile { file: disk.describe(&path) })
            }
            Err(error) => Err(disk_error(disk, DiskOperation::Open, &path)(error).into()),
        }
    }

    pub(super) fn sync(&self) -> Result<(), DiskError> {
        self.file.sync().map_err(|error| self.disk_error(DiskOperation::Sync, error))
    }

    /// Describes a failed read at `offset`.
    pub(super) fn read_error(&self, offset: u64, error: RecordError) -> DataError {
        match error {
            RecordError::Disk(error) => self.disk_error(DiskOperation::Read, error).into(),
            RecordError::Corrupt => {
                DataError::Corrupt { file: self.disk.describe(&self.path), offset }
            }
        }
    }

    /// Describes a failed read of the record at `location`.
    pub(super) fn record_error(&self, location: &Location, error: RecordError) -> DataError {
        let source = Box::new(self.read_error(location.bytes.start, error));
        DataError::Unreadable { at: location.at, source }
    }

    pub(super) fn disk_error(&self, operation: DiskOperation, error: io::Error) -> DiskError {
        disk_error(&self.disk, operation, &self.path)(error)
    }
}

impl Segment {
    /// An estimate of the segment's size without its removed records.
    pub(super) fn live_bytes(&self) -> u64 {
        let share = self.locations.live_bytes() as f64 / self.meta.records_bytes as f64;
        self.locations.live_bytes() + (share * self.meta.index_bytes as f64) as u64
    }

    /// The size of the removed records.
    pub(super) fn dead_bytes(&self) -> u64 {
        self.meta.records_bytes - self.locations.live_bytes()
    }

    /// The live records from `from` on.
    pub(super) fn live_from(&self, from: Revision) -> impl Iterator<Item = Location> {
        self.locations.iter_from(from).filter(Location::is_live)
    }
}

/// The state of an unsealed segment between two writes.
#[derive(Default)]
pub(super) struct Unsealed {
    pub(super) index: Vec<u8>,
    pub(super) unsynced_bytes: usize,
}

/// Appends records to an unsealed segment.
pub(super) struct SegmentWriter {
    seed: Seed,
    segment: Segment,
    index: Vec<u8>,
    /// The length of the index that `segment.meta` covers.
    checksummed_bytes: usize,
    /// The last records, which are not in the file yet.
    buffer: Vec<u8>,
    unsynced_bytes: usize,
    mark: Vec<u8>,
}

impl SegmentWriter {
    /// Creates an empty segment. The caller must sync its directory before it commits the segment.
    pub(super) fn create(
        seed: Seed,
        disk: &Disk,
        path: String,
        number: u64,
    ) -> Result<SegmentWriter, DiskError> {
        let file = disk.create(&path).map_err(disk_error(disk, DiskOperation::Create, &path))?;
        let segment = Segment {
            meta: SegmentMeta {
                number,
                index_checksum: seed.checksum(&[]),
                ..SegmentMeta::default()
            },
            file: Arc::new(SegmentFile { disk: disk.clone(), path, file }),
            locations: Locations::default(),
        };
        Ok(SegmentWriter::resume(seed, segment, Unsealed::default()))
    }

    /// Continues an unsealed segment.
    pub(super) fn resume(seed: Seed, segment: Segment, unsealed: Unsealed) -> SegmentWriter {
        let Unsealed { index, unsynced_bytes } = unsealed;
        SegmentWriter {
            seed,
            segment,
            checksummed_bytes: index.len(),
            index,
            buffer: Vec::new(),
            unsynced_bytes,
            mark: Vec::new(),
        }
    }

    pub(super) fn path(&self) -> &str {
        &self.segment.file.path
    }

    pub(super) fn bytes(&self) -> u64 {
        self.segment.meta.bytes()
    }

    /// Appends a change that is later than all others in the segment.
    pub(super) fn append(&mut self, change: ChangeRef<'_>) -> Result<(), DiskError> {
        let start = self.buffer.len();
        record::encode(self.seed, change, &mut self.buffer);
        let row = WireRow::parse(&self.buffer[start + record::HEADER_BYTES..]);
        let entry = IndexEntry::of(row.expect("an encoded row is valid"), &mut self.mark);

        let Segment { meta, locations, .. } = &mut self.segment;
        if meta.records_bytes == 0 {
            meta.first = entry.at;
        }
        entry.encode(meta.last_main, &mut self.index);
        locations.push(entry.at, entry.record_bytes, entry.frame_bytes);
        meta.last_main = entry.at.main;
        meta.records_bytes = locations.end();
        meta.index_bytes = self.index.len() as u64;

        if self.buffer.len() >= BUFFER_BYTES {
            self.write_buffer()?;
        }
        if self.unsynced_bytes >= UNSYNCED_BYTES_MAX {
            self.sync()?;
        }
        Ok(())
    }

    /// Makes the records durable.
    pub(super) fn sync(&mut self) -> Result<(), DiskError> {
        self.write_buffer()?;
        if std::mem::take(&mut self.unsynced_bytes) > 0 {
            self.segment.file.sync()?;
        }
        Ok(())
    }

    /// Returns the readable segment, and the state with which to resume it.
    pub(super) fn suspend(mut self) -> Result<(Segment, Unsealed), DiskError> {
        self.write_buffer()?;
        let meta = &mut self.segment.meta;
        let added = &self.index[self.checksummed_bytes..];
        meta.index_checksum = crc32c::crc32c_append(meta.index_checksum, added);
        Ok((self.segment, Unsealed { index: self.index, unsynced_bytes: self.unsynced_bytes }))
    }

    /// Adds the index, and returns the durable segment.
    pub(super) fn seal(mut self) -> Result<Segment, DiskError> {
        self.write_buffer()?;
        self.write(self.segment.meta.records_bytes, &self.index)?;
        self.unsynced_bytes += self.index.len();
        self.sync()?;
        self.segment.meta.is_sealed = true;
        Ok(self.suspend()?.0)
    }

    fn write_buffer(&mut self) -> Result<(), DiskError> {
        if !self.buffer.is_empty() {
            self.write(self.segment.meta.records_bytes - self.buffer.len() as u64, &self.buffer)?;
            self.unsynced_bytes += self.buffer.len();
            self.buffer.clear();
        }
        Ok(())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let file = &self.segment.file;
        file.file
            .write_at(offset, bytes)
            .map_err(|error| file.disk_error(DiskOperation::Write, error))
    }
}
