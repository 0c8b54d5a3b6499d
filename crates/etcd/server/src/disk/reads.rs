//! The read thread. Fetches log entries for lagging followers and for replay at startup, and history pages for lagging watchers.
//!
//! Every read is bounded in bytes. This thread never writes or syncs, so reads do not queue behind writes to a slow disk.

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
    /// Reads entries from the WAL.
    Fetch(Fetch),
    /// Reads a page of the MVCC history.
    Page { file: DataFileId, reader: HistoryReader, want: PageRequest },
}

/// Spawns the read thread.
pub(crate) fn start(
    name: &str,
    log: LogReader,
    events: UnboundedSender<DiskThreadsEvent>,
) -> std::io::Result<DiskThread<ReadCommand>> {
    let failed = failed(events.clone());
    DiskThread::start(format!("{name}-reads"), failed, move |commands| {
        for command in commands {
            // The send fails only if the protocol loop has exited.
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
