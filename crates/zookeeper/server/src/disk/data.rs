//! The data thread. It does the disk work that must not delay a log sync: old entries, snapshots,
//! the journal.
//!
//! A snapshot is encoded from a point-in-time view of the tree. Meanwhile, the tree copies each
//! page of nodes that it modifies.

use super::event::{DiskEvent, failure_reporter};
use super::{LogCommand, ReceivedSnapshot};
use crate::engine::Tree;
use crate::error::FatalError;
use consensus::{DetachedSnapshot, Entry, Fetch, Position, StateMachine};
use journal::Journal;
use runtime::disk_thread::DiskThread;
use runtime::journal_queue::{JournalEntry, JournalWriter};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender};
use std::time::Instant;
use storage::{pace, paced};
use tokio::sync::mpsc::UnboundedSender;
use tracing::info;
use zookeeper_storage::{LogReader, SnapshotWriter, Snapshots, merge};
use zookeeper_wire::{Malformed, txn};

/// Batch size for scanning old log entries.
const READ_BYTES: usize = 8 << 20;

/// A command for the data thread. Commands run in order.
pub(crate) enum SnapshotAndFetchCommand {
    /// Read old entries.
    Fetch(Fetch),
    /// Start a local snapshot. Later commands are interleaved with its chunks; `Merge` and
    /// `Replace` cancel it.
    Save { position: Position, chunks: DetachedSnapshot },
    /// Merge the leader's snapshot with the entries that followed it, and install the result.
    Merge { received: ReceivedSnapshot, entries: Vec<Entry> },
    /// Install an uploaded snapshot, and set aside all existing data.
    Replace(ReceivedSnapshot),
    /// Append a line to the journal.
    Journal(JournalEntry),
}

/// Starts the data thread.
pub(crate) fn start(
    reader: LogReader,
    snapshots: Snapshots,
    journal: Journal,
    log: Sender<LogCommand>,
    events: UnboundedSender<DiskEvent>,
) -> std::io::Result<DiskThread<SnapshotAndFetchCommand>> {
    let journal = JournalWriter::new(journal);
    let mut worker = SnapshotAndFetchWorker {
        reader,
        snapshots,
        journal,
        active_snapshot: None,
        log,
        events: events.clone(),
    };
    DiskThread::start("data".to_owned(), failure_reporter(events.clone()), move |commands| {
        if let Err(error) = paced(|| worker.run(commands)) {
            failure_reporter(events)(Some(error));
            worker.journal.drain_after_failure(commands, |command| {
                if let SnapshotAndFetchCommand::Journal(note) = command { Some(note) } else { None }
            });
        }
        Ok::<(), FatalError>(())
    })
}

struct SnapshotAndFetchWorker {
    reader: LogReader,
    snapshots: Snapshots,
    journal: JournalWriter,
    /// The local snapshot in progress.
    active_snapshot: Option<(DetachedSnapshot, SnapshotWriter)>,
    log: Sender<LogCommand>,
    events: UnboundedSender<DiskEvent>,
}

impl SnapshotAndFetchWorker {
    fn run(&mut self, commands: &Receiver<SnapshotAndFetchCommand>) -> Result<(), FatalError> {
        loop {
            match self
                .journal
                .next_before(commands, self.active_snapshot.is_some().then(Instant::now))
            {
                Ok(command) => {
                    let event = self.execute(command)?;
                    self.report(event);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            }
            let saved = self.continue_snapshot()?;
            self.report(saved);
        }
    }

    fn report(&self, event: Option<DiskEvent>) {
        if let Some(event) = event {
            // The receiver is gone during shutdown.
            let _ = self.events.send(event);
        }
    }

    /// Encodes and writes one chunk of the local snapshot. Publishes it after the last chunk.
    fn continue_snapshot(&mut self) -> Result<Option<DiskEvent>, FatalError> {
        let Some((mut chunks, mut writer)) = self.active_snapshot.take() else { return Ok(None) };
        if let Some(chunk) = chunks.next() {
            writer.write(&chunk)?;
            pace(chunk.len());
            self.active_snapshot = Some((chunks, writer));
            return Ok(None);
        }
        // Dropping the snapshot ends copy-on-write in the tree.
        drop(chunks);
        let durable = writer.finish()?.publish()?;
        info!(zxid = format_args!("{:x}", durable.position().zxid()), "took a snapshot");
        Ok(Some(DiskEvent::Saved(durable)))
    }

    fn execute(
        &mut self,
        command: SnapshotAndFetchCommand,
    ) -> Result<Option<DiskEvent>, FatalError> {
        match command {
            SnapshotAndFetchCommand::Fetch(fetch) => {
                let (entries, damage) = self.reader.fetch(&fetch)?;
                self.report(damage.map(DiskEvent::Damaged));
                Ok(Some(DiskEvent::Fetched { reader: fetch.reader, entries }))
            }
            SnapshotAndFetchCommand::Save { position, chunks } => {
                self.active_snapshot = Some((chunks, self.snapshots.take(position)?));
                Ok(None)
            }
            SnapshotAndFetchCommand::Merge {
                received: ReceivedSnapshot { sealed, tree },
                entries,
            } => {
                self.active_snapshot = None;
                let merged = merge(&self.snapshots, sealed, &entries, |_| Ok(*tree), apply);
                let (sealed, mut tree) =
                    merged.map_err(|error| FatalError::Data(error.to_string()))?;
                tree.reset_digest_check();
                let last_common = self.last_common(&tree);
                let _ = self.log.send(LogCommand::Install {
                    sealed,
                    tree: Box::new(tree),
                    last_common,
                });
                Ok(None)
            }
            SnapshotAndFetchCommand::Replace(ReceivedSnapshot { sealed, tree }) => {
                self.active_snapshot = None;
                let _ = self.log.send(LogCommand::Install {
                    sealed,
                    tree,
                    last_common: Position::ZERO,
                });
                Ok(None)
            }
            SnapshotAndFetchCommand::Journal(note) => {
                self.journal.write(note);
                Ok(None)
            }
        }
    }

    /// The last transaction in the local log whose effect is visible in the leader's `tree`. The
    /// histories match up to that position. Returns zero if there is none, or if the log cannot be
    /// read.
    fn last_common(&self, tree: &Tree) -> Position {
        let mut last_common = Position::ZERO;
        let mut read = self.reader.base();
        while let Ok(entries) = self.reader.read(read.zxid(), u64::MAX, READ_BYTES) {
            let before = read;
            for entry in entries.iter().filter(|entry| entry.position > before) {
                read = entry.position;
                if txn::decode(&entry.data).is_ok_and(|txn| tree.reflects_txn(&txn)) {
                    last_common = entry.position;
                }
            }
            if read == before {
                // Old log files may have been purged concurrently.
                let base = self.reader.base();
                if base <= read {
                    break;
                }
                read = base;
            }
        }
        last_common
    }
}

fn apply(tree: &mut Tree, entry: &Entry) -> Result<(), Malformed> {
    // No clients are served yet, so there are no watches to trigger or replies to send.
    let _ = tree.apply(entry.position, txn::decode(&entry.data)?, &mut Vec::new());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::FetchRecipient;
    use std::sync::mpsc::channel;
    use tokio::sync::mpsc::unbounded_channel;
    use znodes::Settings;
    use zookeeper_storage::{Options, open};

    /// Queues a snapshot, an optional other command and 20 fetches. Returns the number of fetches
    /// completed before the snapshot was saved.
    fn saved_after(
        other: impl FnOnce(ReceivedSnapshot) -> Option<SnapshotAndFetchCommand>,
    ) -> Option<usize> {
        let dir = tempfile::tempdir().unwrap();
        let disk = storage::Disk::real(dir.path());
        let tree = |index| {
            let mut tree = Tree::new(Settings::default());
            (1..=index).for_each(|index| tree.skip(Position::new(1, index)));
            tree
        };
        let store =
            open(disk.clone(), disk, Options::default(), || tree(0).detached_snapshot(1).collect())
                .unwrap();
        let mut writer = store.snapshots.take(Position::new(1, 2)).unwrap();
        tree(2).detached_snapshot(1).for_each(|chunk| writer.write(&chunk).unwrap());
        let received =
            ReceivedSnapshot { sealed: writer.finish().unwrap(), tree: Box::new(tree(2)) };

        let save = SnapshotAndFetchCommand::Save {
            position: Position::new(1, 1),
            chunks: tree(1).detached_snapshot(1),
        };
        let fetch = |_| {
            SnapshotAndFetchCommand::Fetch(Fetch {
                reader: FetchRecipient::Machine,
                first: 0,
                last: 1,
                budget: 1,
            })
        };
        let (command_tx, commands) = channel();
        let (events, mut event_rx) = unbounded_channel();
        [save]
            .into_iter()
            .chain(other(received))
            .chain((0..20).map(fetch))
            .for_each(move |command| command_tx.send(command).unwrap());
        let reader = store.log.reader();
        let snapshots = store.snapshots;
        let journal = JournalWriter::new(store.journal);
        SnapshotAndFetchWorker {
            reader,
            snapshots,
            journal,
            active_snapshot: None,
            log: channel().0,
            events,
        }
        .run(&commands)
        .unwrap();
        std::iter::from_fn(|| event_rx.try_recv().ok())
            .position(|event| matches!(event, DiskEvent::Saved(_)))
    }

    #[test]
    fn fetches_interleave_with_snapshot() {
        assert!(matches!(saved_after(|_| None), Some(2..19)));
    }

    #[test]
    fn merge_and_replace_cancel_snapshot() {
        assert_eq!(saved_after(|received| Some(SnapshotAndFetchCommand::Replace(received))), None);
        assert_eq!(
            saved_after(|received| Some(SnapshotAndFetchCommand::Merge {
                received,
                entries: Vec::new()
            })),
            None
        );
    }
}
