//! The log of a server that waits for a leader's history.
//!
//! ```text
//!   startup            currentEpoch := marker        the damaged files stay in place, for a salvage
//!   install            marker := replacing           the files are replaced; a restart needs another snapshot
//!   NEWLEADER's sync   currentEpoch := the epoch     the directory is complete
//! ```

use super::Log;
use super::recovery::RecoveredLog;
use crate::epochs::{Epochs, RepairMarker};
use crate::options::Options;
use crate::snapshot::Snapshots;
use consensus::{HardState, Position};
use storage::repair::{self, Component, Damage};
use storage::{Disk, DiskError};

/// The progress of a repair from a leader, within one process.
pub(super) enum RepairStage {
    Waiting(Damage),
    Installed,
    /// The leader's history is written. The next sync ends the repair.
    Synchronized,
}

impl Log {
    /// Creates a log that ignores the files on `disk`.
    pub(crate) fn awaiting_leader(
        disk: &Disk,
        options: Options,
        snapshots: Snapshots,
        epochs: Epochs,
        damage: Damage,
    ) -> Log {
        let (log, _) =
            Log::new(disk, options, snapshots, epochs, Position::ZERO, RecoveredLog::empty());
        Log { repair: Some(RepairStage::Waiting(damage)), ..log }
    }

    /// Prepares a repair's install of the snapshot at `position`.
    pub(super) fn begin_replacing(&mut self, position: Position) -> Result<(), DiskError> {
        let Some(marker) = self.epochs.marker() else { return Ok(()) };
        // The leader may lack part of the history, after a restore or if this server was standalone
        // (DESIGN: replaced history).
        let is_superseded =
            marker.current > 0 && position.epoch == marker.bound.epoch && position >= marker.bound;
        if !marker.is_replacing && !is_superseded {
            self.set_damaged_history_aside()?;
        }
        self.epochs.set_marker(RepairMarker { is_replacing: true, ..marker })?;
        match self.repair.replace(RepairStage::Installed) {
            Some(RepairStage::Waiting(Damage { component: Component::Log, file, .. })) => {
                repair::set_aside(&self.disk, &file)
            }
            Some(RepairStage::Waiting(Damage { component: Component::Snapshot, file, .. })) => {
                repair::set_aside(self.snapshots.disk(), &file)
            }
            _ => Ok(()),
        }
    }

    /// Only NEWLEADER writes two equal epochs.
    pub(super) fn track_repair(&mut self, hard_state: HardState) {
        if matches!(self.repair, Some(RepairStage::Installed))
            && hard_state.current == hard_state.epoch
        {
            self.repair = Some(RepairStage::Synchronized);
        }
    }

    /// Called when everything written is durable.
    pub(super) fn finish_repair(&mut self) -> Result<(), DiskError> {
        if self.repair.take_if(|stage| matches!(stage, RepairStage::Synchronized)).is_some() {
            self.epochs.end_repair()?;
            self.record_intact()?;
        }
        Ok(())
    }

    /// Closes all reports and repairs in the repair history.
    pub(crate) fn record_intact(&self) -> Result<(), DiskError> {
        let components = [Component::Log, Component::Snapshot, Component::Metadata];
        components
            .into_iter()
            .try_for_each(|component| repair::finish(self.snapshots.disk(), component))
    }
}
