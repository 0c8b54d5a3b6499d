//! The thread that writes the log.

use super::event::{DiskEvent, failed};
use crate::engine::Tree;
use crate::error::FatalError;
use consensus::{Persist, Position};
use runtime::disk_thread::{DiskThread, LogWriter, write_log};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};
use storage::{DiskOperation, Fault};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::sleep;
use tracing::{error, info, warn};
use zookeeper_storage::{Lock, Log, PublishedSnapshot, SetAsideData, SyncedTemporarySnapshot};

/// A command for the log thread. Commands run in order.
pub(crate) enum LogCommand {
    /// Write and sync a batch.
    Persist(Vec<Persist>),
    /// Start a new log file after a snapshot has become durable.
    Cut(PublishedSnapshot),
    /// Remove obsolete files one at a time while no writes are pending.
    Purge,
    /// Replace the log with a snapshot of `tree`. It contains the local log up to `last_common`, and may lack later entries.
    Install { sealed: SyncedTemporarySnapshot, tree: Box<Tree>, shared: Position },
}

/// Starts the log thread, which holds the directory `lock` for as long as it can write.
pub(crate) fn start(log: Log, lock: Lock, events: UnboundedSender<DiskEvent>) -> std::io::Result<DiskThread<LogCommand>> {
    let failed = failed(events.clone());
    DiskThread::start("log".to_owned(), failed, move |commands| {
        let _lock = lock;
        let mut writer = LogWorker { log, events, purges: false };
        write_log(&mut writer, commands).map_err(FatalError::from)?;
        if let Err(fault) = writer.log.close() {
            error!(%fault, "failed to close the transaction log");
        }
        Ok(())
    })
}

/// Requests a purge now and after every `interval` (Java: `DatadirCleanupManager`).
pub(crate) async fn purge_each(commands: Sender<LogCommand>, interval: Duration) {
    while commands.send(LogCommand::Purge).is_ok() {
        sleep(interval).await;
    }
}

struct LogWorker {
    log: Log,
    events: UnboundedSender<DiskEvent>,
    /// Whether obsolete files may remain.
    purges: bool,
}

impl LogWriter for LogWorker {
    type Command = LogCommand;
    type Fault = Fault;

    fn writes(command: LogCommand) -> Result<Vec<Persist>, LogCommand> {
        if let LogCommand::Persist(persists) = command { Ok(persists) } else { Err(command) }
    }

    fn persist(&mut self, batch: &[Persist]) -> Result<(), Fault> {
        let Some(&Persist { ticket, .. }) = batch.last() else { return Ok(()) };
        self.log.write(batch)?;
        self.tell_set_aside();
        let begun = Instant::now();
        self.log.sync()?;
        self.tell(DiskEvent::Persisted { ticket, took: begun.elapsed(), count: batch.len() });
        Ok(())
    }

    fn carry_out(&mut self, command: LogCommand) -> Result<(), Fault> {
        match command {
            LogCommand::Persist(_) => unreachable!("writes are handled by persist"),
            LogCommand::Cut(covered) => self.log.cut(&covered),
            LogCommand::Purge => {
                self.purges = true;
                Ok(())
            }
            LogCommand::Install { sealed, tree, shared } => {
                self.log.make_folder_if_gone()?;
                let durable = self.log.install(sealed, shared)?;
                self.tell_set_aside();
                self.tell(DiskEvent::Installed { position: durable.position(), tree });
                Ok(())
            }
        }
    }

    fn remove_one(&mut self) -> Result<bool, Fault> {
        if !self.purges {
            return Ok(false);
        }
        match self.log.purge() {
            Ok(Some(file)) => info!(file, "purged file that no retained snapshot needs"),
            Ok(None) => self.purges = false,
            // Like Java, continue and retry at the next purge.
            Err(fault) if fault.action == DiskOperation::Remove => {
                warn!(%fault, "purge stopped: failed to remove the oldest file");
                self.purges = false;
            }
            Err(fault) => return Err(fault),
        }
        Ok(self.purges)
    }
}

impl LogWorker {
    /// Logs data that was set aside, so that transactions are never dropped silently.
    fn tell_set_aside(&mut self) {
        for SetAsideData { folder, last, after } in self.log.take_set_aside() {
            let last = format_args!("{:x}", last.zxid());
            if after == Position::ZERO {
                warn!(
                    %folder,
                    zxid = last,
                    "the leader's snapshot replaced all local data. The old data may be the only copy and was moved to this \
                     directory. To recover it, start a standalone server on the directory; otherwise delete it"
                );
            } else {
                warn!(
                    %folder,
                    after = format_args!("{:x}", after.zxid()),
                    zxid = last,
                    "the last transactions in the local log were not found in the leader's tree. They may be the only copy \
                     and were moved to this directory. Inspect them with ZooKeeper's zkTxnLogToolkit.sh, and delete the \
                     directory if they are not needed"
                );
            }
        }
    }

    fn tell(&self, event: DiskEvent) {
        // The receiver is gone during shutdown.
        let _ = self.events.send(event);
    }
}
