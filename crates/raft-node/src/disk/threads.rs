//! One thread each to write the WAL, to read it, and to save snapshots. `runtime::disk_thread`
//! batches the WAL's syncs.

use super::directory::{RECEIVED_SNAPSHOT, SAVED_SNAPSHOT};
use super::{CHUNK_BYTES_MAX, Directory, SnapshotFile, SnapshotHeader, SnapshotWriter};
use crate::NodeError;
use crate::protocol_loop::{LocalEvent, ToReplica};
use crate::shared::{Shared, wait_until};
use crate::until_stopped::UntilStopped;
use consensus::{Fetch, Input, Persist};
use runtime::disk_thread::{DiskThread, LogWriter, write_log};
use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};
use storage::{DiskError, DurablePosition, Log, without_reserve};
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::UnboundedSender;

/// Interval between checks for a stop while the user's snapshot produces no data.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Timeout for the function of an abandoned snapshot to return.
pub(crate) const SERIALIZER_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The threads exit once this is dropped.
pub(crate) struct DiskQueues {
    pub(crate) log: Sender<LogCommand>,
    pub(crate) reads: Sender<Fetch>,
    pub(crate) snapshots: Sender<CapturedSnapshot>,
}

pub(crate) enum LogCommand {
    Persist(Vec<Persist>),
    Compact { upto: u64 },
    Install(Box<ReceivedSnapshot>),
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
    events: UnboundedSender<LocalEvent>,
}

impl DiskQueues {
    pub(crate) fn start(
        log: Log,
        shared: &Arc<Shared>,
        directory: &Arc<Directory>,
        events: UnboundedSender<LocalEvent>,
        threads: &mut Vec<JoinHandle<()>>,
    ) -> io::Result<DiskQueues> {
        let context = Context { shared: shared.clone(), directory: directory.clone(), events };
        let reader = log.reader();
        Ok(DiskQueues {
            log: context.spawn("wal", threads, |context, commands| {
                let mut worker = LogWorker { log, context };
                write_log(&mut worker, commands)
                    .and_then(|()| worker.log.close())
                    .map_err(NodeError::disk)
            })?,
            reads: context.spawn("reads", threads, move |context, fetches| {
                fetches.iter().try_for_each(|fetch: Fetch| {
                    let entries = reader
                        .read(fetch.first, fetch.last, fetch.budget)
                        .map_err(NodeError::disk)?;
                    context.report(LocalEvent::Input(Input::Fetched {
                        reader: fetch.reader,
                        entries,
                    }));
                    Ok(())
                })
            })?,
            snapshots: context.spawn("snapshot", threads, |context, snapshots| {
                snapshots.iter().try_for_each(|captured| context.save(captured))
            })?,
        })
    }
}

impl Context {
    fn spawn<C: Send + 'static>(
        &self,
        name: &str,
        threads: &mut Vec<JoinHandle<()>>,
        work: impl FnOnce(Context, &Receiver<C>) -> Result<(), NodeError> + Send + 'static,
    ) -> io::Result<Sender<C>> {
        let context = self.clone();
        let name = format!("raft-{}-{name}", self.shared.options.id);
        let thread =
            DiskThread::start(name, self.shared.on_failure(NodeError::panicked), |commands| {
                work(context, commands)
            })?;
        threads.push(thread.handle);
        Ok(thread.commands)
    }

    /// Abandons a snapshot that fails, because the log still has its entries. Its partial file
    /// would take the WAL's space.
    fn save(&self, captured: CapturedSnapshot) -> Result<(), NodeError> {
        let member = self.shared.options.id;
        let snapshot = captured.header.metadata();
        let index = snapshot.position.index;
        let started_at = Instant::now();

        let (written, _) = without_reserve(|| self.write_snapshot(captured));
        if let Ok(Some(file)) = written {
            self.publish(SAVED_SNAPSHOT, &file).map_err(NodeError::disk)?;
            tracing::info!(member, index, elapsed = ?started_at.elapsed(), "saved a snapshot");
            self.report(LocalEvent::ToReplica(ToReplica::SnapshotSaved(snapshot)));
            return Ok(());
        }

        if let Err(error) = written
            && !self.shared.has_stopped.load(Ordering::Relaxed)
        {
            tracing::warn!(member, index, %error, "abandoned a snapshot; the log grows until a later one succeeds");
            self.shared.snapshot_error.send_replace(Some(error.to_string()));
        }
        self.directory.remove(SAVED_SNAPSHOT).map_err(NodeError::disk)?;
        self.report(LocalEvent::ToReplica(ToReplica::SnapshotAbandoned(snapshot)));
        Ok(())
    }

    /// Returns `None` if the member stops, or installs a newer snapshot.
    fn write_snapshot(
        &self,
        CapturedSnapshot { header, data }: CapturedSnapshot,
    ) -> Result<Option<SnapshotFile>, NodeError> {
        // The user's code gets a thread without any file, which can be left behind.
        let (sender, chunks) = sync_channel(1);
        let shared = self.shared.clone();
        let serializer =
            Builder::new().name(format!("raft-{}-serialize", shared.options.id)).spawn(move || {
                let inner = BufWriter::with_capacity(CHUNK_BYTES_MAX, ChunkSender(sender));
                let mut output = UntilStopped { inner, has_stopped: &shared.has_stopped };
                data.write_to(&mut output).and_then(|()| output.flush())
            });
        let serializer = serializer.map_err(NodeError::thread)?;

        let Some(writer) = self.write_chunks(header, chunks)? else {
            // Its next write fails. Until it returns, it may hold the state machine's files, which
            // the program wants to reopen.
            wait_until(|| serializer.is_finished(), SERIALIZER_EXIT_TIMEOUT);
            return Ok(None);
        };

        let written = serializer.join().map_err(|_| NodeError::machine_panicked())?;
        written.map_err(|error| {
            NodeError::StateMachine(format!("cannot write a snapshot: {error}"))
        })?;
        writer.finish().map(Some)
    }

    fn write_chunks(
        &self,
        header: SnapshotHeader,
        chunks: Receiver<Vec<u8>>,
    ) -> Result<Option<SnapshotWriter>, NodeError> {
        let index = header.index;
        let mut writer = SnapshotWriter::create(
            &self.directory.disk,
            SAVED_SNAPSHOT,
            self.shared.metadata().cluster(),
            header,
        )?;
        while !self.shared.has_stopped.load(Ordering::Relaxed)
            && self.shared.snapshot.load(Ordering::Relaxed) <= index
        {
            match chunks.recv_timeout(STOP_CHECK_INTERVAL) {
                Ok(chunk) => writer.append(&chunk)?,
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(Some(writer)),
            }
        }
        Ok(None)
    }

    fn publish(&self, name: &str, file: &SnapshotFile) -> Result<(), DiskError> {
        self.directory.publish(name, file)?;
        self.shared.snapshot.fetch_max(file.header.index, Ordering::Relaxed);
        self.shared.snapshot_error.send_replace(None);
        Ok(())
    }

    fn report(&self, event: LocalEvent) {
        // The protocol loop may have stopped.
        let _ = self.events.send(event);
    }
}

/// The writer that the user's snapshot gets.
struct ChunkSender(SyncSender<Vec<u8>>);

impl Write for ChunkSender {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let chunk = &data[..data.len().min(CHUNK_BYTES_MAX)];
        self.0
            .send(chunk.to_vec())
            .map(|()| chunk.len())
            .map_err(|_| io::Error::other("the snapshot was abandoned"))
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
            self.context.report(LocalEvent::Input(Input::Persisted { ticket: last.ticket }));
        }
        Ok(())
    }

    fn execute(&mut self, command: LogCommand) -> Result<(), DiskError> {
        match command {
            LogCommand::Persist(batch) => self.persist(&batch),
            LogCommand::Compact { upto } => self.log.compact(
                upto,
                &DurablePosition::assume_durable(self.context.directory.snapshot_position()),
            ),
            LogCommand::Install(received) => {
                let position = received.file.header.position();
                self.log.install_snapshot(position, || {
                    self.context.publish(RECEIVED_SNAPSHOT, &received.file)
                })?;
                self.context.report(LocalEvent::ToReplica(ToReplica::Installed(received.file)));
                Ok(())
            }
        }
    }

    fn remove_one(&mut self) -> Result<bool, DiskError> {
        self.log.remove_next()?;
        Ok(self.log.pending_removals() > 0)
    }
}
