//! An in-memory disk that tracks syncs and can produce any state that a power failure could leave.

#![allow(dead_code, reason = "fuzz targets and benchmarks use only a subset")]

use consensus::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use storage::{Disk, DiskFile, FileSystem};

const SECTOR: usize = 512;

/// A shared handle to an in-memory disk.
#[derive(Clone, Default)]
pub(crate) struct MemoryDisk {
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// All files ever created. `names` maps paths to indexes in this list.
    files: Vec<Contents>,
    names: BTreeMap<String, usize>,
    dirs: BTreeSet<String>,
    durable_names: BTreeMap<String, usize>,
    /// Directory changes that have not been synced.
    changes: Vec<DirChange>,
    locked: BTreeSet<String>,
    /// Number of mutating operations left before the simulated crash.
    fuel: Option<u64>,
    /// Number of mutating operations performed.
    operations: u64,
    fail_syncs: bool,
    /// Maximum total size of the files that have a name.
    capacity: Option<usize>,
    bytes_read: u64,
    /// The bytes that each sync has covered.
    sync_sizes: Vec<usize>,
}

impl State {
    fn used_bytes(&self) -> usize {
        self.names.values().map(|&file| self.files[file].current.len()).sum()
    }
}

#[derive(Clone, Default)]
struct Contents {
    current: Arc<Vec<u8>>,
    durable: Arc<Vec<u8>>,
    /// Writes since the last sync.
    writes: Vec<(usize, Vec<u8>)>,
    /// After a failed sync, earlier writes stay readable until a power failure, but no later sync
    /// makes them durable.
    sync_failed: bool,
}

#[derive(Clone)]
enum DirChange {
    Create(String, usize),
    Rename(String, String),
    Remove(String),
}

impl DirChange {
    fn dir(&self) -> &str {
        let (DirChange::Create(path, _) | DirChange::Rename(path, _) | DirChange::Remove(path)) =
            self;
        parent_dir(path)
    }

    fn apply(&self, names: &mut BTreeMap<String, usize>) {
        match self {
            DirChange::Create(path, file) => {
                names.insert(path.clone(), *file);
            }
            DirChange::Rename(from, to) => {
                if let Some(file) = names.remove(from) {
                    names.insert(to.clone(), file);
                }
            }
            DirChange::Remove(path) => {
                names.remove(path);
            }
        }
    }
}

fn parent_dir(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

impl MemoryDisk {
    pub(crate) fn disk(&self) -> Disk {
        Disk::new(self.clone())
    }

    pub(crate) fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    /// Simulates a process crash: the next `operations` mutating operations succeed and all later
    /// ones fail.
    pub(crate) fn crash_after(&self, operations: u64) {
        self.state().fuel = Some(operations);
    }

    /// Makes all subsequent syncs fail.
    pub(crate) fn fail_syncs(&self) {
        self.state().fail_syncs = true;
    }

    /// Shrinks the disk, so that it has only this many bytes free.
    pub(crate) fn leave_free(&self, bytes: usize) {
        let mut state = self.state();
        state.capacity = Some(state.used_bytes() + bytes);
    }

    /// Total number of bytes read.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.state().bytes_read
    }

    /// The bytes that were written for each sync since the last call.
    pub(crate) fn take_sync_sizes(&self) -> Vec<usize> {
        std::mem::take(&mut self.state().sync_sizes)
    }

    /// Number of mutating operations performed.
    pub(crate) fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Returns the disk after a power failure: all synced changes and a random subset of the rest.
    pub(crate) fn after_power_failure(&self, rng: &mut Rng) -> MemoryDisk {
        let state = self.state();
        let mut names = state.durable_names.clone();
        let mode = rng.below(4);
        let mut lost = false;
        for change in &state.changes {
            lost |= mode == 0 || rng.one_in(1, 3);
            // Some file systems persist directory changes in order, but that is not required.
            if (mode == 1 && !lost) || (mode == 2 && rng.one_in(1, 2)) || mode == 3 {
                change.apply(&mut names);
            }
        }
        let files = state.files.iter().map(|file| file.after_power_failure(rng)).collect();
        let dirs = state.dirs.clone();
        let after = State { files, durable_names: names.clone(), names, dirs, ..State::default() };
        MemoryDisk { state: Arc::new(Mutex::new(after)) }
    }

    /// Returns the disk after a power failure that loses all unsynced changes.
    pub(crate) fn after_the_worst_power_failure(&self) -> MemoryDisk {
        let state = self.state();
        let names = state.durable_names.clone();
        let durable = |file: &Contents| Contents {
            current: file.durable.clone(),
            durable: file.durable.clone(),
            ..Contents::default()
        };
        let files = state.files.iter().map(durable).collect();
        let after = State {
            files,
            durable_names: names.clone(),
            names,
            dirs: state.dirs.clone(),
            ..State::default()
        };
        MemoryDisk { state: Arc::new(Mutex::new(after)) }
    }

    /// Returns the disk after a process crash: unsynced changes remain visible but not durable.
    pub(crate) fn after_crash(&self) -> MemoryDisk {
        let state = self.state();
        let after = State {
            files: state.files.clone(),
            names: state.names.clone(),
            dirs: state.dirs.clone(),
            durable_names: state.durable_names.clone(),
            changes: state.changes.clone(),
            ..State::default()
        };
        MemoryDisk { state: Arc::new(Mutex::new(after)) }
    }

    /// Returns a copy-on-write clone of the disk.
    pub(crate) fn copy(&self) -> MemoryDisk {
        self.after_crash()
    }

    pub(crate) fn files(&self, dir: &str) -> Vec<String> {
        let state = self.state();
        state.names.keys().filter(|path| parent_dir(path) == dir).cloned().collect()
    }

    pub(crate) fn bytes(&self, path: &str) -> Vec<u8> {
        let state = self.state();
        state.files[state.names[path]].current.to_vec()
    }

    /// Modifies a file directly, bypassing write tracking.
    pub(crate) fn corrupt(&self, path: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut state = self.state();
        let file = state.names[path];
        let contents = &mut state.files[file];
        contents.writes.clear();
        change(Arc::make_mut(&mut contents.current));
        contents.durable = Arc::clone(&contents.current);
    }

    /// Durably creates or replaces a file.
    pub(crate) fn put(&self, path: &str, bytes: &[u8]) {
        let mut state = self.state();
        let file = state.files.len();
        let bytes = Arc::new(bytes.to_vec());
        state.files.push(Contents {
            current: Arc::clone(&bytes),
            durable: bytes,
            ..Contents::default()
        });
        state.names.insert(path.to_owned(), file);
        state.durable_names.insert(path.to_owned(), file);
        state.dirs.insert(parent_dir(path).to_owned());
        state.dirs.extend(path.match_indices('/').map(|(slash, _)| path[..slash].to_owned()));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn begin_mutation(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state();
        if let Some(fuel) = &mut state.fuel {
            *fuel = fuel.checked_sub(1).ok_or_else(|| io::Error::other("simulated crash"))?;
        }
        state.operations += 1;
        Ok(state)
    }
}

impl Contents {
    fn after_power_failure(&self, rng: &mut Rng) -> Contents {
        let mut bytes = self.durable.to_vec();
        let mode = rng.below(5);
        let keep_upto = rng.below(self.writes.len() as u64 + 1) as usize;
        // The page cache writes whole sectors, so a write never survives without the earlier ones
        // to its sector.
        let mut stale_sectors = std::collections::BTreeSet::new();
        for (number, (offset, data)) in self.writes.iter().enumerate() {
            let torn = rng.one_in(1, 4);
            let prefix = rng.below(data.len() as u64 + 1) as usize;
            // Sector boundaries are relative to the file, not to the write.
            let mut at = 0;
            while at < data.len() {
                let next = ((offset + at) / SECTOR + 1) * SECTOR - offset;
                let next = next.min(data.len());
                let keep = match mode {
                    0 => false,
                    1 => number < keep_upto || (number == keep_upto && at < prefix),
                    2 => (!torn || at < prefix) && number <= keep_upto,
                    3 => rng.one_in(1, 2),
                    _ => true,
                };
                let sector = (offset + at) / SECTOR;
                if keep && !stale_sectors.contains(&sector) {
                    put(&mut bytes, offset + at, &data[at..next]);
                } else {
                    stale_sectors.insert(sector);
                }
                at = next;
            }
        }
        let bytes = Arc::new(bytes);
        Contents { current: Arc::clone(&bytes), durable: bytes, ..Contents::default() }
    }

    fn sync(&mut self) {
        if self.sync_failed {
            let durable = Arc::make_mut(&mut self.durable);
            self.writes.iter().for_each(|(offset, data)| put(durable, *offset, data));
        } else {
            self.durable = Arc::clone(&self.current);
        }
        self.writes.clear();
    }
}

fn put(bytes: &mut Vec<u8>, offset: usize, data: &[u8]) {
    if bytes.len() < offset + data.len() {
        bytes.resize(offset + data.len(), 0);
    }
    bytes[offset..offset + data.len()].copy_from_slice(data);
}

pub(crate) struct MemoryFile {
    disk: MemoryDisk,
    file: usize,
    lock: Option<String>,
}

impl Drop for MemoryFile {
    fn drop(&mut self) {
        if let (Some(path), Ok(mut state)) = (&self.lock, self.disk.state.lock()) {
            state.locked.remove(path);
        }
    }
}

impl FileSystem for MemoryDisk {
    fn open(&self, path: &str) -> io::Result<storage::File> {
        let state = self.state();
        let file = *state.names.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(MemoryFile { disk: self.clone(), file, lock: None }))
    }

    fn create(&self, path: &str) -> io::Result<storage::File> {
        let mut state = self.begin_mutation()?;
        if state.names.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        assert!(state.dirs.contains(parent_dir(path)), "parent directory of {path} does not exist");
        let file = state.files.len();
        state.files.push(Contents::default());
        state.names.insert(path.to_owned(), file);
        state.changes.push(DirChange::Create(path.to_owned(), file));
        Ok(Box::new(MemoryFile { disk: self.clone(), file, lock: None }))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let state = self.state();
        if !state.dirs.contains(dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let children = state.names.keys().chain(state.dirs.iter().filter(|name| !name.is_empty()));
        let children = children.filter(|path| parent_dir(path) == dir);
        let mut names: Vec<String> =
            children.map(|path| path.rsplit('/').next().unwrap().to_owned()).collect();
        names.sort();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.begin_mutation()?;
        assert_eq!(parent_dir(from), parent_dir(to));
        let file = state.names.remove(from).ok_or(io::ErrorKind::NotFound)?;
        state.names.insert(to.to_owned(), file);
        state.changes.push(DirChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut state = self.begin_mutation()?;
        state.names.remove(path).ok_or(io::ErrorKind::NotFound)?;
        state.changes.push(DirChange::Remove(path.to_owned()));
        Ok(())
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        let mut dir = path;
        while self.state().dirs.insert(dir.to_owned()) && !dir.is_empty() {
            dir = parent_dir(dir);
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let mut state = self.begin_mutation()?;
        if state.fail_syncs {
            return Err(io::Error::other("injected sync failure"));
        }
        let State { changes, durable_names, .. } = &mut *state;
        changes.retain(|change| {
            let in_dir = change.dir() == dir;
            if in_dir {
                change.apply(durable_names);
            }
            !in_dir
        });
        Ok(())
    }

    fn lock(&self, path: &str) -> io::Result<storage::Lock> {
        if !self.state().locked.insert(path.to_owned()) {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.open(path).or_else(|_| self.create(path))?;
        let file = self.state().names[path];
        Ok(Box::new(MemoryFile { disk: self.clone(), file, lock: Some(path.to_owned()) }))
    }
}

impl DiskFile for MemoryFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.state();
        let bytes = &state.files[self.file].current;
        let from = bytes.len().min(offset as usize);
        let count = buffer.len().min(bytes.len() - from);
        buffer[..count].copy_from_slice(&bytes[from..from + count]);
        state.bytes_read += count as u64;
        Ok(count)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.disk.begin_mutation()?;
        let length = state.files[self.file].current.len();
        let growth = (offset as usize + data.len()).saturating_sub(length);
        if state.capacity.is_some_and(|capacity| state.used_bytes() + growth > capacity) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let contents = &mut state.files[self.file];
        put(Arc::make_mut(&mut contents.current), offset as usize, data);
        contents.writes.push((offset as usize, data.to_vec()));
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.state().files[self.file].current.len() as u64)
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.begin_mutation()?;
        if state.fail_syncs {
            let contents = &mut state.files[self.file];
            contents.sync_failed = true;
            contents.writes.clear();
            return Err(io::Error::other("injected sync failure"));
        }
        let bytes = state.files[self.file].writes.iter().map(|(_, data)| data.len()).sum();
        state.sync_sizes.push(bytes);
        state.files[self.file].sync();
        Ok(())
    }

    /// Treats every all-zero sector as a hole.
    fn next_data_range(&self, offset: u64) -> io::Result<Range<u64>> {
        let bytes = Arc::clone(&self.disk.state().files[self.file].current);
        let sector = |at: usize| at..bytes.len().min((at / SECTOR + 1) * SECTOR);
        let next = |from: usize, hole: bool| {
            let mut at = from;
            while at < bytes.len() && bytes[sector(at)].iter().all(|&byte| byte == 0) != hole {
                at = sector(at).end;
            }
            at
        };
        let start = next(bytes.len().min(offset as usize), false);
        Ok(start as u64..next(start, true) as u64)
    }
}
