//! A server's epoch files.
//!
//! ```text
//!   acceptedEpoch       the highest accepted epoch; durable before ACKEPOCH is sent
//!   currentEpoch        the epoch of the last leader synchronized with; durable before NEWLEADER is acknowledged, but only after
//!                       the leader's history is durable (ZOOKEEPER-3911)
//!   currentEpoch.tmp    a pending epoch, whose entries may be logged before currentEpoch is updated
//! ```
//!
//! Each file contains a decimal number and is replaced atomically: write a temporary file, sync, rename, sync the directory. This
//! includes currentEpoch.tmp, which Java writes in place, because recovery may depend on it at any point.
//!
//! Java refuses to start if the last transaction's epoch is greater than currentEpoch, unless currentEpoch.tmp covers it
//! (QuorumPeer.loadDataBase). A learner can receive transactions of the new epoch before NEWLEADER, so currentEpoch.tmp is made
//! durable before the first one is logged. After a crash, both Java and Quorate complete the update. This is safe because a
//! server that has a transaction also has all earlier ones, including the epoch's entire initial history.

use crate::directory::{create_anew, path, read_small, remove, sync_folder, unfinished};
use crate::error::OpenError;
use consensus::Promise;
use storage::{Disk, DiskOperation, Fault, fault};

const ACCEPTED: &str = "acceptedEpoch";
const CURRENT: &str = "currentEpoch";
const ANNOUNCED: &str = "currentEpoch.tmp";

/// The persisted epochs.
pub(crate) struct Epochs {
    disk: Disk,
    accepted: u64,
    current: u64,
    /// The value of currentEpoch.tmp, if it exists.
    announced: Option<u64>,
}

impl Epochs {
    /// Reads the epoch files, creates missing ones from `last`, the epoch of the last transaction, and completes an interrupted
    /// update (QuorumPeer.loadDataBase). In `standalone` mode the log takes precedence: standalone Java servers neither read nor
    /// write these files, so their zxids may have advanced past them.
    pub(crate) fn open(disk: &Disk, last: u64, alone: bool) -> Result<Epochs, OpenError> {
        let (mut accepted, mut current) = (read(disk, ACCEPTED)?, read(disk, CURRENT)?);
        if alone {
            current = current.filter(|current| *current >= last);
            accepted = accepted.filter(|accepted| *accepted >= current.unwrap_or(last));
        }
        let mut found = current.unwrap_or(last);
        let announced = read(disk, ANNOUNCED)?;
        if last > found && announced.is_some_and(|announced| announced >= last) {
            // Use the last logged epoch. The pending epoch may be higher, but none of its entries were persisted.
            found = last;
        }
        let agreed = accepted.unwrap_or(if alone { found } else { last });
        let mut epochs = Epochs { disk: disk.clone(), accepted: agreed, current: found, announced };
        if last > found || epochs.accepted < found {
            return Err(OpenError::Epochs { last, current: found, accepted: epochs.accepted });
        }
        if current != Some(found) || announced.is_some() {
            epochs.complete(found)?;
        }
        if accepted.is_none() {
            let accepted = epochs.accepted;
            epochs.replace(ACCEPTED, accepted)?;
        }
        Ok(epochs)
    }

    pub(crate) fn promise(&self) -> Promise {
        Promise { epoch: self.accepted, current: self.current, ..Promise::default() }
    }

    /// The value of currentEpoch.
    pub(crate) fn current(&self) -> u64 {
        self.current
    }

    /// Makes `epoch` current. The epoch's initial history must already be durable.
    pub(crate) fn complete(&mut self, epoch: u64) -> Result<(), Fault> {
        self.replace(CURRENT, epoch)?;
        self.current = epoch;
        if self.announced.take().is_some() {
            remove(&self.disk, &path(ANNOUNCED))?;
        }
        Ok(())
    }

    /// Records `epoch` in currentEpoch.tmp. Must be called before its entries are written.
    pub(crate) fn announce(&mut self, epoch: u64) -> Result<(), Fault> {
        if epoch > self.current && self.announced != Some(epoch) {
            self.replace(ANNOUNCED, epoch)?;
            self.announced = Some(epoch);
        }
        Ok(())
    }

    /// Persists `hard_state`. The entries must already be durable; `last` is the epoch of the last one.
    pub(crate) fn keep(&mut self, promise: &Promise, last: u64) -> Result<(), Fault> {
        if promise.epoch != self.accepted {
            self.replace(ACCEPTED, promise.epoch)?;
            self.accepted = promise.epoch;
        }
        // The file may be ahead of the hard state if storage advanced the epoch itself.
        if promise.current <= self.current {
            return Ok(());
        }
        // This removes currentEpoch.tmp, so currentEpoch must also cover the last entry.
        self.complete(promise.current.max(last))
    }

    fn replace(&mut self, name: &str, epoch: u64) -> Result<(), Fault> {
        let aside = unfinished("epoch");
        let file = create_anew(&self.disk, &aside)?;
        file.write_at(0, epoch.to_string().as_bytes()).map_err(fault(&self.disk, DiskOperation::Write, &aside))?;
        file.sync().map_err(fault(&self.disk, DiskOperation::Sync, &aside))?;
        self.disk.rename(&aside, &path(name)).map_err(fault(&self.disk, DiskOperation::Rename, &aside))?;
        sync_folder(&self.disk)
    }
}

fn read(disk: &Disk, name: &str) -> Result<Option<u64>, OpenError> {
    let path = path(name);
    let Some(bytes) = read_small(disk, &path, 64)? else { return Ok(None) };
    number(&bytes).map(Some).ok_or_else(|| OpenError::NotANumber { file: disk.describe(&path) })
}

/// Parses the number on the first line. −1, which Java writes for an untrusted empty database, maps to 0.
pub(crate) fn number(bytes: &[u8]) -> Option<u64> {
    let number: i64 = std::str::from_utf8(bytes).ok()?.lines().next()?.trim().parse().ok()?;
    u64::try_from(number).ok().or_else(|| (number == -1).then_some(0))
}
