//! Tests that damage is repaired locally or from a leader, and never passes as a shorter history.

use crate::ledger::{SMALL, TxnId, body, entry, history, log_txns, open, persist, stream};
use crate::memory::MemoryDisk;
use crate::store::{snapshot, write};
use consensus::{Append, Fetch, FetchRecipient, HardState, NodeId, Position, Rng};
use std::error::Error;
use std::time::Duration;
use storage::FileSystem;
use zookeeper_storage::{
    OpenError, OpenedStoreParts, RepairPolicy, open_and_repair, read_servers, write_servers,
};

const FIRST_LOG: &str = "version-2/log.100000001";
const LAST_LOG: &str = "version-2/log.300000001";
const CURRENT_EPOCH: &str = "version-2/currentEpoch";
const LAST: Position = Position::new(3, 60);
const UNKNOWN: Position = Position::new(3, u32::MAX as u64);
const BLOCK: usize = 4096;

fn start(disk: &MemoryDisk, has_peers: bool) -> Result<OpenedStoreParts, OpenError> {
    let policy = RepairPolicy { has_peers, now: Duration::ZERO };
    open_and_repair(disk.disk(), disk.disk(), SMALL, policy, || {
        vec![stream(Position::ZERO, &[]).into()]
    })
}

/// Three epochs in a file each, with a snapshot that covers 50 transactions of the first.
fn server(is_killed: bool) -> (MemoryDisk, Vec<TxnId>) {
    let disk = MemoryDisk::new();
    let mut txns = Vec::new();
    for epoch in 1..=3 {
        let mut store = start(&disk, true).unwrap();
        txns.extend(write(&mut store, &(1..=60).map(|index| (epoch, index)).collect::<Vec<_>>()));
        if epoch == 1 {
            snapshot(&mut store, &txns[..50]);
        }
        if !is_killed {
            store.log.close().unwrap();
        }
    }
    (disk, txns)
}

/// Follows a leader of epoch 4, if the server needs one.
fn heal(disk: &MemoryDisk, txns: &[TxnId]) -> Result<(), Box<dyn Error>> {
    let mut store = start(disk, true)?;
    let Some(bound) = store.recovered.repair_bound else { return Ok(()) };
    assert!(bound >= LAST && store.recovered.hard_state.current == 3 && !store.recovered.trusted);
    let epochs =
        |current| [persist(1, Some(HardState { epoch: 4, current, ..HardState::default() }), None)];
    store.log.write(&epochs(3))?;
    let mut receiver = store.snapshots.receive(NodeId(3), LAST)?;
    receiver.write(&body(txns))?;
    store.log.install(receiver.finish()?, Position::ZERO)?;
    store.log.sync()?;
    assert!(
        disk.bytes(CURRENT_EPOCH).starts_with(b"repair"),
        "Java must not start before NEWLEADER"
    );
    store.log.write(&epochs(4))?;
    Ok(store.log.sync()?)
}

#[test]
fn any_damaged_block_or_file_heals() {
    let damages: [fn(&mut Vec<u8>, usize); 5] = [
        |bytes, at| bytes[at] ^= 1,
        |bytes, at| bytes.truncate(at),
        |bytes, at| bytes.iter_mut().skip(at).take(BLOCK).for_each(|byte| *byte = 0),
        |bytes, at| bytes.iter_mut().skip(at).take(BLOCK).for_each(|byte| *byte = 0xa5),
        |bytes, at| {
            let length = BLOCK.min(bytes.len() - at);
            bytes.copy_within(..length, at);
        },
    ];
    for (disk, txns) in [server(false), server(true)] {
        for path in disk.files("version-2").iter().filter(|path| !path.ends_with("acceptedEpoch")) {
            let check = |damage: &dyn Fn(&MemoryDisk)| {
                let damaged = disk.copy();
                damage(&damaged);
                heal(&damaged, &txns).unwrap_or_else(|error| panic!("{path}: {error}"));
                assert_eq!(history(&open(&damaged.disk(), SMALL).unwrap()), txns, "{path}");
            };
            check(&|disk| disk.remove(path).unwrap());
            for at in (0..disk.bytes(path).len()).step_by(1024) {
                damages.iter().for_each(|damage| {
                    check(&|disk| disk.corrupt(path, |bytes| damage(bytes, at)))
                });
            }
        }
    }
}

#[test]
fn bound_is_exact_only_where_the_end_is_proven() {
    let bound = |is_killed, damage: fn(&mut Vec<u8>)| {
        let (disk, _) = server(is_killed);
        disk.corrupt(LAST_LOG, damage);
        start(&disk, true).unwrap().recovered.repair_bound
    };
    assert_eq!(bound(true, |bytes| bytes[..BLOCK].fill(0)), Some(LAST));
    assert_eq!(bound(true, |bytes| bytes[60 * 103] ^= 1), Some(LAST), "the last record");
    assert_eq!(bound(true, |bytes| bytes[BLOCK..].fill(0)), Some(UNKNOWN));
    assert_eq!(bound(true, |bytes| bytes.fill(0)), Some(UNKNOWN));
    assert_eq!(bound(false, |bytes| bytes.fill(0)), Some(LAST));
}

/// Otherwise the server could win an election with a currentEpoch whose initial history it lacks.
#[test]
fn damage_is_detected_after_a_kill_within_a_diff_of_several_epochs() {
    let disk = MemoryDisk::new();
    let mut store = start(&disk, true).unwrap();
    write(&mut store, &[(1, 1)]);
    let accepted = HardState { epoch: 4, current: 1, ..HardState::default() };
    store.log.write(&[persist(2, Some(accepted), None)]).unwrap();
    store.log.sync().unwrap();

    // The transaction of epoch 4 makes epoch 3 current.
    let entries = [(1, 2), (3, 1), (4, 1)]
        .map(|(epoch, index)| entry(Position::new(epoch, index), index, 50))
        .to_vec();
    store
        .log
        .write(&[persist(3, None, Some(Append { after: store.log.last(), entries }))])
        .unwrap();
    drop(store);
    assert_eq!(disk.bytes(CURRENT_EPOCH), b"3");

    // Keep the header and the first record.
    disk.corrupt(FIRST_LOG, |bytes| bytes[16 + 103..].fill(0));
    assert!(start(&disk, true).unwrap().recovered.repair_bound >= Some(Position::new(3, 1)));
}

#[test]
fn lost_file_is_detected_after_a_kill_at_any_point_of_a_truncation() {
    let (original, _) = server(false);
    // The third position is between two entries.
    for (after, kept) in [((3, 30), (3, 30)), ((2, 30), (2, 30)), ((2, 70), (2, 60))] {
        let after = Position::new(after.0, after.1);
        let kept = Position::new(kept.0, kept.1);
        for operations in 0.. {
            let disk = original.copy();
            let mut store = start(&disk, true).unwrap();
            disk.crash_after(operations);
            let truncated =
                store.log.write(&[persist(1, None, Some(Append { after, entries: Vec::new() }))]);
            drop(store);

            let intact = start(&disk.after_crash(), true).unwrap();
            assert!(
                intact.recovered.repair_bound.is_none() && intact.log.last() >= kept,
                "{after}, {operations}"
            );

            let damaged = disk.after_crash();
            for epoch in kept.epoch..=3 {
                let _ = damaged.disk().remove(&format!("version-2/log.{epoch}00000001"));
            }
            assert!(
                start(&damaged, true).unwrap().recovered.repair_bound >= Some(kept),
                "{after}, {operations}"
            );
            if truncated.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn covered_damage_needs_no_leader() {
    let snapshot = "version-2/snapshot.100000032";
    for paths in [&[FIRST_LOG][..], &[snapshot], &[snapshot, "version-2/snapshot.0"]] {
        let (disk, txns) = server(true);
        paths.iter().for_each(|path| disk.corrupt(path, |bytes| bytes[..150].fill(0)));
        assert_eq!(history(&start(&disk, false).unwrap()), txns);
        let store = start(&disk, false).unwrap();
        assert!(store.warnings.is_empty() && history(&store) == txns, "{:?}", store.warnings);
        assert_eq!(storage::repair::history(&disk.disk()).len(), 1);
    }
}

#[test]
fn covered_gap_stays_out_of_the_log_after_its_link_is_lost() {
    let (disk, txns) = server(false);
    snapshot(&mut start(&disk, true).unwrap(), &txns[..70]);
    disk.corrupt(FIRST_LOG, |bytes| bytes[16 + 55 * 103..].fill(0));
    let base = || start(&disk, true).unwrap().recovered.base;
    assert_eq!(base(), Position::new(2, 0));
    disk.corrupt("version-2/quorate.synced", |bytes| bytes.fill(0));
    assert_eq!([base(), base()], [Position::new(2, 0); 2]);
    disk.remove("version-2/quorate.synced").unwrap();
    assert_eq!([base(), base()], [Position::new(2, 0); 2]);
}

#[test]
fn repair_survives_a_power_failure_at_every_operation() {
    for path in [FIRST_LOG, LAST_LOG] {
        let (disk, txns) = server(false);
        disk.corrupt(path, |bytes| bytes[600] ^= 1);
        for operations in 0.. {
            let crashing = disk.copy();
            crashing.crash_after(operations);
            let is_done = heal(&crashing, &txns).is_ok();
            for after in
                [crashing.after_crash(), crashing.after_power_failure(&mut Rng::new(operations))]
            {
                heal(&after, &txns).unwrap();
                assert_eq!(
                    history(&start(&after, false).unwrap()),
                    txns,
                    "{path} after {operations} operations"
                );
            }
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn sole_server_keeps_its_files_until_the_operator_accepts_the_loss() {
    let (disk, txns) = server(true);
    disk.corrupt(LAST_LOG, |bytes| bytes.fill(0));
    let files = disk.files("version-2");
    assert!(start(&disk, false).is_err_and(|error| error.damage().is_some()));
    assert_eq!((disk.files("version-2"), disk.bytes(CURRENT_EPOCH)), (files, b"3".to_vec()));
    disk.put("quorate.accept-loss", b"");
    assert_eq!(history(&start(&disk, false).unwrap()), txns[..120]);
    assert!(disk.open("quorate.accept-loss").is_err());
}

#[test]
fn only_the_complete_history_cancels_a_repair() {
    let (disk, txns) = server(false);
    let intact = disk.bytes(LAST_LOG);
    for path in [LAST_LOG, "version-2/quorate.synced"] {
        disk.remove(path).unwrap();
        assert_eq!(start(&disk, true).unwrap().recovered.repair_bound, Some(LAST));
    }
    disk.put(LAST_LOG, &intact);
    assert_eq!(history(&start(&disk, true).unwrap()), txns);
    assert_eq!(disk.bytes(CURRENT_EPOCH), b"3");
}

#[test]
fn changed_epochs_are_detected() {
    let (disk, _) = server(false);
    let mut store = start(&disk, true).unwrap();
    store
        .log
        .write(&[persist(
            1,
            Some(HardState { epoch: 7, current: 3, ..HardState::default() }),
            None,
        )])
        .unwrap();
    store.log.sync().unwrap();
    drop(store);
    for accepted in ["6", "", "\0"] {
        let disk = disk.copy();
        disk.put("version-2/acceptedEpoch", accepted.as_bytes());
        assert!(matches!(start(&disk, true), Err(OpenError::LostVote { .. })));
    }
    // With this flipped bit, an outdated server would win an election.
    disk.put(CURRENT_EPOCH, b"7");
    assert!(start(&disk.copy(), true).unwrap().recovered.repair_bound.is_some());
    // Java has followed a later leader, which truncated the log.
    disk.put("version-2/acceptedEpoch", b"8");
    disk.remove(LAST_LOG).unwrap();
    assert_eq!(start(&disk, true).unwrap().recovered.last, Position::new(2, 60));
}

#[test]
fn running_server_sends_no_gap_and_replaces_the_file() {
    let (disk, txns) = server(false);
    let mut store = start(&disk, true).unwrap();
    // One valid record overwrites the next.
    disk.open(FIRST_LOG).unwrap().write_at(16 + 103, &disk.bytes(FIRST_LOG)[16..16 + 103]).unwrap();
    let fetch = |reader| {
        store.log.reader().fetch(&Fetch {
            reader,
            first: 0x1_0000_0001,
            last: u64::MAX,
            budget: usize::MAX,
        })
    };
    assert!(fetch(FetchRecipient::Machine).is_err());
    let (entries, damage) = fetch(FetchRecipient::Peer(NodeId(2))).unwrap();
    assert!(entries.is_empty());
    assert!(
        store
            .log
            .repair_from_snapshot(&damage.unwrap(), store.newest.as_ref().unwrap(), Duration::ZERO)
            .unwrap()
    );
    assert_eq!(log_txns(&store, 500), txns[50..]);
}

#[test]
fn truncation_does_not_stop_at_a_corrupt_record() {
    let (disk, _) = server(false);
    let mut store = start(&disk, true).unwrap();
    disk.open(LAST_LOG).unwrap().write_at(600, b"corrupt").unwrap();
    let truncation = consensus::Append { after: Position::new(3, 59), entries: Vec::new() };
    let error = store.log.write(&[persist(1, None, Some(truncation))]).unwrap_err();
    assert!(zookeeper_storage::read_damage(&error).is_some(), "{error}");
}

#[test]
fn stored_membership_survives_damage_to_its_file() {
    let (disk, _) = server(false);
    let path = "version-2/quorate.servers";
    let text = b"server.1=a:1:2\nversion=0\n";
    write_servers(&disk.disk(), text).unwrap();
    let intact = disk.bytes(path);
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        for damaged in [&flipped[..], &intact[..at]] {
            disk.put(path, damaged);
            assert_eq!(read_servers(&disk.disk()).unwrap().unwrap(), text);
        }
    }
    disk.put("version-2/quorate.servers.copy", b"");
    assert!(read_servers(&disk.disk()).is_err());
    // An earlier release has written the file.
    disk.put(path, b"version=1\n");
    assert_eq!(read_servers(&disk.disk()).unwrap().unwrap(), b"version=1\n");
}

#[test]
fn java_may_enter_the_accepted_epoch() {
    let (disk, mut txns) = server(false);
    let mut store = start(&disk, true).unwrap();
    store
        .log
        .write(&[persist(
            1,
            Some(HardState { epoch: 7, current: 3, ..HardState::default() }),
            None,
        )])
        .unwrap();
    store.log.sync().unwrap();
    let outdated = disk.bytes("version-2/quorate.synced");
    txns.extend(write(&mut store, &[(7, 1)]));
    drop(store);
    disk.put("version-2/quorate.synced", &outdated);
    disk.put("version-2/snapshot.700000001", b"ZKSN");
    assert_eq!(
        zookeeper_storage::Survey::read(&disk.copy().disk(), &disk.copy().disk()).unwrap().damage,
        []
    );
    for _ in 0..2 {
        assert_eq!(history(&start(&disk, true).unwrap()), txns);
    }
    assert_eq!(
        storage::repair::history(&disk.disk()),
        [],
        "a partial snapshot of Java's is no damage"
    );
}

#[test]
fn history_that_the_leader_may_lack_is_preserved() {
    let (disk, txns) = server(true);
    let intact = disk.bytes(FIRST_LOG);
    disk.remove(LAST_LOG).unwrap();
    heal(&disk, &txns).unwrap();
    assert_eq!(disk.bytes(&format!("quorate.set-aside.repair/{FIRST_LOG}")), intact);
}

#[test]
fn live_copy_may_lag_its_summary_but_not_lack_a_block_or_file() {
    let copy = |change: fn(&MemoryDisk)| {
        let (disk, _) = server(true);
        let dir = tempfile::tempdir().unwrap();
        change(&disk);
        std::fs::create_dir(dir.path().join("version-2")).unwrap();
        disk.files("version-2")
            .iter()
            .for_each(|path| std::fs::write(dir.path().join(path), disk.bytes(path)).unwrap());
        open(&storage::Disk::real(dir.path()), SMALL).ok().map(|store| store.recovered.last)
    };
    assert_eq!(
        copy(|disk| disk.corrupt(LAST_LOG, |bytes| bytes[16 + 50 * 103..].fill(0))),
        Some(Position::new(3, 50))
    );
    assert_eq!(copy(|disk| disk.corrupt(LAST_LOG, |bytes| bytes[BLOCK..].fill(0))), None);
    assert_eq!(copy(|disk| disk.remove(LAST_LOG).unwrap()), None);
}
