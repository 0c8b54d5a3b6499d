//! Tests that purging never leaves a gap in the history, even after a power failure.

use crate::ledger::{Line, SMALL, entry, fill, history, line, open, persist, stream};
use crate::memory::MemoryDisk;
use consensus::{Append, Chance, Position, Promise};
use storage::FileSystem;
use zookeeper_storage::{OpenedStoreParts, Options};

/// The large `tail_bytes` makes recovery read every file.
const KEPT: Options = Options { snapshots_kept: Some(3), tail_bytes: 1 << 20, ..SMALL };

/// Creates a server that started `starts` times, each time in a new epoch so that zxids cannot reveal a missing file. Every
/// second epoch has a snapshot. Epoch 3 arrived as a leader's snapshot and is not in the log.
fn lived(starts: u64) -> (MemoryDisk, Vec<Line>) {
    let (disk, mut lines) = (MemoryDisk::new(), Vec::new());
    for epoch in 1..=starts {
        let mut store = open(&disk.disk(), KEPT).unwrap();
        let entries: Vec<_> = (1..=3).map(|index| entry(Position::new(epoch, index), epoch * 10 + index, 20)).collect();
        lines.extend(entries.iter().map(line));
        let promise = Promise { epoch, current: epoch, ..Promise::default() };
        let append = (epoch != 3).then(|| Append { after: store.log.last(), entries });
        store.log.write(&[persist(1, Some(promise), append)]).unwrap();
        store.log.sync().unwrap();
        if epoch % 2 == 0 || epoch == 3 {
            take(&mut store, &lines);
        }
        store.log.close().unwrap();
    }
    (disk, lines)
}

fn take(store: &mut OpenedStoreParts, lines: &[Line]) {
    let position = lines.last().unwrap().0;
    let writer = store.snapshots.take(position).unwrap();
    let durable = fill(writer, &stream(position, lines)).unwrap().finish().unwrap().publish().unwrap();
    store.log.cut(&durable).unwrap();
}

fn names(disk: &MemoryDisk, kind: &str) -> Vec<String> {
    let names = disk.files("version-2").into_iter();
    names.filter_map(|path| path.strip_prefix(&format!("version-2/{kind}.")).map(str::to_owned)).collect()
}

#[test]
fn what_the_newest_snapshots_do_not_need_goes_and_nothing_else() {
    let (disk, lines) = lived(10);
    let mut store = open(&disk.disk(), KEPT).unwrap();
    assert_eq!((names(&disk, "snapshot").len(), names(&disk, "log").len()), (7, 9), "opening must not purge");
    let mut gone = Vec::new();
    while let Some(file) = store.log.purge().unwrap() {
        gone.push(file);
    }
    assert!(gone[0].ends_with("version-2/snapshot.0") && gone[4].ends_with("version-2/log.100000001"), "{gone:?}");
    assert_eq!(names(&disk, "snapshot"), ["600000003", "800000003", "a00000003"]);
    assert_eq!(names(&disk, "log"), ["600000001", "700000001", "800000001", "900000001", "a00000001"]);
    assert_eq!(store.log.base(), Position::new(6, 0));
    drop(store);
    assert_eq!(history(&open(&disk.disk(), KEPT).unwrap()), lines);

    let (disk, _) = lived(10);
    let all = Options { snapshots_kept: None, ..KEPT };
    assert_eq!(open(&disk.disk(), all).unwrap().log.purge().unwrap(), None, "purging is disabled");
}

/// A valid trailer on newer snapshots must not cause the recovered snapshot to be purged.
#[test]
fn the_last_snapshot_that_can_be_read_stays_with_its_log() {
    let (disk, lines) = lived(10);
    for path in ["snapshot.600000003", "snapshot.800000003", "snapshot.a00000003"] {
        disk.damage(&format!("version-2/{path}"), |bytes| bytes[40] ^= 1);
    }
    let mut store = open(&disk.disk(), KEPT).unwrap();
    assert_eq!(store.recovered.snapshot, Position::new(4, 3));
    while store.log.purge().unwrap().is_some() {}
    assert_eq!(names(&disk, "snapshot")[0], "200000003", "corrupt snapshots do not count toward the retain count");
    take(&mut store, &lines);
    while store.log.purge().unwrap().is_some() {}
    drop(store);
    assert_eq!(names(&disk, "snapshot"), ["300000003", "400000003", "600000003", "800000003", "a00000003"]);
    assert_eq!(history(&open(&disk.disk(), KEPT).unwrap()), lines);
}

/// `history` asserts that the log, from which lagging followers catch up, has no gap.
#[test]
fn a_purge_that_a_power_failure_ends_leaves_no_gap() {
    let (lived, lines) = lived(12);
    for operations in 0..40 {
        for seed in 0..12 {
            let disk = lived.copy();
            let mut store = open(&disk.disk(), KEPT).unwrap();
            disk.die_after(operations);
            while store.log.purge().is_ok_and(|gone| gone.is_some()) {}
            drop(store);
            let after = disk.after_power_failure(&mut Chance::new(seed));
            assert_eq!(history(&open(&after.disk(), KEPT).unwrap()), lines, "{operations} operations, seed {seed}");
        }
    }
}

/// Earlier releases removed log files with a single sync, so any subset may reappear.
#[test]
fn files_that_came_back_in_any_order_are_not_taken_for_connected() {
    for there in 0_u32..1 << 5 {
        let (disk, lines) = lived(10);
        for path in ["snapshot.0", "snapshot.200000003", "snapshot.300000003", "snapshot.400000003"] {
            disk.remove(&format!("version-2/{path}")).unwrap();
        }
        for epoch in [1, 2, 4, 5].into_iter().filter(|epoch| there & (1 << (epoch - 1)) == 0) {
            disk.remove(&format!("version-2/log.{epoch}00000001")).unwrap();
        }
        assert_eq!(history(&open(&disk.disk(), KEPT).unwrap()), lines, "{there:b}");
    }
}
