//! The queue of notes for the journal, which the thread for slow writes maintains.
//!
//! ```text
//!   decided ──▶ RepeatCounter: many similar notes lately? ──▶ JournalLimiter: is there room? ──▶ JournalWriter: writes, syncs later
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

/// So many notes wait for the journal. What is decided while a disk hangs longer than that stands in the log only.
const NOTES_MAX: usize = 1024;
/// So often the same is written down before it is only written now and then …
const REPEATS: u32 = 16;
/// … until it has not been said for so long.
const CALM: Duration = Duration::from_secs(600);
/// So many kinds of sentences are remembered.
const KINDS_MAX: usize = 512;
/// The delay between writing and syncing the journal. A member that has just lost its leader needs the disk for its vote.
const UNSYNCED: Duration = Duration::from_secs(2);

/// Limits the number of pending notes and tracks recent repeats.
pub struct BacklogAndRepeatLimiter {
    room: Arc<Semaphore>,
    repeats: Mutex<RepeatCounter>,
}

/// A line for the journal. It takes its room until it is written.
pub struct JournalNote {
    time: String,
    text: String,
    /// Each file of the journal begins with it.
    is_heading: bool,
    _room: OwnedSemaphorePermit,
}

impl BacklogAndRepeatLimiter {
    /// No notes.
    #[expect(clippy::new_without_default, reason = "there is one for each server")]
    pub fn new() -> BacklogAndRepeatLimiter {
        BacklogAndRepeatLimiter { room: Arc::new(Semaphore::new(NOTES_MAX)), repeats: Mutex::default() }
    }

    /// What of `text` is worth a line. A member that looks for a majority all night says the same thousands of times, and the journal is to
    /// tell in the morning how that began.
    pub fn worth(&self, event: &Event, text: &str) -> Option<String> {
        self.repeats.lock().unwrap_or_else(PoisonError::into_inner).worth(event, text, Instant::now())
    }

    /// A note of `text`, decided at `wall`, if there is room.
    pub fn note(&self, wall: Duration, text: impl FnOnce() -> String) -> Option<JournalNote> {
        let room = self.room.clone().try_acquire_owned().ok()?;
        Some(JournalNote { time: moment(wall), text: text(), is_heading: false, _room: room })
    }

    /// The same for what each file of the journal is to begin with: whose it is.
    pub fn heading(&self, wall: Duration, text: impl FnOnce() -> String) -> Option<JournalNote> {
        self.note(wall, text).map(|note| JournalNote { is_heading: true, ..note })
    }
}

/// Counts the notes that differ only in their numbers.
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
            times if times.is_power_of_two() => Some(format!("{text} (said {times} times by now)")),
            _ => None,
        }
    }
}

/// The lines of the journal in `folder`, for an operator who has no access to the folder. `tail` reads it. Waits if the disk hangs.
pub async fn read<F>(folder: &Path, tail: F) -> Result<String, String>
where
    F: FnOnce(&Disk, usize) -> Result<Vec<JournalLine>, Fault> + Send + 'static,
{
    let disk = Disk::real(folder);
    let lines = tokio::task::spawn_blocking(move || tail(&disk, usize::MAX)).await;
    match lines {
        Ok(Ok(lines)) => Ok(lines.iter().map(JournalLine::to_string).collect()),
        Ok(Err(fault)) => Err(format!("{fault}\n")),
        Err(_) => Err("this member ends\n".to_owned()),
    }
}

/// Writes the journal. The writing thread owns it.
pub struct JournalWriter {
    journal: Journal,
    /// Since when something is not synced.
    unsynced: Option<Instant>,
}

impl JournalWriter {
    /// Keeps `journal`.
    pub fn new(journal: Journal) -> JournalWriter {
        JournalWriter { journal, unsynced: None }
    }

    /// Writes a note. The journal is for people: that it cannot be written is no reason to stop.
    pub fn write(&mut self, note: JournalNote) {
        let written = if note.is_heading {
            self.journal.begin(&note.time, &note.text)
        } else {
            self.journal.append(&note.time, &note.text)
        };
        match written {
            Ok(()) => self.unsynced = self.unsynced.or_else(|| Some(Instant::now())),
            Err(fault) => warn!(%fault, "could not write to the journal"),
        }
    }

    /// The thread's next command; `None` when nobody can give one any more. Meanwhile what was written becomes durable.
    pub fn next<Command>(&mut self, commands: &Receiver<Command>) -> Option<Command> {
        self.next_before(commands, None).ok()
    }

    /// The same, unless a deadline comes first.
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

    /// Whatever else the thread did has failed, and the member is about to say why it stops. `note` is what a command wants written.
    pub fn write_last<Command>(&mut self, commands: &Receiver<Command>, note: impl Fn(Command) -> Option<JournalNote>) {
        while let Some(command) = self.next(commands) {
            note(command).into_iter().for_each(|note| self.write(note));
        }
        self.sync();
    }

    fn sync(&mut self) {
        self.unsynced = None;
        if let Err(fault) = self.journal.sync() {
            warn!(%fault, "the latest lines of the journal may not survive a power failure");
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
        assert!(lines.last().is_some_and(|line| line.ends_with("(said 16384 times by now)")), "{lines:?}");
        assert!(said(&mut repeats, "lost the pre-vote of term 3: 2 of 3 said no", 36_000).is_some(), "another sentence");
        assert!(said(&mut repeats, "stood for pre-vote of term 4: no leader for 1 s", 40_000).is_some(), "after an hour");
    }

    #[test]
    fn what_was_written_survives_a_power_failure_a_moment_later() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let disk = Disk::lossy(folder.path());
        disk.create_dir("").expect("a folder");
        let mut keeper = JournalWriter::new(Journal::open(&disk).expect("a journal"));
        let notes = BacklogAndRepeatLimiter::new();
        keeper.write(notes.note(Duration::ZERO, || "m1 led".to_owned()).expect("room"));
        let (commands, received) = channel();
        let (told, next) = std::thread::scope(|scope| {
            let next = scope.spawn(move || keeper.next::<u8>(&received));
            std::thread::sleep(UNSYNCED + Duration::from_secs(1));
            let told = std::fs::read_to_string(folder.path().join("journal")).unwrap_or_default();
            commands.send(7).expect("the thread waits");
            (told, next.join().expect("it does not panic"))
        });
        assert!(told.contains("m1 led"), "{told:?}");
        assert_eq!(next, Some(7));
    }
}
