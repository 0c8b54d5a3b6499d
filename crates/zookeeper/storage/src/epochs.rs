//! A server's epoch files.
//!
//! ```text
//!   acceptedEpoch       the highest accepted epoch; durable before ACKEPOCH is sent
//!   currentEpoch        the epoch of the last leader synchronized with; durable before NEWLEADER is acknowledged, but only after
//!                       the leader's history is durable (ZOOKEEPER-3911)
//!   currentEpoch.tmp    a pending epoch, whose entries may be logged before currentEpoch is updated
//! ```
//!
//! Each file contains a decimal number and is replaced atomically: write a temporary file, sync,
//! rename, sync the directory. This includes currentEpoch.tmp, which Java writes in place, because
//! recovery may depend on it at any point.
//!
//! Java refuses to start if the last transaction's epoch is greater than currentEpoch, unless
//! currentEpoch.tmp covers it (QuorumPeer.loadDataBase). A learner can receive transactions of the
//! new epoch before NEWLEADER, so currentEpoch.tmp is made durable before the first one is logged.
//! After a crash, both Java and Quorate complete the update. This is safe because a server that has
//! a transaction also has all earlier ones, including the epoch's entire initial history.
//!
//! A [standalone](crate::standalone) server stores its epoch only with the first transaction in it.

mod repair;

pub(crate) use repair::{RepairMarker, StoredEpochs};

use crate::directory::{path, read_small, remove, replace_unsynced, sync_version_dir};
use crate::error::OpenError;
use consensus::HardState;
use std::fmt::Display;
use storage::{Disk, DiskError};

pub(crate) const ACCEPTED: &str = "acceptedEpoch";
pub(crate) const CURRENT: &str = "currentEpoch";
const PENDING: &str = "currentEpoch.tmp";

/// The persisted epochs.
pub(crate) struct Epochs {
    disk: Disk,
    accepted: u64,
    current: u64,
    /// The value of currentEpoch.tmp, if it exists.
    pending: Option<u64>,
    /// The contents of currentEpoch during a repair. `current` then changes only in memory.
    marker: Option<RepairMarker>,
    standalone: bool,
}

impl Epochs {
    /// Reads the epoch files, creates missing ones from `last`, the epoch of the last transaction,
    /// and completes an interrupted update (QuorumPeer.loadDataBase). In `standalone` mode the log
    /// takes precedence: standalone Java servers neither read nor write these files, so their zxids
    /// may have advanced past them.
    pub(crate) fn open(disk: &Disk, last: u64, standalone: bool) -> Result<Epochs, OpenError> {
        let marker = RepairMarker::read(disk)?;
        let mut accepted = read(disk, ACCEPTED)?;
        let mut current =
            if let Some(marker) = marker { Some(marker.current) } else { read(disk, CURRENT)? };
        if standalone {
            current = current.filter(|current| *current >= last);
            accepted = accepted.filter(|accepted| *accepted >= current.unwrap_or(last));
        }

        let mut current_epoch = current.unwrap_or(last);
        let pending = read(disk, PENDING)?;
        if last > current_epoch && pending.is_some_and(|pending| pending >= last) {
            // Use the last logged epoch. The pending epoch may be higher, but none of its entries
            // were persisted.
            current_epoch = last;
        }

        let accepted_epoch = accepted.unwrap_or(if standalone { current_epoch } else { last });
        let mut epochs = Epochs {
            disk: disk.clone(),
            accepted: accepted_epoch,
            current: current_epoch,
            pending,
            marker,
            standalone,
        };
        if last > current_epoch || epochs.accepted < current_epoch {
            return Err(OpenError::Epochs {
                last,
                current: current_epoch,
                accepted: epochs.accepted,
            });
        }

        // Write only after the check, so that a rejected directory keeps its epochs.
        if current != Some(current_epoch) || pending.is_some() {
            epochs.set_current(current_epoch)?;
        }
        if accepted.is_none() {
            let accepted = epochs.accepted;
            epochs.replace(ACCEPTED, accepted)?;
        }
        Ok(epochs)
    }

    pub(crate) fn hard_state(&self) -> HardState {
        HardState { epoch: self.accepted, current: self.current, ..HardState::default() }
    }

    /// The value of currentEpoch.
    pub(crate) fn current(&self) -> u64 {
        self.current
    }

    /// Makes `epoch` current. The epoch's initial history must already be durable.
    pub(crate) fn set_current(&mut self, epoch: u64) -> Result<(), DiskError> {
        // Elections compare currentEpoch first, so a lower one could let an outdated history win.
        assert!(epoch >= self.current, "currentEpoch falls from {} to {epoch}", self.current);

        self.current = epoch;
        if self.marker.is_some() {
            return Ok(());
        }
        self.replace(CURRENT, epoch)?;
        if self.pending.take().is_some() {
            remove(&self.disk, &path(PENDING))?;
        }
        Ok(())
    }

    /// Records `epoch` in currentEpoch.tmp. Must be called before its entries are written.
    pub(crate) fn set_pending(&mut self, epoch: u64) -> Result<(), DiskError> {
        if self.standalone && epoch > self.accepted {
            self.set_accepted(epoch)?;
        }
        if epoch > self.current && self.pending != Some(epoch) {
            self.replace(PENDING, epoch)?;
            self.pending = Some(epoch);
        }
        Ok(())
    }

    /// The part of `hard_state` to persist if `last` is the epoch of the last entry.
    pub(crate) fn to_persist(&self, hard_state: HardState, last: u64) -> HardState {
        if !self.standalone {
            return hard_state;
        }
        // The next start chooses the same epoch again, unless a restore has skipped some.
        let has_skipped = hard_state.epoch > self.accepted + 1;
        let epoch = if has_skipped { hard_state.epoch } else { self.accepted };
        HardState { epoch, current: hard_state.current.min(last), ..hard_state }
    }

    /// Persists `hard_state`. The entries must already be durable; `last` is the epoch of the last
    /// one.
    pub(crate) fn persist(&mut self, hard_state: &HardState, last: u64) -> Result<(), DiskError> {
        if hard_state.epoch != self.accepted {
            self.set_accepted(hard_state.epoch)?;
        }
        // The file may be ahead of the hard state if storage advanced the epoch itself.
        if hard_state.current <= self.current {
            return Ok(());
        }
        // This removes currentEpoch.tmp, so currentEpoch must also cover the last entry.
        self.set_current(hard_state.current.max(last))
    }

    fn set_accepted(&mut self, epoch: u64) -> Result<(), DiskError> {
        self.replace(ACCEPTED, epoch)?;
        self.accepted = epoch;
        Ok(())
    }

    fn replace(&mut self, name: &str, value: impl Display) -> Result<(), DiskError> {
        replace_unsynced(&self.disk, name, value.to_string().as_bytes())?;
        sync_version_dir(&self.disk)
    }
}

pub(crate) fn read(disk: &Disk, name: &str) -> Result<Option<u64>, OpenError> {
    let path = path(name);
    let Some(bytes) = read_small(disk, &path, 64)? else { return Ok(None) };
    parse_number(&bytes)
        .map(Some)
        .ok_or_else(|| OpenError::NotANumber { file: disk.describe(&path) })
}

/// Parses the number on the first line. −1, which Java writes for an untrusted empty database, maps
/// to 0.
pub(crate) fn parse_number(bytes: &[u8]) -> Option<u64> {
    let parse_number: i64 = std::str::from_utf8(bytes).ok()?.lines().next()?.trim().parse().ok()?;
    u64::try_from(parse_number).ok().or_else(|| (parse_number == -1).then_some(0))
}
