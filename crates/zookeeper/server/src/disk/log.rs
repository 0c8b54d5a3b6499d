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
    /// Write and sync these.
    Persist(Vec<Persist>),
    /// A snapshot is durable: begin a new file.
    Cut(PublishedSnapshot),
    /// Let go what nobody needs, file by file, while there is nothing to write.
    Purge,
    /// What was made of a leader's snapshot takes the place of the log. `tree` is what it holds: everything of the log up to `shared`,
    /// surely, and of the rest nobody knows.
    Install { sealed: SyncedTemporarySnapshot, tree: Box<Tree>, shared: Position },
}

/// Starts the log thread. `lock` keeps other processes out of the folder for as long as the thread may write.
pub(crate) fn start(log: Log, lock: Lock, events: UnboundedSender<DiskEvent>) -> std::io::Result<DiskThread<LogCommand>> {
    let failed = failed(events.clone());
    DiskThread::start("log".to_owned(), failed, move |commands| {
        let _lock = lock;
        let mut writer = LogWorker { log, events, purges: false };
        write_log(&mut writer, commands).map_err(FatalError::from)?;
        if let Err(fault) = writer.log.close() {
            error!(%fault, "the log could not be closed");
        }
        Ok(())
    })
}

/// Has old files purged now, and then each time that `interval` has passed (Java: `DatadirCleanupManager`).
pub(crate) async fn purge_each(commands: Sender<LogCommand>, interval: Duration) {
    while commands.send(LogCommand::Purge).is_ok() {
        sleep(interval).await;
    }
}

struct LogWorker {
    log: Log,
    events: UnboundedSender<DiskEvent>,
    /// There may be files that nobody needs.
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
            LogCommand::Persist(_) => unreachable!("it is a write"),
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
            Ok(Some(file)) => info!(file, "removed: no snapshot that is kept needs it"),
            Ok(None) => self.purges = false,
            // Java goes on, too, and tries again the next time.
            Err(fault) if fault.action == DiskOperation::Remove => {
                warn!(%fault, "old files are left where they are: the oldest goes first, and cannot be removed");
                self.purges = false;
            }
            Err(fault) => return Err(fault),
        }
        Ok(self.purges)
    }
}

impl LogWorker {
    /// Nobody's transactions go without a word.
    fn tell_set_aside(&mut self) {
        for SetAsideData { folder, last, after } in self.log.take_set_aside() {
            let last = format_args!("{:x}", last.zxid());
            if after == Position::ZERO {
                warn!(
                    %folder,
                    zxid = last,
                    "the leader's snapshot has taken the place of all that this server held, which may be nowhere else: it was set aside. \
                     To get it back, start a server of its own on that folder; if nobody misses anything, remove it"
                );
            } else {
                warn!(
                    %folder,
                    after = format_args!("{:x}", after.zxid()),
                    zxid = last,
                    "the leader's tree bears no trace of the last transactions of this server's log. They may be nowhere else, so they were set aside. \
                     ZooKeeper's zkTxnLogToolkit.sh shows them; if nobody misses anything, remove the folder"
                );
            }
        }
    }

    fn tell(&self, event: DiskEvent) {
        // A member that is gone needs no answer.
        let _ = self.events.send(event);
    }
}
