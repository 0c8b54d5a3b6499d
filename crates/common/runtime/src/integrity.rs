//! The state of a running member's storage: new damage, repairs, the progress of the scrub, and the
//! disk space.

use crate::clock::wall;
use health::BackupFacts;
use journal::Event;
use replica::SpaceLevel;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use storage::repair::{self, Damage, Record, RepairError, State};
use storage::scrub::ScrubError;
use storage::{Disk, DiskError};
use tokio::sync::watch;

/// Interval between reads of the repair history.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A metric's name, type, description and value.
pub type Metric = (&'static str, &'static str, &'static str, fn(&StorageStatus) -> u64);

/// The metrics that both products export.
pub const METRICS: [Metric; 11] = [
    (
        "quorate_storage_space_level",
        "gauge",
        "0 with enough disk space, 1 when it runs low, 2 or more when the disk is full",
        |status| status.space_level,
    ),
    (
        "quorate_storage_repairs_total",
        "counter",
        "repairs in the lifetime of the data directory",
        |status| status.repairs_total,
    ),
    ("quorate_storage_recent_repairs", "gauge", "repairs in the last 24 hours", |status| {
        status.repairs.len() as u64
    }),
    ("quorate_storage_repairing", "gauge", "1 while a repair is in progress", |status| {
        status.repairing.into()
    }),
    ("quorate_scrub_passes_total", "counter", "complete passes of the scrub", |status| {
        status.scrub.passes
    }),
    (
        "quorate_scrub_bytes_total",
        "counter",
        "bytes that count toward the scrub's rate limit",
        |status| status.scrub.bytes,
    ),
    ("quorate_scrub_failing", "gauge", "1 if the last pass was incomplete", |status| {
        status.scrub.error.is_some().into()
    }),
    (
        "quorate_scrub_last_pass_timestamp_seconds",
        "gauge",
        "end of the last complete pass, or 0",
        |status| status.scrub.last_pass_unix_seconds.unwrap_or(0),
    ),
    (
        "quorate_backup_newest_write_age_seconds",
        "gauge",
        "age of the newest archived write, or 0 if none is known",
        |status| {
            status
                .backup
                .and_then(|backup| backup.newest_write_age_ms)
                .map_or(0, |age_ms| age_ms.div_ceil(1000))
        },
    ),
    (
        "quorate_backup_lag_seconds",
        "gauge",
        "age of the oldest write that is not known to be restorable, or 0",
        |status| status.backup.map_or(0, |backup| backup.lag_ms / 1000),
    ),
    ("quorate_backup_failing", "gauge", "1 if the member cannot use the archive", |status| {
        status.backup.is_some_and(|backup| backup.is_failing).into()
    }),
];

/// A handle that all threads of a member share.
#[derive(Clone, Default, Debug)]
pub struct Integrity {
    damage: watch::Sender<Option<Damage>>,
    status: Arc<Mutex<StorageStatus>>,
    /// The error, if the member stops because it needed too many repairs.
    exhausted: Arc<OnceLock<Arc<RepairError>>>,
    backup: Arc<OnceLock<BackupReporter>>,
}

/// Computes the facts on demand, because the backup's threads may be blocked.
struct BackupReporter(Box<dyn Fn() -> BackupFacts + Send + Sync>);

impl std::fmt::Debug for BackupReporter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0().fmt(f)
    }
}

/// The `storage` object of `/quorate/status`.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct StorageStatus {
    /// Whether a repair is in progress.
    pub repairing: bool,
    /// Number of repairs in the lifetime of the data directory.
    pub repairs_total: u64,
    /// The unfinished repairs and those of the last 24 hours, oldest first.
    pub repairs: Vec<RepairStatus>,
    pub scrub: ScrubStatus,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupFacts>,
    /// The number of the fullest disk's [`SpaceLevel`].
    pub space_level: u64,
}

/// The progress of the scrub since the process started.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ScrubStatus {
    pub enabled: bool,
    pub passes: u64,
    pub bytes: u64,
    /// `None` between passes.
    pub current_pass_bytes: Option<u64>,
    pub last_pass_unix_seconds: Option<u64>,
    /// The reason that the last pass was incomplete.
    pub error: Option<String>,
}

/// A repair in a [`StorageStatus`].
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RepairStatus {
    pub started_unix_seconds: u64,
    pub component: String,
    pub file: String,
    pub detail: String,
    pub finished: bool,
}

/// Why a restart would not repair the damage.
#[derive(Debug, thiserror::Error)]
pub enum RestartError {
    #[error("{0}")]
    Refused(Arc<RepairError>),
    #[error("{0}. A restart did not repair it: check the disk, and replace this member")]
    NotRepaired(Damage),
    #[error(
        "{damage}. Cannot schedule the repair: {error}; check the disk, and restart this member"
    )]
    NotScheduled { damage: Damage, error: Box<DiskError> },
}

impl Integrity {
    /// Makes the member transfer leadership and restart, so that startup repairs the damage. Only
    /// the first report applies.
    pub fn report(&self, damage: Damage) {
        self.damage.send_modify(|first| {
            first.get_or_insert(damage);
        });
    }

    /// Waits for a report.
    pub async fn damaged(&self) -> Damage {
        let mut receiver = self.damage.subscribe();
        let damage = receiver.wait_for(Option::is_some).await.expect("self holds a sender");
        damage.clone().expect("waited for a report")
    }

    /// Records a file that was rewritten from memory. Stops the member if it has needed too many
    /// repairs.
    pub fn record_rewrite(&self, disk: &Disk, damage: &Damage) -> Result<(), ScrubError> {
        match repair::rewritten(disk, damage, wall().0) {
            Ok(()) => Ok(()),
            Err(RepairError::Disk(error)) => Err(error.into()),
            Err(error @ RepairError::TooMany { .. }) => {
                let _ = self.exhausted.set(Arc::new(error));
                Err(damage.clone().into())
            }
        }
    }

    /// Records the damage that stopped a member for its next startup. The error explains why a
    /// restart would not help.
    pub fn prepare_restart(&self, disk: &Disk, damage: &Damage) -> Result<(), RestartError> {
        if let Some(error) = self.exhausted.get() {
            return Err(RestartError::Refused(error.clone()));
        }
        match repair::report(disk, damage, wall().0) {
            Ok(true) => repair::check_limit(disk, &repair::history(disk), damage, wall().0)
                .map_err(|error| RestartError::Refused(Arc::new(error))),
            Ok(false) => Err(RestartError::NotRepaired(damage.clone())),
            Err(error) => {
                Err(RestartError::NotScheduled { damage: damage.clone(), error: Box::new(error) })
            }
        }
    }

    pub fn status(&self) -> StorageStatus {
        let backup = self.backup.get().map(|reporter| reporter.0());
        StorageStatus { backup, ..self.lock().clone() }
    }

    /// Returns the function with which a [`SpaceMonitor`](crate::space::SpaceMonitor) updates the
    /// status.
    pub fn space_reporter(&self) -> impl Fn(SpaceLevel) + Send + use<> {
        let integrity = self.clone();
        move |level| integrity.lock().space_level = level as u64
    }

    /// Adds the state of the continuous backup to the status.
    pub fn report_backup(&self, facts: impl Fn() -> BackupFacts + Send + Sync + 'static) {
        let _ = self.backup.set(BackupReporter(Box::new(facts)));
    }

    /// Publishes the repair history, and passes its changes to `record`. `known` is the history
    /// before startup.
    pub async fn monitor(self, disk: Disk, mut known: Vec<Record>, record: impl Fn(Event, String)) {
        // Every process announces the repairs that it resumes.
        known.retain(|repair| repair.state == State::Repaired);
        loop {
            let disk = disk.clone();
            let Ok(mut history) = tokio::task::spawn_blocking(move || repair::history(&disk)).await
            else {
                return;
            };
            history.retain(|repair| repair.state != State::Reported);
            for repair in history.iter().filter(|repair| !known.contains(repair)) {
                let Damage { component, file, detail } = repair.damage.clone();
                let component = component.name().to_owned();
                if !known.contains(&Record { state: State::Repairing, ..repair.clone() }) {
                    let event = Event::RepairStarted {
                        component: component.clone(),
                        file: file.clone(),
                        detail,
                    };
                    record(event, format!("is repairing its {}", repair.damage));
                }
                if repair.state == State::Repaired {
                    let text = format!("repaired its {}; check the disk", repair.damage.subject());
                    record(Event::RepairFinished { component, file }, text);
                }
            }
            self.publish(&history);
            known = history;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn publish(&self, history: &[Record]) {
        let now = wall().0;
        let shown = history
            .iter()
            .filter(|repair| repair.state == State::Repairing || repair.is_recent_repair(now));
        let mut status = self.lock();
        status.repairing = history.iter().any(|repair| repair.state == State::Repairing);
        status.repairs_total = history.last().map_or(0, |repair| repair.number);
        status.repairs = shown.map(RepairStatus::of).collect();
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, StorageStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl StorageStatus {
    /// Whether a disk is at least as full as `level`.
    pub fn has_reached(&self, level: SpaceLevel) -> bool {
        self.space_level >= level as u64
    }

    /// A few words for a table cell.
    pub fn summary(&self) -> String {
        let state = match self.scrub {
            _ if self.repairing => "repairing".to_owned(),
            _ if self.has_reached(SpaceLevel::Low) => "disk full".to_owned(),
            ScrubStatus { enabled: false, .. } => "scrub off".to_owned(),
            ScrubStatus { error: Some(_), .. } => "scrub failing".to_owned(),
            ScrubStatus { current_pass_bytes: Some(bytes), .. } => {
                format!("scrubbing, {} MiB read", bytes >> 20)
            }
            ScrubStatus { passes: 0, .. } => "scrub pending".to_owned(),
            ScrubStatus { .. } => "scrubbed".to_owned(),
        };
        match self.repairs.iter().filter(|repair| repair.finished).count() {
            0 => state,
            count => format!("{state}; {count} repaired in 24 h"),
        }
    }
}

impl RepairStatus {
    fn of(repair: &Record) -> RepairStatus {
        let Damage { component, file, detail } = repair.damage.clone();
        let component = component.name().to_owned();
        let finished = repair.state == State::Repaired;
        RepairStatus {
            started_unix_seconds: repair.unix_seconds,
            component,
            file,
            detail,
            finished,
        }
    }
}

/// The journal entry of a member that is about to restart because of `damage`.
pub fn found(damage: &Damage) -> (Event, String) {
    let Damage { component, file, detail } = damage.clone();
    (
        Event::CorruptionFound { component: component.name().to_owned(), file, detail },
        format!("shuts down because of its {damage}"),
    )
}
