//! The data thread. It does the disk work that must not delay a log sync: old entries, snapshots, the journal.

use super::super::engine::Tree;
use super::super::error::FatalError;
use super::{DiskEvent, LogCommand, ReceivedSnapshot, failed};
use bytes::Bytes;
use consensus::{Entry, Fetch, Position, StateMachine};
use server::disk_thread::DiskThread;
use server::journal_queue::{JournalNote, JournalWriter};
use std::sync::mpsc::{Receiver, Sender};
use storage::Journal;
use storage::zookeeper::{LogReader, SnapshotWriter, Snapshots, merge};
use tokio::sync::mpsc::UnboundedSender;
use tracing::info;
use zookeeper::{Malformed, txn};

/// So many bytes of old entries are looked at together.
const READ_BYTES: usize = 8 << 20;

/// A command for the data thread. Commands run in order.
pub(crate) enum SnapshotAndFetchCommand {
    /// Read old entries.
    Fetch(Fetch),
    /// Write a piece of the snapshot that this server takes.
    Write { position: Position, chunk: Bytes },
    /// That was the last piece.
    Finish(Position),
    /// Make one snapshot of the leader's and of what followed it, and put it into force.
    Merge { arrived: ReceivedSnapshot, entries: Vec<Entry> },
    /// Put an operator's snapshot into force, and set aside all that was there.
    Replace(ReceivedSnapshot),
    /// Write a line into the journal.
    Note(JournalNote),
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
    let mut worker = SnapshotAndFetchWorker { reader, snapshots, journal, taking: None, log, events: events.clone() };
    DiskThread::start("data".to_owned(), failed(events.clone()), move |commands| {
        if let Err(stop) = worker.run(commands) {
            failed(events)(Some(stop));
            worker.journal.write_last(commands, |command| {
                if let SnapshotAndFetchCommand::Note(note) = command { Some(note) } else { None }
            });
        }
        Ok::<(), FatalError>(())
    })
}

struct SnapshotAndFetchWorker {
    reader: LogReader,
    snapshots: Snapshots,
    journal: JournalWriter,
    /// The snapshot that this server takes.
    taking: Option<(Position, SnapshotWriter)>,
    log: Sender<LogCommand>,
    events: UnboundedSender<DiskEvent>,
}

impl SnapshotAndFetchWorker {
    fn run(&mut self, commands: &Receiver<SnapshotAndFetchCommand>) -> Result<(), FatalError> {
        while let Some(command) = self.journal.next(commands) {
            if let Some(event) = self.carry_out(command)? {
                // A member that is gone needs no answer.
                let _ = self.events.send(event);
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, command: SnapshotAndFetchCommand) -> Result<Option<DiskEvent>, FatalError> {
        match command {
            SnapshotAndFetchCommand::Fetch(Fetch { reader, first, last, budget }) => {
                let entries = self.reader.read(first, last, budget)?;
                Ok(Some(DiskEvent::Fetched { reader, entries }))
            }
            SnapshotAndFetchCommand::Write { position, chunk } => {
                self.writer(position)?.write(&chunk)?;
                Ok(Some(DiskEvent::ChunkWritten))
            }
            SnapshotAndFetchCommand::Finish(position) => {
                self.writer(position)?;
                let (_, writer) = self.taking.take().expect("the writer was there a moment ago");
                let durable = writer.finish()?.publish()?;
                info!(zxid = format_args!("{:x}", position.zxid()), "took a snapshot");
                Ok(Some(DiskEvent::Saved(durable)))
            }
            SnapshotAndFetchCommand::Merge { arrived: ReceivedSnapshot { sealed, tree }, entries } => {
                self.taking = None;
                let merged = merge(&self.snapshots, sealed, &entries, |_| Ok(*tree), apply);
                let (sealed, mut tree) = merged.map_err(|error| FatalError::Data(error.to_string()))?;
                tree.settle();
                let shared = self.shared(&tree);
                let _ = self.log.send(LogCommand::Install { sealed, tree: Box::new(tree), shared });
                Ok(None)
            }
            SnapshotAndFetchCommand::Replace(ReceivedSnapshot { sealed, tree }) => {
                self.taking = None;
                let _ = self.log.send(LogCommand::Install { sealed, tree, shared: Position::ZERO });
                Ok(None)
            }
            SnapshotAndFetchCommand::Note(note) => {
                self.journal.write(note);
                Ok(None)
            }
        }
    }

    /// The last transaction of this server's log that left a trace in a leader's tree: up to there the leader has what this server has.
    /// Zero if none did, or if the log cannot be read.
    fn shared(&self, tree: &Tree) -> Position {
        let (mut shared, mut read) = (Position::ZERO, self.reader.base());
        while let Ok(entries) = self.reader.read(read.zxid(), u64::MAX, READ_BYTES) {
            let before = read;
            for entry in entries.iter().filter(|entry| entry.position > before) {
                read = entry.position;
                if txn::decode(&entry.data).is_ok_and(|txn| tree.bears_trace_of(&txn)) {
                    shared = entry.position;
                }
            }
            if read == before {
                // Old files may have gone meanwhile.
                let base = self.reader.base();
                if base <= read {
                    break;
                }
                read = base;
            }
        }
        shared
    }

    /// The writer of the snapshot of `position`; a new one takes the place of another's.
    fn writer(&mut self, position: Position) -> Result<&mut SnapshotWriter, FatalError> {
        if self.taking.as_ref().is_none_or(|(taken, _)| *taken != position) {
            self.taking = Some((position, self.snapshots.take(position)?));
        }
        let (_, writer) = self.taking.as_mut().expect("made a moment ago");
        Ok(writer)
    }
}

fn apply(tree: &mut Tree, entry: &Entry) -> Result<(), Malformed> {
    // Nobody is served yet: nobody watches, and nobody waits for an answer.
    let _ = tree.apply(entry.position, txn::decode(&entry.data)?, &mut Vec::new());
    Ok(())
}
