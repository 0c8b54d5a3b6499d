//! The thread that writes the log.

use super::batch_limit::BatchLimit;
use super::event::{DiskEvent, failure_reporter};
use crate::engine::Tree;
use crate::error::FatalError;
use archive::Backup;
use consensus::{Persist, Position};
use health::SyncRecorder;
use logfile::{Stage, Timeline};
use replica::SpaceLevel;
use runtime::clock::wall;
use runtime::disk_thread::{DiskThread, LogWriter, write_log};
use runtime::space::SpaceMonitor;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};
use storage::repair::Damage;
use storage::{DiskError, DiskOperation};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::time::sleep;
use tracing::{error, info, warn};
use zookeeper_storage::{
    BackupNeed, Lock, Log, PublishedSnapshot, SetAsideData, SyncedTemporarySnapshot,
};

/// Interval between two [`LogCommand::Maintain`] commands.
pub(crate) const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(5);

/// Interval between attempts to free space on a full disk.
const SPACE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Number of full batches that should complete within the timeout for a stall.
const BATCHES_PER_STALL_TIMEOUT: u32 = 5;

/// A command for the log thread. Commands run in order.
pub(crate) enum LogCommand {
    /// Write and sync a batch.
    Persist(Vec<Persist>),
    /// Start a new log file after a snapshot has become durable.
    Roll(PublishedSnapshot),
    /// Remove obsolete files one at a time while no writes are pending.
    Purge,
    /// Make later purges keep the log files that this backup needs.
    KeepForBackup(Backup),
    /// Close the files that zkCleanup.sh has removed, purge if the disk is filling up, and sync the
    /// log's summary.
    Maintain,
    /// Set a damaged file aside if `snapshot` covers it, and reply whether it does.
    DiscardDamaged { damage: Damage, snapshot: PublishedSnapshot, reply: oneshot::Sender<bool> },
    /// Run a step of the scrub that needs the log.
    Scrub(Box<dyn FnOnce(&mut Log) + Send>),
    /// Replace the log with a snapshot of `tree`. It contains the local log up to `last_common`,
    /// and may lack later entries.
    Install { sealed: SyncedTemporarySnapshot, tree: Box<Tree>, last_common: Position },
}

/// Starts the log thread, which holds the directory `lock` for as long as it can write. A sync that
/// takes `stall_timeout` counts as a stall.
pub(crate) fn start(
    log: Log,
    lock: Lock,
    events: UnboundedSender<DiskEvent>,
    syncs: SyncRecorder,
    timeline: Arc<Timeline>,
    stall_timeout: Duration,
    space: SpaceMonitor,
) -> std::io::Result<DiskThread<LogCommand>> {
    let on_failure = failure_reporter(events.clone());
    DiskThread::start("log".to_owned(), on_failure, move |commands| {
        let _lock = lock;
        let batch_limit =
            BatchLimit::new(log.batch_bytes_range(), stall_timeout / BATCHES_PER_STALL_TIMEOUT);
        let mut writer = LogWorker {
            log,
            batch_limit,
            events,
            syncs,
            timeline,
            space,
            backup: None,
            purge_pending: false,
        };
        write_log(&mut writer, commands).map_err(FatalError::from)?;
        if let Err(error) = writer.log.close() {
            error!(%error, "failed to close the transaction log");
        }
        Ok(())
    })
}

/// Sends a command now and after every `interval`.
pub(crate) async fn send_periodically(
    commands: Sender<LogCommand>,
    command: fn() -> LogCommand,
    interval: Duration,
) {
    while commands.send(command()).is_ok() {
        sleep(interval).await;
    }
}

/// The position of the last transaction in a batch.
pub(crate) fn last_position(batch: &[Persist]) -> Option<Position> {
    batch.iter().rev().find_map(|persist| Some(persist.append.as_ref()?.entries.last()?.position))
}

struct LogWorker {
    log: Log,
    batch_limit: BatchLimit,
    events: UnboundedSender<DiskEvent>,
    syncs: SyncRecorder,
    timeline: Arc<Timeline>,
    space: SpaceMonitor,
    backup: Option<Backup>,
    /// Whether obsolete files may remain.
    purge_pending: bool,
}

impl LogWriter for LogWorker {
    type Command = LogCommand;
    type Error = DiskError;

    fn writes(command: LogCommand) -> Result<Vec<Persist>, LogCommand> {
        if let LogCommand::Persist(persists) = command { Ok(persists) } else { Err(command) }
    }

    /// Reports each batch separately, so that a long queue is not mistaken for a stall.
    fn persist(&mut self, mut queue: &[Persist]) -> Result<(), DiskError> {
        while !queue.is_empty() {
            let (batch, bytes) = self.batch_limit.take(&mut queue);
            self.wait_for_space()?;
            self.log.allow_batch(bytes)?;
            let started = Instant::now();
            self.persist_batch(batch)?;
            self.batch_limit.record(bytes, started.elapsed());
        }
        Ok(())
    }

    fn execute(&mut self, command: LogCommand) -> Result<(), DiskError> {
        match command {
            LogCommand::Persist(_) => unreachable!("writes are handled by persist"),
            LogCommand::Roll(snapshot) => self.log.roll(&snapshot),
            LogCommand::Purge => {
                self.purge_pending = true;
                Ok(())
            }
            LogCommand::KeepForBackup(backup) => {
                self.backup = Some(backup);
                Ok(())
            }
            LogCommand::Scrub(step) => {
                step(&mut self.log);
                Ok(())
            }
            LogCommand::Maintain => {
                self.free_space();
                self.log.sync_summary()
            }
            LogCommand::DiscardDamaged { damage, snapshot, reply } => {
                let _ = reply.send(self.log.repair_from_snapshot(&damage, &snapshot, wall().0)?);
                Ok(())
            }
            LogCommand::Install { sealed, tree, last_common } => {
                self.log.ensure_dir()?;
                let durable = self.log.install(sealed, last_common)?;
                LogWorker::log_set_aside_data(&mut self.log);
                self.send_event(DiskEvent::Installed { position: durable.position(), tree });
                Ok(())
            }
        }
    }

    fn remove_one(&mut self) -> Result<bool, DiskError> {
        if !self.purge_pending {
            return Ok(false);
        }
        match self.purge() {
            Ok(Some(file)) => info!(file, "purged file that no retained snapshot needs"),
            Ok(None) => self.purge_pending = false,
            // Like Java, continue and retry at the next purge.
            Err(error) if error.operation == DiskOperation::Remove => {
                warn!(%error, "purge stopped: failed to remove the oldest file");
                self.purge_pending = false;
            }
            Err(error) => return Err(error),
        }
        Ok(self.purge_pending)
    }
}

impl LogWorker {
    /// Removes one file. Logs that await the backup go last.
    fn purge(&mut self) -> Result<Option<String>, DiskError> {
        let needed = self.backup.as_ref().and_then(Backup::needed_from);
        let kept = backup_need(needed, self.space.level());
        self.log.keep_for_backup(kept);

        let previous_base = self.log.base();
        let removed = self.log.purge();
        let base = self.log.base();
        if needed.is_some_and(|needed| base > needed.max(previous_base)) {
            let reason =
                if kept.is_some() { "their log files exceed 1 GiB" } else { "the disk is full" };
            warn!(
                zxid = format_args!("{:x}", base.zxid()),
                "purging transactions that are not known to be archived, because {reason}. The \
                 backup has a gap unless another server uploads them"
            );
        }
        removed
    }

    /// Waits before the reserve runs out. A write would wait too, but this thread could then not
    /// free any space.
    fn wait_for_space(&mut self) -> Result<(), DiskError> {
        while self.space.level() == SpaceLevel::Exhausted && !self.space.is_stopped() {
            self.free_space();
            while self.remove_one()? {}
            self.send_event(DiskEvent::Full);
            std::thread::sleep(SPACE_POLL_INTERVAL);
        }
        Ok(())
    }

    /// A purge is brought forward, but removes only what `autopurge` would remove later without a
    /// backup.
    fn free_space(&mut self) {
        self.log.close_removed_files();
        self.purge_pending |= self.space.level() >= SpaceLevel::Scarce;
    }

    fn persist_batch(&mut self, batch: &[Persist]) -> Result<(), DiskError> {
        let Some(&Persist { ticket, .. }) = batch.last() else { return Ok(()) };
        let pending_sync = self.syncs.start();
        self.log.write(batch)?;
        LogWorker::log_set_aside_data(&mut self.log);

        let started = Instant::now();
        self.log.sync()?;
        drop(pending_sync);

        let synced = Instant::now();
        if let Some(last) = last_position(batch) {
            self.timeline.record(Stage::Synced, last.zxid(), synced);
        }
        self.send_event(DiskEvent::Persisted {
            ticket,
            duration: synced - started,
            count: batch.len(),
        });
        Ok(())
    }

    /// Logs data that was set aside, so that transactions are never dropped silently.
    fn log_set_aside_data(log: &mut Log) {
        for SetAsideData { dir, last, after } in log.take_set_aside() {
            let last = format_args!("{:x}", last.zxid());
            if after == Position::ZERO {
                warn!(
                    %dir,
                    zxid = last,
                    "the leader's snapshot replaced all local data. The old data may be the only \
                     copy and was moved to this directory. To recover it, start a standalone \
                     server on the directory; otherwise delete it"
                );
            } else {
                warn!(
                    %dir,
                    after = format_args!("{:x}", after.zxid()),
                    zxid = last,
                    "the last transactions in the local log were not found in the leader's tree. \
                     They may be the only copy and were moved to this directory. Inspect them with \
                     `quorate changes`, and delete the directory if they are not \
                     needed"
                );
            }
        }
    }

    fn send_event(&self, event: DiskEvent) {
        // The receiver is gone during shutdown.
        let _ = self.events.send(event);
    }
}

/// The logs that a purge keeps for the backup. They yield only when the server is about to stop for
/// lack of space, after it has reported `disk_full`: an outage of the archive must not become one
/// of the ensemble.
pub(crate) fn backup_need(unarchived: Option<Position>, space: SpaceLevel) -> Option<BackupNeed> {
    if space < SpaceLevel::Full { unarchived.map(BackupNeed::new) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unarchived_logs_are_kept_until_the_server_would_stop() {
        let is_kept =
            SpaceLevel::ALL.map(|space| backup_need(Some(Position::ZERO), space).is_some());
        assert_eq!(is_kept, [true, true, true, false, false]);
    }
}
