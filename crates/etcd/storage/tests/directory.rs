//! Tests of the data directory under disk faults.

use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL};
use bytes::Bytes;
use consensus::{Entry, EntryKind, HardState, Position, Rng};
use etcd_storage::{DataFileOptions, OpenError, OpenOutcome, OpenedMemberDir, open_keyspace};
use journal::Journal;

const HARD_STATE: HardState = HardState { epoch: 1, current: 0, vote: None, committed: 0 };

fn entry(index: u64) -> Entry {
    Entry {
        position: Position::new(1, index),
        kind: EntryKind::Command,
        data: Bytes::from(format!("entry {index}")),
    }
}

fn open(disk: &MemoryDisk) -> Result<OpenOutcome, OpenError> {
    open_keyspace(disk.disk(), SMALL, DataFileOptions::default())
}

fn member(disk: &MemoryDisk) -> OpenedMemberDir {
    let Ok(OpenOutcome::Blank(blank)) = open(disk) else { panic!("expected a blank directory") };
    blank
        .create_keyspace(IDENTITY, HARD_STATE, vec![entry(1), entry(2)], DataFileOptions::default())
        .unwrap()
}

fn reopen(disk: &MemoryDisk) -> OpenedMemberDir {
    match open(disk) {
        Ok(OpenOutcome::Member(store)) => *store,
        Ok(OpenOutcome::Blank(_)) => panic!("expected an existing member"),
        Err(error) => panic!("{error}"),
    }
}

fn open_error(disk: &MemoryDisk) -> OpenError {
    open(disk).map(|_| ()).unwrap_err()
}

#[test]
fn initial_state_survives_power_failure() {
    let disk = MemoryDisk::new();
    let created = member(&disk);
    let recovered = created.recovered.clone();
    assert_eq!(
        (recovered.hard_state, recovered.last, &recovered.terms[..]),
        (HARD_STATE, 2, &[(1, 1)][..])
    );
    drop(created);
    let store = reopen(&disk.after_power_failure(&mut Rng::new(1)));
    assert_eq!((store.identity, store.recovered), (IDENTITY, recovered));
    assert_eq!(store.log.reader().read(1, 2, 1 << 20).unwrap(), [entry(1), entry(2)]);
}

#[test]
fn data_dir_lock_is_exclusive() {
    let disk = MemoryDisk::new();
    let store = member(&disk);
    assert!(matches!(open_error(&disk), OpenError::InUse { .. }));
    drop(store);
    reopen(&disk);
}

#[test]
fn foreign_data_is_rejected_and_unmodified() {
    for (paths, expected) in [
        (
            &["member/snap/db", "member/wal/0.wal"][..],
            "contains Go etcd data, which Quorate cannot read yet",
        ),
        (&["version-2/log.1"][..], "contains ZooKeeper data, which Quorate cannot read yet"),
        (
            &["log/0000000000000001.log"][..],
            "contains `log`, but the marker file `quorate` that identifies the member is missing",
        ),
    ] {
        let disk = MemoryDisk::new();
        for path in paths {
            storage::FileSystem::create_dir(
                &disk,
                path.rsplit_once('/').map_or("", |(dir, _)| dir),
            )
            .unwrap();
            disk.put(path, b"theirs");
        }
        let error = open_error(&disk).to_string();
        assert!(error.ends_with(expected), "{error}");
        assert_eq!(disk.operations(), 0);
    }
}

#[test]
fn unrelated_files_are_ignored() {
    const UNRELATED: [&str; 4] = [".gitkeep", ".DS_Store", "etcd.conf.yml", "lost+found"];
    let disk = MemoryDisk::new();
    storage::FileSystem::create_dir(&disk, "").unwrap();
    for name in UNRELATED {
        disk.put(name, b"left");
    }
    drop(member(&disk));
    drop(reopen(&disk));
    assert!(UNRELATED.iter().all(|name| disk.bytes(name) == b"left"));
}

#[test]
fn corrupt_or_newer_marker_is_rejected() {
    let disk = MemoryDisk::new();
    drop(member(&disk));
    let original = disk.bytes("quorate");
    for byte in 0..original.len() {
        disk.corrupt("quorate", |bytes| bytes[byte] ^= 1);
        let error = open_error(&disk);
        assert!(
            matches!(error, OpenError::BadMarker { .. } | OpenError::Version { .. }),
            "{error}"
        );
        disk.corrupt("quorate", |bytes| bytes[byte] ^= 1);
    }
    disk.put("quorate", b"quorate data folder, format 5\nwho knows\n");
    assert!(matches!(open_error(&disk), OpenError::Version { found: 5, supported: 4, .. }));
}

#[test]
fn journal_tail_survives_rotation_and_torn_lines() {
    let disk = MemoryDisk::new();
    storage::FileSystem::create_dir(&disk, "").unwrap();
    assert!(Journal::tail(&disk.disk(), 5).unwrap().is_empty());
    let mut journal = Journal::open(&disk.disk()).unwrap();
    for number in 0..20_000 {
        journal
            .append("2026-12-18T16:49:07Z", &format!("stood for election:\nno heartbeat {number}"))
            .unwrap();
    }
    let kept: usize = ["journal", "journal.old"].map(|path| disk.bytes(path).len()).iter().sum();
    assert!(kept < 1_100 << 10, "{kept} bytes");
    disk.corrupt("journal", |bytes| bytes.truncate(bytes.len() - 5));
    let mut journal = Journal::open(&disk.disk()).unwrap();
    journal.append("2026-12-18T16:49:08Z", "refused 2").unwrap();
    let lines = Journal::tail(&disk.disk(), 5_000).unwrap();
    assert_eq!(lines.len(), 5_000);
    assert_eq!(
        (&lines[4_999].time[..], &lines[4_999].text[..]),
        ("2026-12-18T16:49:08Z", "refused 2")
    );
    assert_eq!(lines[4_997].text, "stood for election: no heartbeat 19998");
}

#[test]
fn journal_sync_covers_rotated_file() {
    let disk = MemoryDisk::new();
    storage::FileSystem::create_dir(&disk, "").unwrap();
    let mut journal = Journal::open(&disk.disk()).unwrap();
    let mut lines = 0;
    let mut rotated = false;
    while !rotated {
        journal
            .append("2026-12-18T16:49:07Z", &format!("stood for election: no heartbeat {lines}"))
            .unwrap();
        lines += 1;
        rotated = disk.files("").contains(&"journal.old".to_owned());
    }
    journal.sync().unwrap();
    let kept = Journal::tail(&disk.after_the_worst_power_failure().disk(), usize::MAX).unwrap();
    assert_eq!(kept.len(), lines);
}

#[test]
fn journal_repeats_header_and_deduplicates_startup_failures() {
    let disk = MemoryDisk::new();
    storage::FileSystem::create_dir(&disk, "").unwrap();
    let record_failure =
        |text| Journal::append_offline(&disk.disk(), "2026-12-18T16:49:09Z", text).unwrap();
    record_failure("m1 did not start");
    assert!(
        Journal::tail(&disk.disk(), 5).unwrap().is_empty(),
        "no journal is created in an unused directory"
    );
    let mut journal = Journal::open(&disk.disk()).unwrap();
    journal.append_header("2026-12-18T16:49:07Z", "m1 began").unwrap();
    for number in 0..20_000 {
        journal
            .append(
                "2026-12-18T16:49:08Z",
                &format!("m1 stood for election: no heartbeat {number}"),
            )
            .unwrap();
    }
    drop(journal);
    for path in ["journal", "journal.old"] {
        assert!(disk.bytes(path).starts_with(b"2026-12-18T16:49:07Z m1 began\n"), "{path}");
    }
    (0..3).for_each(|_| record_failure("m1 did not start:\nits log is damaged"));
    let lines = Journal::tail(&disk.disk(), 2).unwrap();
    assert_eq!(lines[1].text, "m1 did not start: its log is damaged");
    assert!(lines[0].text.ends_with("19999"), "{}", lines[0].text);
}
