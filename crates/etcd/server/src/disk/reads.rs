//! The read thread. Fetches log entries for lagging followers and for replay at startup, and
//! history pages for lagging watchers.
//!
//! Every read is bounded in bytes. This thread never writes or syncs, so reads do not queue behind
//! writes to a slow disk.

use super::{DataEvent, DiskThreadsEvent, failure_reporter};
use crate::error::FatalError;
use consensus::Fetch;
use etcd_member::DataFileId;
use etcd_storage::FrozenValues;
use keyspace::{PageRequest, ReadView};
use runtime::disk_thread::DiskThread;
use std::io::ErrorKind;
use storage::repair::{Component, Damage};
use storage::{DiskError, LogReader, is_unreadable};
use tokio::sync::mpsc::UnboundedSender;

/// A command for the read thread. Commands run in order.
pub(crate) enum ReadCommand {
    /// Reads entries from the WAL.
    Fetch(Fetch),
    /// Reads a page of the MVCC history.
    Page { file: DataFileId, view: Box<ReadView<FrozenValues>>, request: PageRequest },
}

/// Spawns the read thread.
pub(crate) fn start(
    name: &str,
    log: LogReader,
    events: UnboundedSender<DiskThreadsEvent>,
) -> std::io::Result<DiskThread<ReadCommand>> {
    let on_failure = failure_reporter(events.clone());
    DiskThread::start(format!("{name}-reads"), on_failure, move |commands| {
        for command in commands {
            // The send fails only if the protocol loop has exited.
            let _ = events.send(execute(&log, command)?);
        }
        Ok(())
    })
}

fn execute(log: &LogReader, command: ReadCommand) -> Result<DiskThreadsEvent, FatalError> {
    Ok(match command {
        ReadCommand::Fetch(Fetch { reader, first, last, budget }) => DiskThreadsEvent::Fetched {
            reader,
            entries: log.read(first, last, budget).map_err(read_failure)?,
        },
        ReadCommand::Page { file, view, request } => {
            DiskThreadsEvent::Data(DataEvent::Page(file, request.read(&view)))
        }
    })
}

/// Corruption restarts the member, which then repairs its WAL.
fn read_failure(error: DiskError) -> FatalError {
    if error.source.kind() == ErrorKind::InvalidData || is_unreadable(&error.source) {
        Damage::new(Component::Log, error.path.as_str(), error.source).into()
    } else {
        error.into()
    }
}
