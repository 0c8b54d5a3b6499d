//! What a member logs about requests: slow ones, administrative actions and the audit log. Values
//! and passwords are never logged.
//!
//! ```text
//!   a call ends (listen/services/observer)       ──▶ slow, debug and administrative lines; audit records of attempts
//!   an entry is applied (loops/apply_observer)   ──▶ slow and administrative lines; audit records of changes
//! ```
//!
//! Message texts, field names and thresholds are etcd's.

pub(crate) mod admin;
pub(crate) mod attempts;
pub(crate) mod audit;
pub(crate) mod changes;
pub(crate) mod progress;

use consensus::Persist;
use logfile::{RateLimit, Stage, Timeline};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tracing::{info, warn};

pub(crate) struct RequestLog {
    pub(crate) timeline: Timeline,
    /// The lowest threshold that applies to a call.
    pub(crate) threshold_min: Duration,
    pub(crate) stats: SlowLine,
    pub(crate) trace: SlowLine,
    pub(crate) apply: SlowLine,
    pub(crate) read_index: SlowLine,
    /// Limits the lines about administrative requests of unauthenticated clients.
    pub(crate) anonymous: RateLimit,
    /// Limits the lines about failed authentications.
    pub(crate) authentication: RateLimit,
    /// The revision and start of the compaction in progress. Only the replica's thread uses it.
    compaction: Mutex<Option<(i64, Instant)>>,
}

/// A kind of line about slow operations.
pub(crate) struct SlowLine {
    pub(crate) threshold: Duration,
    limit: RateLimit,
}

const TRACE_THRESHOLD: Duration = Duration::from_millis(100);
const READ_INDEX_THRESHOLD: Duration = Duration::from_millis(500);
const SYNC_THRESHOLD: Duration = Duration::from_secs(1);

impl RequestLog {
    pub(crate) fn new(request_threshold: Duration, apply_threshold: Duration) -> RequestLog {
        let line = |threshold| SlowLine { threshold, limit: RateLimit::default() };
        RequestLog {
            timeline: Timeline::default(),
            threshold_min: TRACE_THRESHOLD.min(request_threshold).min(apply_threshold),
            stats: line(request_threshold),
            trace: line(TRACE_THRESHOLD),
            apply: line(apply_threshold),
            read_index: line(READ_INDEX_THRESHOLD),
            anonymous: RateLimit::default(),
            authentication: RateLimit::default(),
            compaction: Mutex::default(),
        }
    }

    /// Records that the WAL has synced a batch.
    pub(crate) fn on_synced(&self, batch: &[Persist], started: Instant) {
        let took = started.elapsed();
        if let Some(last) =
            batch.iter().rev().find_map(|persist| persist.append.as_ref()?.entries.last())
        {
            self.timeline.record(Stage::Synced, last.position.index, started + took);
        }
        if took > SYNC_THRESHOLD {
            warn!(?took, expected_duration = ?SYNC_THRESHOLD, "slow fdatasync");
        }
    }

    pub(crate) fn on_compaction(&self, revision: i64) {
        *self.compaction.lock().expect("lock is not poisoned") = Some((revision, Instant::now()));
    }

    /// Logs the end of the compaction in progress, if any.
    pub(crate) fn poll_compaction(&self, is_swept: impl FnOnce() -> bool) {
        let mut compaction = self.compaction.lock().expect("lock is not poisoned");
        if let Some((compact_revision, started)) = *compaction
            && is_swept()
        {
            *compaction = None;
            info!(compact_revision, took = ?started.elapsed(), "finished scheduled compaction");
        }
    }

    /// Reports the lines that were suppressed at the end of a burst.
    pub(crate) fn report_suppressed(&self) {
        let now = Instant::now();
        for (kind, limit) in [
            ("request", &self.stats.limit),
            ("trace", &self.trace.limit),
            ("apply", &self.apply.limit),
            ("read index", &self.read_index.limit),
            ("administrative", &self.anonymous),
            ("authentication", &self.authentication),
        ] {
            if let Some(suppressed) = limit.take_suppressed(now) {
                warn!(kind, suppressed, "suppressed log lines about requests");
            }
        }
    }
}

impl SlowLine {
    /// If an operation is to be logged, returns the number of lines suppressed before it.
    pub(crate) fn admit(&self, took: Duration) -> Option<u64> {
        if took > self.threshold { self.limit.admit(Instant::now()) } else { None }
    }
}
