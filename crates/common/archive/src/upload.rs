//! A member's part in the backup. The replica only records when it has applied what. Another thread reads the entries from the
//! member's log, so the archive delays no write, and a restart leaves no gap.
//!
//! | module | responsibility |
//! |---|---|
//! | `timeline` | the applied positions that are not known to be archived, with their times |
//! | `turn` | when a member contacts the archive, and when it takes over from another |
//! | `uploader` | appends segments |
//! | `jobs` | base snapshots, hashes and retention, on a second thread |
//! | `known` | the archive that this member has found to match its log |

mod jobs;
mod known;
mod timeline;
mod turn;
mod uploader;

use crate::{BackupSettings, Product, Result, StateHash};
use bytes::Bytes;
use consensus::{Entry, Position};
use health::BackupFacts;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::Thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use timeline::Timeline;
use tracing::{info, warn};
use uploader::Uploader;

/// A member's log and state machine. Every call may block.
pub trait Source: Send + Sync + 'static {
    fn product(&self) -> Product;

    fn find(&self, position: Position) -> Result<LogLookup>;

    /// Reads about `bytes` of the entries after `after`, up to `last`. Returns none if the log starts too late.
    fn read(&self, after: Position, last: Position, bytes: usize) -> Result<Vec<Entry>>;

    /// Begins a snapshot with all entries that were applied before the call.
    fn snapshot(&self) -> Result<BaseSnapshot>;

    /// The hash of the current state, if the state machine has one.
    fn hash(&self) -> Option<StateHash>;
}

/// What a log has at a position.
pub enum LogLookup {
    /// The log has the position. This is its last entry with data at or before it.
    Found(Entry),
    /// The log continues from the position, but has no entry with data up to it.
    Start,
    /// The log starts later.
    Compacted,
    /// The log ends earlier, or has another entry instead.
    Absent,
}

pub struct BaseSnapshot {
    pub position: Position,
    /// The revision or the zxid.
    pub point: u64,
    pub chunks: Box<dyn Iterator<Item = Result<Bytes>>>,
}

pub struct MemberDirs {
    /// The file in which the member remembers its archive.
    pub state_file: PathBuf,
    /// The directories of the data and the log.
    pub data: Vec<PathBuf>,
}

/// A handle that the threads of a member share.
#[derive(Clone, Debug)]
pub struct Backup(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    settings: BackupSettings,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    timeline: Timeline,
    /// The last entry of the archive, once it is known.
    archived: Option<Position>,
    /// Whether the archive belongs to another cluster, so that the log need not be kept for it.
    is_rejected: bool,
    /// The time of the newest archived write.
    written_ms: Option<u64>,
    /// Since when the archive has had no base snapshot for its last segments.
    lacks_base_since_ms: Option<u64>,
    /// Since when the uploads of segments, and the jobs, have failed.
    failing_since_ms: [Option<u64>; 2],
    is_stopped: bool,
}

/// How long a stopping member waits for its last upload. The archive may hang.
const LAST_UPLOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// Uploads the last writes and stops the backup when it is dropped.
pub struct BackupGuard {
    backup: Backup,
    thread: Thread,
    /// Disconnected when the thread ends.
    ended: mpsc::Receiver<()>,
}

/// The replica's end of a [`Backup`].
pub struct Recorder {
    backup: Backup,
    last: Option<Position>,
}

impl Backup {
    pub fn new(settings: BackupSettings) -> Backup {
        Backup(Arc::new(Shared { settings, state: Mutex::default() }))
    }

    pub fn recorder(&self) -> Recorder {
        Recorder { backup: self.clone(), last: None }
    }

    pub fn start(&self, source: impl Source, dirs: MemberDirs) -> io::Result<BackupGuard> {
        let (backup, source) = (self.clone(), Arc::new(source));
        info!(archive = %self.settings().location, "continuous backup is enabled");
        let (running, ended) = mpsc::channel();
        let thread = std::thread::Builder::new().name("backup".to_owned()).spawn(move || {
            let (mut uploader, _running) = (Uploader::new(backup.clone(), source, dirs), running);
            while !backup.state().is_stopped {
                let result = without_panic(|| uploader.step(Instant::now()));
                std::thread::park_timeout(uploader.pause_after(result));
            }
            if let Err(error) = without_panic(|| uploader.finish()) {
                warn!(error, "the last writes are not archived until a member runs again");
            }
        })?;
        Ok(BackupGuard { backup: self.clone(), thread: thread.thread().clone(), ended })
    }

    /// The first entry that the member should keep in its log for the backup.
    pub fn needed_from(&self) -> Option<Position> {
        let state = self.state();
        (!state.is_rejected).then(|| state.archived.unwrap_or(Position::ZERO))
    }

    pub fn facts(&self) -> BackupFacts {
        let (state, now_ms) = (self.state(), now_ms());
        let interval_ms = u64::try_from(self.settings().interval.as_millis()).unwrap_or(u64::MAX);
        let age = |times: [Option<u64>; 2]| times.into_iter().flatten().min().map(|since_ms| now_ms.saturating_sub(since_ms));
        BackupFacts {
            newest_write_age_ms: state.written_ms.map(|written_ms| now_ms.saturating_sub(written_ms)),
            lag_ms: age([state.timeline.oldest_ms(), state.lacks_base_since_ms]).unwrap_or(0),
            interval_ms,
            is_failing: age(state.failing_since_ms).is_some_and(|age_ms| age_ms >= interval_ms),
        }
    }

    fn settings(&self) -> &BackupSettings {
        &self.0.settings
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for BackupGuard {
    fn drop(&mut self) {
        self.backup.state().is_stopped = true;
        self.thread.unpark();
        let _ = self.ended.recv_timeout(LAST_UPLOAD_TIMEOUT);
    }
}

impl Recorder {
    /// Records that the replica has not run for this time, so that it applies the next writes late.
    pub fn record_pause(&mut self, duration: Duration) {
        let since_ms = now_ms().saturating_sub(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
        self.backup.state().timeline.record(None, since_ms);
        self.last = None;
    }

    /// Records the applied position with its revision or zxid. `None` while the member has no leader or is catching up.
    pub fn record(&mut self, applied: Option<(Position, u64)>) {
        let position = applied.map(|(position, _)| position);
        if std::mem::replace(&mut self.last, position) != position {
            self.backup.state().timeline.record(applied, now_ms());
        }
    }
}

/// A panic in a library must neither stop the member nor end its backup.
fn without_panic<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| Err("the backup panicked".to_owned()))
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}
