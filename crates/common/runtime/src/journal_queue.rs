//! Queues journal entries for the background disk thread.
//!
//! ```text
//!   event ──▶ RepeatCounter: throttles repeats ──▶ JournalLimiter: bounds the backlog ──▶ JournalWriter: writes, syncs later
//! ```

use crate::clock::moment;
use journal::{Event, Journal, JournalLine};
use std::collections::HashMap;
use std::path::Path;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use storage::{Disk, Fault};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::warn;

/// Maximum number of pending entries. If the disk stalls, further events appear only in the server log.
const NOTES_MAX: usize = 1024;
/// Number of repeats of a message that are recorded before throttling starts.
const REPEATS: u32 = 16;
/// Quiet period after which a message's repeat count resets.
const CALM: Duration = Duration::from_secs(600);
/// Maximum number of distinct messages tracked.
const KINDS_MAX: usize = 512;
/// The delay between writing and syncing the journal. A member that has just lost its leader needs the disk for its vote.
const UNSYNCED: Duration = Duration::from_secs(2);

/// Limits the number of pending entries and throttles repeats.
pub struct BacklogAndRepeatLimiter {
    room: Arc<Semaphore>,
    repeats: Mutex<RepeatCounter>,
}

/// A pending journal line. Holds a backlog permit until it is written.
pub struct JournalNote {
    time: String,
    text: String,
    /// Whether the line is repeated at the start of each journal file.
    is_heading: bool,
    _room: OwnedSemaphorePermit,
}

impl BacklogAndRepeatLimiter {
    /// Creates a limiter with an empty backlog.
    #[expect(clippy::new_without_default, reason = "constructed once per server")]
    pub fn new() -> BacklogAndRepeatLimiter {
        BacklogAndRepeatLimiter { room: Arc::new(Semaphore::new(NOTES_MAX)), repeats: Mutex::default() }
    }

    /// Returns the text to record, or `None` if it is throttled. A member without a quorum repeats a message thousands of times
    /// overnight, which would otherwise rotate the start of the outage out of the journal.
    pub fn worth(&self, event: &Event, text: &str) -> Option<String> {
        self.repeats.lock().unwrap_or_else(PoisonError::into_inner).worth(event, text, Instant::now())
    }

    /// Creates an entry with timestamp `wall`. Returns `None` if the backlog is full.
    pub fn note(&self, wall: Duration, text: impl FnOnce() -> String) -> Option<JournalNote> {
        let room = self.room.clone().try_acquire_owned().ok()?;
        Some(JournalNote { time: moment(wall), text: text(), is_heading: false, _room: room })
    }

    /// Like [`Self::entry`], for the header line that identifies the member in each journal file.
    pub fn heading(&self, wall: Duration, text: impl FnOnce() -> String) -> Option<JournalNote> {
        self.note(wall, text).map(|note| JournalNote { is_heading: true, ..note })
    }
}

/// Counts repeats of messages, ignoring their digits.
#[derive(Default)]
struct RepeatCounter(HashMap<String, (u32, Instant)>);

impl RepeatCounter {
    fn worth(&mut self, event: &Event, text: &str, now: Instant) -> Option<String> {
        let kind: String = format!("{event:?}{text}").chars().filter(|letter| !letter.is_ascii_digit()).collect();
        if self.0.len() >= KINDS_MAX && !self.0.contains_key(&kind) {
            self.0.clear();
        }
        let (times, last) = self.0.entry(kind).or_insert((0, now));
        if now.duration_since(*last) > CALM {
            *times = 0;
        }
        (*times, *last) = (times.saturating_add(1), now);
        match *times {
            ..=REPEATS => Some(text.to_owned()),
            times if times.is_power_of_two() => Some(format!("{text} (seen {times} times so far)")),
            _ => None,
        }
    }
}

/// Reads the journal in `dir` with `tail`, for operators without file system access. Does not complete while the disk is stalled.
pub async fn read<F>(folder: &Path, tail: F) -> Result<String, String>
where
    F: FnOnce(&Disk, usize) -> Result<Vec<JournalLine>, Fault> + Send + 'static,
{
    let disk = Disk::real(folder);
    let lines = tokio::task::spawn_blocking(move || tail(&disk, usize::MAX)).await;
    match lines {
        Ok(Ok(lines)) => Ok(lines.iter().map(JournalLine::to_string).collect()),
        Ok(Err(fault)) => Err(format!("{fault}\n")),
        Err(_) => Err("member is shutting down\n".to_owned()),
    }
}

/// Writes the journal. The writing thread owns it.
pub struct JournalWriter {
    journal: Journal,
    /// Time of the oldest unsynced write.
    unsynced: Option<Instant>,
}

impl JournalWriter {
    /// Wraps an open journal.
    pub fn new(journal: Journal) -> JournalWriter {
        JournalWriter { journal, unsynced: None }
    }

    /// Writes an entry. The journal is only diagnostic, so a write error is not fatal.
    pub fn write(&mut self, note: JournalNote) {
        let written = if note.is_heading {
            self.journal.begin(&note.time, &note.text)
        } else {
            self.journal.append(&note.time, &note.text)
        };
        match written {
            Ok(()) => self.unsynced = self.unsynced.or_else(|| Some(Instant::now())),
            Err(fault) => warn!(%fault, "failed to write to the journal"),
        }
    }

    /// Waits for the next command, syncing the journal when due. Returns `None` once all senders are dropped.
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
            let sync_at = self.unsynced.map(|since| since + UNSYNCED);
            let taken = match sync_at.into_iter().chain(deadline).min() {
                Some(until) => commands.recv_timeout(until.saturating_duration_since(Instant::now())),
                None => Ok(commands.recv()?),
            };
            let has_come = |at: Option<Instant>| at.is_some_and(|at| at <= Instant::now());
            if has_come(sync_at) {
                self.sync();
            }
            if !matches!(taken, Err(RecvTimeoutError::Timeout)) || has_come(deadline) {
                return taken;
            }
        }
    }

    /// Keeps writing journal entries after the thread's other work has failed, so that the member can record why it is stopping.
    /// `entry` extracts the journal entry from a command.
    pub fn write_last<Command>(&mut self, commands: &Receiver<Command>, note: impl Fn(Command) -> Option<JournalNote>) {
        while let Some(command) = self.next(commands) {
            note(command).into_iter().for_each(|note| self.write(note));
        }
        self.sync();
    }

    fn sync(&mut self) {
        self.unsynced = None;
        if let Err(fault) = self.journal.sync() {
            warn!(%fault, "failed to sync the journal; recent lines may be lost on power failure");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;
    use storage::Disk;

    #[test]
    fn a_night_without_a_majority_leaves_room_for_how_it_began() {
        let (mut repeats, begin) = (RepeatCounter::default(), Instant::now());
        let said = |repeats: &mut RepeatCounter, text: &str, second| {
            repeats.worth(&Event::Unknown, text, begin + Duration::from_secs(second))
        };
        // Every two seconds, for ten hours.
        let lines: Vec<String> = (0..18_000)
            .filter_map(|n| said(&mut repeats, &format!("stood for pre-vote of term 3: no leader for {n} s"), 2 * n))
            .collect();
        assert_eq!(lines.len(), 16 + 10);
        assert!(lines.last().is_some_and(|line| line.ends_with("(seen 16384 times so far)")), "{lines:?}");
        assert!(said(&mut repeats, "lost the pre-vote of term 3: 2 of 3 said no", 36_000).is_some(), "a different message must not be throttled");
        assert!(said(&mut repeats, "stood for pre-vote of term 4: no leader for 1 s", 40_000).is_some(), "the count must reset after a quiet period");
    }

    #[test]
    fn what_was_written_survives_a_power_failure_a_moment_later() {
        let folder = tempfile::tempdir().expect("create temp dir");
        let disk = Disk::lossy(folder.path());
        disk.create_dir("").expect("create directory");
        let mut keeper = JournalWriter::new(Journal::open(&disk).expect("open journal"));
        let notes = BacklogAndRepeatLimiter::new();
        keeper.write(notes.note(Duration::ZERO, || "m1 led".to_owned()).expect("backlog has capacity"));
        let (commands, received) = channel();
        let (told, next) = std::thread::scope(|scope| {
            let next = scope.spawn(move || keeper.next::<u8>(&received));
            std::thread::sleep(UNSYNCED + Duration::from_secs(1));
            let told = std::fs::read_to_string(folder.path().join("journal")).unwrap_or_default();
            commands.send(7).expect("receiver is alive");
            (told, next.join().expect("join thread"))
        });
        assert!(told.contains("m1 led"), "{told:?}");
        assert_eq!(next, Some(7));
    }
}
