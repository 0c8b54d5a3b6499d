//! The thread for slow writes: the data file and the journal.

use super::cleaning::CleaningSchedule;
use super::{DataEvent, DiskThreadsEvent, failure_reporter};
use crate::error::FatalError;
use crate::metrics::Metrics;
use etcd_member::DataFileId;
use etcd_storage::{CleaningGoal, DataFile, MembershipFile};
use health::PendingSync;
use journal::Journal;
use keyspace::FlushBatch;
use runtime::disk_thread::DiskThread;
use runtime::journal_queue::{JournalEntry, JournalWriter};
use runtime::space::SpaceMonitor;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Instant;
use storage::{Disk, Lock};
use tokio::sync::mpsc::UnboundedSender;

/// A command for the data thread. Commands run in order.
pub(crate) enum DataCommand {
    /// Write the state machine's changes to the data file. `timer` includes the wait for earlier
    /// commands, which can hang too.
    Flush { file: DataFileId, data: DataFile, flush: FlushBatch, timer: PendingSync },
    /// Return the space of compacted revisions to the file system.
    Clean(DataFile, CleaningGoal),
    /// Update the second copy of the member list.
    Membership(Disk, MembershipFile),
    /// Append a line to the journal.
    Journal(JournalEntry),
}

/// Starts the data thread. It holds the data directory lock for as long as it may write, which on a
/// hung disk can be long after the log thread has exited.
pub(crate) fn start(
    name: &str,
    journal: Journal,
    lock: Arc<Lock>,
    events: UnboundedSender<DiskThreadsEvent>,
    metrics: Arc<Metrics>,
    space: SpaceMonitor,
) -> std::io::Result<DiskThread<DataCommand>> {
    DiskThread::start(format!("{name}-data"), failure_reporter(events.clone()), move |commands| {
        let _lock = lock;
        let mut journal = JournalWriter::new(journal);
        if let Err(error) =
            run(&mut journal, CleaningSchedule::new(space), commands, &events, &metrics)
        {
            failure_reporter(events)(Some(error));
            journal.drain_after_failure(commands, |command| match command {
                DataCommand::Journal(record) => Some(record),
                DataCommand::Flush { .. }
                | DataCommand::Clean(..)
                | DataCommand::Membership(..) => None,
            });
        }
        Ok::<(), FatalError>(())
    })
}

fn run(
    journal: &mut JournalWriter,
    mut cleaning: CleaningSchedule,
    commands: &Receiver<DataCommand>,
    events: &UnboundedSender<DiskThreadsEvent>,
    metrics: &Metrics,
) -> Result<(), FatalError> {
    loop {
        match journal.next_before(commands, cleaning.deadline()) {
            Ok(DataCommand::Flush { file, data, flush, timer }) => {
                let started_at = Instant::now();
                let durable = data.write(&flush)?;
                drop(timer);
                metrics.backend_committed(started_at.elapsed());
                // Drop the changes before notifying the replica, which would have to copy them if
                // they were still shared.
                drop(flush.changes);
                // The replica may have stopped.
                let _ = events.send(DiskThreadsEvent::Data(DataEvent::Flushed(file, durable)));
                if !flush.removed.is_empty() {
                    cleaning.schedule(data, CleaningGoal::Sparse);
                }
            }
            Ok(DataCommand::Clean(data, goal)) => cleaning.schedule(data, goal),
            Ok(DataCommand::Membership(disk, membership)) => membership.update(&disk)?,
            Ok(DataCommand::Journal(record)) => journal.write(record),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }

        // Steady flushes must not keep the cleaner from freeing space.
        if cleaning.run_due_step()? {
            let _ = events.send(DiskThreadsEvent::Data(DataEvent::Cleaned));
        }
    }
}
