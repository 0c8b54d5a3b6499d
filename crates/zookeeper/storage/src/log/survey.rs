//! Reads all valid transactions without modifying the log, including those after corrupt bytes.

use super::mark::MARK_BYTES;
use super::record::{self, FILE_HEADER_BYTES, RECORD_HEADER_BYTES, WrittenBy};
use super::recovery::file_zxids;
use super::tail_scan::scan_tail;
use crate::directory::{VERSION_DIR, log_path, log_zxid};
use crate::options::Options;
use bytes::Bytes;
use consensus::Position;
use std::collections::BTreeMap;
use std::io;
use storage::repair::set_aside_files;
use storage::{Disk, DiskError, DiskOperation, ReadBuffer, disk_error, list_dir};

/// Maximum number of bytes that are kept of a corrupt range.
const CORRUPT_BYTES_MAX: u64 = 1 << 20;

/// The readable contents of a log.
#[derive(Default)]
pub struct LogSurvey {
    /// The transactions after the snapshot.
    pub transactions: BTreeMap<Position, Bytes>,
    pub corrupt: Vec<CorruptRange>,
    /// Whether the last file ends with invalid bytes that are not known to have been durable.
    pub has_invalid_end: bool,
}

/// Bytes of a log file that were durable, but are not valid records.
pub struct CorruptRange {
    pub file: String,
    pub offset: u64,
    pub bytes: Bytes,
    /// The valid transactions around the range.
    pub after: Position,
    pub before: Option<Position>,
}

impl LogSurvey {
    /// The log is known to have been durable up to `synced`. `batch_bytes` is the summary's limit
    /// on unsynced data.
    pub(crate) fn read(
        disk: &Disk,
        snapshot: Position,
        synced: Position,
        batch_bytes: u64,
    ) -> Result<LogSurvey, DiskError> {
        let numbers =
            if list_dir(disk, VERSION_DIR)?.is_some() { file_zxids(disk)? } else { Vec::new() };
        let mut reader = Reader {
            survey: LogSurvey::default(),
            snapshot,
            synced,
            batch_bytes,
            last: Position::ZERO,
        };
        for (index, &number) in numbers.iter().enumerate() {
            let read = reader.read_file(
                disk,
                &log_path(number),
                number,
                numbers.get(index + 1).copied().map(Position::from_zxid),
            );
            read.map_err(disk_error(disk, DiskOperation::Read, &log_path(number)))?;
        }
        Ok(reader.survey)
    }

    /// Reads one file, whose name has the zxid `number`.
    pub(crate) fn read_one(
        disk: &Disk,
        path: &str,
        number: u64,
        snapshot: Position,
        next_file: Option<Position>,
    ) -> Result<LogSurvey, DiskError> {
        let mut reader = Reader {
            survey: LogSurvey::default(),
            snapshot,
            synced: Position::ZERO,
            batch_bytes: 0,
            last: Position::ZERO,
        };
        let read = reader.read_file(disk, path, number, next_file);
        read.map_err(disk_error(disk, DiskOperation::Read, path))?;
        Ok(reader.survey)
    }

    /// Reads the files that repairs have set aside. A leader may have replaced some of their
    /// transactions.
    pub(crate) fn read_set_aside(
        disk: &Disk,
        snapshot: Position,
    ) -> Result<BTreeMap<Position, Bytes>, DiskError> {
        // The files are known to be corrupt, so no invalid record counts as a torn write.
        let mut reader = Reader {
            survey: LogSurvey::default(),
            snapshot,
            synced: Position::from_zxid(u64::MAX),
            batch_bytes: 0,
            last: Position::ZERO,
        };
        for (original, path) in set_aside_files(disk, VERSION_DIR)? {
            if let Some(number) = log_zxid(&original) {
                reader.read_file(disk, &path, number, None).map_err(disk_error(
                    disk,
                    DiskOperation::Read,
                    &path,
                ))?;
            }
        }
        Ok(reader.survey.transactions)
    }
}

struct Reader {
    survey: LogSurvey,
    snapshot: Position,
    synced: Position,
    batch_bytes: u64,
    last: Position,
}

impl Reader {
    fn read_file(
        &mut self,
        disk: &Disk,
        path: &str,
        number: u64,
        next_file: Option<Position>,
    ) -> io::Result<()> {
        let file = disk.open(path)?;
        let length = file.len()?;
        let mut window = ReadBuffer::new(&file, length);
        let written_by = record::written_by(window.at(0, FILE_HEADER_BYTES as usize)?);
        let mut offset = if written_by.is_some() { FILE_HEADER_BYTES } else { 0 };

        // Each pass reads the valid records up to the next corrupt range, and then skips that
        // range.
        loop {
            while let Some(record) = record::read_at(&mut window, offset, length, Position::ZERO)? {
                self.add(record.position, record.payload);
                offset += record.size();
            }

            let scan = scan_tail(&file, number, offset, length, Position::ZERO, u64::MAX)?;
            let is_framed = offset > 0 && record::has_terminator(&file, offset, length)?;
            let has_records = scan.last_record > 0;
            // The rules of `super::recovery` for telling a torn write from corruption.
            let was_durable = scan.synced_end > offset
                || match (written_by, next_file) {
                    (None, _) => scan.data_end > 0,
                    (Some(WrittenBy::Other), _) => has_records || is_framed,
                    (_, Some(next)) => has_records && self.last.zxid() + 1 < next.zxid(),
                    (_, None) => {
                        self.last.max(self.snapshot) < self.synced
                            || scan.last_record
                                >= offset.saturating_add(
                                    self.batch_bytes.max(Options::default().batch_bytes as u64),
                                )
                    }
                };
            if !was_durable {
                self.survey.has_invalid_end =
                    scan.synced_end < offset && scan.data_end > offset + MARK_BYTES as u64;
                return Ok(());
            }

            // Skip a framed record as a whole, because a client's data may look like records.
            let framed_bytes = match window.at(offset, RECORD_HEADER_BYTES)?.last_chunk() {
                Some(length) if is_framed => u64::from(u32::from_be_bytes(*length)),
                _ => 0,
            };
            let mut end = offset + 1 + framed_bytes;
            while end < scan.last_record
                && record::read_at(&mut window, end, length, Position::ZERO)?.is_none()
            {
                end += 1;
            }

            let is_tail = end > scan.last_record;
            let size = if is_tail { scan.data_end } else { end } - offset;
            let bytes =
                Bytes::copy_from_slice(window.at(offset, size.min(CORRUPT_BYTES_MAX) as usize)?);
            self.survey.corrupt.push(CorruptRange {
                file: disk.describe(path),
                offset,
                bytes,
                after: self.last,
                before: None,
            });
            if is_tail {
                return Ok(());
            }
            offset = end;
        }
    }

    /// Java may log a zxid twice. The first record applies.
    fn add(&mut self, position: Position, payload: &[u8]) {
        for range in self.survey.corrupt.iter_mut().rev().take_while(|range| range.before.is_none())
        {
            range.before = Some(position);
        }
        self.last = position;
        if position > self.snapshot {
            self.survey
                .transactions
                .entry(position)
                .or_insert_with(|| Bytes::copy_from_slice(payload));
        }
    }
}
