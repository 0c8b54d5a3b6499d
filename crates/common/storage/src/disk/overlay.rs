//! A disk that keeps its changes in memory: for good ([`Disk::preview`]), or until they are synced
//! (`Disk::lossy`).
//!
//! `kill -9` alone does not test durability, because written data survives in the page cache. On
//! the lossy disk, killing the process is equivalent to a power failure:
//!
//! ```text
//!   write_at         buffered in memory                          sync       → written to the backing file
//!   create           created in the scratch directory `.lossy`   sync_dir   → renamed to its final path
//!   rename, remove   recorded in memory                          sync_dir   → applied
//! ```

use super::{Disk, DiskFile, File, FileSystem, Lock};
use consensus::{SmallMap, SmallSet};
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

const SCRATCH_DIR: &str = ".lossy";
const PAGE_BYTES: usize = 4096;

/// An in-memory overlay of unsynced changes on an OS directory. Directory creation is durable
/// immediately.
pub(super) struct Overlay {
    real: Disk,
    /// Whether a sync passes the changes on to `real`.
    persists: bool,
    state: Arc<Mutex<OverlayState>>,
}

#[derive(Default)]
struct OverlayState {
    /// Directories whose entries have been loaded into `files`.
    loaded_dirs: SmallSet<String>,
    /// This process's view of the loaded directories.
    files: SmallMap<String, Arc<Mutex<Contents>>>,
    /// Files removed from the overlay but still on the real disk.
    removed: Vec<(String, Arc<Mutex<Contents>>)>,
    /// Number of files created.
    created: u64,
}

struct Contents {
    /// `None` for a file that exists only in memory.
    real: Option<File>,
    /// Current path of the backing file.
    path: String,
    /// Pages modified since the last sync.
    pages: BTreeMap<u64, Box<[u8; PAGE_BYTES]>>,
    length: u64,
}

impl Overlay {
    pub(super) fn new(real: Disk, persists: bool) -> Overlay {
        Overlay { real, persists, state: Arc::default() }
    }

    /// Locks the state and loads the files of `dir` if necessary.
    fn load_dir(&self, dir: &str) -> io::Result<MutexGuard<'_, OverlayState>> {
        let mut state = self.state();
        if !state.loaded_dirs.contains(dir) {
            for name in self.real.list(dir)? {
                let path = if dir.is_empty() { name } else { format!("{dir}/{name}") };
                if self.real.list(&path).is_err()
                    && let Ok(real) = self.real.open(&path)
                {
                    let contents = Contents::new(Some(real), path.clone())?;
                    state.files.insert(path, Arc::new(Mutex::new(contents)));
                }
            }
            state.loaded_dirs.insert(dir.to_owned());
        }
        Ok(state)
    }

    fn state(&self) -> MutexGuard<'_, OverlayState> {
        self.state.lock().expect("lock poisoned")
    }

    /// Returns the path that backs a new file until its directory is synced.
    fn scratch(&self, state: &mut OverlayState) -> io::Result<String> {
        if state.created == 0 {
            self.real.create_dir(SCRATCH_DIR)?;
            // Remove files that a previous process created but never made durable.
            for name in self.real.list(SCRATCH_DIR)? {
                self.real.remove(&format!("{SCRATCH_DIR}/{name}"))?;
            }
        }
        state.created += 1;
        Ok(format!("{SCRATCH_DIR}/{}", state.created))
    }
}

fn parent_dir(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}

impl FileSystem for Overlay {
    fn open(&self, path: &str) -> io::Result<File> {
        let state = self.load_dir(parent_dir(path))?;
        let failure =
            || self.real.open(path).err().unwrap_or_else(|| io::ErrorKind::NotFound.into());
        let contents = state.files.get(path).ok_or_else(failure)?;
        Ok(Box::new(OverlayFile { contents: Arc::clone(contents), persists: self.persists }))
    }

    fn create(&self, path: &str) -> io::Result<File> {
        let mut state = self.load_dir(parent_dir(path))?;
        if state.files.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let scratch = self.persists.then(|| self.scratch(&mut state)).transpose()?;
        let real = scratch.as_ref().map(|scratch| self.real.create(scratch)).transpose()?;
        let contents = Arc::new(Mutex::new(Contents::new(real, scratch.unwrap_or_default())?));
        state.files.insert(path.to_owned(), Arc::clone(&contents));
        Ok(Box::new(OverlayFile { contents, persists: self.persists }))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let state = self.load_dir(dir)?;
        let in_dir = |path: &&String| parent_dir(path) == dir;
        let name = |path: &String| path.rsplit('/').next().unwrap_or(path).to_owned();
        let mut names: SmallSet<String> = state.files.keys().filter(in_dir).map(name).collect();
        // Subdirectories bypass the overlay.
        for name in
            super::list_dir(&self.real, dir).map_err(|error| error.source)?.unwrap_or_default()
        {
            let path = if dir.is_empty() { name.clone() } else { format!("{dir}/{name}") };
            if name != SCRATCH_DIR && self.real.list(&path).is_ok() {
                names.insert(name);
            }
        }
        Ok(names.into_iter().collect())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.load_dir(parent_dir(from))?;
        let contents = state.files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        if let Some(replaced) = state.files.insert(to.to_owned(), contents) {
            state.removed.push((to.to_owned(), replaced));
        }
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut state = self.load_dir(parent_dir(path))?;
        let contents = state.files.remove(path).ok_or(io::ErrorKind::NotFound)?;
        state.removed.push((path.to_owned(), contents));
        Ok(())
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        if self.persists {
            return self.real.create_dir(path);
        }
        if self.real.list(path).is_err() {
            self.state().loaded_dirs.insert(path.to_owned());
        }
        Ok(())
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        if !self.persists {
            return Ok(());
        }
        let mut state = self.load_dir(dir)?;
        let in_dir = |path: &str| parent_dir(path) == dir;
        // Move each file to its final path, after any file that still occupies that path.
        let mut pending_renames: Vec<String> = Vec::new();
        for (path, contents) in state.files.iter().filter(|(path, _)| in_dir(path)) {
            if lock(contents).path != *path {
                pending_renames.push(path.clone());
            }
        }
        while !pending_renames.is_empty() {
            let occupied: SmallSet<String> =
                pending_renames.iter().map(|path| lock(&state.files[path]).path.clone()).collect();
            let free = pending_renames.iter().position(|path| !occupied.contains(path));
            let path = pending_renames.remove(free.unwrap_or(0));
            let mut contents = lock(&state.files[&path]);
            self.real.rename(&contents.path, &path)?;
            contents.path = path;
        }
        // Apply removals, unless another file now occupies the path.
        let (removals, other_removals) =
            std::mem::take(&mut state.removed).into_iter().partition(|(path, _)| in_dir(path));
        state.removed = other_removals;
        let removals: Vec<(String, Arc<Mutex<Contents>>)> = removals;
        for (_, contents) in removals {
            let real_path = lock(&contents).path.clone();
            let replaced = state.files.values().any(|other| lock(other).path == real_path);
            if !replaced {
                match self.real.remove(&real_path) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        self.real.sync_dir(dir)
    }

    fn lock(&self, path: &str) -> io::Result<Lock> {
        self.real.lock(path)
    }

    fn describe(&self, path: &str) -> String {
        self.real.describe(path)
    }

    fn inode(&self, dir: &str) -> io::Result<String> {
        self.real.inode(dir)
    }
}

/// A file of an [`Overlay`].
struct OverlayFile {
    contents: Arc<Mutex<Contents>>,
    persists: bool,
}

fn lock(contents: &Arc<Mutex<Contents>>) -> MutexGuard<'_, Contents> {
    contents.lock().expect("lock poisoned")
}

impl DiskFile for OverlayFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let contents = lock(&self.contents);
        let remaining =
            usize::try_from(contents.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let count = buffer.len().min(remaining);
        contents.read(offset, &mut buffer[..count])?;
        Ok(count)
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        lock(&self.contents).write(offset, data)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(lock(&self.contents).length)
    }

    fn sync(&self) -> io::Result<()> {
        if self.persists { lock(&self.contents).sync() } else { Ok(()) }
    }
}

impl Contents {
    fn new(real: Option<File>, path: String) -> io::Result<Contents> {
        let length = real.as_ref().map_or(Ok(0), |real| real.len())?;
        Ok(Contents { real, path, pages: BTreeMap::new(), length })
    }

    fn read_real(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.real.as_ref().map_or(Ok(0), |real| real.read_at(offset, buffer))
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let count = self.read_real(offset, buffer)?;
        buffer[count..].fill(0);
        for (page, page_offset, part) in pages(offset, buffer.len()) {
            if let Some(bytes) = self.pages.get(&page) {
                buffer[part.clone()].copy_from_slice(&bytes[page_offset..page_offset + part.len()]);
            }
        }
        Ok(())
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        for (page, page_offset, part) in pages(offset, data.len()) {
            if !self.pages.contains_key(&page) {
                let mut bytes = Box::new([0; PAGE_BYTES]);
                if part.len() < PAGE_BYTES {
                    self.read_real(page * PAGE_BYTES as u64, &mut bytes[..])?;
                }
                self.pages.insert(page, bytes);
            }
            let bytes = self.pages.get_mut(&page).expect("page was just inserted");
            bytes[page_offset..page_offset + part.len()].copy_from_slice(&data[part]);
        }
        self.length = self.length.max(offset + data.len() as u64);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        let Some(real) = &self.real else { return Ok(()) };
        for (page, bytes) in &self.pages {
            let offset = page * PAGE_BYTES as u64;
            let count = usize::try_from(self.length - offset)
                .map_or(PAGE_BYTES, |remaining| remaining.min(PAGE_BYTES));
            real.write_at(offset, &bytes[..count])?;
        }
        real.sync()?;
        self.pages.clear();
        Ok(())
    }
}

/// Splits `length` bytes at `offset` into `(page number, offset in page, range in buffer)` tuples.
fn pages(offset: u64, length: usize) -> impl Iterator<Item = (u64, usize, std::ops::Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let at = offset + done as u64;
        let page_offset = (at % PAGE_BYTES as u64) as usize;
        let count = (PAGE_BYTES - page_offset).min(length - done);
        let part = done..done + count;
        done += count;
        (count > 0).then_some((at / PAGE_BYTES as u64, page_offset, part))
    })
}
