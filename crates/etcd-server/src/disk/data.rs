//! The thread for slow writes: the data file and the journal.

use super::super::error::FatalError;
use super::super::metrics::Metrics;
use super::{DataEvent, DiskThreadsEvent, failed};
use etcd_member::DataFileId;
use keyspace::FlushBatch;
use server::disk_thread::DiskThread;
use server::journal_queue::{JournalNote, JournalWriter};
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError};
use std::time::{Duration, Instant};
use storage::{DataFile, Journal, Lock};
use tokio::sync::mpsc::UnboundedSender;
use tracing::{info, warn};

/// Space is released so long after the last flush that removed something, or later if a reader still holds it.
const RELEASE_AFTER: Duration = Duration::from_secs(3);
/// For so long a flush waits for that. Clients do not.
const RELEASE_DELAYS: Duration = Duration::from_secs(1);

/// A command for the data thread. Commands run in order.
pub(crate) enum DataCommand {
    /// Write what the machine changed.
    Flush { file: DataFileId, data: DataFile, flush: FlushBatch },
    /// Write a line into the journal.
    Note(JournalNote),
}

/// Starts the data thread. `lock` keeps other processes out of the folder for as long as the thread may write, which may be long after the
/// log's thread ended: a disk may hang.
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
    // The file whose space is to be released, and when.
    let mut release: Option<(DataFile, Instant)> = None;
    let mut waiting = VecDeque::new();
    loop {
        match waiting.pop_front().map_or_else(|| journal.next_before(commands, release.as_ref().map(|(_, at)| *at)), Ok) {
            Ok(DataCommand::Flush { file, data, flush }) => {
                let begun = Instant::now();
                let durable = data.write(&flush)?;
                metrics.backend_committed(begun.elapsed());
                // Dropped first: the replica's thread would copy changes that are still shared before it frees them.
                drop(flush.changes);
                // A replica that is gone needs no answer.
                let _ = events.send(DiskThreadsEvent::Data(DataEvent::Flushed(file, durable)));
                if !flush.removed.is_empty() && data.has_space_to_release() {
                    release = Some((data, Instant::now() + RELEASE_AFTER));
                }
            }
            Ok(DataCommand::Note(note)) => journal.write(note),
            Err(RecvTimeoutError::Timeout) => match release.take() {
                Some((data, _)) if data.is_space_held() => release = Some((data, Instant::now() + RELEASE_AFTER)),
                Some((data, _)) => release_space(&data, commands, &mut waiting)?,
                None => {}
            },
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}

/// Commands that come meanwhile go to `waiting`.
fn release_space(
    data: &DataFile,
    commands: &Receiver<DataCommand>,
    waiting: &mut VecDeque<DataCommand>,
) -> Result<(), FatalError> {
    let (begun, mut waits_since) = (Instant::now(), None);
    let released = data.release_space(&mut || {
        match commands.try_recv() {
            Ok(command) => {
                waiting.push_back(command);
                waits_since.get_or_insert_with(Instant::now);
            }
            Err(TryRecvError::Disconnected) => return true,
            Err(TryRecvError::Empty) => {}
        }
        waits_since.is_some_and(|since| since.elapsed() > RELEASE_DELAYS)
    })?;
    match released {
        Ok(bytes) => info!(bytes, took = ?begun.elapsed(), "gave free space of the data file back to the file system"),
        Err(error) => warn!(%error, "cannot punch holes in the data file: its free space stays in it, and is used again"),
    }
    Ok(())
}
