//! The audit log writer. A product defines the records and their format. The ordinary log also uses
//! it for pipes.
//!
//! ```text
//!   record ──▶ bounded queue ──▶ thread: format, write in batches ──▶ output
//!                │ full                    │ error
//!                ▼                         ▼
//!             dropped                    failed
//! ```
//!
//! A slow or full disk never blocks or stops the server. Lost records are counted, and reported in
//! the server's log.

use crate::{FollowedFile, RotatingFile, Rotation};
use std::fmt;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::ThreadId;
use std::time::{Duration, Instant};
use tracing::error;

/// Timeout for writing the queued records in a flush or at shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum interval between two reports of lost records.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// An entry of an audit log.
pub trait AuditRecord: Send + 'static {
    /// The name of the log in messages, and of its thread.
    const LOG_NAME: &'static str = "audit log";
    /// Maximum total size of the queued records.
    const QUEUE_BYTES_MAX: usize = 64 << 20;
    /// Size from which a batch takes no more records.
    const BATCH_BYTES: usize = 64 << 10;

    /// Approximate size of the record's variable-length fields.
    fn text_bytes(&self) -> usize;

    /// Appends one line, without its line break. Text from clients must be escaped. Runs on the
    /// writer's thread.
    fn format(&self, line: &mut String);
}

/// The destination of an audit log.
#[derive(Clone, Debug)]
pub enum AuditOutput {
    Stdout,
    Stderr,
    /// A file that another writer also appends to, and that is therefore not rotated.
    SharedFile(PathBuf),
    RotatedFile(PathBuf, Rotation),
}

impl AuditOutput {
    /// The file, unless the output is a standard stream.
    pub fn path(&self) -> Option<&Path> {
        match self {
            AuditOutput::Stdout | AuditOutput::Stderr => None,
            AuditOutput::SharedFile(path) | AuditOutput::RotatedFile(path, _) => Some(path),
        }
    }

    fn open(&self) -> io::Result<Box<dyn Write + Send>> {
        Ok(match self {
            AuditOutput::Stdout => Box::new(io::stdout()),
            AuditOutput::Stderr => Box::new(io::stderr()),
            AuditOutput::SharedFile(path) => Box::new(FollowedFile::open(path)?),
            AuditOutput::RotatedFile(path, rotation) => {
                Box::new(RotatingFile::open(path, rotation)?)
            }
        })
    }
}

impl fmt::Display for AuditOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AuditOutput::Stdout => f.write_str("stdout"),
            AuditOutput::Stderr => f.write_str("stderr"),
            AuditOutput::SharedFile(path) | AuditOutput::RotatedFile(path, _) => {
                write!(f, "{}", path.display())
            }
        }
    }
}

/// Numbers of records since the writer started.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AuditCounts {
    pub written: u64,
    /// Records that did not fit in the queue.
    pub dropped: u64,
    /// Records in a failed write. Some of them may have reached the output.
    pub failed: u64,
}

/// Writes records in order on its own thread. Dropping the writer waits up to five seconds for the
/// queue and a sync of the file.
pub struct AuditWriter<R> {
    queue: Sender<Message<R>>,
    thread_id: ThreadId,
    counters: Arc<Counters>,
}

enum Message<R> {
    Record(R),
    /// The thread drops the sender when it has written the earlier records.
    Flush(Sender<()>),
    /// The thread drops the sender when it has finished.
    Close(Sender<()>),
}

#[derive(Default)]
struct Counters {
    queued_bytes: AtomicUsize,
    written: AtomicU64,
    dropped: AtomicU64,
    failed: AtomicU64,
}

impl<R: AuditRecord> AuditWriter<R> {
    /// Opens the output and starts the thread.
    pub fn start(output: &AuditOutput) -> io::Result<AuditWriter<R>> {
        AuditWriter::start_with(output.open()?, output.path().map(Path::to_owned))
    }

    /// Starts the thread on an open output. The file at `path` is synced at shutdown.
    pub fn start_with(
        output: Box<dyn Write + Send>,
        path: Option<PathBuf>,
    ) -> io::Result<AuditWriter<R>> {
        let (queue, messages) = channel();
        let counters = Arc::new(Counters::default());
        let thread = WriterThread {
            output,
            path,
            counters: counters.clone(),
            may_be_torn: false,
            last_error: None,
            reported: 0,
            reported_at: None,
        };
        let handle = std::thread::Builder::new()
            .name(R::LOG_NAME.to_owned())
            .spawn(move || thread.run(&messages))?;
        Ok(AuditWriter { queue, thread_id: handle.thread().id(), counters })
    }

    /// Queues a record, or drops it if the queue is full. Never blocks.
    pub fn record(&self, record: R) {
        let bytes = queued_size(&record);
        // The ordinary log's thread reports its losses through this queue, which is likely to be
        // full then.
        let is_loss_report = || std::thread::current().id() == self.thread_id;
        let reserve =
            |queued| (queued < R::QUEUE_BYTES_MAX || is_loss_report()).then_some(queued + bytes);
        if self.counters.queued_bytes.fetch_update(Relaxed, Relaxed, reserve).is_err()
            || self.queue.send(Message::Record(record)).is_err()
        {
            self.counters.dropped.fetch_add(1, Relaxed);
        }
    }

    /// Waits up to five seconds until the queued records are written.
    pub fn flush(&self) {
        let (sender, written) = channel();
        if self.queue.send(Message::Flush(sender)).is_ok() {
            let _ = written.recv_timeout(CLOSE_TIMEOUT);
        }
    }

    /// The values for the product's metrics.
    pub fn counts(&self) -> AuditCounts {
        self.counters.counts()
    }
}

impl<R> Drop for AuditWriter<R> {
    fn drop(&mut self) {
        let (sender, finished) = channel();
        if self.queue.send(Message::Close(sender)).is_ok()
            && finished.recv_timeout(CLOSE_TIMEOUT) == Err(RecvTimeoutError::Timeout)
        {
            error!("timed out flushing the audit log: its last records may be missing");
        }
    }
}

impl Counters {
    fn counts(&self) -> AuditCounts {
        AuditCounts {
            written: self.written.load(Relaxed),
            dropped: self.dropped.load(Relaxed),
            failed: self.failed.load(Relaxed),
        }
    }
}

fn queued_size<R: AuditRecord>(record: &R) -> usize {
    size_of::<Message<R>>() + record.text_bytes()
}

struct WriterThread {
    output: Box<dyn Write + Send>,
    path: Option<PathBuf>,
    counters: Arc<Counters>,
    /// Whether the output may end within a line.
    may_be_torn: bool,
    last_error: Option<io::Error>,
    /// Number of lost records that have been reported.
    reported: u64,
    reported_at: Option<Instant>,
}

impl WriterThread {
    fn run<R: AuditRecord>(mut self, messages: &Receiver<Message<R>>) {
        let mut batch = String::new();
        let mut closing = None;
        while closing.is_none() {
            let mut count = 0;
            let mut flushes = Vec::new();
            batch.clear();
            batch.extend(self.may_be_torn.then_some('\n'));
            for message in
                messages.recv_timeout(REPORT_INTERVAL).into_iter().chain(messages.try_iter())
            {
                match message {
                    Message::Record(record) => {
                        record.format(&mut batch);
                        batch.push('\n');
                        count += 1;
                        self.counters.queued_bytes.fetch_sub(queued_size(&record), Relaxed);
                    }
                    Message::Flush(sender) => flushes.push(sender),
                    Message::Close(sender) => closing = Some(sender),
                }
                if batch.len() >= R::BATCH_BYTES {
                    break;
                }
            }
            if count > 0 {
                self.write(&batch, count);
            }
            drop(flushes);
            if closing.is_some()
                || self.reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL)
            {
                self.report_losses(R::LOG_NAME);
            }
        }
        if let Some(path) = self.path.filter(|path| path.is_file())
            && let Err(error) = File::open(&path).and_then(|file| file.sync_all())
        {
            error!(%error, "cannot sync the audit log {}", path.display());
        }
    }

    fn write(&mut self, batch: &str, count: u64) {
        let result = self.output.write_all(batch.as_bytes()).and_then(|()| self.output.flush());
        self.may_be_torn = result.is_err();
        let counter = if result.is_ok() { &self.counters.written } else { &self.counters.failed };
        counter.fetch_add(count, Relaxed);
        self.last_error = result.err().or(self.last_error.take());
    }

    fn report_losses(&mut self, log_name: &str) {
        let AuditCounts { dropped, failed, .. } = self.counters.counts();
        let lost = dropped + failed - self.reported;
        if lost > 0 {
            let reason = self
                .last_error
                .take()
                .map_or("its output is too slow".to_owned(), |error| error.to_string());
            error!(lost, "the {log_name} lost records: {reason}; check its disk or reader");
            self.reported = dropped + failed;
            self.reported_at = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A number that claims a size.
    struct Numbered(u32, usize);

    impl AuditRecord for Numbered {
        fn text_bytes(&self) -> usize {
            self.1
        }

        fn format(&self, line: &mut String) {
            *line += &self.0.to_string();
        }
    }

    /// Reports each write, then blocks until the test supplies its result.
    struct ScriptedDisk(Sender<Vec<u8>>, Receiver<io::Result<()>>);

    impl Write for ScriptedDisk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.send(bytes.to_vec()).unwrap();
            self.1.recv().unwrap().map(|()| bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn queued_records_are_written_in_order_at_shutdown() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("audit.log");
        let writer =
            AuditWriter::start(&AuditOutput::RotatedFile(path.clone(), Rotation::default()))
                .unwrap();
        (0..20_000).for_each(|number| writer.record(Numbered(number, 0)));
        drop(writer);
        assert!(
            std::fs::read_to_string(path)
                .unwrap()
                .lines()
                .map(|line| line.parse::<u32>().unwrap())
                .eq(0..20_000)
        );
    }

    #[test]
    fn full_queue_accepts_a_record_from_its_own_thread() {
        let mut writer = AuditWriter::start_with(Box::new(io::sink()), None).unwrap();
        writer.counters.queued_bytes.store(Numbered::QUEUE_BYTES_MAX, Relaxed);
        writer.record(Numbered(1, 0));
        writer.thread_id = std::thread::current().id();
        writer.record(Numbered(2, 0));
        assert_eq!(writer.counts().dropped, 1);
    }

    #[test]
    fn stalled_or_full_disk_loses_counted_records_and_recovers() {
        let (write_sender, writes) = channel();
        let (results, result_receiver) = channel();
        let writer =
            AuditWriter::start_with(Box::new(ScriptedDisk(write_sender, result_receiver)), None)
                .unwrap();
        writer.record(Numbered(1, 0));
        assert_eq!(writes.recv().unwrap(), b"1\n");
        (2..=6).for_each(|number| writer.record(Numbered(number, Numbered::QUEUE_BYTES_MAX / 2)));
        results.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
        assert_eq!(writes.recv().unwrap(), b"\n2\n3\n");
        writer.record(Numbered(7, 0));
        results.send(Ok(())).unwrap();
        assert_eq!(writes.recv().unwrap(), b"7\n");
        assert_eq!(writer.counts(), AuditCounts { written: 2, dropped: 3, failed: 1 });
        results.send(Ok(())).unwrap();
    }
}
