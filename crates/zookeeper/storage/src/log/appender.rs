//! Appends to the current log file.
//!
//! The file is extended sparsely, following Java's padding rule (FilePadding). Zeros are also physically written a short distance
//! ahead of the records, so most syncs write no metadata. The header is durable before the first record is written.

use super::mark::{self, MARK, SECTOR};
use super::record::{HEAD, OVERHEAD, RECORD_HEAD, encode, head};
use crate::directory::{create_anew, log_path, sync_folder};
use crate::options::Options;
use consensus::{Entry, Position};
use std::sync::Arc;
use storage::{Disk, DiskOperation, Fault, File, fault};

/// The file is extended when the records come within this many bytes of its end (FilePadding).
const CLOSE: u64 = 4096;

/// Maximum write buffer capacity retained between batches.
const BUFFER_KEPT: usize = 4 << 20;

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
    /// End offset of the last sync mark, or 0.
    marked: u64,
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
    pub(super) fn begin(disk: &Disk, options: Options, first: Position) -> Result<Appender, Fault> {
        let number = first.zxid();
        let path = log_path(number);
        // A file with this name may remain from a truncation before its first record.
        let file = create_anew(disk, &path)?;
        file.write_at(0, &head()).map_err(fault(disk, DiskOperation::Write, &path))?;
        let mut appender = Appender {
            disk: disk.clone(),
            options,
            number,
            file: Arc::new(file),
            written: HEAD,
            buffer: Vec::new(),
            pending: Vec::new(),
            synced: HEAD,
            length: HEAD,
            zeroed: HEAD,
            marked: 0,
        };
        appender.lengthen(HEAD)?;
        appender.file.sync().map_err(fault(disk, DiskOperation::Sync, &path))?;
        sync_folder(disk)?;
        Ok(appender)
    }

    pub(super) fn number(&self) -> u64 {
        self.number
    }

    pub(super) fn file(&self) -> Arc<File> {
        Arc::clone(&self.file)
    }

    /// Whether adding `entry` would exceed the limit on unsynced bytes.
    pub(super) fn is_full_for(&self, entry: &Entry) -> bool {
        let unsynced = self.end() - self.synced;
        unsynced > 0 && unsynced + (OVERHEAD + entry.data.len()) as u64 > self.options.batch_bytes as u64
    }

    /// Buffers a record.
    pub(super) fn add(&mut self, entry: &Entry) {
        let offset = self.end();
        encode(&mut self.buffer, &entry.data);
        self.pending.push(WrittenRecord { position: entry.position, offset, end: self.end() });
    }

    /// Writes all buffered records in one call and returns their locations.
    pub(super) fn flush(&mut self) -> Result<Vec<WrittenRecord>, Fault> {
        if self.pending.is_empty() {
            return Ok(Vec::new());
        }
        let end = self.end();
        self.lengthen(end)?;
        // The length field after the last record must read as zero. Zeroing the sync mark's sector now saves a write.
        let room = mark::place(end) + SECTOR;
        let mut zeros = end;
        if room > self.zeroed {
            zeros = room.next_multiple_of(self.options.step_bytes.max(SECTOR)).min(self.length.max(room));
        } else if self.marked > end && self.marked - (MARK as u64) < end + RECORD_HEAD as u64 {
            zeros = self.marked;
        }
        self.buffer.resize((zeros - self.written) as usize, 0);
        self.file.write_at(self.written, &self.buffer).map_err(self.fault(DiskOperation::Write))?;
        self.zeroed = self.zeroed.max(zeros);
        self.length = self.length.max(zeros);
        self.written = end;
        self.buffer.clear();
        self.buffer.shrink_to(BUFFER_KEPT);
        Ok(std::mem::take(&mut self.pending))
    }

    /// Syncs the written records, then writes a sync mark after them.
    pub(super) fn sync(&mut self) -> Result<(), Fault> {
        debug_assert!(self.pending.is_empty(), "flush before sync");
        if self.synced == self.written {
            return Ok(());
        }
        self.sync_file()?;
        self.synced = self.written;
        let place = mark::place(self.written);
        let mark = mark::encode(self.number, self.written);
        self.marked = place + MARK as u64;
        self.file.write_at(place, &mark).map_err(self.fault(DiskOperation::Write))
    }

    /// Syncs the final sync mark. The records must already be durable.
    pub(super) fn end_file(self) -> Result<(), Fault> {
        self.sync_file()
    }

    fn sync_file(&self) -> Result<(), Fault> {
        self.file.sync().map_err(self.fault(DiskOperation::Sync))
    }

    /// Like [`disk_error`], but formats the path lazily because this is on the write path.
    fn fault(&self, action: DiskOperation) -> impl FnOnce(std::io::Error) -> Fault {
        move |error| fault(&self.disk, action, &log_path(self.number))(error)
    }

    fn end(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Extends the file if `end` is within the padding threshold of its length.
    fn lengthen(&mut self, end: u64) -> Result<(), Fault> {
        let length = padded(end, self.length, self.options.preallocate_bytes);
        if length > self.length {
            self.file.write_at(length - 1, &[0]).map_err(self.fault(DiskOperation::Write))?;
            self.length = length;
        }
        Ok(())
    }
}

/// The padded length of a file whose records end at `end` (FilePadding.calculateFileSizeWithPadding).
fn padded(end: u64, length: u64, step: u64) -> u64 {
    if step == 0 || end + CLOSE < length {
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
    fn a_file_is_as_long_as_javas() {
        const STEP: u64 = 64 << 20;
        assert_eq!(padded(HEAD, HEAD, STEP), 67_108_880);
        assert_eq!(padded(67_108_880 - 4097, 67_108_880, STEP), 67_108_880);
        assert_eq!(padded(67_108_880 - 4096, 67_108_880, STEP), 2 * STEP + 16);
        assert_eq!(padded(67_108_881, 67_108_880, STEP), 2 * STEP);
        assert_eq!(padded(100, 50, 0), 50);
    }
}
