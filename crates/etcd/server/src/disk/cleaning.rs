//! Runs the data file's cleaner on the data thread, slowly enough that the WAL keeps its bandwidth.

use crate::error::FatalError;
use etcd_storage::{CleaningGoal, CleaningStep, DataFile};
use replica::SpaceLevel;
use runtime::space::SpaceMonitor;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Delay between a flush that removed data and the cleaning. A sweep takes many flushes, and a
/// segment should be copied only after the last of them.
const START_DELAY: Duration = Duration::from_secs(1);
/// Maximum time by which further removals postpone the cleaning.
const START_DELAY_MAX: Duration = Duration::from_secs(10);
/// Maximum number of bytes that one step copies.
const STEP_BYTES: u64 = 1 << 20;
/// Minimum pause after a step.
const STEP_PAUSE: Duration = Duration::from_millis(25);
/// Minimum ratio of the pause to the duration of the step. Lengthens the pause on a slow disk.
const PAUSE_TO_WORK_RATIO: u32 = 4;
/// Interval between attempts while readers hold removed segments, or the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Decides when the cleaner takes its next step.
pub(super) struct CleaningSchedule {
    space: SpaceMonitor,
    /// Set only while work is pending, because the handle keeps a replaced file on disk.
    job: Option<Job>,
}

struct Job {
    file: DataFile,
    goal: CleaningGoal,
    due: Instant,
    /// The latest time to which a request may postpone the next step.
    due_max: Instant,
    freed_bytes: u64,
    has_reported_full_disk: bool,
}

impl CleaningSchedule {
    pub(super) fn new(space: SpaceMonitor) -> CleaningSchedule {
        CleaningSchedule { space, job: None }
    }

    /// Returns when the next step is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.job.as_ref().map(|job| job.due)
    }

    /// Requests a cleaning of `file`.
    pub(super) fn schedule(&mut self, file: DataFile, goal: CleaningGoal) {
        let now = Instant::now();
        self.job.take_if(|job| !job.file.is_same(&file));
        let job = self.job.get_or_insert(Job {
            file,
            goal,
            due: now,
            due_max: now + START_DELAY_MAX,
            freed_bytes: 0,
            has_reported_full_disk: false,
        });
        job.goal = job.goal.max(goal);
        job.due = job.due_max.min(now + START_DELAY);
    }

    /// Takes a step if one is due. Returns whether it has replaced segments.
    pub(super) fn run_due_step(&mut self) -> Result<bool, FatalError> {
        let started = Instant::now();
        let Some(job) = self.job.as_mut().filter(|job| job.due <= started) else {
            return Ok(false);
        };

        // Only space that the file system gets back clears the alarm of a full disk.
        let is_low = self.space.level() >= SpaceLevel::Low;
        let goal = if is_low { CleaningGoal::Complete } else { job.goal };
        let is_space_held = job.file.close_removed_segments();
        let step = job.file.clean(goal, STEP_BYTES)?;

        let mut pause = STEP_PAUSE.max(started.elapsed() * PAUSE_TO_WORK_RATIO);
        match step {
            CleaningStep::Copied(_) => {}
            CleaningStep::Freed(bytes) => job.freed_bytes += bytes,
            CleaningStep::OutOfSpace => {
                if !std::mem::replace(&mut job.has_reported_full_disk, true) {
                    warn!(
                        "the disk is too full to free the space of compacted revisions; free some space"
                    );
                }
                pause = RETRY_INTERVAL;
            }
            CleaningStep::Done if is_space_held => {
                job.goal = CleaningGoal::Sparse;
                pause = RETRY_INTERVAL;
            }
            CleaningStep::Done => {
                if job.freed_bytes > 0 {
                    info!(
                        bytes = job.freed_bytes,
                        "returned the space of compacted revisions to the file system"
                    );
                }
                self.job = None;
                return Ok(false);
            }
        }

        job.due = Instant::now() + pause;
        job.due_max = job.due;
        Ok(matches!(step, CleaningStep::Freed(_)))
    }
}
