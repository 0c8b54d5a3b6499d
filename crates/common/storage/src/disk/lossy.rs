//! A disk that loses unsynced changes when the process exits, for process-level tests.
//!
//! `kill -9` alone does not test durability, because written data survives in the page cache. This disk buffers unsynced changes
//! in process memory, so killing the process is equivalent to a power failure.
//!
//! ```text
//!   write_at         buffered in memory                          sync       → written to the backing file
//!   create           created in the scratch directory `.lossy`   sync_dir   → renamed to its final path
//!   rename, remove   recorded in memory                          sync_dir   → applied
//! ```

use super::{DiskFile, File, FileSystem, Lock, RealFiles};
use consensus::{SmallMap, SmallSet};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

const SCRATCH: &str = ".lossy";
const PAGE: usize = 4096;

/// An in-memory overlay of unsynced changes on an OS directory. Directory creation is durable immediately.
pub(crate) struct LossyOverlay {
    real: RealFiles,
    memory: Arc<Mutex<UnsyncedFolderState>>,
}

#[derive(Default)]
struct UnsyncedFolderState {
    /// Directories whose entries have been loaded into `files`.
    folders: SmallSet<String>,
    /// This process's view of the loaded directories.
    files: SmallMap<String, Arc<Mutex<Contents>>>,
    /// Files removed from the overlay but still on the real disk.
    removed: Vec<(String, Arc<Mutex<Contents>>)>,
    /// Number of files created.
    created: u64,
}

struct Contents {
    real: File,
    /// Current path of the backing file.
    path: String,
    /// Pages modified since the last sync.
    pages: BTreeMap<u64, Box<[u8; PAGE]>>,
    length: u64,
}

impl LossyOverlay {
    /// Creates an overlay on `root`, which need not exist yet.
    pub(crate) fn new(root: impl Into<PathBuf>) -> LossyOverlay {
        LossyOverlay { real: RealFiles::new(root), memory: Arc::default() }
    }

    /// Locks the state and loads the files of `dir` if necessary.
    fn look_into(&self, folder: &str) -> io::Result<MutexGuard<'_, UnsyncedFolderState>> {
        let mut memory = self.memory();
        if !memory.folders.contains(folder) {
            for name in self.real.list(folder)? {
                let path = if folder.is_empty() { name } else { format!("{folder}/{name}") };
                // This skips directories, which cannot be opened for writing.
                if let Ok(real) = self.real.open(&path) {
                    let contents = Contents::of(real, path.clone())?;
                    memory.files.insert(path, Arc::new(Mutex::new(contents)));
                }
            }
            memory.folders.insert(folder.to_owned());
        }
        Ok(memory)
    }

    fn memory(&self) -> MutexGuard<'_, UnsyncedFolderState> {
        self.memory.lock().expect("lock poisoned")
    }

    /// Returns the path that backs a new file until its directory is synced.
    fn scratch(&self, memory: &mut UnsyncedFolderState) -> io::Result<String> {
        if memory.created == 0 {
            self.real.create_dir(SCRATCH)?;
            // Remove files that a previous process created but never made durable.
            for name in self.real.list(SCRATCH)? {
                self.real.remove(&format!("{SCRATCH}/{name}"))?;
            }
        }
        memory.created += 1;
        Ok(format!("{SCRATCH}/{}", memory.created))
    }
}

fn folder_of(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(folder, _)| folder)
}

impl FileSystem for LossyOverlay {
    fn open(&self, path: &str) -> io::Result<File> {
        let memory = self.look_into(folder_of(path))?;
        let contents = memory.files.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(LossyFile { contents: Arc::clone(contents) }))
    }

    fn create(&self, path: &str) -> io::Result<File> {
        let mut memory = self.look_into(folder_of(path))?;
        if memory.files.contains_key(path) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let scratch = self.scratch(&mut memory)?;
        let contents = Arc::new(Mutex::new(Contents::of(self.real.create(&scratch)?, scratch)?));
        memory.files.insert(path.to_owned(), Arc::clone(&contents));
        Ok(Box::new(LossyFile { contents }))
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let memory = self.look_into(folder)?;
        let here = |path: &&String| folder_of(path) == folder;
        let name = |path: &String| path.rsplit('/').next().unwrap_or(path).to_owned();
        let mut names: SmallSet<String> = memory.files.keys().filter(here).map(name).collect();
        // Subdirectories bypass the overlay.
        for name in self.real.list(folder)? {
            let path = if folder.is_empty() { name.clone() } else { format!("{folder}/{name}") };
            if name != SCRATCH && self.real.list(&path).is_ok() {
                names.insert(name);
            }
        }
        Ok(names.into_iter().collect())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut memory = self.look_into(folder_of(from))?;
        let contents = memory.files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        if let Some(replaced) = memory.files.insert(to.to_owned(), contents) {
            memory.removed.push((to.to_owned(), replaced));
        }
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut memory = self.look_into(folder_of(path))?;
        let contents = memory.files.remove(path).ok_or(io::ErrorKind::NotFound)?;
        memory.removed.push((path.to_owned(), contents));
        Ok(())
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.real.create_dir(path)
    }

    fn sync_dir(&self, folder: &str) -> io::Result<()> {
        let mut memory = self.look_into(folder)?;
        let here = |path: &str| folder_of(path) == folder;
        // Move each file to its final path, after any file that still occupies that path.
        let mut homeless: Vec<String> = Vec::new();
        for (path, contents) in memory.files.iter().filter(|(path, _)| here(path)) {
            if lock(contents).path != *path {
                homeless.push(path.clone());
            }
        }
        while !homeless.is_empty() {
            let taken: SmallSet<String> = homeless.iter().map(|path| lock(&memory.files[path]).path.clone()).collect();
            let free = homeless.iter().position(|path| !taken.contains(path));
            let path = homeless.remove(free.unwrap_or(0));
            let mut contents = lock(&memory.files[&path]);
            self.real.rename(&contents.path, &path)?;
            contents.path = path;
        }
        // Apply removals, unless another file now occupies the path.
        let (gone, elsewhere) = std::mem::take(&mut memory.removed).into_iter().partition(|(path, _)| here(path));
        memory.removed = elsewhere;
        let gone: Vec<(String, Arc<Mutex<Contents>>)> = gone;
        for (_, contents) in gone {
            let place = lock(&contents).path.clone();
            let replaced = memory.files.values().any(|other| lock(other).path == place);
            if !replaced {
                match self.real.remove(&place) {
                    Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                    _ => {}
                }
            }
        }
        self.real.sync_dir(folder)
    }

    fn lock(&self, path: &str) -> io::Result<Lock> {
        self.real.lock(path)
    }

    fn describe(&self, path: &str) -> String {
        self.real.describe(path)
    }

    fn inode(&self, folder: &str) -> io::Result<String> {
        self.real.inode(folder)
    }
}

/// A file of a [`LossyOverlay`].
struct LossyFile {
    contents: Arc<Mutex<Contents>>,
}

fn lock(contents: &Arc<Mutex<Contents>>) -> MutexGuard<'_, Contents> {
    contents.lock().expect("lock poisoned")
}

impl DiskFile for LossyFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let contents = lock(&self.contents);
        let left = usize::try_from(contents.length.saturating_sub(offset)).unwrap_or(usize::MAX);
        let count = buffer.len().min(left);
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
        lock(&self.contents).sync()
    }
}

impl Contents {
    fn of(real: File, path: String) -> io::Result<Contents> {
        let length = real.len()?;
        Ok(Contents { real, path, pages: BTreeMap::new(), length })
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let count = self.real.read_at(offset, buffer)?;
        buffer[count..].fill(0);
        for (page, within, part) in pages(offset, buffer.len()) {
            if let Some(bytes) = self.pages.get(&page) {
                buffer[part.clone()].copy_from_slice(&bytes[within..within + part.len()]);
            }
        }
        Ok(())
    }

    fn write(&mut self, offset: u64, data: &[u8]) -> io::Result<()> {
        for (page, within, part) in pages(offset, data.len()) {
            if !self.pages.contains_key(&page) {
                let mut bytes = Box::new([0; PAGE]);
                if part.len() < PAGE {
                    self.real.read_at(page * PAGE as u64, &mut bytes[..])?;
                }
                self.pages.insert(page, bytes);
            }
            let bytes = self.pages.get_mut(&page).expect("page was just inserted");
            bytes[within..within + part.len()].copy_from_slice(&data[part]);
        }
        self.length = self.length.max(offset + data.len() as u64);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        for (page, bytes) in &self.pages {
            let offset = page * PAGE as u64;
            let count = usize::try_from(self.length - offset).map_or(PAGE, |left| left.min(PAGE));
            self.real.write_at(offset, &bytes[..count])?;
        }
        self.real.sync()?;
        self.pages.clear();
        Ok(())
    }
}

/// Splits `length` bytes at `offset` into `(page number, offset in page, range in buffer)` tuples.
fn pages(offset: u64, length: usize) -> impl Iterator<Item = (u64, usize, std::ops::Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let at = offset + done as u64;
        let within = (at % PAGE as u64) as usize;
        let count = (PAGE - within).min(length - done);
        let part = done..done + count;
        done += count;
        (count > 0).then_some((at / PAGE as u64, within, part))
    })
}
