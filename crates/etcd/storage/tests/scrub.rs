//! The scrub of the data file finds all damage to live pages, and nothing else.

use crate::keys::observable_state;
use crate::release::{compact, fill, open, release};
use consensus::Rng;
use etcd_storage::DataFile;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use storage::repair::Damage;
use storage::scrub::{ScrubError, Scrubber};
use storage::{Disk, DiskFile, File, FileSystem, Lock};

const FILE: &str = "data/keyspace.data";
const PAGE: u64 = 4096;

fn scrub(file: &DataFile, seed: u64) -> Result<Option<Damage>, ScrubError> {
    file.scrub(&mut Scrubber::new(|_| true), seed, &|| file.clone())
}

fn flip(disk: &Disk, offset: u64) {
    let file = disk.open(FILE).unwrap();
    let mut byte = [0];
    file.read_at(offset, &mut byte).unwrap();
    file.write_at(offset, &[byte[0] ^ 1]).unwrap();
}

#[test]
fn pages_that_the_scrub_ignores_are_never_read() {
    let disk = crate::memory::MemoryDisk::new().disk();
    let mut rng = Rng::new(1);
    let mut store = open(&disk);
    fill(&mut store, &mut rng, 40);
    compact(&mut store);
    fill(&mut store, &mut rng, 30);
    let expected = observable_state(&store.machine);
    let mut ignored = 0;
    for page in 2..disk.open(FILE).unwrap().len().unwrap() / PAGE {
        let offset = page * PAGE + rng.below(PAGE);
        flip(&disk, offset);
        match scrub(store.machine.values().file(), rng.next_u64()) {
            Ok(None) => ignored += 1,
            Err(ScrubError::Damaged(_)) => flip(&disk, offset),
            other => panic!("page {page}: {other:?}"),
        }
    }
    assert!(ignored > 0);
    drop(store);
    let mut store = open(&disk);
    assert_eq!(observable_state(&store.machine), expected);
    compact(&mut store);
}

#[test]
fn superblock_and_checksums_are_rewritten_from_memory() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Disk::real(dir.path());
    let mut store = open(&disk);
    fill(&mut store, &mut Rng::new(1), 30);
    let file = store.machine.values().file();
    for page in 0..2 {
        disk.open(FILE).unwrap().write_at(page * PAGE, &[7; PAGE as usize]).unwrap();
        assert!(scrub(file, 0).unwrap().is_some());
        assert_eq!(scrub(file, 0).unwrap(), None);
    }
    for length in [8 * PAGE, 0] {
        std::fs::File::options()
            .write(true)
            .open(dir.path().join(FILE))
            .unwrap()
            .set_len(length)
            .unwrap();
        assert!(matches!(scrub(file, 0), Err(ScrubError::Damaged(_))));
    }
    disk.remove(FILE).unwrap();
    assert!(matches!(scrub(file, 0), Err(ScrubError::Damaged(_))));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "holes are punched on Linux only")]
fn scrub_tolerates_hole_punching_and_pins_no_space_while_it_waits() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(&Disk::real(dir.path()));
    fill(&mut store, &mut Rng::new(1), 800);
    let file = store.machine.values().file().clone();
    let mut released = None;
    let wait = |_| {
        released.get_or_insert_with(|| {
            compact(&mut store);
            release(&store)
        });
        true
    };
    assert_eq!(file.scrub(&mut Scrubber::new(wait), 0, &|| file.clone()).unwrap(), None);
    assert!(released > Some(4 << 20), "{released:?}");
}

/// A disk whose data pages are intact only in the cache, until one is written.
struct Decayed<T>(T, Arc<AtomicBool>);

impl FileSystem for Decayed<Disk> {
    fn open(&self, path: &str) -> io::Result<File> {
        Ok(Box::new(Decayed(self.0.open(path)?, self.1.clone())))
    }
    fn create(&self, path: &str) -> io::Result<File> {
        self.0.create(path).and_then(|_| self.open(path))
    }
    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.0.list(dir)
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.0.rename(from, to)
    }
    fn remove(&self, path: &str) -> io::Result<()> {
        self.0.remove(path)
    }
    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.0.create_dir(path)
    }
    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.0.sync_dir(dir)
    }
    fn lock(&self, path: &str) -> io::Result<Lock> {
        self.0.lock(path)
    }
}

impl DiskFile for Decayed<File> {
    fn read_uncached(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        if offset >= 2 * PAGE && self.1.load(Relaxed) {
            Err(io::ErrorKind::InvalidData.into())
        } else {
            self.read_at(offset, buffer)
        }
    }
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.1.fetch_and(offset < 2 * PAGE, Relaxed);
        self.0.write_at(offset, data)
    }
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(offset, buffer)
    }
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }
    fn sync(&self) -> io::Result<()> {
        self.0.sync()
    }
}

#[test]
fn pages_that_are_intact_in_the_cache_are_written_back() {
    let is_decayed = Arc::new(AtomicBool::new(false));
    let mut store =
        open(&Disk::new(Decayed(crate::memory::MemoryDisk::new().disk(), is_decayed.clone())));
    fill(&mut store, &mut Rng::new(1), 100);
    let file = store.machine.values().file();
    let decay = |_| {
        is_decayed.store(true, Relaxed);
        true
    };
    assert!(file.scrub(&mut Scrubber::new(decay), 0, &|| file.clone()).unwrap().is_some());
    is_decayed.store(false, Relaxed);
    assert_eq!(scrub(file, 0).unwrap(), None);
}
