//! The thread that watches the free space of a member's disks, and keeps their reserves filled.

use journal::Event;
use replica::{SpaceLevel, SpaceLimits};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, Thread};
use std::time::Duration;
use storage::{Disk, Reserve, format_size};
use tokio::sync::watch;

/// Interval between checks if no file system reports its size.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum ratio of the space that a value takes in the data file to its size.
const BACKLOG_FACTOR: u64 = 2;

/// A handle that all threads of a member share. The default one has no directories, and always
/// enough space.
#[derive(Clone, Default)]
pub struct SpaceMonitor(Arc<MonitorState>);

#[derive(Default)]
struct MonitorState {
    /// The first directory receives the backlog.
    dirs: Vec<(Box<Path>, Reserve)>,
    level: watch::Sender<SpaceLevel>,
    backlog_bytes: AtomicU64,
    spare_bytes: AtomicU64,
    shortfall_bytes: AtomicU64,
    is_stopped: AtomicBool,
}

/// Stops the monitor when dropped, and fails the writes that wait for space.
pub struct SpaceMonitorGuard {
    monitor: SpaceMonitor,
    thread: Thread,
}

impl SpaceMonitor {
    /// Opens the reserves of the data directory, and of a separate log directory.
    pub fn new(data_dir: &Path, log_dir: Option<&Path>) -> SpaceMonitor {
        let dirs = [data_dir]
            .into_iter()
            .chain(log_dir)
            .map(|dir| (dir.into(), Reserve::open(dir)))
            .collect();
        SpaceMonitor(Arc::new(MonitorState { dirs, ..MonitorState::default() }))
    }

    /// Makes the disk of the data directory use its reserve.
    pub fn protect_data(&self, disk: Disk) -> Disk {
        self.0.dirs[0].1.protect(disk)
    }

    /// Makes the disk of the log directory use its reserve.
    pub fn protect_log(&self, disk: Disk) -> Disk {
        self.0.dirs[self.0.dirs.len() - 1].1.protect(disk)
    }

    /// Ends startup, and starts the thread. `on_level` gets each new level, and `record` writes to
    /// the journal.
    pub fn start(
        &self,
        on_level: impl Fn(SpaceLevel) + Send + 'static,
        record: impl Fn(Event, String) + Send + 'static,
    ) -> io::Result<SpaceMonitorGuard> {
        let monitor = self.clone();
        let thread = thread::Builder::new()
            .name("disk-space".to_owned())
            .spawn(move || monitor.run(&on_level, &record))?;
        let thread = thread.thread().clone();
        for (_, reserve) in &self.0.dirs {
            let thread = thread.clone();
            reserve.start(move || thread.unpark());
        }
        Ok(SpaceMonitorGuard { monitor: self.clone(), thread })
    }

    /// The level of the fullest disk.
    pub fn level(&self) -> SpaceLevel {
        *self.0.level.borrow()
    }

    pub fn subscribe(&self) -> watch::Receiver<SpaceLevel> {
        self.0.level.subscribe()
    }

    /// The space in the data directory beyond its reserve.
    pub fn spare_bytes(&self) -> u64 {
        self.0.spare_bytes.load(Ordering::Relaxed)
    }

    /// The [shortfall](SpaceLimits::shortfall) of the data directory.
    pub fn shortfall_bytes(&self) -> u64 {
        self.0.shortfall_bytes.load(Ordering::Relaxed)
    }

    /// Declares the size of the accepted writes that have yet to reach the data directory.
    pub fn set_backlog(&self, bytes: u64) {
        self.0.backlog_bytes.store(bytes.saturating_mul(BACKLOG_FACTOR), Ordering::Relaxed);
    }

    /// Whether the member is stopping, so that nothing may wait for space.
    pub fn is_stopped(&self) -> bool {
        self.0.is_stopped.load(Ordering::Relaxed)
    }

    fn run(&self, on_level: &dyn Fn(SpaceLevel), record: &dyn Fn(Event, String)) {
        let mut levels = vec![SpaceLevel::Enough; self.0.dirs.len()];
        while !self.is_stopped() {
            let mut interval = IDLE_INTERVAL;
            let mut fullest = None;
            for (number, ((dir, reserve), level)) in self.0.dirs.iter().zip(&mut levels).enumerate()
            {
                let Some(before) = reserve.measure() else { continue };
                let limits = SpaceLimits::new(before.total_bytes);
                reserve.refill(limits.reserve_bytes);
                let mut available = reserve.measure().unwrap_or(before).available_bytes;
                if number == 0 {
                    available =
                        available.saturating_sub(self.0.backlog_bytes.load(Ordering::Relaxed));
                    self.0.shortfall_bytes.store(limits.shortfall(available), Ordering::Relaxed);
                    self.0
                        .spare_bytes
                        .store(available.saturating_sub(limits.reserve_bytes), Ordering::Relaxed);
                }
                *level = limits.level(available, *level);
                interval = interval.min(limits.check_interval(available));
                fullest = fullest.max(Some((*level, dir, available)));
            }
            if let Some((level, dir, available)) =
                fullest.filter(|&(level, ..)| level != self.level())
            {
                on_level(level);
                if let Some((event, text)) =
                    describe(self.0.level.send_replace(level), level, dir, available)
                {
                    record(event, text);
                }
            }
            thread::park_timeout(interval);
        }
    }
}

impl Drop for SpaceMonitorGuard {
    fn drop(&mut self) {
        self.monitor.0.is_stopped.store(true, Ordering::Relaxed);
        self.monitor.0.dirs.iter().for_each(|(_, reserve)| reserve.stop());
        self.thread.unpark();
    }
}

/// The journal entry for a change of the level, if it needs one.
fn describe(
    before: SpaceLevel,
    level: SpaceLevel,
    dir: &Path,
    available_bytes: u64,
) -> Option<(Event, String)> {
    let left = format!("{} left for {}", format_size(available_bytes), dir.display());
    if level >= SpaceLevel::Low {
        (before < SpaceLevel::Low)
            .then(|| (Event::DiskFull { available_bytes }, format!("has a full disk: {left}")))
    } else if before >= SpaceLevel::Low {
        Some((Event::DiskFreed { available_bytes }, format!("has disk space again: {left}")))
    } else {
        (level > before).then(|| {
            (Event::DiskLow { available_bytes }, format!("is running out of disk space: {left}"))
        })
    }
}
