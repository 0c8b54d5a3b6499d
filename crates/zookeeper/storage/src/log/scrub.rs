//! Verifies the snapshots and log files of a running server.
//!
//! A truncation, a purge or a leader's snapshot can replace a file while it is verified. The log
//! thread performs those, so it also decides whether a failure is damage.

use super::record::{self, FILE_HEADER_BYTES};
use super::{Log, file_zxids};
use crate::directory::{self, log_path, snapshot_path};
use crate::snapshot::verify_uncached;
use crate::summary::{Evidence, LOG_SUMMARY};
use consensus::Position;
use std::sync::{Arc, Weak};
use storage::repair::{Component, Damage};
use storage::scrub::{READ_BYTES, ScrubError, Scrubber, evict};
use storage::{Disk, DiskError, File, ReadBuffer, pace};

/// A file that recovery or a learner may need.
#[derive(Clone)]
pub struct ScrubTarget {
    disk: Disk,
    path: String,
    kind: Kind,
}

#[derive(Clone)]
enum Kind {
    Snapshot(Position),
    /// `handle` identifies the file without keeping it open. The records end at `end`.
    Log {
        handle: Weak<File>,
        end: u64,
    },
}

impl Log {
    /// Lists the newest snapshot and the log files in use.
    pub fn plan_scrub(&self) -> Result<Vec<ScrubTarget>, DiskError> {
        let (position, path) = self.newest_snapshot()?;
        let snapshot = ScrubTarget {
            disk: self.snapshots.disk().clone(),
            path,
            kind: Kind::Snapshot(position),
        };
        let index = self.index.lock().expect("index lock poisoned");
        let logs = index.plan(index.base()).into_iter().map(|range| ScrubTarget {
            disk: self.disk.clone(),
            path: log_path(range.number),
            kind: Kind::Log { handle: Arc::downgrade(&range.file), end: range.end },
        });
        // A server without a history may not have a valid snapshot yet.
        Ok((self.last > Position::ZERO && self.repair.is_none())
            .then_some(snapshot)
            .into_iter()
            .chain(logs)
            .collect())
    }

    /// If a file that failed verification is still needed, returns the position that a snapshot
    /// must reach to replace it.
    pub fn confirm(&mut self, target: &ScrubTarget) -> Result<Option<Position>, DiskError> {
        if let Some(summary) = &self.summary {
            summary.check_directory()?;
        }
        let (newest, _) = self.newest_snapshot()?;
        if let Kind::Snapshot(position) = target.kind {
            return Ok((position == newest).then_some(position));
        }
        let Some((number, last)) = self.find(target) else { return Ok(None) };
        // zkCleanup.sh removes covered files, oldest first.
        if last <= newest && file_zxids(&self.disk)?.iter().all(|&other| other > number) {
            return Ok(None);
        }
        self.unless_failed(Log::close_file)?;
        Ok(Some(last))
    }

    /// Verifies the summary, which changes with every sync. Returns the damage if it had to be
    /// rewritten.
    pub fn scrub_summary(&mut self) -> Result<Option<Damage>, DiskError> {
        if let Some(summary) = &self.summary {
            summary.check_directory()?;
        }
        if self.repair.is_some() || self.summary.is_none() {
            return Ok(None);
        }
        let path = directory::path(LOG_SUMMARY);
        evict(&self.disk, &path);
        let evidence = Evidence::read(&self.disk)?;
        if evidence.head.is_some() {
            return Ok(None);
        }
        self.sync()?;
        self.unless_failed(|log| log.confirm_recovery(evidence.links))?;
        Ok(Some(Damage::new(Component::Metadata, path, "the file is missing or invalid")))
    }

    /// The snapshot that the next startup should load. Its file may be missing.
    fn newest_snapshot(&self) -> Result<(Position, String), DiskError> {
        let is_candidate = |position: &Position| {
            *position >= self.valid_snapshot && !self.corrupt_snapshots.contains(position)
        };
        let listed =
            self.snapshots.files()?.into_iter().rfind(|(position, _)| is_candidate(position));
        Ok(listed
            .unwrap_or_else(|| (self.valid_snapshot, snapshot_path(self.valid_snapshot.zxid()))))
    }

    /// The number and the last transaction of a log file that is still in use.
    fn find(&self, target: &ScrubTarget) -> Option<(u64, Position)> {
        let Kind::Log { handle, .. } = &target.kind else { return None };
        self.files
            .iter()
            .find(|file| Arc::as_ptr(&file.file) == handle.as_ptr())
            .map(|file| (file.number, file.last))
    }
}

impl ScrubTarget {
    /// Reads the file from the disk. Damage is only a suspicion until [`Log::confirm`].
    pub fn verify(&self, scrubber: &mut Scrubber<'_>) -> Result<(), ScrubError> {
        let ScrubTarget { disk, path, kind } = self;
        let Kind::Log { handle, end } = kind else { return verify_uncached(scrubber, disk, path) };
        let unreadable = |error| ScrubError::of_read(Component::Log, disk, path, error);
        let corrupt = |at| {
            Damage::new(
                Component::Log,
                path,
                format!("{} is corrupt at byte {at}", disk.describe(path)),
            )
        };
        let file = scrubber.open(disk, path).map_err(unreadable)?;
        let mut window = ReadBuffer::with_capacity(&file, READ_BYTES);
        record::written_by(window.at(0, FILE_HEADER_BYTES as usize).map_err(unreadable)?)
            .ok_or_else(|| corrupt(0))?;
        let mut offset = FILE_HEADER_BYTES;
        while offset < *end && handle.strong_count() > 0 {
            let record =
                record::read_at(&mut window, offset, *end, Position::ZERO).map_err(unreadable)?;
            let size = record.ok_or_else(|| corrupt(offset))?.size();
            offset += size;
            pace(size as usize);
            scrubber.pause()?;
        }
        Ok(())
    }
}
