//! A member's threads. The replica only records when it has applied what. The entries are read from
//! the member's log, so the archive delays no write, and a restart leaves no gap.
//!
//! | thread | work |
//! |---|---|
//! | `backup` | `runner` performs the uploader's requests |
//! | `backup-job` | `jobs`: base snapshots, hashes, listings, checks and deletions |
//! | `backup-sync` | repeats [`Source::sync`], even while the archive hangs |

mod jobs;
mod member;
mod report;
mod runner;

pub(crate) use member::hash_address;

use crate::{BackupSettings, ProductError, StoreError};
use archivist::{Failure, LogLookup, Now, Product, Progress, StateHash, Status};
use bytes::Bytes;
use consensus::{Entry, Position};
use health::BackupFacts;
use identity::History;
use runner::Runner;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread::{self, Thread};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tracing::{info, warn};

/// Timeout for the last upload of a stopping member. The archive may hang.
const LAST_UPLOAD_TIMEOUT: Duration = Duration::from_secs(2);

/// A member's log and state machine. Every call may block.
pub trait Source: Send + Sync + 'static {
    fn product(&self) -> Product;

    /// Texts that the members of a cluster share, and a copy at other addresses does not. `None` if
    /// they are not known yet.
    fn addresses(&self) -> Option<Vec<String>>;

    fn history(&self) -> History;

    /// False if the member was empty when its process started.
    fn started_with_data(&self) -> bool;

    /// Waits until the member has applied everything that was committed before the call, and
    /// returns its position.
    fn sync(&self) -> Option<Position>;

    /// Submits a write that changes nothing, without waiting for it. Needed only if a cluster can
    /// run with an empty log.
    fn log_empty_write(&self) {}

    fn find(&self, position: Position) -> Result<LogLookup, ProductError>;

    /// Reads about `bytes` of the entries after `after`, up to `last`. Returns none if the log
    /// starts too late.
    fn read(
        &self,
        after: Position,
        last: Position,
        bytes: usize,
    ) -> Result<Vec<Entry>, ProductError>;

    /// Begins a snapshot with all entries that were applied before the call.
    fn snapshot(&self) -> Result<BaseSnapshot, ProductError>;

    /// The hash of the current state, if the state machine has one.
    fn hash(&self) -> Option<StateHash>;
}

pub struct BaseSnapshot {
    pub position: Position,
    /// The revision or the zxid.
    pub point: u64,
    pub chunks: Box<dyn Iterator<Item = Result<Bytes, ProductError>>>,
}

#[derive(Clone)]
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
    /// The origin of the monotonic clock.
    created_at: Instant,
    stopped_at: OnceLock<Instant>,
    progress: Mutex<Progress>,
    status: Mutex<Status>,
}

/// Uploads the last writes and stops the backup when it is dropped.
pub struct BackupGuard {
    backup: Backup,
    threads: Vec<Thread>,
    /// Disconnected when the uploader ends.
    ended: mpsc::Receiver<()>,
}

/// The replica's end of a [`Backup`].
pub struct Recorder {
    backup: Backup,
    last: Option<Position>,
}

/// Why a request or a job of the uploader failed.
#[derive(Debug, thiserror::Error)]
enum UploadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("{0}")]
    Source(ProductError),
    #[error("cannot upload a base snapshot: {0}")]
    Base(Box<UploadError>),
    #[error("the latest state cannot be restored: {0}")]
    NotRestorable(StoreError),
    #[error("the member is stopping")]
    Stopping,
    #[error("the backup panicked")]
    Panicked,
}

impl Backup {
    pub fn new(settings: BackupSettings) -> Backup {
        Backup(Arc::new(Shared {
            settings,
            created_at: Instant::now(),
            stopped_at: OnceLock::new(),
            progress: Mutex::default(),
            status: Mutex::new(Status { needed_from: Some(Position::ZERO), ..Status::default() }),
        }))
    }

    pub fn recorder(&self) -> Recorder {
        Recorder { backup: self.clone(), last: None }
    }

    pub fn start(&self, source: impl Source, dirs: MemberDirs) -> io::Result<BackupGuard> {
        info!(archive = %self.settings().location, "continuous backup is enabled");
        let source: Arc<dyn Source> = Arc::new(source);
        let (running, ended) = mpsc::channel();
        let mut guard = BackupGuard { backup: self.clone(), threads: Vec::new(), ended };

        guard.spawn("backup", source.clone(), move |backup, source| {
            let _running = running;
            backup.upload(&source, &dirs);
        })?;
        guard.spawn("backup-sync", source, |backup, source| backup.repeat_syncs(&*source))?;
        Ok(guard)
    }

    /// The first entry that the member should keep in its log for the backup.
    pub fn needed_from(&self) -> Option<Position> {
        self.status().needed_from
    }

    pub fn facts(&self) -> BackupFacts {
        let now = self.now();
        let status = self.status().clone();
        let interval_ms = millis(self.settings().interval);
        BackupFacts {
            newest_write_age_ms: status
                .written_ms
                .map(|written_ms| now.wall_ms.saturating_sub(written_ms)),
            lag_ms: status.lag_ms(&self.progress(), now),
            interval_ms,
            is_failing: status.is_failing(interval_ms, now),
        }
    }

    fn upload(&self, source: &Arc<dyn Source>, dirs: &MemberDirs) {
        let run = || {
            Runner::new(self.clone(), source.clone(), dirs.clone()).run();
            Ok(())
        };
        while let Err(error) = without_panic(run) {
            self.status().failure = Some((Failure::Io(error.to_string()), 0));
            if self.is_stopping() {
                return;
            }
            thread::park_timeout(self.settings().interval);
        }
    }

    fn repeat_syncs(&self, source: &dyn Source) {
        let interval_ms = Progress::sync_interval_ms(millis(self.settings().interval));
        while !self.is_stopping() {
            let started = self.now();
            if let Some(position) = source.sync() {
                self.progress().record_sync(position, started, self.now());
            }

            let pause_ms =
                (started.monotonic_ms + interval_ms).saturating_sub(self.now().monotonic_ms);
            thread::park_timeout(Duration::from_millis(pause_ms));
        }
    }

    fn now(&self) -> Now {
        Now {
            monotonic_ms: millis(self.0.created_at.elapsed()),
            wall_ms: millis(UNIX_EPOCH.elapsed().unwrap_or_default()),
        }
    }

    fn is_stopping(&self) -> bool {
        self.0.stopped_at.get().is_some()
    }

    /// Whether the member no longer waits for its last upload.
    fn is_abandoned(&self) -> bool {
        self.0
            .stopped_at
            .get()
            .is_some_and(|stopped_at| stopped_at.elapsed() >= LAST_UPLOAD_TIMEOUT)
    }

    fn settings(&self) -> &BackupSettings {
        &self.0.settings
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.0.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn status(&self) -> MutexGuard<'_, Status> {
        self.0.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl BackupGuard {
    fn spawn(
        &mut self,
        name: &str,
        source: Arc<dyn Source>,
        work: impl FnOnce(Backup, Arc<dyn Source>) + Send + 'static,
    ) -> io::Result<()> {
        let backup = self.backup.clone();
        let handle = thread::Builder::new().name(name.to_owned()).spawn(|| work(backup, source))?;
        self.threads.push(handle.thread().clone());
        Ok(())
    }
}

impl Drop for BackupGuard {
    fn drop(&mut self) {
        self.backup.0.stopped_at.get_or_init(Instant::now);
        self.threads.iter().for_each(Thread::unpark);
        let _ = self.ended.recv_timeout(LAST_UPLOAD_TIMEOUT);
        if self.backup.progress().has_unarchived_writes() {
            warn!("the backup may lack the last writes until a member runs again");
        }
    }
}

impl Recorder {
    /// Records the applied position with its revision or zxid. `None` while the member has no
    /// leader or does not serve.
    pub fn record(&mut self, applied: Option<(Position, u64)>) {
        if let Some((position, point)) = applied
            && self.last.replace(position) != Some(position)
        {
            self.backup.progress().record(position, point, self.backup.now());
        }
    }
}

/// Like [`Backup::needed_from`], from a member's state file. The result may be some minutes old.
pub fn needed_from_file(state_file: &Path) -> Option<Position> {
    runner::read_memory(state_file).archived()
}

/// A panic in a library must neither stop the member nor end its backup.
fn without_panic<T>(work: impl FnOnce() -> Result<T, UploadError>) -> Result<T, UploadError> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or(Err(UploadError::Panicked))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
