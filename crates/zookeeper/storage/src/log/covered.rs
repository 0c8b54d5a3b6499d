//! Removes damaged files that a valid snapshot covers.
//!
//! In an ensemble, all older log files go too, oldest first, so that no implementation can send a
//! DIFF across the gap. If the damaged file continues past the snapshot, that suffix replaces it.

use super::index::Index;
use super::record::{self, FILE_HEADER_BYTES};
use super::set_aside::copy_bytes;
use super::tail_scan::scan_tail;
use super::{Log, LogFile, file_zxids, mark};
use crate::damage::is_damage;
use crate::directory::{self, file_name, log_path, recreate_file, sync_version_dir, temp_path};
use crate::snapshot::PublishedSnapshot;
use consensus::Position;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use storage::repair::{self, Damage, RepairError, set_aside, set_aside_copy};
use storage::{DiskError, DiskOperation, File, ReadBuffer, disk_error};

/// The verified records of a file after a snapshot.
struct Suffix {
    start: u64,
    /// The position and end offset of each record. Not empty.
    records: Vec<(Position, u64)>,
}

impl Log {
    /// Repairs damage that a running server found, with a snapshot that it took afterwards. Returns
    /// `false` if that does not suffice, or if the repair history forbids it.
    pub fn repair_from_snapshot(
        &mut self,
        damage: &Damage,
        snapshot: &PublishedSnapshot,
        now: Duration,
    ) -> Result<bool, DiskError> {
        match repair::begin(self.snapshots.disk(), damage, now) {
            Err(RepairError::Disk(error)) => Err(error),
            Ok(()) if self.discard_damaged(damage, snapshot)? => {
                repair::finish(self.snapshots.disk(), damage.component).map(|()| true)
            }
            _ => Ok(false),
        }
    }

    /// Sets a damaged snapshot or log file aside. `snapshot` must be valid, and applied. Returns
    /// `false` if the damaged data is still needed.
    pub(crate) fn discard_damaged(
        &mut self,
        damage: &Damage,
        snapshot: &PublishedSnapshot,
    ) -> Result<bool, DiskError> {
        // A leader's history may have replaced the snapshot.
        if self.repair.is_some() || !self.snapshots.positions()?.contains(&snapshot.position()) {
            return Ok(false);
        }
        self.roll(snapshot)?;
        let name = file_name(&damage.file);
        if let Some(number) = directory::log_zxid(name) {
            return self.unless_failed(|log| log.discard_through(number, snapshot.position()));
        }
        let Some((zxid, _)) = directory::snapshot_zxid(name) else { return Ok(false) };
        // Only the name of a leader's snapshot reveals the gap that Java leaves in its log.
        let may_mark_gap = zxid <= self.base.zxid()
            && file_zxids(&self.disk)?.first().is_some_and(|&first| first < zxid);
        self.corrupt_snapshots
            .extend((zxid != snapshot.position().zxid()).then(|| Position::from_zxid(zxid)));
        // A new snapshot of the same zxid has overwritten the damaged one.
        if !may_mark_gap && name != file_name(snapshot.path()) {
            set_aside(self.snapshots.disk(), &directory::path(name))?;
        }
        Ok(true)
    }

    fn discard_through(&mut self, number: u64, snapshot: Position) -> Result<bool, DiskError> {
        let path = log_path(number);
        let count = self.files.partition_point(|file| file.number <= number);
        let suffix = match self.files[..count].last().filter(|file| file.last > snapshot) {
            None => None,
            Some(file) => match read_suffix(file, snapshot).map_err(disk_error(
                &self.disk,
                DiskOperation::Read,
                &path,
            )) {
                Ok(Some(suffix)) if file.number == number => Some(suffix),
                Err(error) if !is_damage(&error) => return Err(error),
                _ => return Ok(false),
            },
        };

        // A standalone server has no learners, and a salvage may need its older files.
        for older in file_zxids(&self.disk)?
            .into_iter()
            .filter(|&older| older < number && !self.options.standalone)
        {
            directory::remove_if_present(&self.disk, &log_path(older))?;
            sync_version_dir(&self.disk)?;
        }

        let damaged = self.files.drain(..count).next_back();
        self.base = damaged.as_ref().map_or(self.base, |damaged| damaged.last.min(snapshot));
        let rewritten = match damaged.zip(suffix) {
            Some((damaged, suffix)) => self.replace_with_suffix(&damaged, &suffix)?,
            None => set_aside(&self.disk, &path).map(|()| Index::new(self.base))?,
        };
        let mut index = self.index.lock().expect("index lock poisoned");
        index.compact(number.saturating_add(1), self.base);
        index.prepend(rewritten);
        Ok(true)
    }

    /// Returns the index of the new file.
    fn replace_with_suffix(
        &mut self,
        damaged: &LogFile,
        Suffix { start, records }: &Suffix,
    ) -> Result<Index, DiskError> {
        let first = records[0].0;
        let end = records[records.len() - 1].1;
        let base = self.base;
        self.with_summary(|summary| summary.link(first, base))?;

        let disk = &self.disk;
        let number = first.zxid();
        let temp = temp_path("suffix");
        let old_path = log_path(damaged.number);
        let moved = |offset: u64| offset - start + FILE_HEADER_BYTES;
        set_aside_copy(disk, &old_path)?;

        // The copy is synced before it gets its name, so its sync mark can be written at once.
        let file = Arc::new(recreate_file(disk, &temp)?);
        let write = |offset, bytes: &[u8]| {
            file.write_at(offset, bytes).map_err(disk_error(disk, DiskOperation::Write, &temp))
        };
        write(0, &record::file_header())?;
        copy_bytes(
            disk,
            (damaged.number, &damaged.file),
            *start..end,
            (&temp, &file),
            FILE_HEADER_BYTES,
        )?;
        write(mark::offset_after(moved(end)), &mark::encode(number, moved(end)))?;
        file.sync().map_err(disk_error(disk, DiskOperation::Sync, &temp))?;

        // Rename twice, so that a crash never leaves the same transactions in two files.
        for (from, to) in [(&temp, &old_path), (&old_path, &log_path(number))]
            .into_iter()
            .filter(|(from, to)| from != to)
        {
            disk.rename(from, to).map_err(disk_error(disk, DiskOperation::Rename, from))?;
            sync_version_dir(disk)?;
        }

        let mut index = Index::new(base);
        let mut offset = FILE_HEADER_BYTES;
        index.add_file(number, Arc::clone(&file));
        for &(position, end) in records {
            index.append(position, number, offset, moved(end));
            offset = moved(end);
        }
        self.files.insert(
            0,
            LogFile { number, file, start: FILE_HEADER_BYTES, first, last: damaged.last },
        );
        Ok(index)
    }
}

/// Searches past any damage for the offset at which a file continues `snapshot`.
pub(super) fn suffix_start(
    file: &File,
    number: u64,
    snapshot: Position,
) -> io::Result<Option<u64>> {
    let floor = Position::from_zxid(snapshot.zxid().saturating_sub(1));
    let scan = scan_tail(file, number, FILE_HEADER_BYTES, file.len()?, floor, 0)?;
    Ok(match scan.newest {
        Some((position, end)) if position == snapshot => Some(end),
        Some((position, _)) if position.zxid() - 1 == snapshot.zxid() => Some(scan.last_record),
        _ => None,
    })
}

/// Returns `None` unless all records after `snapshot` are valid. There must be one.
fn read_suffix(file: &LogFile, snapshot: Position) -> io::Result<Option<Suffix>> {
    let Some(start) = suffix_start(&file.file, file.number, snapshot)? else { return Ok(None) };
    let length = file.file.len()?;
    let mut window = ReadBuffer::new(&file.file, length);
    let mut records = Vec::new();
    let mut last = snapshot;
    let mut offset = start;
    while last < file.last {
        let record = record::read_at(&mut window, offset, length, Position::ZERO)?;
        let Some(record) = record.filter(|record| last.precedes_zxid(record.position)) else {
            return Ok(None);
        };
        last = record.position;
        offset += record.size();
        records.push((last, offset));
    }
    Ok(Some(Suffix { start, records }))
}
