//! Appends to the current log file.
//!
//! The file is extended sparsely, following Java's padding rule (FilePadding). While syncs are
//! small, zeros are also physically written ahead of the records ([`ZeroFill`]). The header is
//! durable before the first record is written.

use super::mark::{self, MARK_BYTES, SECTOR};
use super::record::{FILE_HEADER_BYTES, OVERHEAD, RECORD_HEADER_BYTES, encode, file_header};
use crate::directory::{log_path, recreate_file, sync_version_dir};
use crate::options::Options;
use consensus::{Entry, Position};
use std::sync::Arc;
use storage::{Disk, DiskError, DiskOperation, File, ZeroFill, disk_error};

/// The file is extended when the records come within this many bytes of its end (FilePadding).
const PADDING_THRESHOLD: u64 = 4096;

/// Maximum write buffer capacity retained between batches.
const BUFFER_RETAINED_BYTES_MAX: usize = 4 << 20;

/// The writer of the current log file.
pub(super) struct Appender {
    disk: Disk,
    options: Options,
    number: u64,
    file: Arc<File>,
    /// End offset of the last written record.
    written: u64,
    /// Encoded records to be written at `written`.
    buffer: Vec<u8>,
    pending: Vec<WrittenRecord>,
    /// Offset up to which the file is durable.
    synced: u64,
    /// The file's length. Zeros are physically written only up to `zeroed`.
    length: u64,
    zeroed: u64,
    zero_fill: ZeroFill,
    /// End offset of the last sync mark, or 0.
    mark_end: u64,
}

/// The position and byte range of a record.
#[derive(Clone, Copy, Debug)]
pub(super) struct WrittenRecord {
    pub(super) position: Position,
    pub(super) offset: u64,
    pub(super) end: u64,
}

impl Appender {
    /// Creates the file whose first record will be `first`, and syncs its header.
    pub(super) fn create(
        disk: &Disk,
        options: Options,
        first: Position,
    ) -> Result<Appender, DiskError> {
        let number = first.zxid();
        let path = log_path(number);
        // A file with this name may remain from a truncation before its first record.
        let file = recreate_file(disk, &path)?;
        file.write_at(0, &file_header()).map_err(disk_error(disk, DiskOperation::Write, &path))?;
        let mut appender = Appender {
            disk: disk.clone(),
            options,
            number,
            file: Arc::new(file),
            written: FILE_HEADER_BYTES,
            buffer: Vec::new(),
            pending: Vec::new(),
            synced: FILE_HEADER_BYTES,
            length: FILE_HEADER_BYTES,
            zeroed: FILE_HEADER_BYTES,
            zero_fill: ZeroFill::new(options.zero_fill_bytes),
            mark_end: 0,
        };
        appender.preallocate(FILE_HEADER_BYTES)?;
        appender.file.sync().map_err(disk_error(disk, DiskOperation::Sync, &path))?;
        sync_version_dir(disk)?;
        Ok(appender)
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    /// The end offset of the durable records.
    pub(super) fn synced(&self) -> u64 {
        self.synced
    }

    /// Whether all records are durable, including the buffered ones.
    pub(super) fn is_synced(&self) -> bool {
        self.synced == self.end()
    }

    pub(super) fn file(&self) -> Arc<File> {
        Arc::clone(&self.file)
    }

    /// Whether adding `entry` would exceed the limit on unsynced bytes.
    pub(super) fn is_full_for(&self, entry: &Entry, batch_bytes: usize) -> bool {
        let unsynced = self.end() - self.synced;
        unsynced > 0 && unsynced + (OVERHEAD + entry.data.len()) as u64 > batch_bytes as u64
    }

    /// Buffers a record.
    pub(super) fn add(&mut self, entry: &Entry) {
        let offset = self.end();
        encode(&mut self.buffer, &entry.data);
        self.pending.push(WrittenRecord { position: entry.position, offset, end: self.end() });
    }

    /// Writes all buffered records in one call and returns their locations.
    pub(super) fn flush(&mut self) -> Result<Vec<WrittenRecord>, DiskError> {
        if self.pending.is_empty() {
            return Ok(Vec::new());
        }
        let end = self.end();
        self.preallocate(end)?;
        self.zero_fill.record_write(end - self.written);

        // The length field after the last record must read as zero. Zeroing the sync mark's sector
        // now saves a write.
        let reserved_end = mark::offset_after(end) + SECTOR;
        let mut zero_end = end;
        if reserved_end > self.zeroed {
            zero_end = self.zero_fill.end(reserved_end).min(self.length.max(reserved_end));
        } else if self.mark_end > end
            && self.mark_end - (MARK_BYTES as u64) < end + RECORD_HEADER_BYTES as u64
        {
            zero_end = self.mark_end;
        }

        assert!(zero_end >= end, "the padding must not shorten the records");

        self.buffer.resize((zero_end - self.written) as usize, 0);
        self.file
            .write_at(self.written, &self.buffer)
            .map_err(self.file_error(DiskOperation::Write))?;
        self.zeroed = self.zeroed.max(zero_end);
        self.length = self.length.max(zero_end);
        self.written = end;
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_RETAINED_BYTES_MAX);
        Ok(std::mem::take(&mut self.pending))
    }

    /// Syncs the written records, then writes a sync mark after them.
    pub(super) fn sync(&mut self) -> Result<(), DiskError> {
        // A record that is still in the buffer would be acknowledged.
        assert!(self.pending.is_empty(), "records must be flushed before a sync");
        if self.synced == self.written {
            return Ok(());
        }
        self.sync_file()?;
        self.synced = self.written;
        self.zero_fill.record_sync();

        let mark_offset = mark::offset_after(self.written);
        let mark = mark::encode(self.number, self.written);
        self.mark_end = mark_offset + MARK_BYTES as u64;
        self.file.write_at(mark_offset, &mark).map_err(self.file_error(DiskOperation::Write))
    }

    /// Syncs the final sync mark. The records must already be durable.
    pub(super) fn close(self) -> Result<(), DiskError> {
        assert!(self.is_synced(), "records must be synced before their file is closed");
        self.sync_file()
    }

    fn sync_file(&self) -> Result<(), DiskError> {
        self.file.sync().map_err(self.file_error(DiskOperation::Sync))
    }

    /// Like [`disk_error`], but formats the path lazily because this is on the write path.
    fn file_error(&self, operation: DiskOperation) -> impl FnOnce(std::io::Error) -> DiskError {
        move |error| disk_error(&self.disk, operation, &log_path(self.number))(error)
    }

    fn end(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Extends the file if `end` is within the padding threshold of its length.
    fn preallocate(&mut self, end: u64) -> Result<(), DiskError> {
        let length = padded_length(end, self.length, self.options.preallocate_bytes);
        if length > self.length {
            self.file.write_at(length - 1, &[0]).map_err(self.file_error(DiskOperation::Write))?;
            self.length = length;
        }
        Ok(())
    }
}

/// The padded length of a file whose records end at `end`
/// (FilePadding.calculateFileSizeWithPadding).
fn padded_length(end: u64, length: u64, step: u64) -> u64 {
    if step == 0 || end + PADDING_THRESHOLD < length {
        length
    } else if end > length {
        (end + step) / step * step
    } else {
        length + step
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_matches_java() {
        const STEP: u64 = 64 << 20;
        assert_eq!(padded_length(FILE_HEADER_BYTES, FILE_HEADER_BYTES, STEP), 67_108_880);
        assert_eq!(padded_length(67_108_880 - 4097, 67_108_880, STEP), 67_108_880);
        assert_eq!(padded_length(67_108_880 - 4096, 67_108_880, STEP), 2 * STEP + 16);
        assert_eq!(padded_length(67_108_881, 67_108_880, STEP), 2 * STEP);
        assert_eq!(padded_length(100, 50, 0), 50);
    }
}
