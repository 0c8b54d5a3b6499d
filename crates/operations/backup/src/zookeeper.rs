//! Exports a restored ZooKeeper tree in Java's format.

use crate::Export;
use anyhow::Result;
use consensus::{Position, StateMachine, WallTime};
use inspect::TreeMachine;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const CHUNK_BYTES: usize = 1 << 20;

/// Makes an ensemble that is restored from the exported file continue above `zxid`.
pub(crate) fn continue_above(machine: &mut TreeMachine, zxid: u64) {
    machine.0.record_epoch_floor(epoch_floor_above(zxid));
}

pub(crate) fn epoch_floor_above(zxid: u64) -> u64 {
    let now = WallTime(UNIX_EPOCH.elapsed().unwrap_or_default());
    znodes::epoch_floor(Position::from_zxid(zxid).epoch, now)
}

impl Export for TreeMachine {
    fn export(mut self, dir: &Path) -> Result<PathBuf> {
        Ok(zookeeper_storage::write_snapshot(
            dir,
            self.0.applied(),
            self.0.detached_snapshot(CHUNK_BYTES),
        )?)
    }
}
