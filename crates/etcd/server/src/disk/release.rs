//! Schedules the data thread's scans for free space in the data file, and rate-limits returning
//! that space to the file system.

use crate::error::FatalError;
use etcd_storage::DataFile;
use replica::SpaceLevel;
use runtime::space::SpaceMonitor;
use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Delay between the last flush that removed data and the scan. The scan is postponed while a
/// reader still pins the space.
const SCAN_DELAY: Duration = Duration::from_secs(3);
/// Maximum time that a scan may delay a flush. Clients are not blocked.
const FLUSH_DELAY_MAX: Duration = Duration::from_secs(1);
/// Maximum size of one hole. WAL syncs block while the file system frees blocks, so holes are small
/// and each is followed by a pause.
const HOLE_BYTES: u64 = 1 << 20;
/// Pause after a full-size hole, scaled down for smaller ones.
const HOLE_PAUSE: Duration = Duration::from_millis(25);
/// Minimum ratio of the pause to the time spent punching the hole. Lengthens the pause on a slow
/// disk.
const PAUSE_TO_WORK_RATIO: u32 = 9;

/// Pending space reclamation for the most recently flushed data file.
#[derive(Default)]
pub(super) struct SpaceRelease {
    space: SpaceMonitor,
    /// Set only while work is pending, because the handle keeps a replaced file on disk.
    file: Option<DataFile>,
    scan_at: Option<Instant>,
    punch_at: Option<Instant>,
    punched_bytes: u64,
}

impl SpaceRelease {
    pub(super) fn new(space: SpaceMonitor) -> SpaceRelease {
        SpaceRelease { space, ..SpaceRelease::default() }
    }

    /// Returns when [`SpaceRelease::step`] is next due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.scan_at.into_iter().chain(self.punch_at).min()
    }

    pub(super) fn on_flushed(&mut self, data: DataFile, has_removed: bool) {
        if self.file.as_ref().is_some_and(|current| !current.is_same(&data)) {
            *self = SpaceRelease::new(self.space.clone());
        }
        if has_removed && self.is_worth_a_scan(&data) {
            self.schedule(data);
        }
    }

    /// Schedules a scan, which is skipped if it could free little.
    pub(super) fn schedule(&mut self, data: DataFile) {
        self.file = Some(data);
        self.scan_at = Some(Instant::now() + SCAN_DELAY);
    }

    /// Scans for free space or punches one hole. Commands that arrive meanwhile are queued in
    /// `waiting`.
    pub(super) fn step<Command>(
        &mut self,
        commands: &Receiver<Command>,
        waiting: &mut VecDeque<Command>,
    ) -> Result<(), FatalError> {
        let Some(data) = self.file.clone() else { return Ok(()) };
        if self.scan_at.is_none_or(|at| at > Instant::now()) {
            self.punch(&data);
        } else if !self.is_worth_a_scan(&data) && !data.is_oversized() {
            self.scan_at = None;
        } else if data.is_space_held() {
            self.scan_at = Some(Instant::now() + SCAN_DELAY);
        } else {
            scan(&data, commands, waiting)?;
            self.scan_at = None;
            self.punch_at = Some(Instant::now());
        }
        if self.deadline().is_none() {
            *self = SpaceRelease::new(self.space.clone());
        }
        Ok(())
    }

    /// Only space that the file system gets back clears the alarm of a full disk.
    fn is_worth_a_scan(&self, data: &DataFile) -> bool {
        data.has_space_to_release()
            || data.has_removed_data() && self.space.level() >= SpaceLevel::Low
    }

    fn punch(&mut self, data: &DataFile) {
        let started = Instant::now();
        self.punch_at = None;
        match data.punch_hole(HOLE_BYTES) {
            Ok(0) => {
                info!(
                    bytes = std::mem::take(&mut self.punched_bytes),
                    "returned free space in the data file to the file system"
                )
            }
            Ok(bytes) => {
                self.punched_bytes += bytes;
                let pause = HOLE_PAUSE
                    .mul_f64(bytes as f64 / HOLE_BYTES as f64)
                    .max(started.elapsed() * PAUSE_TO_WORK_RATIO);
                self.punch_at = Some(Instant::now() + pause);
            }
            Err(error) => {
                warn!(%error, "cannot punch holes in the data file; its free space stays allocated and will \
                     be reused")
            }
        }
    }
}

fn scan<Command>(
    data: &DataFile,
    commands: &Receiver<Command>,
    waiting: &mut VecDeque<Command>,
) -> Result<(), FatalError> {
    let mut waiting_since = None;
    Ok(data.find_free_space(&mut || {
        match commands.try_recv() {
            Ok(command) => {
                waiting.push_back(command);
                waiting_since.get_or_insert_with(Instant::now);
            }
            Err(TryRecvError::Disconnected) => return true,
            Err(TryRecvError::Empty) => {}
        }
        waiting_since.is_some_and(|since| since.elapsed() > FLUSH_DELAY_MAX)
    })?)
}
