//! The thread for slow writes: the data file and the journal.

use super::release::SpaceRelease;
use super::{DataEvent, DiskThreadsEvent, failed};
use crate::error::FatalError;
use crate::metrics::Metrics;
use etcd_member::DataFileId;
use etcd_storage::DataFile;
use journal::Journal;
use keyspace::FlushBatch;
use runtime::disk_thread::DiskThread;
use runtime::journal_queue::{JournalNote, JournalWriter};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Instant;
use storage::Lock;
use tokio::sync::mpsc::UnboundedSender;

/// A command for the data thread. Commands run in order.
pub(crate) enum DataCommand {
    /// Write the state machine's changes to the data file.
    Flush { file: DataFileId, data: DataFile, flush: FlushBatch },
    /// Append a line to the journal.
    Note(JournalNote),
}

/// Starts the data thread. It holds the data directory lock for as long as it may write, which on a hung disk can be long after
/// the log thread has exited.
pub(crate) fn start(
    name: &str,
    journal: Journal,
    lock: Arc<Lock>,
    events: UnboundedSender<DiskThreadsEvent>,
    metrics: Arc<Metrics>,
) -> std::io::Result<DiskThread<DataCommand>> {
    DiskThread::start(format!("{name}-data"), failed(events.clone()), move |commands| {
        let _lock = lock;
        let mut journal = JournalWriter::new(journal);
        if let Err(stop) = write(&mut journal, commands, &events, &metrics) {
            failed(events)(Some(stop));
            journal.write_last(commands, |command| match command {
                DataCommand::Note(note) => Some(note),
                DataCommand::Flush { .. } => None,
            });
        }
        Ok::<(), FatalError>(())
    })
}

fn write(
    journal: &mut JournalWriter,
    commands: &Receiver<DataCommand>,
    events: &UnboundedSender<DiskThreadsEvent>,
    metrics: &Metrics,
) -> Result<(), FatalError> {
    let mut release = SpaceRelease::default();
    let mut waiting = VecDeque::new();
    loop {
        match waiting.pop_front().map_or_else(|| journal.next_before(commands, release.deadline()), Ok) {
            Ok(DataCommand::Flush { file, data, flush }) => {
                let begun = Instant::now();
                let durable = data.write(&flush)?;
                metrics.backend_committed(begun.elapsed());
                // Drop the changes before notifying the replica, which would have to copy them if they were still shared.
                drop(flush.changes);
                // The replica may have stopped.
                let _ = events.send(DiskThreadsEvent::Data(DataEvent::Flushed(file, durable)));
                release.on_flushed(file, data, !flush.removed.is_empty());
            }
            Ok(DataCommand::Note(note)) => journal.write(note),
            Err(RecvTimeoutError::Timeout) => release.step(commands, &mut waiting)?,
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}
