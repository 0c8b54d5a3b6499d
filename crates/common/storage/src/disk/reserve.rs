//! Holds back disk space, so that a member survives when another program fills its disk.
//!
//! ```text
//!   quorate.reserve/0 … 15    empty files with preallocated blocks, so copies and backups of them take no space
//! ```
//!
//! An operation that fails for lack of space deletes one slice, and is repeated. The other program
//! can therefore take only the rest of that slice. A running member leaves some slices for its next
//! start, and then waits for space, as it would for a slow disk. A failed sync is never repeated.

use super::free_space::{ReportLag, free_and_total};
use super::{Disk, DiskFile, File, FileSystem, Lock};
use crate::permissions;
use std::cell::Cell;
use std::fs::{self, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const DIR: &str = "quorate.reserve";
const SLICES: usize = 16;
/// Number of slices that only startup may use.
const STARTUP_SLICES: usize = 4;
/// Interval between attempts while an operation waits for space.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

thread_local! {
    /// Within [`without_reserve`], whether space has run out.
    static HAS_RUN_OUT: Cell<Option<bool>> = const { Cell::new(None) };
}

/// A shared handle to the reserve in one directory.
#[derive(Clone)]
pub struct Reserve {
    root: Arc<Path>,
    state: Arc<Mutex<ReserveState>>,
    report_lag: Arc<ReportLag>,
}

/// The space of a reserve's file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AvailableSpace {
    /// The free space and the reserve.
    pub available_bytes: u64,
    pub total_bytes: u64,
}

struct ReserveState {
    /// The size of each slice that is held.
    slices: Vec<u64>,
    /// Whether an operation ran out of space, and the reserve is not whole again. The reported free
    /// space is then unusable, for example because of a quota.
    is_depleted: bool,
    /// Number of operations that ran out of space and are being repeated.
    blocked_operations: usize,
    phase: Phase,
}

enum Phase {
    Starting,
    /// The callback reports a lack of space.
    Running(Box<dyn Fn() + Send>),
    Stopping,
}

impl Reserve {
    /// Finds the slices in `root`, which need not exist yet.
    pub fn open(root: &Path) -> Reserve {
        let size = |number| {
            fs::metadata(slice_path(root, number))
                .ok()
                .map(|file| file.blocks() * 512)
                .filter(|&size| size > 0)
        };
        let state = ReserveState {
            slices: (0..SLICES).map_while(size).collect(),
            is_depleted: false,
            blocked_operations: 0,
            phase: Phase::Starting,
        };
        Reserve {
            root: root.into(),
            state: Arc::new(Mutex::new(state)),
            report_lag: Arc::default(),
        }
    }

    /// Deletes the reserve of a stopped member, if possible.
    pub fn release(root: &Path) {
        let _ = fs::remove_dir_all(root.join(DIR));
    }

    /// Makes a disk on the same file system use this reserve.
    pub fn protect(&self, disk: Disk) -> Disk {
        Disk::new(Protected { inner: disk, reserve: self.clone() })
    }

    /// Ends startup. From now on, operations wait for space instead of failing.
    pub fn start(&self, on_shortage: impl Fn() + Send + 'static) {
        self.state().phase = Phase::Running(Box::new(on_shortage));
    }

    /// Fails the operations that wait for space.
    pub fn stop(&self) {
        self.state().phase = Phase::Stopping;
    }

    /// Returns `None` if the file system reports no size.
    pub fn measure(&self) -> Option<AvailableSpace> {
        self.report_lag.refresh(&self.root);
        let (free_bytes, total_bytes) = free_and_total(&self.root)?;
        let state = self.state();
        let available_bytes =
            state.slices.iter().sum::<u64>() + if state.is_depleted { 0 } else { free_bytes };
        Some(AvailableSpace { available_bytes, total_bytes })
    }

    /// Grows the reserve toward `bytes`, as far as there is room. Without support for
    /// preallocation, it stays empty.
    pub fn refill(&self, bytes: u64) {
        let slice_bytes = (bytes / SLICES as u64).max(1);
        loop {
            let mut state = self.state();
            let number = state.slices.len();
            // Under a quota, the file system reports free space. A refill would take back the slice
            // that an operation needs.
            if state.blocked_operations > 0
                || free_and_total(&self.root)
                    .is_none_or(|(free_bytes, _)| free_bytes < 2 * slice_bytes)
            {
                return;
            }
            if number < SLICES {
                match allocate(&self.root, number, slice_bytes) {
                    Ok(()) => {
                        state.slices.push(slice_bytes);
                        self.report_lag.record_write(slice_bytes);
                        continue;
                    }
                    Err(error) if is_out_of_space(&error) => return,
                    Err(_) => {}
                }
            }
            state.is_depleted = false;
            return;
        }
    }

    /// `operation` must be safe to repeat.
    fn retry<T>(&self, operation: impl Fn() -> io::Result<T>) -> io::Result<T> {
        let mut result = operation();
        if result.as_ref().is_err_and(is_out_of_space) {
            self.state().blocked_operations += 1;
            while result.as_ref().is_err_and(is_out_of_space) && self.make_room() {
                result = operation();
            }
            self.state().blocked_operations -= 1;
        }
        result
    }

    /// Releases a slice, or waits. Returns false if the operation must fail.
    fn make_room(&self) -> bool {
        if HAS_RUN_OUT.get().is_some() {
            HAS_RUN_OUT.set(Some(true));
            return false;
        }
        let mut state = self.state();
        state.is_depleted = true;
        if let Phase::Running(on_shortage) = &state.phase {
            on_shortage();
        }
        if state.slices.len()
            > if matches!(state.phase, Phase::Starting) { 0 } else { STARTUP_SLICES }
        {
            state.slices.pop();
            // An operator may have deleted it.
            let _ = fs::remove_file(slice_path(&self.root, state.slices.len()));
            return true;
        }
        let waits = matches!(state.phase, Phase::Running(_));
        drop(state);
        if waits {
            std::thread::sleep(RETRY_INTERVAL);
        }
        waits
    }

    fn state(&self) -> MutexGuard<'_, ReserveState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs work that can be abandoned: it fails at once for lack of space. Also returns whether that
/// has happened.
pub fn without_reserve<T>(work: impl FnOnce() -> T) -> (T, bool) {
    struct Scope;
    impl Drop for Scope {
        fn drop(&mut self) {
            HAS_RUN_OUT.set(None);
        }
    }
    let _scope = Scope;
    HAS_RUN_OUT.set(Some(false));
    (work(), HAS_RUN_OUT.get() == Some(true))
}

fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

fn slice_path(root: &Path, number: usize) -> PathBuf {
    root.join(DIR).join(number.to_string())
}

fn allocate(root: &Path, number: usize, bytes: u64) -> io::Result<()> {
    match permissions::create_dir(&root.join(DIR)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    let path = slice_path(root, number);
    let file =
        permissions::open(OpenOptions::new().write(true).create(true).truncate(false), &path)?;
    preallocate(&file, bytes).inspect_err(|error| {
        if is_out_of_space(error) {
            let _ = fs::remove_file(&path);
        }
    })?;
    // ZFS reports success without reserving anything.
    if file.metadata()?.blocks() * 512 < bytes / 2 {
        Err(io::ErrorKind::Unsupported.into())
    } else {
        Ok(())
    }
}

#[cfg(target_os = "linux")]
fn preallocate(file: &fs::File, bytes: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::KEEP_SIZE, 0, bytes)?)
}

#[cfg(not(target_os = "linux"))]
fn preallocate(_: &fs::File, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A disk or a file that uses a reserve.
struct Protected<T> {
    inner: T,
    reserve: Reserve,
}

impl Protected<Disk> {
    fn protect(&self, file: File) -> File {
        Box::new(Protected { inner: file, reserve: self.reserve.clone() })
    }
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default method would hide that of the wrapped disk"
)]
impl FileSystem for Protected<Disk> {
    fn open(&self, path: &str) -> io::Result<File> {
        self.inner.open(path).map(|file| self.protect(file))
    }

    fn create(&self, path: &str) -> io::Result<File> {
        self.reserve.retry(|| self.inner.create(path)).map(|file| self.protect(file))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.reserve.retry(|| self.inner.rename(from, to))
    }

    fn link(&self, from: &str, to: &str) -> io::Result<()> {
        self.reserve.retry(|| {
            // A failed copy leaves a partial file.
            self.inner
                .link(from, to)
                .inspect_err(|error| drop(is_out_of_space(error).then(|| self.inner.remove(to))))
        })
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.reserve.retry(|| self.inner.remove(path))
    }

    fn remove_large(&self, path: &str) -> io::Result<()> {
        self.reserve.retry(|| self.inner.remove_large(path))
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.reserve.retry(|| self.inner.create_dir(path))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.inner.sync_dir(dir)
    }

    fn lock(&self, path: &str) -> io::Result<Lock> {
        self.reserve.retry(|| self.inner.lock(path))
    }

    fn describe(&self, path: &str) -> String {
        self.inner.describe(path)
    }

    fn open_other(&self, dir: &str) -> Option<Disk> {
        self.inner.open_other(dir)
    }

    fn inode(&self, dir: &str) -> io::Result<String> {
        self.inner.inode(dir)
    }
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a default method would hide that of the wrapped file"
)]
impl DiskFile for Protected<File> {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read_at(offset, buffer)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.reserve.report_lag.record_write(data.len() as u64);
        self.reserve.retry(|| self.inner.write_at(offset, data))
    }

    fn write_vectored_at(&self, offset: u64, slices: &[&[u8]]) -> io::Result<()> {
        self.reserve.report_lag.record_write(slices.iter().map(|slice| slice.len() as u64).sum());
        self.reserve.retry(|| self.inner.write_vectored_at(offset, slices))
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn sync(&self) -> io::Result<()> {
        self.inner.sync()
    }

    fn next_data_range(&self, offset: u64) -> io::Result<Range<u64>> {
        self.inner.next_data_range(offset)
    }

    fn read_uncached(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.inner.read_uncached(offset, buffer)
    }

    fn evict(&self, range: Range<u64>) {
        self.inner.evict(range);
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    fn always_full() -> io::Result<()> {
        Err(io::ErrorKind::StorageFull.into())
    }

    fn filled(dir: &Path) -> Reserve {
        let reserve = Reserve::open(dir);
        reserve.refill(1 << 20);
        reserve
    }

    #[test]
    fn each_failure_releases_one_slice() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = filled(dir.path());
        let attempts = Cell::new(0);
        reserve
            .retry(|| if attempts.replace(attempts.get() + 1) < 2 { always_full() } else { Ok(()) })
            .unwrap();
        assert_eq!(
            reserve.measure().unwrap().available_bytes,
            14 << 16,
            "the reported free space does not count"
        );
        assert_eq!(Reserve::open(dir.path()).state().slices.len(), 14);
        reserve.refill(1 << 20);
        assert!(reserve.measure().unwrap().available_bytes > 1 << 20);
    }

    #[test]
    fn running_member_waits_and_leaves_slices_for_the_next_start() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = filled(dir.path());
        let (shortage, shortages) = channel();
        reserve.start(move || shortage.send(()).unwrap());
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| reserve.retry(always_full));
            shortages.iter().nth(SLICES - STARTUP_SLICES + 1).unwrap();
            assert!(!writer.is_finished());
            reserve.refill(1 << 20);
            let available_bytes = reserve.measure().unwrap().available_bytes;
            reserve.stop();
            assert!(writer.join().unwrap().is_err());
            assert_eq!(available_bytes, 4 << 16, "the disk stays full while an operation waits");
        });
        let restarted = Reserve::open(dir.path());
        assert_eq!(restarted.state().slices.len(), STARTUP_SLICES);
        assert!(restarted.retry(always_full).is_err() && restarted.state().slices.is_empty());
    }

    #[test]
    fn optional_work_fails_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let reserve = filled(dir.path());
        assert_eq!(without_reserve(|| reserve.retry(always_full).is_err()), (true, true));
        assert_eq!((reserve.state().slices.len(), HAS_RUN_OUT.get()), (SLICES, None));
    }
}
