//! Repairs of the data file.

use crate::cleaner::{MANIFEST, segments};
use crate::data::{SMALL_DATA, bootstrap, flush, log_entries};
use crate::keys::apply;
use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL};
use consensus::{HardState, NodeId, Persist, Position, Rng, StateMachine, Ticket};
use etcd_storage::{
    MembershipFile, OpenError, OpenOutcome, OpenedMemberDir, RepairContext, open_and_repair,
};
use keyspace::{Command, Member, PutRequest};
use std::time::Duration;
use storage::repair::{self, Component, Damage};

const VOTE: HardState = HardState { epoch: 1, current: 0, vote: Some(NodeId(7)), committed: 0 };
const BASE: u64 = 5;
const LAST: u64 = 10;

fn applied_up_to(disk: &MemoryDisk, index: u64) -> OpenedMemberDir {
    let mut store = bootstrap(disk).unwrap();
    for _ in 0..index {
        apply(
            &mut store.machine,
            Command::Put(PutRequest { key: "key".into(), ..PutRequest::default() }),
        )
        .unwrap();
    }
    assert!(flush(&mut store.machine));
    store
}

/// Creates a member that has voted, and whose WAL ends at `LAST`.
fn member(is_compacted: bool) -> MemoryDisk {
    let disk = MemoryDisk::new();
    let mut store = applied_up_to(&disk, BASE + 1);
    store
        .log
        .write(&[Persist { ticket: Ticket(1), hard_state: Some(VOTE), append: None }])
        .unwrap();
    store.log.sync().unwrap();
    if is_compacted {
        store.log.reset_to(Position::new(1, BASE)).unwrap();
    }
    log_entries(&mut store, LAST);
    disk
}

fn open(disk: &MemoryDisk) -> Result<OpenedMemberDir, OpenError> {
    let context = RepairContext { now: Duration::ZERO, has_configured_peers: true };
    let OpenOutcome::Member(store) = open_and_repair(disk.disk(), SMALL, SMALL_DATA, context)?
    else {
        panic!("no member")
    };
    Ok(*store)
}

/// Opens the member, and offers it a snapshot at `index` if it awaits one. Returns `None` if the
/// disk fails.
fn repair_with(disk: &MemoryDisk, index: u64) -> Option<bool> {
    let store = open(disk).ok()?;
    let Some(awaited) = &store.awaited_snapshot else { return Some(true) };
    let mut stream =
        applied_up_to(&MemoryDisk::new(), index).machine.values().file().stream().unwrap();
    awaited
        .install(
            store
                .data_file_dir
                .receive(&mut std::iter::from_fn(|| stream.next_chunk(100).unwrap()))
                .ok()?,
        )
        .ok()
}

fn report(disk: &MemoryDisk) {
    repair::report(
        &disk.disk(),
        &Damage::new(Component::DataFile, MANIFEST, "found by a read"),
        Duration::ZERO,
    )
    .unwrap();
}

fn only_member(index: u64) -> MembershipFile {
    let peer_urls = vec!["http://a:1".to_owned(), "http://b:1".to_owned()];
    let member =
        Member { id: IDENTITY.member().0, name: "a b".to_owned(), peer_urls, ..Member::default() };
    MembershipFile {
        position: Position::new(1, index),
        members: vec![member],
        removed: vec![index],
    }
}

#[test]
fn snapshot_must_reach_the_wal_and_discards_no_later_entry() {
    for index in [BASE, LAST - 1, LAST + 3] {
        let disk = member(true);
        disk.corrupt(MANIFEST, Vec::clear);
        assert_eq!(repair_with(&disk, BASE - 1), Some(false));
        assert_eq!(repair_with(&disk, index), Some(true));
        let store = open(&disk).unwrap();
        assert!(store.awaited_snapshot.is_none());
        assert_eq!((store.machine.applied().index, store.recovered.last), (index, index.max(LAST)));
        assert_eq!(store.recovered.hard_state.vote, VOTE.vote);
    }
}

#[test]
fn repair_resumes_after_a_power_failure_at_any_operation() {
    for (is_compacted, applied) in [(false, 0), (true, LAST - 1)] {
        let original = member(is_compacted);
        original.corrupt(MANIFEST, |bytes| bytes[40] ^= 1);
        for operations in 0.. {
            let disk = original.copy();
            disk.crash_after(operations);
            let is_complete = repair_with(&disk, LAST - 1).is_some();
            let disk = disk.after_power_failure(&mut Rng::new(operations));
            assert_eq!(repair_with(&disk, LAST - 1), Some(true));
            let store = open(&disk).unwrap();
            assert_eq!((store.machine.applied().index, store.recovered.last), (applied, LAST));
            assert_eq!(store.recovered.hard_state.vote, VOTE.vote);
            for path in segments(&original).into_iter().chain([MANIFEST.to_owned()]) {
                let set_aside = path.replace(".data/", ".data/corrupt-1-") + ".bad";
                assert!(disk.bytes(&set_aside) == original.bytes(&path));
            }
            if is_complete {
                break;
            }
        }
    }
}

#[test]
fn only_member_keeps_its_file_and_starts_once_it_is_readable() {
    let disk = member(true);
    only_member(1).update(&disk.disk()).unwrap();
    report(&disk);
    disk.corrupt(MANIFEST, |bytes| bytes[40] ^= 1);
    assert!(matches!(open(&disk), Err(OpenError::OnlyCopyCorrupt(_))));
    disk.corrupt(MANIFEST, |bytes| bytes[40] ^= 1);
    assert_eq!(open(&disk).unwrap().machine.applied().index, BASE + 1);
}

#[test]
fn lost_first_segment_does_not_commit_its_entries() {
    for has_data_file in [true, false] {
        let disk = member(false);
        log_entries(&mut open(&disk).unwrap(), 5_000);
        disk.disk().remove("log/0000000000000001.log").unwrap();
        if !has_data_file {
            disk.disk().remove(MANIFEST).unwrap();
        }
        assert!(matches!(open(&disk), Err(OpenError::UncommittedBase { .. })));
    }
}

#[test]
fn restart_ends_the_wait_after_a_temporary_read_error() {
    let disk = member(true);
    report(&disk);
    for is_waiting in [true, false] {
        assert_eq!(open(&disk).unwrap().awaited_snapshot.is_some(), is_waiting);
        assert_eq!(etcd_storage::ensure_no_data_repair(&disk.disk()).is_err(), is_waiting);
    }
}

#[test]
fn replay_remembers_that_the_last_membership_change_is_committed() {
    let disk = member(false);
    only_member(BASE).update(&disk.disk()).unwrap();
    disk.corrupt(MANIFEST, Vec::clear);
    assert_eq!(open(&disk).unwrap().recovered.hard_state.committed, BASE);
}

#[test]
fn membership_file_never_regresses_and_detects_any_flipped_bit() {
    let disk = MemoryDisk::new();
    disk.disk().create_dir("").unwrap();
    for index in [1, 3, 2] {
        only_member(index).update(&disk.disk()).unwrap();
    }
    assert_eq!(MembershipFile::read(&disk.disk()), Some(only_member(3)));
    for bit in 0..disk.bytes("membership").len() * 8 {
        let disk = disk.copy();
        disk.corrupt("membership", |bytes| bytes[bit / 8] ^= 1 << (bit % 8));
        assert_eq!(MembershipFile::read(&disk.disk()), None, "bit {bit}");
    }
}

#[test]
fn missing_segment_is_repaired_and_only_one_corrupt_file_is_kept() {
    let disk = member(true);
    for path in [None, Some(MANIFEST.to_owned()), None] {
        disk.disk().remove(&path.unwrap_or_else(|| segments(&disk).remove(0))).unwrap();
        assert!(open(&disk).unwrap().awaited_snapshot.is_some());
        assert_eq!(repair_with(&disk, LAST - 1), Some(true));
        assert_eq!(open(&disk).unwrap().machine.applied().index, LAST - 1);

        let files = disk.files(crate::cleaner::DIR);
        assert!(files.len() <= 4, "{files:?}");
        disk.disk().remove(repair::FILE).unwrap();
    }
}

#[test]
fn outdated_header_is_harmless() {
    let disk = MemoryDisk::new();
    let mut store = applied_up_to(&disk, 1);
    log_entries(&mut store, 10);
    let header = disk.bytes(MANIFEST)[..512].to_vec();
    for _ in 0..3 {
        apply(
            &mut store.machine,
            Command::Put(PutRequest { key: "key".into(), ..Default::default() }),
        )
        .unwrap();
        assert!(flush(&mut store.machine));
    }

    let disk = disk.after_crash();
    disk.corrupt(MANIFEST, |bytes| bytes[..512].copy_from_slice(&header));
    assert_eq!(open(&disk).unwrap().machine.applied().index, 4);
}

#[test]
fn wal_repair_drops_no_entry_that_a_corrupt_data_file_should_cover() {
    let disk = MemoryDisk::new();
    let mut store = bootstrap(&disk).unwrap();
    for number in 0..1_000 {
        let value = format!("<value {number}>").repeat(20).into();
        apply(
            &mut store.machine,
            Command::Put(PutRequest { key: "key".into(), value, ..PutRequest::default() }),
        )
        .unwrap();
    }
    assert!(flush(&mut store.machine));
    store
        .log
        .write(&[Persist { ticket: Ticket(1), hard_state: Some(VOTE), append: None }])
        .unwrap();
    (1..=10).for_each(|batch| log_entries(&mut store, batch * 100));
    only_member(1).update(&disk.disk()).unwrap();
    store.log.close().unwrap();
    let disk = disk.after_crash();
    let segments = disk.files("log");
    disk.corrupt(&segments[0], |bytes| bytes[1_500] ^= 1);
    let open_repaired = |disk: &MemoryDisk| {
        let open = |dirs| etcd_storage::open_keyspace(dirs, SMALL, SMALL_DATA);
        etcd_storage::with_wal_repair(&disk.disk().into(), Duration::ZERO, open).map(drop)
    };
    open_repaired(&disk.copy()).expect("an intact data file covers the entry");
    for path in crate::cleaner::segments(&disk) {
        disk.corrupt(&path, |bytes| {
            let value = bytes.windows(11).position(|window| window == b"<value 300>");
            value.into_iter().for_each(|value| bytes[value] ^= 1);
        });
    }
    assert!(open_repaired(&disk).is_err());
    assert_eq!(disk.files("log"), segments);
}
