//! The scrub of the data file finds all damage to live pages, and nothing else.

use crate::keys::observable_state;
use crate::release::{compact, fill, open, release};
use consensus::Rng;
use etcd_storage::DataFile;
use storage::Disk;
use storage::repair::Damage;
use storage::scrub::{ScrubError, Scrubber};

const FILE: &str = "data/keyspace.data";
const PAGE: u64 = 4096;

fn scrub(file: &DataFile, seed: u64) -> Result<Option<Damage>, ScrubError> {
    file.scrub(&mut Scrubber::new(|_| true), seed, &|| file.clone())
}

fn flip(disk: &Disk, offset: u64) {
    let (file, mut byte) = (disk.open(FILE).unwrap(), [0]);
    file.read_at(offset, &mut byte).unwrap();
    file.write_at(offset, &[byte[0] ^ 1]).unwrap();
}

#[test]
fn pages_that_the_scrub_ignores_are_never_read() {
    let (disk, mut rng) = (crate::memory::MemoryDisk::new().disk(), Rng::new(1));
    let mut store = open(&disk);
    fill(&mut store, &mut rng, 40);
    compact(&mut store);
    fill(&mut store, &mut rng, 30);
    let (expected, mut ignored) = (observable_state(&store.machine), 0);
    for page in 2..disk.open(FILE).unwrap().len().unwrap() / PAGE {
        let offset = page * PAGE + rng.below(PAGE);
        flip(&disk, offset);
        match scrub(store.machine.values().file(), rng.draw()) {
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
        std::fs::File::options().write(true).open(dir.path().join(FILE)).unwrap().set_len(length).unwrap();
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
    let (file, mut released) = (store.machine.values().file().clone(), None);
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
