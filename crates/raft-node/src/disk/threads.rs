//! One thread each to write the WAL, to read it, and to save snapshots. `runtime::disk_thread` batches the WAL's syncs.

use super::directory::{RECEIVED_SNAPSHOT, SAVED_SNAPSHOT};
use super::{CHUNK_BYTES_MAX, Directory, SnapshotFile, SnapshotHeader, SnapshotWriter};
use crate::NodeError;
use crate::shared::Shared;
use consensus::{Fetch, Input, Persist, Snapshot};
use runtime::disk_thread::{DiskThread, LogWriter, write_log};
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, Sender};
use std::thread::JoinHandle;
use storage::{DiskError, DurablePosition, Log};
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::UnboundedSender;

/// The threads exit once this is dropped.
pub(crate) struct DiskQueues {
    pub(crate) log: Sender<LogCommand>,
    pub(crate) reads: Sender<Fetch>,
    pub(crate) snapshots: Sender<SnapshotCommand>,
}

pub(crate) enum LogCommand {
    Persist(Vec<Persist>),
    Compact { upto: u64 },
    Install(Box<ReceivedSnapshot>),
}

pub(crate) enum SnapshotCommand {
    Save(CapturedSnapshot),
    Discard(Box<ReceivedSnapshot>),
}

pub(crate) enum DiskEvent {
    Input(Input<raft::Message>),
    SnapshotSaved(Snapshot),
    Installed(SnapshotFile),
}

pub(crate) struct CapturedSnapshot {
    pub(crate) header: SnapshotHeader,
    pub(crate) data: crate::Snapshot,
}

pub(crate) struct ReceivedSnapshot {
    pub(crate) file: SnapshotFile,
    /// Reserves the file's name.
    pub(crate) _permit: OwnedSemaphorePermit,
}

#[derive(Clone)]
struct Context {
    shared: Arc<Shared>,
    directory: Arc<Directory>,
    events: UnboundedSender<DiskEvent>,
}

impl DiskQueues {
    pub(crate) fn start(
        log: Log,
        shared: &Arc<Shared>,
        directory: &Arc<Directory>,
        events: UnboundedSender<DiskEvent>,
        threads: &mut Vec<JoinHandle<()>>,
    ) -> io::Result<DiskQueues> {
        let context = Context { shared: shared.clone(), directory: directory.clone(), events };
        let reader = log.reader();
        Ok(DiskQueues {
            log: context.spawn("wal", NodeError::panicked, threads, |context, commands| {
                let mut worker = LogWorker { log, context };
                write_log(&mut worker, commands).and_then(|()| worker.log.close()).map_err(NodeError::disk)
            })?,
            reads: context.spawn("reads", NodeError::panicked, threads, move |context, fetches| {
                fetches.iter().try_for_each(|fetch: Fetch| {
                    let entries = reader.read(fetch.first, fetch.last, fetch.budget).map_err(NodeError::disk)?;
                    context.report(DiskEvent::Input(Input::Fetched { reader: fetch.reader, entries }));
                    Ok(())
                })
            })?,
            snapshots: context.spawn("snapshot", NodeError::machine_panicked, threads, |context, commands| {
                commands.iter().try_for_each(|command| match command {
                    SnapshotCommand::Save(captured) => context.save(captured),
                    SnapshotCommand::Discard(_received) => context.directory.remove(RECEIVED_SNAPSHOT).map_err(NodeError::disk),
                })
            })?,
        })
    }
}

impl Context {
    fn spawn<C: Send + 'static>(
        &self,
        name: &str,
        panicked: fn() -> NodeError,
        threads: &mut Vec<JoinHandle<()>>,
        work: impl FnOnce(Context, &Receiver<C>) -> Result<(), NodeError> + Send + 'static,
    ) -> io::Result<Sender<C>> {
        let context = self.clone();
        let name = format!("raft-{}-{name}", self.shared.options.id);
        let thread = DiskThread::start(name, self.shared.on_failure(panicked), |commands| work(context, commands))?;
        threads.push(thread.handle);
        Ok(thread.commands)
    }

    fn save(&self, CapturedSnapshot { header, data }: CapturedSnapshot) -> Result<(), NodeError> {
        let writer = SnapshotWriter::create(&self.directory.disk, SAVED_SNAPSHOT, self.shared.metadata().cluster(), header)?;
        let mut output =
            BufWriter::with_capacity(CHUNK_BYTES_MAX, SnapshotOutput { writer, shared: &self.shared, result: Ok(()) });
        let written = (data.0)(&mut output).and_then(|()| output.flush());
        if self.shared.has_stopped.load(Ordering::Relaxed) {
            return self.directory.remove(SAVED_SNAPSHOT).map_err(NodeError::disk);
        }

        let (output, _) = output.into_parts();
        output.result?;
        written.map_err(|error| NodeError::StateMachine(format!("cannot write a snapshot: {error}")))?;
        let file = output.writer.finish()?;
        self.publish(SAVED_SNAPSHOT, &file).map_err(NodeError::disk)?;
        self.report(DiskEvent::SnapshotSaved(file.header.metadata()));
        Ok(())
    }

    fn publish(&self, name: &str, file: &SnapshotFile) -> Result<(), DiskError> {
        self.directory.publish(name, file)?;
        self.shared.snapshot.fetch_max(file.header.index, Ordering::Relaxed);
        Ok(())
    }

    fn report(&self, event: DiskEvent) {
        // The protocol loop may have stopped.
        let _ = self.events.send(event);
    }
}

/// The writer that the user's snapshot gets. It keeps the first error, which the user's code might ignore.
struct SnapshotOutput<'a> {
    writer: SnapshotWriter,
    shared: &'a Shared,
    result: Result<(), NodeError>,
}

impl Write for SnapshotOutput<'_> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.shared.has_stopped.load(Ordering::Relaxed) {
            return Err(io::Error::other("the member has stopped"));
        }
        let chunk = &data[..data.len().min(CHUNK_BYTES_MAX)];
        if self.result.is_ok() {
            self.result = self.writer.append(chunk);
        }
        self.result.clone().map(|()| chunk.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct LogWorker {
    log: Log,
    context: Context,
}

impl LogWriter for LogWorker {
    type Command = LogCommand;
    type Error = DiskError;

    fn writes(command: LogCommand) -> Result<Vec<Persist>, LogCommand> {
        if let LogCommand::Persist(persists) = command { Ok(persists) } else { Err(command) }
    }

    fn persist(&mut self, batch: &[Persist]) -> Result<(), DiskError> {
        self.log.write(batch)?;
        self.log.sync()?;
        if let Some(last) = batch.last() {
            self.context.report(DiskEvent::Input(Input::Persisted { ticket: last.ticket }));
        }
        Ok(())
    }

    fn execute(&mut self, command: LogCommand) -> Result<(), DiskError> {
        match command {
            LogCommand::Persist(batch) => self.persist(&batch),
            LogCommand::Compact { upto } => {
                self.log.compact(upto, &DurablePosition::assume_durable(self.context.directory.snapshot_position()))
            }
            LogCommand::Install(received) => {
                let position = received.file.header.position();
                self.log.install_snapshot(position, || self.context.publish(RECEIVED_SNAPSHOT, &received.file))?;
                self.context.report(DiskEvent::Installed(received.file));
                Ok(())
            }
        }
    }

    fn remove_one(&mut self) -> Result<bool, DiskError> {
        self.log.remove_next()?;
        Ok(self.log.pending_removals() > 0)
    }
}
