//! The thread that reads old data: log entries for lagging followers and for the state machine after a start, and pages of history
//! for lagging watchers.
//!
//! Each read has a bound in bytes, and nothing is written or synced here: no reader waits for a slow disk's writes.

use super::{DataEvent, DiskThreadsEvent, failed};
use crate::error::FatalError;
use consensus::Fetch;
use etcd_member::DataFileId;
use etcd_storage::HistoryReader;
use keyspace::PageRequest;
use runtime::disk_thread::DiskThread;
use storage::LogReader;
use tokio::sync::mpsc::UnboundedSender;

/// A command for the read thread. Commands run in order.
pub(crate) enum ReadCommand {
    /// Old entries.
    Fetch(Fetch),
    /// A page of the history.
    Page { file: DataFileId, reader: HistoryReader, want: PageRequest },
}

/// Starts the reading thread.
pub(crate) fn start(
    name: &str,
    log: LogReader,
    events: UnboundedSender<DiskThreadsEvent>,
) -> std::io::Result<DiskThread<ReadCommand>> {
    let failed = failed(events.clone());
    DiskThread::start(format!("{name}-reads"), failed, move |commands| {
        for command in commands {
            // A protocol that is gone needs no answer.
            let _ = events.send(carry_out(&log, command)?);
        }
        Ok(())
    })
}

fn carry_out(log: &LogReader, command: ReadCommand) -> Result<DiskThreadsEvent, FatalError> {
    Ok(match command {
        ReadCommand::Fetch(Fetch { reader, first, last, budget }) => {
            DiskThreadsEvent::Fetched { reader, entries: log.read(first, last, budget)? }
        }
        ReadCommand::Page { file, reader, want } => DiskThreadsEvent::Data(DataEvent::Page(file, reader.read(want)?)),
    })
}
