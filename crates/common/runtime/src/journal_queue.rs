//! Queues journal entries for the background disk thread.
//!
//! ```text
//!   event ──▶ RepeatCounter: throttles repeats ──▶ JournalLimiter: bounds the backlog ──▶ JournalWriter: writes, syncs later
//! ```

use crate::clock::format_timestamp;
use journal::{Event, Journal, JournalLine};
use std::collections::HashMap;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use storage::{Disk, DiskError};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::warn;

/// Maximum number of pending entries. If the disk stalls, further events appear only in the server
/// log.
const BACKLOG_MAX: usize = 1024;
/// Number of repeats of a message that are recorded before throttling starts.
const UNTHROTTLED_REPEATS: u32 = 16;
/// Quiet period after which a message's repeat count resets.
const QUIET_PERIOD: Duration = Duration::from_secs(600);
/// Maximum number of distinct messages tracked.
const KINDS_MAX: usize = 512;
/// The delay between writing and syncing the journal. A member that has just lost its leader needs
/// the disk for its vote.
const SYNC_DELAY: Duration = Duration::from_secs(2);

/// Limits the number of pending entries and throttles repeats.
pub struct JournalLimiter {
    permits: Arc<Semaphore>,
    repeats: Mutex<RepeatCounter>,
}

/// A pending journal line. Holds a backlog permit until it is written.
pub struct JournalEntry {
    time: String,
    text: String,
    /// Whether the line is repeated at the start of each journal file.
    is_header: bool,
    _permit: OwnedSemaphorePermit,
}

impl JournalLimiter {
    /// Creates a limiter with an empty backlog.
    #[expect(clippy::new_without_default, reason = "constructed once per server")]
    pub fn new() -> JournalLimiter {
        JournalLimiter { permits: Arc::new(Semaphore::new(BACKLOG_MAX)), repeats: Mutex::default() }
    }

    /// Returns the text to record, or `None` if it is throttled. A member without a quorum repeats
    /// a message thousands of times overnight, which would otherwise rotate the start of the outage
    /// out of the journal.
    pub fn throttle(&self, event: &Event, text: &str) -> Option<String> {
        self.repeats.lock().unwrap_or_else(PoisonError::into_inner).throttle(
            event,
            text,
            Instant::now(),
        )
    }

    /// Creates an entry with timestamp `wall`. Returns `None` if the backlog is full.
    pub fn entry(&self, wall: Duration, text: impl FnOnce() -> String) -> Option<JournalEntry> {
        let permit = self.permits.clone().try_acquire_owned().ok()?;
        Some(JournalEntry {
            time: format_timestamp(wall),
            text: text(),
            is_header: false,
            _permit: permit,
        })
    }

    /// Like [`Self::entry`], for the header line that identifies the member in each journal file.
    pub fn header_entry(
        &self,
        wall: Duration,
        text: impl FnOnce() -> String,
    ) -> Option<JournalEntry> {
        self.entry(wall, text).map(|entry| JournalEntry { is_header: true, ..entry })
    }
}

/// Counts repeats of messages, ignoring their digits.
#[derive(Default)]
struct RepeatCounter(HashMap<String, (u32, Instant)>);

impl RepeatCounter {
    fn throttle(&mut self, event: &Event, text: &str, now: Instant) -> Option<String> {
        let kind: String =
            format!("{event:?}{text}").chars().filter(|c| !c.is_ascii_digit()).collect();
        if self.0.len() >= KINDS_MAX && !self.0.contains_key(&kind) {
            self.0.clear();
        }
        let (count, last) = self.0.entry(kind).or_insert((0, now));
        if now.duration_since(*last) > QUIET_PERIOD {
            *count = 0;
        }
        *count = count.saturating_add(1);
        *last = now;
        match *count {
            ..=UNTHROTTLED_REPEATS => Some(text.to_owned()),
            count if count.is_power_of_two() => Some(format!("{text} (seen {count} times so far)")),
            _ => None,
        }
    }
}

/// Why the journal cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{0}")]
    Disk(DiskError),
    #[error("member is shutting down")]
    ShuttingDown,
}

/// Reads the journal in `dir` with `tail`, for operators without file system access. Does not
/// complete while the disk is stalled.
pub async fn read<F>(dir: &Path, tail: F) -> Result<String, ReadError>
where
    F: FnOnce(&Disk, usize) -> Result<Vec<JournalLine>, DiskError> + Send + 'static,
{
    let disk = Disk::real(dir);
    let lines = tokio::task::spawn_blocking(move || tail(&disk, usize::MAX)).await;
    match lines {
        Ok(Ok(lines)) => Ok(lines.iter().map(JournalLine::to_string).collect()),
        Ok(Err(error)) => Err(ReadError::Disk(error)),
        Err(_) => Err(ReadError::ShuttingDown),
    }
}

/// Writes the journal. The writing thread owns it.
pub struct JournalWriter {
    journal: Journal,
    /// Time of the oldest unsynced write.
    unsynced_since: Option<Instant>,
}

impl JournalWriter {
    /// Wraps an open journal.
    pub fn new(journal: Journal) -> JournalWriter {
        JournalWriter { journal, unsynced_since: None }
    }

    /// Writes an entry. The journal is only diagnostic, so a write error is not fatal.
    pub fn write(&mut self, entry: JournalEntry) {
        let written = if entry.is_header {
            self.journal.append_header(&entry.time, &entry.text)
        } else {
            self.journal.append(&entry.time, &entry.text)
        };
        match written {
            Ok(()) => self.unsynced_since = self.unsynced_since.or_else(|| Some(Instant::now())),
            Err(error) => warn!(%error, "failed to write to the journal"),
        }
    }

    /// Waits for the next command, syncing the journal when due. Returns `None` once all senders
    /// are dropped.
    pub fn next<Command>(&mut self, commands: &Receiver<Command>) -> Option<Command> {
        self.next_before(commands, None).ok()
    }

    /// Like [`Self::next`], with an optional deadline.
    pub fn next_before<Command>(
        &mut self,
        commands: &Receiver<Command>,
        deadline: Option<Instant>,
    ) -> Result<Command, RecvTimeoutError> {
        loop {
            let sync_at = self.unsynced_since.map(|since| since + SYNC_DELAY);
            let received = match sync_at.into_iter().chain(deadline).min() {
                Some(until) => {
                    commands.recv_timeout(until.saturating_duration_since(Instant::now()))
                }
                None => Ok(commands.recv()?),
            };
            let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= Instant::now());
            if is_due(sync_at) {
                self.sync();
            }
            if !matches!(received, Err(RecvTimeoutError::Timeout)) || is_due(deadline) {
                return received;
            }
        }
    }

    /// Keeps writing journal entries after the thread's other work has failed, so that the member
    /// can record why it is stopping. `entry` extracts the journal entry from a command.
    pub fn drain_after_failure<Command>(
        &mut self,
        commands: &Receiver<Command>,
        entry: impl Fn(Command) -> Option<JournalEntry>,
    ) {
        while let Some(command) = self.next(commands) {
            entry(command).into_iter().for_each(|entry| self.write(entry));
        }
        self.sync();
    }

    fn sync(&mut self) {
        self.unsynced_since = None;
        if let Err(error) = self.journal.sync() {
            warn!(%error, "failed to sync the journal; recent lines may be lost on power failure");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;
    use storage::Disk;

    #[test]
    fn repeats_are_throttled_during_long_outage() {
        let mut repeats = RepeatCounter::default();
        let start = Instant::now();
        let record = |repeats: &mut RepeatCounter, text: &str, second| {
            repeats.throttle(&Event::Unknown, text, start + Duration::from_secs(second))
        };
        // Every two seconds, for ten hours.
        let lines: Vec<String> = (0..18_000)
            .filter_map(|n| {
                record(
                    &mut repeats,
                    &format!("started a pre-vote for term 3: no leader for {n} s"),
                    2 * n,
                )
            })
            .collect();
        assert_eq!(lines.len(), 16 + 10);
        assert!(
            lines.last().is_some_and(|line| line.ends_with("(seen 16384 times so far)")),
            "{lines:?}"
        );
        assert!(
            record(&mut repeats, "lost the pre-vote of term 3: 2 of 3 voters rejected it", 36_000)
                .is_some(),
            "a different message must not be throttled"
        );
        assert!(
            record(&mut repeats, "started a pre-vote for term 4: no leader for 1 s", 40_000)
                .is_some(),
            "the count must reset after a quiet period"
        );
    }

    #[test]
    fn entries_are_durable_after_sync_delay() {
        let dir = tempfile::tempdir().expect("create temp dir");
        let disk = Disk::lossy(dir.path());
        disk.create_dir("").expect("create directory");
        let mut writer = JournalWriter::new(Journal::open(&disk).expect("open journal"));
        let limiter = JournalLimiter::new();
        writer.write(
            limiter.entry(Duration::ZERO, || "m1 led".to_owned()).expect("backlog has capacity"),
        );
        let (commands, received) = channel();
        let (contents, next) = std::thread::scope(|scope| {
            let next = scope.spawn(move || writer.next::<u8>(&received));
            let deadline = Instant::now() + SYNC_DELAY + Duration::from_secs(30);
            let mut contents = String::new();
            while !contents.contains("m1 led") && Instant::now() < deadline {
                std::thread::sleep(Duration::from_millis(20));
                contents = std::fs::read_to_string(dir.path().join("journal")).unwrap_or_default();
            }
            commands.send(7).expect("receiver is alive");
            (contents, next.join().expect("join thread"))
        });
        assert!(contents.contains("m1 led"), "{contents:?}");
        assert_eq!(next, Some(7));
    }
}
