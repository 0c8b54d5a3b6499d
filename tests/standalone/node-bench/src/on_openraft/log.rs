//! A log that is read from memory, and written by a thread with group commit.
//!
//! Like `raft-node`'s WAL, the file is checksummed, preallocated with zeros, and synced with
//! `fdatasync`. It is never compacted.

use super::types::{Entry, LogId, Types, Vote};
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt;
use openraft::{LogState, RaftLogReader};
use serde::Serialize;
use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard};

/// Preallocation increment, as in `raft-node`.
const PREALLOCATE_BYTES: u64 = 512 << 10;
/// The unit in which zeros are written, as in `raft-node`. Larger writes slow later syncs down.
static ZEROS: [u8; 32 << 10] = [0; _];

#[derive(Clone)]
pub struct Log {
    state: Arc<Mutex<State>>,
    writer: Sender<(Record, IOFlushed<Types>)>,
}

#[derive(Default)]
struct State {
    entries: VecDeque<Entry>,
    purged: Option<LogId>,
    vote: Option<Vote>,
}

#[derive(Serialize)]
enum Record {
    Entries(Vec<Entry>),
    Vote(Vote),
    TruncateAfter(Option<LogId>),
}

impl Log {
    pub fn create(dir: &Path) -> io::Result<Log> {
        let file = File::create_new(dir.join("log"))?;
        File::open(dir)?.sync_all()?;
        let (writer, queue) = channel();
        std::thread::spawn(move || write_batches(&file, &queue).expect("write the log"));
        Ok(Log { state: Arc::default(), writer })
    }

    fn enqueue(&self, record: Record, callback: IOFlushed<Types>) -> io::Result<()> {
        self.writer
            .send((record, callback))
            .map_err(|_| io::Error::other("the log's thread has failed"))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("log lock poisoned")
    }
}

impl State {
    /// The number of entries below `index`.
    fn offset(&self, index: u64) -> usize {
        self.entries
            .front()
            .map_or(0, |first| index.saturating_sub(first.log_id.index) as usize)
            .min(self.entries.len())
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let state = self.state();
        let start = match range.start_bound() {
            Bound::Included(&index) => index,
            Bound::Excluded(&index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(&index) => index + 1,
            Bound::Excluded(&index) => index,
            Bound::Unbounded => u64::MAX,
        };
        Ok(state
            .entries
            .range(state.offset(start)..state.offset(end.max(start)))
            .cloned()
            .collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.state().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let state = self.state();
        let last_log_id = state.entries.back().map(|entry| entry.log_id).or(state.purged);
        Ok(LogState { last_purged_log_id: state.purged, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.state().vote = Some(*vote);
        let (sender, synced) = Types::oneshot();
        self.enqueue(Record::Vote(*vote), IOFlushed::signal(sender))?;
        synced.await.map_err(io::Error::other)?
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        callback: IOFlushed<Types>,
    ) -> io::Result<()> {
        let entries: Vec<Entry> = entries.into_iter().collect();
        self.state().entries.extend(entries.iter().cloned());
        self.enqueue(Record::Entries(entries), callback)
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let mut state = self.state();
        let kept = last.map_or(0, |last| state.offset(last.index + 1));
        state.entries.truncate(kept);
        self.enqueue(Record::TruncateAfter(last), IOFlushed::noop())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let mut state = self.state();
        let count = state.offset(last.index + 1);
        state.entries.drain(..count);
        state.purged = Some(last);
        Ok(())
    }
}

/// Makes all queued records durable with one write and one sync.
fn write_batches(file: &File, queue: &Receiver<(Record, IOFlushed<Types>)>) -> anyhow::Result<()> {
    let mut buffer = Vec::new();
    let mut end = 0;
    let mut allocated = 0;
    while let Ok(first) = queue.recv() {
        let (records, callbacks): (Vec<_>, Vec<_>) =
            std::iter::once(first).chain(queue.try_iter()).unzip();
        buffer.clear();
        postcard::to_io(&records, &mut buffer)?;
        buffer.extend(crc32c::crc32c(&buffer).to_le_bytes());
        file.write_all_at(&buffer, end)?;
        end += buffer.len() as u64;

        if end > allocated {
            allocated = end.next_multiple_of(PREALLOCATE_BYTES);
            let aligned = end.next_multiple_of(ZEROS.len() as u64);
            file.write_all_at(&ZEROS[..(aligned - end) as usize], end)?;
            (aligned..allocated)
                .step_by(ZEROS.len())
                .try_for_each(|offset| file.write_all_at(&ZEROS, offset))?;
        }

        file.sync_data()?;
        callbacks.into_iter().for_each(|callback| callback.io_completed(Ok(())));
    }
    Ok(())
}
