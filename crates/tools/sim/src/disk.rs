//! An in-memory disk that can lose unsynced writes, return errors, and lose power between any two
//! operations.

mod file;

use consensus::{Rng, SmallMap, SmallSet};
pub(crate) use file::UnsyncedLoss;
use file::{File, SECTOR};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use storage::{Disk, DiskFile, FileSystem};

/// A member's data directory. Clones share state.
#[derive(Clone, Debug)]
pub(crate) struct SimDisk(Arc<Mutex<DiskState>>);

/// An open file on a `SimDisk`.
#[derive(Debug)]
pub(crate) struct SimFile {
    disk: SimDisk,
    inode: usize,
    _open: Arc<()>,
    locked: Option<String>,
}

/// A fault to inject into an upcoming operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DiskFault {
    /// The next sync of a file fails.
    Sync,
    /// The next write fails: the disk is full, or broken.
    Write,
    /// The next read fails.
    Read,
}

/// Why an operation failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FailureCause {
    /// The power is off.
    PowerCut,
    /// Injected sync fault.
    Sync,
    /// Injected write fault.
    Write,
    /// Injected read fault.
    Read,
}

/// Data lost in a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct CrashLosses {
    /// Number of unsynced sectors.
    pub(crate) sectors: usize,
    /// Number of unsynced creates, renames and removals.
    pub(crate) names: usize,
}

#[derive(Debug)]
struct DiskState {
    files: Vec<File>,
    /// Inode numbers by path, as seen by a process.
    names: SmallMap<String, usize>,
    /// Inode numbers by path, as seen after a power failure.
    durable_names: SmallMap<String, usize>,
    /// Directory entry changes since the last directory sync.
    unsynced: Vec<NameChange>,
    dirs: SmallSet<String>,
    durable_dirs: SmallSet<String>,
    locks: SmallSet<String>,
    /// Number of operations until the power fails.
    countdown: Option<u64>,
    power_is_cut: bool,
    disk_fault: Option<DiskFault>,
    /// The injected fault that has fired.
    failed_on: Option<DiskFault>,
    dir_syncs: u64,
    rng: Rng,
}

#[derive(Clone, Debug)]
enum NameChange {
    Created { path: String, inode: usize },
    Renamed { from: String, to: String, inode: usize },
    Removed { path: String, inode: usize },
}

impl NameChange {
    fn dir(&self) -> &str {
        match self {
            NameChange::Created { path, .. } | NameChange::Removed { path, .. } => parent_dir(path),
            NameChange::Renamed { to, .. } => parent_dir(to),
        }
    }

    /// Applies the change to the durable names. A lost change leaves the old name in place, and no
    /// file ever has two names.
    fn apply(&self, names: &mut SmallMap<String, usize>) {
        match self {
            NameChange::Created { path, inode } => {
                names.insert(path.clone(), *inode);
            }
            NameChange::Renamed { from, to, inode } => {
                if names.get(from) == Some(inode) {
                    names.remove(from);
                }
                names.insert(to.clone(), *inode);
            }
            NameChange::Removed { path, inode } => {
                if names.get(path) == Some(inode) {
                    names.remove(path);
                }
            }
        }
    }
}

fn parent_dir(path: &str) -> &str {
    path.rfind('/').map_or("", |slash| &path[..slash])
}

impl SimDisk {
    /// Returns a handle for the `storage` crate.
    pub(crate) fn disk(&self) -> Disk {
        Disk::new(self.clone())
    }

    /// Creates a disk on which the data directory does not exist yet.
    pub(crate) fn new(rng: Rng) -> SimDisk {
        SimDisk(Arc::new(Mutex::new(DiskState {
            files: Vec::new(),
            names: SmallMap::new(),
            durable_names: SmallMap::new(),
            unsynced: Vec::new(),
            dirs: SmallSet::new(),
            durable_dirs: SmallSet::new(),
            locks: SmallSet::new(),
            countdown: None,
            power_is_cut: false,
            disk_fault: None,
            failed_on: None,
            dir_syncs: 0,
            rng,
        })))
    }

    /// Copies the durable state to a new disk.
    pub(crate) fn copy(&self, rng: Rng) -> SimDisk {
        let copy = SimDisk::new(rng);
        let from = self.state();
        let mut to = copy.state();
        for (path, &inode) in from
            .durable_names
            .iter()
            .filter(|(path, _)| from.durable_dirs.contains(parent_dir(path)))
        {
            let copied = to.files.len();
            to.files.push(from.files[inode].copy());
            to.names.insert(path.clone(), copied);
        }
        to.durable_names = to.names.clone();
        to.dirs = from.durable_dirs.clone();
        to.durable_dirs = from.durable_dirs.clone();
        drop(to);
        copy
    }

    /// Cuts the power before the `operations`-th operation from now.
    pub(crate) fn crash_after(&self, operations: u64) {
        self.state().countdown = Some(operations);
    }

    /// The cause of any failed operation since the last crash.
    pub(crate) fn cause(&self) -> Option<FailureCause> {
        let state = self.state();
        if state.power_is_cut {
            return Some(FailureCause::PowerCut);
        }
        state.failed_on.map(|disk_fault| match disk_fault {
            DiskFault::Sync => FailureCause::Sync,
            DiskFault::Write => FailureCause::Write,
            DiskFault::Read => FailureCause::Read,
        })
    }

    /// Makes the next operation of that kind fail.
    pub(crate) fn inject(&self, disk_fault: DiskFault) {
        self.state().disk_fault = Some(disk_fault);
    }

    pub(crate) fn has_pending_fault(&self) -> bool {
        let state = self.state();
        state.countdown.is_some() || state.disk_fault.is_some()
    }

    /// Whether an upcoming write or sync will fail.
    pub(crate) fn has_pending_write_fault(&self) -> bool {
        let state = self.state();
        state.countdown.is_some()
            || matches!(state.disk_fault, Some(DiskFault::Sync | DiskFault::Write))
    }

    /// Removes the injected faults.
    pub(crate) fn clear_faults(&self) {
        let mut state = self.state();
        state.countdown = None;
        state.disk_fault = None;
    }

    /// Simulates a crash. With `power_loss`, unsynced writes may be lost; otherwise the page cache
    /// survives.
    pub(crate) fn crash(&self, power_loss: bool) -> CrashLosses {
        let mut state = self.state();
        let state = &mut *state;
        state.locks.clear();
        state.countdown = None;
        state.disk_fault = None;
        state.failed_on = None;
        state.power_is_cut = false;
        if !power_loss {
            return CrashLosses::default();
        }
        let mut losses = CrashLosses::default();
        let loss = UnsyncedLoss::random(&mut state.rng);
        for file in state.files.iter_mut().filter(|file| file.is_dirty()) {
            losses.sectors += file.lose_unsynced(loss, &mut state.rng);
        }
        losses.names = state.lose_names(loss);
        losses
    }

    /// Corrupts synced data in a stopped member's log. Returns false if there is none.
    pub(crate) fn corrupt_log(&self) -> bool {
        self.corrupt_in("log/")
    }

    /// Corrupts synced data in a random file in `dir`. Returns false if there is none.
    pub(crate) fn corrupt_in(&self, dir: &str) -> bool {
        self.corrupt_file(dir, File::corrupt)
    }

    /// Corrupts log data that precedes newer synced data, which proves that the log did not end
    /// there.
    pub(crate) fn corrupt_before_last_sync(&self) -> bool {
        self.corrupt_file("log/", File::corrupt_before_last_sync)
    }

    fn corrupt_file(&self, dir: &str, corrupt: impl Fn(&mut File, &mut Rng) -> bool) -> bool {
        let mut state = self.state();
        let state = &mut *state;
        let logs: Vec<usize> = state
            .names
            .iter()
            .filter(|(path, _)| path.starts_with(dir))
            .map(|(_, &inode)| inode)
            .collect();
        if logs.is_empty() {
            return false;
        }
        let log = logs[state.rng.below(logs.len() as u64) as usize];
        corrupt(&mut state.files[log], &mut state.rng)
    }

    /// Erases all files and directories.
    pub(crate) fn wipe(&self) {
        let mut state = self.state();
        state.names.clear();
        state.durable_names.clear();
        state.unsynced.clear();
        state.dirs.clear();
        state.durable_dirs.clear();
        state.files.clear();
    }

    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.0.lock().expect("disk lock poisoned")
    }

    /// Begins an operation. Fails if the power is off.
    fn begin(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let mut state = self.state();
        if let Some(countdown) = &mut state.countdown {
            *countdown = countdown.saturating_sub(1);
            if *countdown == 0 {
                state.power_is_cut = true;
            }
        }
        if state.power_is_cut {
            Err(io::Error::other("simulated power failure"))
        } else {
            Ok(state)
        }
    }

    /// Number of directory syncs so far.
    pub(crate) fn dir_syncs(&self) -> u64 {
        self.state().dir_syncs
    }

    fn file(&self, state: &DiskState, inode: usize, locked: Option<String>) -> SimFile {
        SimFile { disk: self.clone(), inode, _open: state.files[inode].open.clone(), locked }
    }
}

impl DiskState {
    /// Frees files that are closed and unlinked, and that no power failure can bring back.
    fn free_unreachable_files(&mut self) {
        let pending = self.unsynced.iter().map(|change| match change {
            NameChange::Created { inode, .. }
            | NameChange::Renamed { inode, .. }
            | NameChange::Removed { inode, .. } => inode,
        });
        let named = self.names.values().chain(self.durable_names.values()).chain(pending);
        for (inode, file) in self.files.iter_mut().enumerate() {
            if file.len() > 0
                && !file.is_dirty()
                && Arc::strong_count(&file.open) == 1
                && !named.clone().any(|&other| other == inode)
            {
                *file = File::default();
            }
        }
    }

    fn take_fault(&mut self, disk_fault: DiskFault) -> bool {
        let fires = self.disk_fault == Some(disk_fault);
        if fires {
            self.failed_on = self.disk_fault.take();
        }
        fires
    }

    fn create(&mut self, path: &str) -> io::Result<usize> {
        if !self.dirs.contains(parent_dir(path)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        if self.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let inode = self.files.len();
        self.files.push(File::default());
        self.names.insert(path.to_owned(), inode);
        self.unsynced.push(NameChange::Created { path: path.to_owned(), inode });
        Ok(inode)
    }

    fn lose_names(&mut self, loss: UnsyncedLoss) -> usize {
        let changes = std::mem::take(&mut self.unsynced);
        let kept_upto = self.rng.below(changes.len() as u64 + 1) as usize;
        let mut lost = 0;
        for (index, change) in changes.iter().enumerate() {
            let kept = match loss {
                UnsyncedLoss::Nothing => true,
                UnsyncedLoss::Everything => false,
                UnsyncedLoss::Tail => index < kept_upto,
                UnsyncedLoss::Scattered => self.rng.one_in(1, 2),
            };
            if kept {
                change.apply(&mut self.durable_names);
            } else {
                lost += 1;
            }
        }
        for dir in &self.dirs {
            if loss == UnsyncedLoss::Nothing || loss == UnsyncedLoss::Tail && self.rng.one_in(1, 2)
            {
                self.durable_dirs.insert(dir.clone());
            }
        }
        // Losing a directory loses its files.
        let dirs = &self.durable_dirs;
        self.durable_names.retain(|path, _| dirs.contains(parent_dir(path)));
        self.dirs = self.durable_dirs.clone();
        self.names = self.durable_names.clone();
        lost
    }
}

impl FileSystem for SimDisk {
    fn open(&self, path: &str) -> io::Result<storage::File> {
        let state = self.begin()?;
        let inode = *state.names.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(self.file(&state, inode, None)))
    }

    fn create(&self, path: &str) -> io::Result<storage::File> {
        let mut state = self.begin()?;
        let inode = state.create(path)?;
        Ok(Box::new(self.file(&state, inode, None)))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let state = self.begin()?;
        if !state.dirs.contains(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let inside = |path: &&String| !path.is_empty() && parent_dir(path) == dir;
        let mut names: Vec<String> = state
            .names
            .keys()
            .chain(state.dirs.iter())
            .filter(inside)
            .map(|path| path[if dir.is_empty() { 0 } else { dir.len() + 1 }..].to_owned())
            .collect();
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.begin()?;
        let inode = state.names.remove(from).ok_or(io::ErrorKind::NotFound)?;
        state.names.insert(to.to_owned(), inode);
        state.unsynced.push(NameChange::Renamed {
            from: from.to_owned(),
            to: to.to_owned(),
            inode,
        });
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut state = self.begin()?;
        let inode = state.names.remove(path).ok_or(io::ErrorKind::NotFound)?;
        state.unsynced.push(NameChange::Removed { path: path.to_owned(), inode });
        Ok(())
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let mut state = self.begin()?;
        state.dirs.insert(String::new());
        // The data directory is created at installation time, so it is always durable.
        state.durable_dirs.insert(String::new());
        for (slash, _) in path.match_indices('/') {
            state.dirs.insert(path[..slash].to_owned());
        }
        state.dirs.insert(path.to_owned());
        Ok(())
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let mut state = self.begin()?;
        let state = &mut *state;
        if !state.dirs.contains(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        state.dir_syncs += 1;
        let durable_names = &mut state.durable_names;
        state.unsynced.retain(|change| {
            let in_dir = change.dir() == dir;
            if in_dir {
                change.apply(durable_names);
            }
            !in_dir
        });
        let in_dir = state.dirs.iter().filter(|path| !path.is_empty() && parent_dir(path) == dir);
        state.durable_dirs.extend(in_dir.cloned());
        state.free_unreachable_files();
        Ok(())
    }

    fn lock(&self, path: &str) -> io::Result<storage::Lock> {
        let mut state = self.begin()?;
        let inode = match state.names.get(path) {
            Some(&inode) => inode,
            None => state.create(path)?,
        };
        if !state.locks.insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(self.file(&state, inode, Some(path.to_owned()))))
    }
}

impl DiskFile for SimFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.begin()?;
        if state.take_fault(DiskFault::Read) {
            return Err(io::Error::other("injected read error"));
        }
        Ok(state.files[self.inode].read_at(offset, buffer))
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = match self.disk.begin() {
            Ok(state) => state,
            Err(power_is_cut) => {
                // Torn write: only a prefix reaches the page cache, and only part of that reaches
                // the disk.
                let mut state = self.disk.state();
                let written = state.rng.below(data.len() as u64 + 1) as usize;
                state.files[self.inode].write_at(offset, &data[..whole_sectors(offset, written)]);
                return Err(power_is_cut);
            }
        };
        if state.take_fault(DiskFault::Write) {
            let written = state.rng.below(data.len() as u64 + 1) as usize;
            state.files[self.inode].write_at(offset, &data[..whole_sectors(offset, written)]);
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.files[self.inode].write_at(offset, data);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.begin()?.files[self.inode].len())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.begin()?;
        let state = &mut *state;
        if state.take_fault(DiskFault::Sync) {
            state.files[self.inode].fail_sync(&mut state.rng);
            return Err(io::Error::other("injected sync error"));
        }
        state.files[self.inode].sync();
        Ok(())
    }
}

/// Shortens a partial write to whole sectors: a sector is written completely or not at all.
fn whole_sectors(offset: u64, length: usize) -> usize {
    let end = (offset as usize + length) / SECTOR * SECTOR;
    end.saturating_sub(offset as usize)
}

impl Drop for SimFile {
    fn drop(&mut self) {
        if let Some(path) = self.locked.take() {
            self.disk.state().locks.remove(&path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_survives_crash_after_dir_sync() {
        let disk = SimDisk::new(Rng::new(3));
        disk.create_dir("log").unwrap();
        disk.sync_dir("").unwrap();
        let kept = disk.create("log/kept").unwrap();
        kept.write_at(0, b"kept").unwrap();
        kept.sync().unwrap();
        disk.sync_dir("log").unwrap();
        for _ in 0..50 {
            disk.create("log/new").unwrap();
            disk.crash(true);
            assert!(disk.open("log/kept").is_ok());
            if disk.open("log/new").is_ok() {
                disk.remove("log/new").unwrap();
            }
        }
    }

    #[test]
    fn power_failure_tears_write_at_sector_boundary() {
        let mut torn = 0;
        for seed in 0..100 {
            let disk = SimDisk::new(Rng::new(seed));
            disk.create_dir("").unwrap();
            let file = disk.create("a").unwrap();
            file.write_at(0, &[1; 2_048]).unwrap();
            file.sync().unwrap();
            disk.crash_after(1);
            assert!(file.write_at(100, &[2; 1_500]).is_err());
            disk.crash(false);
            let mut read = [0; 2_048];
            file.read_at(0, &mut read).unwrap();
            // The written range, split at sector boundaries.
            let sectors = [&read[100..512], &read[512..1_024], &read[1_024..1_536]];
            assert!(
                sectors.iter().all(|sector| sector.iter().all(|&byte| byte == sector[0])),
                "partial sector write"
            );
            torn += u32::from(sectors[0][0] == 2 && sectors[2][0] == 1);
        }
        assert!(torn > 10, "too few torn writes: {torn}");
    }

    #[test]
    fn power_fails_between_operations() {
        let disk = SimDisk::new(Rng::new(3));
        disk.create_dir("").unwrap();
        let file = disk.create("a").unwrap();
        disk.crash_after(2);
        file.write_at(0, b"one").unwrap();
        assert!(file.sync().is_err() && disk.cause() == Some(FailureCause::PowerCut));
        assert!(disk.open("a").is_err());
        disk.crash(true);
        assert_eq!(disk.cause(), None);
    }
}
