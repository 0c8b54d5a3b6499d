//! Sends the protocol's storage operations to the disk threads. A thread that has exited reports
//! its error itself.

use crate::disk::{LogCommand, RewriteQueue, SnapshotAndFetchCommand, SnapshotTransfers};
use crate::error::FatalError;
use crate::peer::quorum::OutgoingSnapshot;
use consensus::{Entry, Position};
use std::sync::mpsc::Sender;
use zookeeper_storage::PublishedSnapshot;

pub(super) struct DiskThreads {
    log: Sender<LogCommand>,
    data: Sender<SnapshotAndFetchCommand>,
    transfers: SnapshotTransfers,
    latest_snapshot: Option<PublishedSnapshot>,
}

impl DiskThreads {
    pub(super) fn new(
        log: Sender<LogCommand>,
        data: Sender<SnapshotAndFetchCommand>,
        transfers: SnapshotTransfers,
        latest_snapshot: Option<PublishedSnapshot>,
    ) -> DiskThreads {
        DiskThreads { log, data, transfers, latest_snapshot }
    }

    pub(super) fn on_snapshot_saved(&mut self, snapshot: PublishedSnapshot) {
        self.latest_snapshot = Some(snapshot);
    }

    pub(super) fn roll_log(&self) {
        if let Some(snapshot) = self.latest_snapshot.clone() {
            self.send_to_log_thread(LogCommand::Roll(snapshot));
        }
    }

    /// Starts reading the snapshot at `position` for a learner.
    pub(super) fn open_snapshot(
        &self,
        position: Position,
        rewrites: RewriteQueue,
    ) -> OutgoingSnapshot {
        self.transfers.send(position, rewrites)
    }

    pub(super) fn install_snapshot(
        &self,
        position: Position,
        entries: Vec<Entry>,
    ) -> Result<(), FatalError> {
        // The protocol installs each received snapshot at most once, and before the next one
        // arrives.
        let Some(received) =
            self.transfers.take_staged().filter(|staged| staged.sealed.position() == position)
        else {
            return Err(FatalError::Data(format!(
                "cannot install the snapshot at {position}: it is no longer staged"
            )));
        };
        self.send_to_data_thread(SnapshotAndFetchCommand::Merge { received, entries });
        Ok(())
    }

    pub(super) fn discard_snapshot(&self) -> Result<(), FatalError> {
        if let Some(staged) = self.transfers.take_staged() {
            staged.sealed.discard()?;
        }
        Ok(())
    }

    pub(super) fn send_to_log_thread(&self, command: LogCommand) {
        let _ = self.log.send(command);
    }

    pub(super) fn send_to_data_thread(&self, command: SnapshotAndFetchCommand) {
        let _ = self.data.send(command);
    }
}
