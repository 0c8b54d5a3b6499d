//! The thread that writes the WAL.

use super::{DataEvent, DiskThreadsEvent, failure_reporter};
use crate::error::FatalError;
use crate::metrics::Metrics;
use consensus::{DirIds, Persist, Position, Snapshot, Ticket};
use etcd_storage::{DirIdsFile, SealedData};
use runtime::disk_thread::{DiskThread, LogWriter, write_log};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;
use storage::repair::{self, Component};
use storage::{Disk, DiskError, DurablePosition, Lock, Log};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;

/// A command for the log thread. Commands run in order.
pub(crate) enum LogCommand {
    /// Write and sync a batch.
    Persist(Vec<Persist>),
    /// Discard entries up to `upto` that the data file covers.
    Compact { upto: u64, covered: DurablePosition },
    /// Replace the data file and the WAL with a peer's snapshot.
    Install { snapshot: Snapshot, sealed: Box<SealedData> },
    /// Ignore `Compact` from now on: the WAL may have the last copy of a corrupt part of the data
    /// file.
    KeepEntries,
    /// Keep the entries after the index that this returns, up to [`BACKUP_BYTES_MAX`].
    KeepForBackup(Box<dyn Fn() -> Option<u64> + Send>),
    /// Keep this up to date with the position before the WAL's first entry. A reader of the WAL
    /// knows only its index.
    PublishBase(Arc<Mutex<Position>>),
    /// Run a step of the scrub that needs the log.
    Scrub(Box<dyn FnOnce(&mut Log) + Send>),
    /// Store the members' known data directory IDs. `done` is signalled once they are durable.
    StoreDirIds { file: Arc<DirIdsFile>, dir_ids: DirIds, done: oneshot::Sender<()> },
}

/// Starts the log thread, which holds the data directory lock for as long as it may write.
pub(crate) fn start(
    name: &str,
    log: Log,
    root: Disk,
    lock: Arc<Lock>,
    events: UnboundedSender<DiskThreadsEvent>,
    metrics: Arc<Metrics>,
) -> std::io::Result<DiskThread<LogCommand>> {
    let on_failure = failure_reporter(events.clone());
    DiskThread::start(format!("{name}-log"), on_failure, move |commands| {
        let _lock = lock;
        let mut worker = LogWorker {
            repairing: log.lost().map(|_| root),
            log,
            retention: Retention::default(),
            published_base: None,
            events,
            metrics,
        };
        write_log(&mut worker, commands)?;
        worker.log.close().map_err(FatalError::from)
    })
}

struct LogWorker {
    /// The data directory, while the WAL lacks entries that it lost.
    repairing: Option<Disk>,
    log: Log,
    retention: Retention,
    published_base: Option<Arc<Mutex<Position>>>,
    events: UnboundedSender<DiskThreadsEvent>,
    metrics: Arc<Metrics>,
}

/// The size up to which the WAL grows to keep entries that are not archived yet.
const BACKUP_BYTES_MAX: u64 = 1 << 30;

/// Decides how much of a requested compaction happens now.
#[derive(Default)]
struct Retention {
    keeps_entries: bool,
    backup_needs: Option<Box<dyn Fn() -> Option<u64> + Send>>,
    /// A compaction that is not complete.
    requested: Option<(u64, DurablePosition)>,
}

impl Retention {
    fn compact(&mut self, log: &mut Log) -> Result<(), DiskError> {
        if self.keeps_entries {
            return Ok(());
        }
        let Some((requested, covered)) = self.requested else { return Ok(()) };
        // The last archived entry proves that the archive is this cluster's.
        let needed = self
            .backup_needs
            .as_ref()
            .and_then(|needs| needs())
            .map(|index| index.saturating_sub(1));
        let upto = needed.map_or(requested, |needed| {
            requested.min(needed.max(log.index_for_size(BACKUP_BYTES_MAX)))
        });
        if upto == requested {
            self.requested = None;
        }
        etcd_storage::compact_wal(log, upto, &covered)
    }
}

impl LogWriter for LogWorker {
    type Command = LogCommand;
    type Error = DiskError;

    fn writes(command: LogCommand) -> Result<Vec<Persist>, LogCommand> {
        if let LogCommand::Persist(persists) = command { Ok(persists) } else { Err(command) }
    }

    fn persist(&mut self, batch: &[Persist]) -> Result<(), DiskError> {
        let start = Instant::now();
        // On a hung disk, the write may already block.
        let pending = self.metrics.recorders.sync.start();
        self.log.write(batch)?;
        let written = Instant::now();
        self.log.sync()?;
        drop(pending);

        self.metrics.request_log.on_synced(batch, written);
        self.metrics.log_written(payload_bytes(batch), written - start);
        self.metrics.log_synced(written.elapsed());

        // Tickets are ordered, so the last one acknowledges the whole batch.
        if let Some(last) = batch.last() {
            self.notify_persisted(last.ticket);
        }

        self.retention.compact(&mut self.log)?;
        self.publish_base();
        self.finish_repair()
    }

    fn execute(&mut self, command: LogCommand) -> Result<(), DiskError> {
        match command {
            LogCommand::Persist(_) => unreachable!("Persist commands are handled by `persist`"),
            LogCommand::KeepEntries => {
                self.retention.keeps_entries = true;
                Ok(())
            }
            LogCommand::KeepForBackup(needs) => {
                self.retention.backup_needs = Some(needs);
                Ok(())
            }
            LogCommand::PublishBase(base) => {
                self.published_base = Some(base);
                self.publish_base();
                Ok(())
            }
            LogCommand::Compact { upto, covered } => {
                self.retention.requested = Some((upto, covered));
                self.retention.compact(&mut self.log)?;
                self.publish_base();
                Ok(())
            }
            LogCommand::Install { snapshot, sealed } => {
                let machine = Box::new(sealed.install(&mut self.log)?);
                self.publish_base();
                let _ = self
                    .events
                    .send(DiskThreadsEvent::Data(DataEvent::Installed { snapshot, machine }));
                self.finish_repair()
            }
            LogCommand::Scrub(step) => {
                step(&mut self.log);
                self.publish_base();
                Ok(())
            }
            LogCommand::StoreDirIds { file, dir_ids, done } => {
                file.save(&dir_ids)?;
                // The receiver may have been dropped with its connection.
                let _ = done.send(());
                Ok(())
            }
        }
    }

    fn remove_one(&mut self) -> Result<bool, DiskError> {
        self.log.remove_next()?;
        Ok(self.log.pending_removals() > 0)
    }
}

impl LogWorker {
    fn publish_base(&self) {
        if let Some(base) = &self.published_base {
            *base.lock().unwrap_or_else(PoisonError::into_inner) = self.log.base();
        }
    }

    fn finish_repair(&mut self) -> Result<(), DiskError> {
        if self.log.lost().is_none()
            && let Some(root) = self.repairing.take()
        {
            repair::finish(&root, Component::Log)?;
        }
        Ok(())
    }

    fn notify_persisted(&self, ticket: Ticket) {
        // The protocol loop may have stopped.
        let _ = self.events.send(DiskThreadsEvent::Persisted(ticket));
    }
}

fn payload_bytes(batch: &[Persist]) -> u64 {
    let entries = batch
        .iter()
        .filter_map(|persist| persist.append.as_ref())
        .flat_map(|append| &append.entries);
    entries.map(|entry| entry.data.len() as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use consensus::{Append, Entry, EntryKind, HardState, NodeId, Position, StateMachine};
    use etcd_storage::{DataFileOptions, OpenOutcome, open_keyspace};
    use keyspace::{Command, PutRequest};
    use runtime::disk_thread::step;
    use std::sync::mpsc::channel;
    use storage::{Identity, LogOptions, LogSchedule};
    use tokio::sync::mpsc::unbounded_channel;

    const ENTRIES: u64 = 40;

    fn persist(index: u64) -> LogCommand {
        let position = |index| if index == 0 { Position::ZERO } else { Position::new(1, index) };
        let entry = Entry {
            position: position(index),
            kind: EntryKind::Command,
            data: Bytes::from(vec![7; 600]),
        };
        let append = Some(Append { after: position(index - 1), entries: vec![entry] });
        let hard_state = Some(HardState { epoch: 1, committed: index, ..HardState::default() });
        LogCommand::Persist(vec![Persist { ticket: Ticket(index), hard_state, append }])
    }

    #[test]
    fn write_waits_for_at_most_one_segment_removal() {
        let dir = tempfile::tempdir().unwrap();
        // One entry per segment.
        let small = LogOptions {
            segment_bytes: 1 << 10,
            preallocate_bytes: 1 << 10,
            ..LogOptions::default()
        };
        let opened = open_keyspace(Disk::real(dir.path()), small, DataFileOptions::default());
        let Ok(OpenOutcome::Blank(blank)) = opened else { panic!("expected a blank directory") };
        let identity = Identity::of(1, NodeId(2));
        let store = blank
            .create_keyspace(identity, HardState::default(), Vec::new(), DataFileOptions::default())
            .unwrap();
        let segments = || std::fs::read_dir(dir.path().join("log")).unwrap().count();

        let (events, mut event_rx) = unbounded_channel();
        let mut writer = LogWorker {
            repairing: None,
            log: store.log,
            retention: Retention::default(),
            published_base: None,
            events,
            metrics: Arc::new(Metrics::new(NodeId(2))),
        };
        let (commands, command_rx) = channel();
        let mut schedule = LogSchedule::default();
        let mut step = |writer: &mut LogWorker| step(writer, &mut schedule, &command_rx).unwrap();
        for index in 1..=ENTRIES {
            commands.send(persist(index)).unwrap();
            while step(&mut writer) {}
        }
        let mut machine = store.machine;
        for index in 1..=ENTRIES {
            let put = PutRequest { key: Bytes::from_static(b"key"), ..PutRequest::default() };
            machine.apply(Position::new(1, index), Command::Put(put), &mut Vec::new()).unwrap();
        }
        let flush = machine.flush();
        let covered = machine.values().file().write(&flush).unwrap();

        let before = segments();
        assert!(before as u64 >= ENTRIES);
        commands.send(LogCommand::Compact { upto: ENTRIES, covered }).unwrap();
        assert!(step(&mut writer));
        assert_eq!(segments(), before, "compaction must defer segment removal");
        for index in ENTRIES + 1..ENTRIES + 10 {
            commands.send(persist(index)).unwrap();
            assert!(step(&mut writer) && step(&mut writer));
            // The new entry added a segment.
            assert_eq!(segments(), before, "one segment is removed after each write");
        }

        // Once idle, the thread removes the remaining segments and exits.
        commands.send(persist(ENTRIES + 10)).unwrap();
        drop(commands);
        write_log(&mut writer, &command_rx).unwrap();
        assert!(segments() <= 12, "{} segments are left", segments());
        drop(writer);
        let tickets = std::iter::from_fn(|| event_rx.try_recv().ok())
            .filter(|event| matches!(event, DiskThreadsEvent::Persisted(_)));
        assert_eq!(tickets.count() as u64, ENTRIES + 10);
    }
}
