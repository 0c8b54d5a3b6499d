//! Checks the epoch files, which have no checksum, and marks a directory that is being repaired.
//!
//! During a repair, currentEpoch holds a marker instead of a number, so Java and earlier releases
//! refuse to start:
//!
//! ```text
//!   repair <currentEpoch> <bound> <1 once files are being replaced, else 0> <CRC-32C of the preceding text>      all in hex
//! ```

use super::{ACCEPTED, CURRENT, Epochs, PENDING, read};
use crate::damage::is_damage;
use crate::directory::{ACCEPT_LOSS, path, read_small};
use crate::error::OpenError;
use crate::log::upper_bound;
use crate::snapshot::Snapshots;
use crate::summary::Head;
use consensus::Position;
use std::fmt;
use storage::{Disk, DiskError};

/// The durable state of a repair from a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct RepairMarker {
    pub(crate) current: u64,
    /// An upper bound of the lost history.
    pub(crate) bound: Position,
    /// Whether the files may be a mixture of the old history and the leader's.
    pub(crate) is_replacing: bool,
}

impl RepairMarker {
    pub(super) fn read(disk: &Disk) -> Result<Option<RepairMarker>, DiskError> {
        match read_small(disk, &path(CURRENT), 64) {
            Err(error) if is_damage(&error) => Ok(None),
            read => {
                Ok(read?.and_then(|bytes| RepairMarker::parse(&String::from_utf8_lossy(&bytes))))
            }
        }
    }

    fn parse(text: &str) -> Option<RepairMarker> {
        let mut fields =
            text.split(' ').skip(1).map_while(|field| u64::from_str_radix(field, 16).ok());
        let current = fields.next()?;
        let bound = Position::from_zxid(fields.next()?);
        let is_replacing = fields.next()? == 1;
        Some(RepairMarker { current, bound, is_replacing })
            .filter(|marker| marker.to_string() == text)
    }
}

impl fmt::Display for RepairMarker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!(
            "repair {:x} {:x} {}",
            self.current,
            self.bound.zxid(),
            u8::from(self.is_replacing)
        );
        write!(f, "{text} {:08x}", crc32c::crc32c(text.as_bytes()))
    }
}

/// The epoch files before recovery. A missing or invalid file is `None`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredEpochs {
    pub(crate) accepted: Option<u64>,
    pub(crate) current: Option<u64>,
    /// If currentEpoch.tmp is invalid, the highest value that it can have had.
    pub(crate) pending: Option<u64>,
    pub(crate) marker: Option<RepairMarker>,
}

impl StoredEpochs {
    pub(crate) fn read(disk: &Disk) -> Result<StoredEpochs, DiskError> {
        let read_or = |name, if_invalid| match read(disk, name) {
            Err(OpenError::Disk(error)) if !is_damage(&error) => Err(error),
            read => Ok(read.unwrap_or(if_invalid)),
        };
        let accepted = read_or(ACCEPTED, None)?;
        let marker = RepairMarker::read(disk)?;
        let current = read_or(CURRENT, marker.map(|marker| marker.current))?;
        Ok(StoredEpochs { accepted, current, pending: read_or(PENDING, accepted)?, marker })
    }

    /// Compares the files with the values that this server wrote. Another implementation may have
    /// raised them since.
    pub(crate) fn verify(&self, disk: &Disk, log_disk: &Disk, head: Head) -> Result<(), OpenError> {
        let Some(accepted) = self.accepted.filter(|&accepted| accepted >= head.accepted) else {
            return Err(OpenError::LostVote {
                file: disk.describe(&path(ACCEPTED)),
                marker: disk.describe(ACCEPT_LOSS),
            });
        };
        let current_max = if accepted == head.accepted { head.next_current } else { accepted };
        if self.marker.is_some()
            || self.current.is_some_and(|current| (head.current..=current_max).contains(&current))
        {
            return Ok(());
        }

        // Another implementation may have entered the accepted epoch. A transaction of that epoch
        // proves it.
        if self.current == self.accepted {
            let snapshot = Snapshots::new(disk).search()?.newest.map(|newest| newest.position());
            if upper_bound(log_disk, None)?.max(snapshot).is_some_and(|last| last.epoch == accepted)
            {
                return Ok(());
            }
        }
        Err(OpenError::LostEpoch { file: disk.describe(&path(CURRENT)) })
    }

    /// The error for a directory with a marker.
    pub(crate) fn unfinished_repair(disk: &Disk) -> OpenError {
        OpenError::RepairUnfinished { file: disk.describe(&path(CURRENT)) }
    }
}

impl Epochs {
    /// Durably begins or resumes a repair.
    pub(crate) fn begin_repair(
        disk: &Disk,
        accepted: u64,
        pending: Option<u64>,
        marker: RepairMarker,
    ) -> Result<Epochs, DiskError> {
        let mut epochs = Epochs {
            disk: disk.clone(),
            accepted,
            current: marker.current,
            pending,
            marker: None,
            standalone: false,
        };
        epochs.set_marker(marker)?;
        Ok(epochs)
    }

    pub(crate) fn marker(&self) -> Option<RepairMarker> {
        self.marker
    }

    pub(crate) fn set_marker(&mut self, marker: RepairMarker) -> Result<(), DiskError> {
        self.marker = Some(marker);
        self.replace(CURRENT, marker)
    }

    /// Replaces the marker, if any, with currentEpoch. The epoch's history must be durable.
    pub(crate) fn end_repair(&mut self) -> Result<(), DiskError> {
        if self.marker.take().is_some() { self.set_current(self.current) } else { Ok(()) }
    }
}
