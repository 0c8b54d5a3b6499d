//! Caches expensive results, and limits the time spent on them: one job at a time, at intervals
//! that grow with its cost.

use crate::query::Response;
use consensus::Instant;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Maximum number of cached results.
const ENTRIES_MAX: usize = 8;
/// Maximum pause between jobs for different results.
const JOB_GAP_MAX: Duration = Duration::from_secs(1);
/// Ratio of pauses to work in a job that no administrator waits for.
const BACKGROUND_PAUSE_RATIO: u32 = 9;

/// Identifies the state of the data. A result stays current while the version is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DataVersion {
    /// The revision or zxid.
    pub position: u64,
    pub bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Requester {
    /// An administrator's `top`.
    Top,
    /// An administrator's `status`, which monitoring may run often.
    Status,
    /// An unauthenticated request for the verdict.
    Viewer,
}

/// The prefix, and the window in seconds or the ranking.
type Key = (Vec<u8>, u64);

pub(crate) struct Cache<T>(Arc<Mutex<State<T>>>);

struct State<T> {
    /// Oldest first.
    entries: VecDeque<(JobRecord, Arc<T>)>,
    is_running: bool,
    is_awaited: bool,
    next_job: Instant,
}

#[derive(Clone)]
struct JobRecord {
    key: Key,
    version: DataVersion,
    started: Instant,
    /// Time spent working, without the pauses.
    cost: Duration,
}

/// The permission to compute a result.
pub(crate) struct Job<T> {
    state: Arc<Mutex<State<T>>>,
    record: JobRecord,
}

impl<T> Cache<T> {
    pub(crate) fn new() -> Cache<T> {
        Cache(Arc::new(Mutex::new(State {
            entries: VecDeque::new(),
            is_running: false,
            is_awaited: false,
            next_job: Instant::ZERO,
        })))
    }

    /// Returns the latest result, and a job if a new result is due.
    pub(crate) fn get(
        &self,
        now: Instant,
        key: Key,
        version: DataVersion,
        requester: Requester,
    ) -> (Response<Arc<T>>, Option<Job<T>>) {
        let mut state = lock(&self.0);
        let mut response = Response { result: None, age_ms: 0, refresh_in_ms: 0 };
        let mut due = state.next_job;
        if let Some((record, result)) = state.entries.iter().find(|(record, _)| record.key == key) {
            if record.version == version {
                return (Response::current(result.clone()), None);
            }
            // A verdict must not rest on data that has since been deleted or outgrown.
            let is_obsolete =
                record.version.bytes.abs_diff(version.bytes) > record.version.bytes / 4;
            let (interval_min_ms, cost_ratio) = match (requester, is_obsolete) {
                (Requester::Top, _) | (Requester::Status, true) => (250, 5),
                (Requester::Viewer, true) => (1_000, 20),
                (Requester::Status | Requester::Viewer, false) => (5_000, 200),
            };
            due = due.max(
                record.started
                    + Duration::from_millis(interval_min_ms).max(record.cost * cost_ratio),
            );
            response.result = (requester == Requester::Top || !is_obsolete).then(|| result.clone());
            response.age_ms = now.since(record.started).as_millis() as u64;
        }
        response.refresh_in_ms = due.since(now).as_millis() as u64;
        let job = (!state.is_running && now >= due).then(|| {
            state.is_running = true;
            state.is_awaited = false;
            Job {
                state: self.0.clone(),
                record: JobRecord { key, version, started: now, cost: Duration::ZERO },
            }
        });
        state.is_awaited |= requester == Requester::Top
            || requester == Requester::Status && response.result.is_none();
        (response, job)
    }
}

impl<T> Job<T> {
    /// Records a step's duration, and returns the pause before the next step.
    pub(crate) fn account(&mut self, work: Duration) -> Duration {
        self.record.cost += work;
        if lock(&self.state).is_awaited { Duration::ZERO } else { work * BACKGROUND_PAUSE_RATIO }
    }

    pub(crate) fn finish(self, result: T) {
        let mut state = lock(&self.state);
        state.entries.retain(|(record, _)| record.key != self.record.key);
        if state.entries.len() == ENTRIES_MAX {
            // Keep the result for all keys, which carries the rate limit for viewers.
            let oldest = state.entries.iter().position(|(record, _)| record.key.0.len() > 1);
            state.entries.remove(oldest.unwrap_or(0));
        }
        state.entries.push_back((self.record.clone(), Arc::new(result)));
    }
}

impl<T> Drop for Job<T> {
    fn drop(&mut self) {
        let mut state = lock(&self.state);
        let cost = self.record.cost;
        state.is_running = false;
        state.next_job = self.record.started + cost + (4 * cost).min(JOB_GAP_MAX);
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
