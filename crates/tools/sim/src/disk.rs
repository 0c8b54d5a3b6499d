//! An in-memory disk that can lose unsynced writes, return errors, and lose power between any two operations.

mod file;

use consensus::{Chance, SmallMap, SmallSet};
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
    number: usize,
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
    folders: SmallSet<String>,
    durable_folders: SmallSet<String>,
    locks: SmallSet<String>,
    /// Number of operations until the power fails.
    countdown: Option<u64>,
    power_is_cut: bool,
    disk_fault: Option<DiskFault>,
    /// The injected fault that has fired.
    failed_on: Option<DiskFault>,
    folder_syncs: u64,
    chance: Chance,
}

#[derive(Clone, Debug)]
enum NameChange {
    Created { path: String, number: usize },
    Renamed { from: String, to: String, number: usize },
    Removed { path: String, number: usize },
}

impl NameChange {
    fn folder(&self) -> &str {
        match self {
            NameChange::Created { path, .. } | NameChange::Removed { path, .. } => folder_of(path),
            NameChange::Renamed { to, .. } => folder_of(to),
        }
    }

    /// Applies the change to the durable names. A lost change leaves the old name in place, and no file ever has two names.
    fn apply(&self, names: &mut SmallMap<String, usize>) {
        match self {
            NameChange::Created { path, number } => {
                names.insert(path.clone(), *number);
            }
            NameChange::Renamed { from, to, number } => {
                if names.get(from) == Some(number) {
                    names.remove(from);
                }
                names.insert(to.clone(), *number);
            }
            NameChange::Removed { path, number } => {
                if names.get(path) == Some(number) {
                    names.remove(path);
                }
            }
        }
    }
}

fn folder_of(path: &str) -> &str {
    path.rfind('/').map_or("", |slash| &path[..slash])
}

impl SimDisk {
    /// Returns a handle for the `storage` crate.
    pub(crate) fn disk(&self) -> Disk {
        Disk::new(self.clone())
    }

    /// Creates a disk on which the data directory does not exist yet.
    pub(crate) fn new(chance: Chance) -> SimDisk {
        SimDisk(Arc::new(Mutex::new(DiskState {
            files: Vec::new(),
            names: SmallMap::new(),
            durable_names: SmallMap::new(),
            unsynced: Vec::new(),
            folders: SmallSet::new(),
            durable_folders: SmallSet::new(),
            locks: SmallSet::new(),
            countdown: None,
            power_is_cut: false,
            disk_fault: None,
            failed_on: None,
            folder_syncs: 0,
            chance,
        })))
    }

    /// Copies the durable state to a new disk.
    pub(crate) fn copy(&self, chance: Chance) -> SimDisk {
        let copy = SimDisk::new(chance);
        let (from, mut to) = (self.state(), copy.state());
        for (path, &number) in from.durable_names.iter().filter(|(path, _)| from.durable_folders.contains(folder_of(path))) {
            let copied = to.files.len();
            to.files.push(from.files[number].copy());
            to.names.insert(path.clone(), copied);
        }
        to.durable_names = to.names.clone();
        to.folders = from.durable_folders.clone();
        to.durable_folders = from.durable_folders.clone();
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

    /// Removes the injected faults.
    pub(crate) fn clear_faults(&self) {
        let mut state = self.state();
        state.countdown = None;
        state.disk_fault = None;
    }

    /// Simulates a crash. With `power_loss`, unsynced writes may be lost; otherwise the page cache survives.
    pub(crate) fn crash(&self, power: bool) -> CrashLosses {
        let mut state = self.state();
        let state = &mut *state;
        state.locks.clear();
        state.countdown = None;
        state.disk_fault = None;
        state.failed_on = None;
        state.power_is_cut = false;
        if !power {
            return CrashLosses::default();
        }
        let mut losses = CrashLosses::default();
        let loss = UnsyncedLoss::draw(&mut state.chance);
        for file in state.files.iter_mut().filter(|file| file.is_dirty()) {
            losses.sectors += file.lose_unsynced(loss, &mut state.chance);
        }
        losses.names = state.lose_names(loss);
        losses
    }

    /// Corrupts synced data in a stopped member's log. Returns false if there is none.
    pub(crate) fn damage_log(&self) -> bool {
        self.damage_in("log/")
    }

    /// Corrupts synced data in a random file in `dir`. Returns false if there is none.
    pub(crate) fn damage_in(&self, folder: &str) -> bool {
        self.damage_file(folder, File::damage)
    }

    /// Corrupts log data that precedes newer synced data, which proves that the log did not end there.
    pub(crate) fn damage_before_last_sync(&self) -> bool {
        self.damage_file("log/", File::damage_before_last_sync)
    }

    fn damage_file(&self, folder: &str, how: impl Fn(&mut File, &mut Chance) -> bool) -> bool {
        let mut state = self.state();
        let state = &mut *state;
        let logs: Vec<usize> =
            state.names.iter().filter(|(path, _)| path.starts_with(folder)).map(|(_, &number)| number).collect();
        if logs.is_empty() {
            return false;
        }
        let log = logs[state.chance.below(logs.len() as u64) as usize];
        how(&mut state.files[log], &mut state.chance)
    }

    /// Erases all files and directories.
    pub(crate) fn wipe(&self) {
        let mut state = self.state();
        state.names.clear();
        state.durable_names.clear();
        state.unsynced.clear();
        state.folders.clear();
        state.durable_folders.clear();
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
        if state.power_is_cut { Err(io::Error::other("simulated power failure")) } else { Ok(state) }
    }

    /// Number of directory syncs so far.
    pub(crate) fn folder_syncs(&self) -> u64 {
        self.state().folder_syncs
    }

    fn file(&self, state: &DiskState, number: usize, locked: Option<String>) -> SimFile {
        SimFile { disk: self.clone(), number, _open: state.files[number].open.clone(), locked }
    }
}

impl DiskState {
    /// Frees files that are closed and unlinked, and that no power failure can bring back.
    fn free_unreachable_files(&mut self) {
        let pending = self.unsynced.iter().map(|change| match change {
            NameChange::Created { number, .. } | NameChange::Renamed { number, .. } | NameChange::Removed { number, .. } => {
                number
            }
        });
        let named = self.names.values().chain(self.durable_names.values()).chain(pending);
        for (number, file) in self.files.iter_mut().enumerate() {
            if file.len() > 0
                && !file.is_dirty()
                && Arc::strong_count(&file.open) == 1
                && !named.clone().any(|&other| other == number)
            {
                *file = File::default();
            }
        }
    }

    fn takes(&mut self, disk_fault: DiskFault) -> bool {
        let suffers = self.disk_fault == Some(disk_fault);
        if suffers {
            self.failed_on = self.disk_fault.take();
        }
        suffers
    }

    fn create(&mut self, path: &str) -> io::Result<usize> {
        if !self.folders.contains(folder_of(path)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        if self.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let number = self.files.len();
        self.files.push(File::default());
        self.names.insert(path.to_owned(), number);
        self.unsynced.push(NameChange::Created { path: path.to_owned(), number });
        Ok(number)
    }

    fn lose_names(&mut self, loss: UnsyncedLoss) -> usize {
        let changes = std::mem::take(&mut self.unsynced);
        let kept_upto = self.chance.below(changes.len() as u64 + 1) as usize;
        let mut lost = 0;
        for (at, change) in changes.iter().enumerate() {
            let kept = match loss {
                UnsyncedLoss::Nothing => true,
                UnsyncedLoss::Everything => false,
                UnsyncedLoss::Tail => at < kept_upto,
                UnsyncedLoss::Scattered => self.chance.one_in(1, 2),
            };
            if kept {
                change.apply(&mut self.durable_names);
            } else {
                lost += 1;
            }
        }
        for folder in &self.folders {
            if loss == UnsyncedLoss::Nothing || loss == UnsyncedLoss::Tail && self.chance.one_in(1, 2) {
                self.durable_folders.insert(folder.clone());
            }
        }
        // Losing a directory loses its files.
        let folders = &self.durable_folders;
        self.durable_names.retain(|path, _| folders.contains(folder_of(path)));
        self.folders = self.durable_folders.clone();
        self.names = self.durable_names.clone();
        lost
    }
}

impl FileSystem for SimDisk {
    fn open(&self, path: &str) -> io::Result<storage::File> {
        let state = self.begin()?;
        let number = *state.names.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(self.file(&state, number, None)))
    }

    fn create(&self, path: &str) -> io::Result<storage::File> {
        let mut state = self.begin()?;
        let number = state.create(path)?;
        Ok(Box::new(self.file(&state, number, None)))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let state = self.begin()?;
        if !state.folders.contains(folder) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let inside = |path: &&String| !path.is_empty() && folder_of(path) == folder;
        let mut names: Vec<String> = state
            .names
            .keys()
            .chain(state.folders.iter())
            .filter(inside)
            .map(|path| path[if folder.is_empty() { 0 } else { folder.len() + 1 }..].to_owned())
            .collect();
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.begin()?;
        let number = state.names.remove(from).ok_or(io::ErrorKind::NotFound)?;
        state.names.insert(to.to_owned(), number);
        state.unsynced.push(NameChange::Renamed { from: from.to_owned(), to: to.to_owned(), number });
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut state = self.begin()?;
        let number = state.names.remove(path).ok_or(io::ErrorKind::NotFound)?;
        state.unsynced.push(NameChange::Removed { path: path.to_owned(), number });
        Ok(())
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let mut state = self.begin()?;
        state.folders.insert(String::new());
        // The data directory is created at installation time, so it is always durable.
        state.durable_folders.insert(String::new());
        for (slash, _) in path.match_indices('/') {
            state.folders.insert(path[..slash].to_owned());
        }
        state.folders.insert(path.to_owned());
        Ok(())
    }

    fn sync_dir(&self, folder: &str) -> io::Result<()> {
        let mut state = self.begin()?;
        let state = &mut *state;
        if !state.folders.contains(folder) {
            return Err(io::ErrorKind::NotFound.into());
        }
        state.folder_syncs += 1;
        let durable_names = &mut state.durable_names;
        state.unsynced.retain(|change| {
            let here = change.folder() == folder;
            if here {
                change.apply(durable_names);
            }
            !here
        });
        let here = state.folders.iter().filter(|path| !path.is_empty() && folder_of(path) == folder);
        state.durable_folders.extend(here.cloned());
        state.free_unreachable_files();
        Ok(())
    }

    fn lock(&self, path: &str) -> io::Result<storage::Lock> {
        let mut state = self.begin()?;
        let number = match state.names.get(path) {
            Some(&number) => number,
            None => state.create(path)?,
        };
        if !state.locks.insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(self.file(&state, number, Some(path.to_owned()))))
    }
}

impl DiskFile for SimFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.begin()?;
        if state.takes(DiskFault::Read) {
            return Err(io::Error::other("injected read error"));
        }
        Ok(state.files[self.number].read_at(offset, buffer))
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = match self.disk.begin() {
            Ok(state) => state,
            Err(power_is_cut) => {
                // Torn write: only a prefix reaches the page cache, and only part of that reaches the disk.
                let mut state = self.disk.state();
                let some = state.chance.below(data.len() as u64 + 1) as usize;
                state.files[self.number].write_at(offset, &data[..whole_sectors(offset, some)]);
                return Err(power_is_cut);
            }
        };
        if state.takes(DiskFault::Write) {
            let some = state.chance.below(data.len() as u64 + 1) as usize;
            state.files[self.number].write_at(offset, &data[..whole_sectors(offset, some)]);
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.files[self.number].write_at(offset, data);
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.begin()?.files[self.number].len())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.begin()?;
        let state = &mut *state;
        if state.takes(DiskFault::Sync) {
            state.files[self.number].fail_sync(&mut state.chance);
            return Err(io::Error::other("injected sync error"));
        }
        state.files[self.number].sync();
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
    fn a_name_survives_once_its_folder_is_synced() {
        let disk = SimDisk::new(Chance::new(3));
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
    fn the_power_fails_in_the_midst_of_a_write_and_leaves_whole_sectors() {
        let mut torn = 0;
        for seed in 0..100 {
            let disk = SimDisk::new(Chance::new(seed));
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
            assert!(sectors.iter().all(|sector| sector.iter().all(|&byte| byte == sector[0])), "partial sector write");
            torn += u32::from(sectors[0][0] == 2 && sectors[2][0] == 1);
        }
        assert!(torn > 10, "too few torn writes: {torn}");
    }

    #[test]
    fn the_power_fails_between_two_operations() {
        let disk = SimDisk::new(Chance::new(3));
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
