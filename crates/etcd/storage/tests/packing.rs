//! Tests of the space that large values take, and of faults in the leaves that they share.

use crate::data::log_entries;
use crate::keys::{apply, observable_state};
use crate::memory::MemoryDisk;
use crate::release::{compact, compact_until_first_flush, flush, open};
use consensus::Rng;
use etcd_storage::layout::Layout;
use etcd_storage::{OpenedMemberDir, SurveyedDirs};
use keyspace::{Command, DeleteRangeRequest, KeyChange, PutRequest, ValueStore};
use std::collections::BTreeSet;
use storage::Disk;
use storage::scrub::Scrubber;

const PAGE: usize = 4096;

fn value(key: usize, bytes: usize) -> Vec<u8> {
    vec![0x80 | key as u8; bytes]
}

fn put(store: &mut OpenedMemberDir, key: usize, bytes: usize) {
    let put = PutRequest {
        key: format!("/pods/{key:08}").into(),
        value: value(key, bytes).into(),
        ..PutRequest::default()
    };
    apply(&mut store.machine, Command::Put(put)).unwrap();
}

/// Writes values in flushes of about 1 MiB, as a member does. Returns their total size.
fn fill(store: &mut OpenedMemberDir, mut size: impl FnMut() -> usize) -> usize {
    let mut total = 0;
    let mut key = 0;
    for flushes in 1..=6 {
        while total < flushes << 20 {
            let bytes = size();
            put(store, key, bytes);
            total += bytes;
            key += 1;
        }
        flush(store);
    }
    total
}

/// The size of the pages that were ever written, which are those with a checksum.
fn written_bytes(disk: &MemoryDisk) -> usize {
    let file = disk.bytes("data/keyspace.data");
    let checksums = file.chunks(PAGE).skip(1).step_by(1 + PAGE / 4).flat_map(|page| page.chunks(4));
    PAGE * checksums.filter(|checksum| **checksum != [0; 4]).count()
}

#[test]
fn values_of_equal_size_fill_their_leaves() {
    for (size, percent_max) in [
        (1_000, 126),
        (2_100, 117),
        (4_000, 108),
        (4_200, 117),
        (6_000, 114),
        (9_000, 110),
        (17_000, 117),
    ] {
        let disk = MemoryDisk::new();
        let mut store = open(&disk.disk());
        let total = fill(&mut store, || size);
        let percent = 100 * written_bytes(&disk) / total;
        assert!(percent <= percent_max, "values of {size} bytes take {percent}%");
    }
}

#[test]
fn values_of_mixed_sizes_fill_their_leaves() {
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk());
    let mut rng = Rng::new(1);
    let total = fill(&mut store, || ((128 + rng.below(128)) << rng.below(8)) as usize);
    let percent = 100 * written_bytes(&disk) / total;
    assert!(percent <= 115, "{percent}%");

    let file = store.machine.values().file();
    assert_eq!(file.scrub(&mut Scrubber::new(|_| true), 0, &|| file.clone()).unwrap(), None);
}

#[test]
fn leaves_shrink_when_scattered_rows_are_compacted() {
    // Few enough for one flush.
    const KEYS: usize = 350;
    let disk = MemoryDisk::new();
    let mut store = open(&disk.disk());
    (0..KEYS).for_each(|key| put(&mut store, key, 4_200));
    flush(&mut store);
    let before = written_bytes(&disk);

    // Three of the seven rows in each leaf remain.
    (0..KEYS).filter(|key| key % 7 % 2 == 0).for_each(|key| put(&mut store, key, 0));
    compact(&mut store);
    let rewritten = written_bytes(&disk) - before;
    assert!(rewritten < before * 7 / 10, "{rewritten} of {before} bytes remain");
}

/// Fills a store, and deletes one key of each leaf without flushing.
fn with_scattered_deletions(disk: &MemoryDisk, keys: usize) -> OpenedMemberDir {
    let mut store = open(&disk.disk());
    (0..keys).for_each(|key| put(&mut store, key, 17_000));
    flush(&mut store);
    for key in (3..keys).step_by(7) {
        let delete = DeleteRangeRequest {
            key: format!("/pods/{key:08}").into(),
            ..DeleteRangeRequest::default()
        };
        apply(&mut store.machine, Command::DeleteRange(delete)).unwrap();
    }
    store
}

#[test]
fn scattered_compaction_reuses_its_space() {
    let disk = MemoryDisk::new();
    let mut store = with_scattered_deletions(&disk, 2_100);
    flush(&mut store);
    let before = written_bytes(&disk);

    compact(&mut store);
    assert_eq!(store.machine.values().unwritten_bytes(), 0);
    assert!(
        written_bytes(&disk) < before * 3 / 2,
        "the file grew from {before} to {} bytes",
        written_bytes(&disk)
    );
}

#[test]
fn interrupted_compaction_revives_no_key() {
    for are_tombstones_written in [true, false] {
        let disk = MemoryDisk::new();
        let mut store = with_scattered_deletions(&disk, 420);
        if are_tombstones_written {
            flush(&mut store);
        }

        // The middle version must not be missing between the other two.
        (0..2).for_each(|_| put(&mut store, 419, 17_000));
        compact_until_first_flush(&mut store);
        let recovered = open(&disk.after_power_failure(&mut Rng::new(1)).disk());
        assert!(observable_state(&recovered.machine) == observable_state(&store.machine));
        assert!(store.machine.values().has_deferred_removals());
    }
}

#[test]
fn packed_leaves_survive_power_failure_at_any_point() {
    let mut rng = Rng::new(1);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut store = open(&disk.disk());
        (0..14).for_each(|key| put(&mut store, key, 4_200));
        flush(&mut store);
        let before = observable_state(&store.machine);

        (0..7).for_each(|key| put(&mut store, 2 * key, 9_000));
        let revision = store.machine.revision();
        apply(
            &mut store.machine,
            Command::Compact(keyspace::CompactRequest { revision, physical: false }),
        )
        .unwrap();
        while store.machine.sweep(1_000) {}
        log_entries(&mut store, 30);
        let after = observable_state(&store.machine);

        disk.crash_after(operations);
        let is_durable = crate::data::flush(&mut store.machine);
        for _ in 0..4 {
            let recovered =
                observable_state(&open(&disk.after_power_failure(&mut rng).disk()).machine);
            assert!(
                recovered == after || (!is_durable && recovered == before),
                "after {operations} operations"
            );
        }
        if is_durable {
            return;
        }
    }
}

#[test]
fn search_recovers_the_other_rows_of_a_corrupt_leaf() {
    const BYTES: usize = 9_000;
    let dir = tempfile::tempdir().unwrap();
    let layout = Layout::of(dir.path());
    std::fs::create_dir_all(layout.data_file().parent().unwrap()).unwrap();
    let mut store = open(&layout.disk(Disk::real));
    (0..7).for_each(|key| put(&mut store, key, BYTES));
    flush(&mut store);
    drop(store);

    let mut bytes = std::fs::read(layout.data_file()).unwrap();
    bytes.chunks_mut(PAGE).find(|page| **page == value(3, PAGE)).unwrap().fill(7);
    std::fs::write(layout.data_file(), bytes).unwrap();

    let mut survey =
        SurveyedDirs::open(&layout, None, Disk::real).unwrap().unwrap().data_file.unwrap();
    let commit = survey.last_commit().unwrap();
    assert!(survey.verify().is_some());
    assert_eq!(survey.changes(&commit, |at, _| panic!("{at} is in another leaf")).len(), 1);

    let mut found = BTreeSet::new();
    survey.search_changes(|at, change| {
        let key = at.main as usize - 2;
        assert!(matches!(change, KeyChange::Put(kv) if kv.value == value(key, BYTES)));
        found.insert(key);
    });
    assert_eq!(found, BTreeSet::from([0, 1, 2, 4, 5, 6]));
}
