//! The two epochs of a server, each in a file of its own.
//!
//! ```text
//!   acceptedEpoch       the highest epoch that this server agreed to take part in: durable before it says so (ACKEPOCH)
//!   currentEpoch        the epoch whose leader shaped its history: durable before it says so (ACK of NEWLEADER), and after that
//!                       history itself (ZOOKEEPER-3911)
//!   currentEpoch.tmp    the epoch of entries that may be here before currentEpoch says so
//! ```
//!
//! Each holds a decimal number and nothing else, and is replaced as a whole: another file, synced, renamed, its folder synced. (So is
//! currentEpoch.tmp itself, which Java writes in place: it may be needed at any moment.) Java refuses a server whose last transaction is of a later epoch than currentEpoch, unless currentEpoch.tmp tells of it
//! (QuorumPeer.loadDataBase). A learner may well get transactions of the new epoch before NEWLEADER, so currentEpoch.tmp is made
//! durable before the first of them goes into the log. A crash in between then leaves a folder that Java and Quorate complete: who
//! has a transaction of an epoch has all that came before it, the epoch's whole initial history among it.

use crate::directory::{create_anew, path, read_small, remove, sync_folder, unfinished};
use crate::error::OpenError;
use consensus::Promise;
use storage::{Disk, DiskOperation, Fault, fault};

const ACCEPTED: &str = "acceptedEpoch";
const CURRENT: &str = "currentEpoch";
const ANNOUNCED: &str = "currentEpoch.tmp";

/// The epochs as they are on the disk.
pub(crate) struct Epochs {
    disk: Disk,
    accepted: u64,
    current: u64,
    /// What currentEpoch.tmp says, if it is there.
    announced: Option<u64>,
}

impl Epochs {
    /// Reads the files, creates those that are missing from the epoch of the last transaction held, and completes an update that a
    /// crash interrupted (QuorumPeer.loadDataBase). A server that stands `alone` goes by its log: Java's neither reads these files then
    /// nor writes them, and its zxids may have counted on beyond what they say.
    pub(crate) fn open(disk: &Disk, last: u64, alone: bool) -> Result<Epochs, OpenError> {
        let (mut accepted, mut current) = (read(disk, ACCEPTED)?, read(disk, CURRENT)?);
        if alone {
            current = current.filter(|current| *current >= last);
            accepted = accepted.filter(|accepted| *accepted >= current.unwrap_or(last));
        }
        let mut found = current.unwrap_or(last);
        let announced = read(disk, ANNOUNCED)?;
        if last > found && announced.is_some_and(|announced| announced >= last) {
            // The epoch of what is here, not that of what may have been about to follow: that did not make it.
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

    /// The epochs as a promise.
    pub(crate) fn promise(&self) -> Promise {
        Promise { epoch: self.accepted, current: self.current, ..Promise::default() }
    }

    /// What currentEpoch says.
    pub(crate) fn current(&self) -> u64 {
        self.current
    }

    /// Entries of this epoch are here, durably, and with them all that its leader began with: it may be the current one.
    pub(crate) fn complete(&mut self, epoch: u64) -> Result<(), Fault> {
        self.replace(CURRENT, epoch)?;
        self.current = epoch;
        if self.announced.take().is_some() {
            remove(&self.disk, &path(ANNOUNCED))?;
        }
        Ok(())
    }

    /// Entries of this epoch are about to be written.
    pub(crate) fn announce(&mut self, epoch: u64) -> Result<(), Fault> {
        if epoch > self.current && self.announced != Some(epoch) {
            self.replace(ANNOUNCED, epoch)?;
            self.announced = Some(epoch);
        }
        Ok(())
    }

    /// Makes a promise durable. The entries are already, the last of which is of epoch `last`.
    pub(crate) fn keep(&mut self, promise: &Promise, last: u64) -> Result<(), Fault> {
        if promise.epoch != self.accepted {
            self.replace(ACCEPTED, promise.epoch)?;
            self.accepted = promise.epoch;
        }
        // What the disk says may be ahead of what was promised, if it was completed here.
        if promise.current <= self.current {
            return Ok(());
        }
        // This uses up what was announced of later entries, so they count, too.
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

/// The number on the first line. Java writes −1 where it found nothing and nobody said that it may.
pub(crate) fn number(bytes: &[u8]) -> Option<u64> {
    let number: i64 = std::str::from_utf8(bytes).ok()?.lines().next()?.trim().parse().ok()?;
    u64::try_from(number).ok().or_else(|| (number == -1).then_some(0))
}
