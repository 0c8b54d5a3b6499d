//! The scrub of the data file finds all damage to live data, and nothing else.

use crate::cleaner::{MANIFEST, clean, compact, fill, open, segments};
use crate::keys::observable_state;
use crate::memory::MemoryDisk;
use consensus::Rng;
use etcd_storage::{CleaningGoal, DataFile};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use storage::repair::Damage;
use storage::scrub::{ScrubError, Scrubber};
use storage::{Disk, DiskFile, File, FileSystem, Lock};

fn scrub(file: &DataFile, seed: u64) -> Result<Option<Damage>, ScrubError> {
    file.scrub(&mut Scrubber::new(|_| true), seed)
}

#[test]
fn bytes_that_the_scrub_ignores_are_never_read() {
    let disk = MemoryDisk::new();
    let mut rng = Rng::new(1);
    let mut store = open(&disk.disk());
    fill(&mut store, &mut rng, 50);
    compact(&mut store);
    fill(&mut store, &mut rng, 30);
    let expected = observable_state(&store.machine);

    let mut ignored = 0;
    for path in segments(&disk) {
        for offset in (0..disk.bytes(&path).len()).step_by(97) {
            let flip = || disk.corrupt(&path, |bytes| bytes[offset] ^= 1);
            flip();
            match scrub(store.machine.values().file(), rng.next_u64()) {
                Ok(None) => ignored += 1,
                Err(ScrubError::Damaged(_)) => flip(),
                other => panic!("{path} at {offset}: {other:?}"),
            }
        }
    }
    assert!(ignored > 0);
    drop(store);
    let store = open(&disk.disk());
    clean(&store, CleaningGoal::Complete).unwrap();
    assert_eq!(observable_state(&store.machine), expected);
}

#[test]
fn manifest_is_rewritten_from_memory() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk());
    fill(&mut store, &mut Rng::new(1), 60);
    compact(&mut store);
    let file = store.machine.values().file();
    let damages: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes[40] ^= 1, |bytes| *bytes.last_mut().unwrap() ^= 1, Vec::clear];
    for damage in damages {
        disk.corrupt(MANIFEST, damage);
        assert!(scrub(file, 0).unwrap().is_some());
        assert_eq!(scrub(file, 0).unwrap(), None);
        assert_eq!(
            observable_state(&open(&disk.copy().disk()).machine),
            observable_state(&store.machine)
        );
    }
}

#[test]
fn truncated_or_missing_file_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = open(&Disk::real(dir.path()));
    fill(&mut store, &mut Rng::new(1), 60);
    let file = store.machine.values().file();
    let is_damaged = || matches!(scrub(file, 0), Err(ScrubError::Damaged(_)));

    let segment = dir.path().join(MANIFEST).with_file_name("1-1.segment");
    for path in [&segment, &dir.path().join(MANIFEST)] {
        let moved = dir.path().join("moved");
        std::fs::rename(path, &moved).unwrap();
        assert!(is_damaged());
        std::fs::rename(&moved, path).unwrap();
        assert_eq!(scrub(file, 0).unwrap(), None);
    }
    std::fs::File::options().write(true).open(segment).unwrap().set_len(5_000).unwrap();
    assert!(is_damaged());
}

#[test]
fn scrub_tolerates_flushes_and_the_cleaner() {
    let mut store = open(&MemoryDisk::new().disk());
    let mut rng = Rng::new(1);
    fill(&mut store, &mut rng, 200);
    let file = store.machine.values().file().clone();
    let mut waits = 0;
    let wait = |_| {
        waits += 1;
        fill(&mut store, &mut rng, 5);
        if waits % 3 == 0 {
            compact(&mut store);
            clean(&store, CleaningGoal::Complete).unwrap();
        }
        true
    };
    assert_eq!(file.scrub(&mut Scrubber::new(wait), 0).unwrap(), None);
    assert!(waits >= 3);
}

/// A disk whose files are intact only in the cache, until one is written.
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
        if self.1.load(Relaxed) {
            Err(io::ErrorKind::InvalidData.into())
        } else {
            self.read_at(offset, buffer)
        }
    }
    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.1.store(false, Relaxed);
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
    let mut store = open(&Disk::new(Decayed(MemoryDisk::new().disk(), is_decayed.clone())));
    fill(&mut store, &mut Rng::new(1), 100);
    let file = store.machine.values().file();
    let decay = |_| {
        is_decayed.store(true, Relaxed);
        true
    };
    assert!(file.scrub(&mut Scrubber::new(decay), 0).unwrap().is_some());
    is_decayed.store(false, Relaxed);
    assert_eq!(scrub(file, 0).unwrap(), None);
}
