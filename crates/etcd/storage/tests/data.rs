//! Tests of the data file under disk faults.

use crate::cleaner::{DIR, MANIFEST, segments};
use crate::keys::{apply, command, observable_state};
use crate::memory::MemoryDisk;
use crate::workload::{IDENTITY, SMALL};
use bytes::Bytes;
use consensus::{
    Append, Entry, EntryKind, HardState, Persist, Position, Restore, Rng, StateMachine, Ticket,
};
use etcd_storage::{
    CleaningGoal, DataError, DataFileOptions, Machine, OpenError, OpenOutcome, OpenedMemberDir,
    ReceiveError, open_keyspace,
};
use keyspace::{
    Command, Keyspace, KeyspaceResult, MemoryValues, PutRequest, ReadValues, ValueStore,
};
use std::collections::BTreeMap;

/// Small enough that most reads miss the cache.
pub(crate) const SMALL_DATA: DataFileOptions =
    DataFileOptions { segment_bytes_min: 4 << 10, memory_bytes: 2_000 };

fn blank_or_member(disk: &MemoryDisk) -> Option<OpenedMemberDir> {
    match open_keyspace(disk.disk(), SMALL, SMALL_DATA) {
        Ok(OpenOutcome::Member(store)) => Some(*store),
        Ok(OpenOutcome::Blank(_)) => None,
        Err(error) => panic!("{error}"),
    }
}

fn reopen(disk: &MemoryDisk) -> OpenedMemberDir {
    blank_or_member(disk).expect("member exists")
}

pub(crate) fn bootstrap(disk: &MemoryDisk) -> Result<OpenedMemberDir, DataError> {
    match open_keyspace(disk.disk(), SMALL, SMALL_DATA) {
        Ok(OpenOutcome::Blank(blank)) => {
            blank.create_keyspace(IDENTITY, HardState::default(), Vec::new(), SMALL_DATA)
        }
        _ => panic!("expected a blank directory"),
    }
}

/// Extends the WAL to index `upto` with placeholder entries. The test keeps the real commands
/// itself.
pub(crate) fn log_entries(store: &mut OpenedMemberDir, upto: u64) {
    let after = store.log.last();
    let entries = (after.index + 1..=upto)
        .map(|index| Entry {
            position: Position::new(1, index),
            kind: EntryKind::Command,
            data: Bytes::from_static(b"x"),
        })
        .collect();
    let append = Some(Append { after, entries });
    store.log.write(&[Persist { ticket: Ticket(1), hard_state: None, append }]).unwrap();
    store.log.sync().unwrap();
}

/// Flushes the pending changes and returns whether they are durable.
pub(crate) fn flush(machine: &mut Machine) -> bool {
    let flush = machine.flush();
    let written = machine
        .values()
        .file()
        .write(&flush)
        .is_ok_and(|durable| durable.position() == flush.applied);
    if written {
        machine.flushed();
    }
    written
}

/// An in-memory reference state machine, with its query results after each command.
struct Model {
    machine: Keyspace<MemoryValues>,
    commands: Vec<Command>,
    history: BTreeMap<u64, Vec<KeyspaceResult>>,
    rng: Rng,
}

impl Model {
    fn new(seed: u64) -> Model {
        let machine = Keyspace::new();
        let history = BTreeMap::from([(0, observable_state(&machine))]);
        Model { machine, commands: Vec::new(), history, rng: Rng::new(seed) }
    }

    fn step(&mut self) -> Command {
        let command = command(&mut self.rng, self.commands.len() as u64, self.machine.revision());
        self.commands.push(command.clone());
        let _ = apply(&mut self.machine, command.clone());
        self.history.insert(self.machine.applied().index, observable_state(&self.machine));
        command
    }

    /// Checks that `machine` matches the model at its applied index, and again after replaying the
    /// remaining commands.
    fn check<V: ValueStore>(&self, machine: &mut Keyspace<V>, durable_index: u64) {
        let index = machine.applied().index;
        assert!(
            index >= durable_index,
            "recovered index {index} is below durable index {durable_index}"
        );
        assert_eq!(observable_state(machine), self.history[&index], "at index {index}");
        for command in &self.commands[index as usize..] {
            let _ = apply(machine, command.clone());
        }
        assert_eq!(
            observable_state(machine),
            self.history[&(self.commands.len() as u64)],
            "after replay from index {index}"
        );
    }
}

#[test]
fn file_backed_keyspace_matches_in_memory_model() {
    for seed in 0..6 {
        let disk = MemoryDisk::new();
        let mut store = bootstrap(&disk).unwrap();
        let mut model = Model::new(seed);
        for step in 0..400 {
            let command = model.step();
            let _ = apply(&mut store.machine, command);
            if model.rng.one_in(1, 12) {
                assert!(flush(&mut store.machine));
            }
            if model.rng.one_in(1, 9) {
                store.machine.sweep(50);
                store.machine.values().file().clean(CleaningGoal::Complete, 1_000).unwrap();
            }
            if step % 7 == 0 {
                assert_eq!(
                    observable_state(&store.machine),
                    model.history[&model.machine.applied().index]
                );
            }
            if model.rng.one_in(1, 60) {
                log_entries(&mut store, model.machine.applied().index);
                drop(store);
                store = reopen(&disk);
                model.check(&mut store.machine, 0);
            }
        }
        assert!(store.machine.values().is_intact());
        while store.machine.sweep(1_000) {}
        flush(&mut store.machine);
        assert_eq!(observable_state(&store.machine), model.history[&model.machine.applied().index]);
    }
}

/// The values are referred to while flushes are in flight, and while sweeps remove their sources.
#[test]
fn repeated_values_match_model() {
    for seed in 0..4 {
        let mut rng = Rng::new(seed);
        let mut store = bootstrap(&MemoryDisk::new()).unwrap();
        let machine = &mut store.machine;
        let mut model = <Keyspace>::new();
        let mut in_flight = None;
        let mut references = 0;
        for number in 0..400 {
            let key = format!("k{}", number % 3 + rng.below(2) * 3).into();
            let command = match rng.below(12) {
                0 => Command::Compact(keyspace::CompactRequest {
                    revision: model.revision(),
                    physical: false,
                }),
                1 => {
                    let value = vec![number as u8; 1_500].into();
                    Command::Put(PutRequest { key, value, ..Default::default() })
                }
                _ => Command::Put(PutRequest { key, ignore_value: true, ..Default::default() }),
            };
            assert_eq!(apply(machine, command.clone()), apply(&mut model, command));
            while machine.sweep(100) || model.sweep(100) {}

            if rng.one_in(1, 4) {
                match in_flight.take() {
                    None => in_flight = Some(machine.flush()),
                    Some(batch) => {
                        let changes = &batch.changes;
                        references +=
                            changes.iter().filter_map(|(at, _)| changes.value_source(*at)).count();
                        machine.values().file().write(&batch).unwrap();
                        machine.flushed();
                    }
                }
            }
            machine.values().file().clean(CleaningGoal::Complete, 1_000).unwrap();
            machine.values_mut().release_replaced_segments();

            let from = keyspace::Revision::default();
            assert!(machine.values().scan(from).eq(model.values().scan(from)), "seed {seed}");
        }
        assert!(references > 20 && machine.values().is_intact(), "{references} references");
    }
}

#[test]
fn mixed_flush_sizes_match_model() {
    let disk = MemoryDisk::new();
    // The model flushes each change individually.
    let mut store = bootstrap(&disk).unwrap();
    let mut model = bootstrap(&MemoryDisk::new()).unwrap().machine;
    for puts in [120, 1, 60, 2, 30] {
        for number in 0..puts {
            let key = format!("k{}", number % 7).into();
            let value = vec![number as u8; 100 + number * 37 % 3_000].into();
            let put = Command::Put(PutRequest { key, value, ..Default::default() });
            assert_eq!(apply(&mut store.machine, put.clone()), apply(&mut model, put));
            assert!(flush(&mut model));
        }
        assert!(flush(&mut store.machine));
    }
    log_entries(&mut store, model.applied().index);
    drop(store);
    let store = reopen(&disk);
    assert_eq!(store.machine.status().db_size_in_use, model.status().db_size_in_use);
    for revision in 1..=model.revision() {
        let range = keyspace::RangeRequest {
            key: "k".into(),
            range_end: "l".into(),
            revision,
            ..Default::default()
        };
        assert_eq!(
            store.machine.read(keyspace::Query::Range(range.clone())),
            model.read(keyspace::Query::Range(range))
        );
    }
}

#[test]
fn flushed_state_survives_power_failure_at_any_point() {
    let mut rng = Rng::new(7);
    let mut images = 0;
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut store = bootstrap(&disk).unwrap();
        let mut model = Model::new(11);
        log_entries(&mut store, 90);
        disk.crash_after(operations);
        let mut durable = 0;
        let mut alive = true;
        for _ in 0..90 {
            let command = model.step();
            let _ = apply(&mut store.machine, command);
            store.machine.sweep(10);
            if model.rng.one_in(1, 15) {
                alive = flush(&mut store.machine);
                if !alive {
                    break;
                }
                durable = store.machine.applied().index;
            }
        }
        drop(store);
        for _ in 0..6 {
            let after = disk.after_power_failure(&mut rng);
            let mut reopened = reopen(&after);
            model.check(&mut reopened.machine, durable);
            assert!(flush(&mut reopened.machine), "flush after recovery");
            images += 1;
        }
        if alive {
            break;
        }
    }
    assert!(images > 150, "{images}");
}

#[test]
fn failed_sync_is_never_reported_as_success() {
    let disk = MemoryDisk::new();
    let mut store = bootstrap(&disk).unwrap();
    let mut model = Model::new(3);
    log_entries(&mut store, 60);
    for _ in 0..30 {
        let _ = apply(&mut store.machine, model.step());
    }
    assert!(flush(&mut store.machine));
    for _ in 0..30 {
        let _ = apply(&mut store.machine, model.step());
    }
    disk.fail_syncs();
    let file = store.machine.values().file().clone();
    let lost = store.machine.flush();
    assert!(matches!(file.write(&lost), Err(DataError::Disk(_))));
    assert!(matches!(file.write(&lost), Err(DataError::Disk(_))), "a retry must also fail");
    drop((store, file));
    model.check(&mut reopen(&disk.after_the_worst_power_failure()).machine, 30);
}

#[test]
fn sector_corruption_is_never_silent() {
    let disk = MemoryDisk::new();
    let mut store = bootstrap(&disk).unwrap();
    let mut model = Model::new(5);
    log_entries(&mut store, 300);
    for _ in 0..300 {
        let _ = apply(&mut store.machine, model.step());
        if model.rng.one_in(1, 40) {
            assert!(flush(&mut store.machine));
        }
    }
    assert!(flush(&mut store.machine));
    drop(store);
    let mut detected_at_open = 0;
    let mut detected_on_read = 0;
    let mut harmless = 0;
    let sectors =
        |path: String| (0..disk.bytes(&path).len() / 512).map(move |sector| (path.clone(), sector));
    for (path, sector) in disk.files(DIR).into_iter().flat_map(sectors) {
        let copy = disk.copy();
        let zeroed = sector % 5 == 0;
        copy.corrupt(&path, |bytes| {
            if zeroed {
                bytes[sector * 512..(sector + 1) * 512].fill(0);
            } else {
                bytes[sector * 512 + model.rng.below(512) as usize] ^= 1 << model.rng.below(8);
            }
        });
        match open_keyspace(copy.disk(), SMALL, SMALL_DATA) {
            Err(OpenError::Data(DataError::Corrupt { file, offset })) => {
                assert_eq!(file, path);
                assert!(offset < disk.bytes(&path).len() as u64);
                detected_at_open += 1;
            }
            Err(error) => panic!("sector {sector}: {error}"),
            Ok(OpenOutcome::Blank(_)) => panic!("sector {sector}: member was lost"),
            Ok(OpenOutcome::Member(store)) => {
                let responses = observable_state(&store.machine);
                for (response, expected) in responses.iter().zip(&model.history[&300]) {
                    assert!(
                        response == expected
                            || *response == Err(keyspace::KeyspaceError::Unreadable)
                    );
                }
                if let Some(error) = store.machine.values().error() {
                    let is_corruption =
                        matches!(error, DataError::Corrupt { .. } | DataError::Unreadable { .. });
                    assert!(is_corruption, "sector {sector}: {error}");
                    detected_on_read += 1;
                } else {
                    assert_eq!(responses, model.history[&300], "sector {sector}");
                    harmless += 1;
                }
            }
        }
    }
    println!(
        "{detected_at_open} detected at startup, {detected_on_read} detected on read, {harmless} \
         harmless"
    );
    assert!(detected_on_read > 0, "startup must not read every value");
    assert!(detected_at_open + detected_on_read > 100);
}

#[test]
fn snapshot_stream_round_trips() {
    let disk = MemoryDisk::new();
    let mut store = bootstrap(&disk).unwrap();
    let mut model = Model::new(9);
    for round in 0..6 {
        for _ in 0..60 {
            let _ = apply(&mut store.machine, model.step());
        }
        store.machine.sweep(round * 10);
        assert!(flush(&mut store.machine));
        let at = store.machine.applied();
        let mut stream = store.machine.values().file().stream().unwrap();
        // Later writes must not appear in the snapshot.
        let _ = apply(&mut store.machine, model.step());
        assert!(flush(&mut store.machine));
        assert_eq!(stream.head().applied, at);
        let announced = stream.content_bytes();
        let mut chunks = Vec::new();
        while let Some(chunk) = stream.next_chunk(700).unwrap() {
            chunks.push(chunk);
        }
        assert_eq!(chunks.iter().map(|chunk| chunk.len() as u64).sum::<u64>(), announced);
        let mut restored =
            Keyspace::<MemoryValues>::restore(&mut chunks.clone().into_iter()).unwrap();
        model.check(&mut restored, at.index);
        let sealed = store.data_file_dir.receive(&mut chunks.into_iter()).unwrap();
        assert_eq!(
            (sealed.position(), observable_state(sealed.machine())),
            (at, model.history[&at.index].clone())
        );
        sealed.discard().unwrap();
    }
    assert!(disk.files(DIR).iter().all(|path| path == MANIFEST || path.contains("/1-")));
}

/// Returns a model at index 150, ahead of the members under test, and its snapshot.
fn peer_snapshot(seed: u64) -> (Model, Vec<Bytes>) {
    let mut model = Model::new(seed);
    for _ in 0..150 {
        model.step();
    }
    let mut cursor = model.machine.begin_snapshot();
    let chunks = std::iter::from_fn(|| model.machine.snapshot_chunk(&mut cursor, 500)).collect();
    model.machine.end_snapshot(cursor);
    (model, chunks)
}

#[test]
fn snapshot_install_is_crash_atomic() {
    let mut rng = Rng::new(4);
    let (new, chunks) = peer_snapshot(21);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let mut store = bootstrap(&disk).unwrap();
        let mut old = Model::new(20);
        log_entries(&mut store, 40);
        for _ in 0..40 {
            let _ = apply(&mut store.machine, old.step());
        }
        assert!(flush(&mut store.machine));
        disk.crash_after(operations);
        let installed = match store.data_file_dir.receive(&mut chunks.clone().into_iter()) {
            Ok(sealed) => sealed.install(&mut store.log).is_ok(),
            Err(ReceiveError::Data(_)) => false,
            Err(error) => panic!("{error}"),
        };
        drop(store);
        for _ in 0..8 {
            let mut store = reopen(&disk.after_power_failure(&mut rng));
            if store.machine.applied().index == 150 {
                new.check(&mut store.machine, 150);
                assert_eq!((store.recovered.base.index, store.recovered.last), (150, 150));
            } else {
                assert!(!installed, "completed installation was lost");
                old.check(&mut store.machine, 40);
                assert_eq!(store.recovered.last, 40);
            }
        }
        if installed {
            assert!(operations > 20);
            break;
        }
    }
}

#[test]
fn truncated_snapshot_leaves_no_files() {
    let disk = MemoryDisk::new();
    let store = bootstrap(&disk).unwrap();
    let (_, chunks) = peer_snapshot(2);
    for length in [0, 1, chunks.len() / 2, chunks.len() - 1] {
        let result = store.data_file_dir.receive(&mut chunks[..length].iter().cloned());
        assert!(matches!(result, Err(ReceiveError::Restore(_))));
    }
    assert_eq!(disk.files(DIR), [MANIFEST]);
}

#[test]
fn gap_between_data_file_and_wal_is_rejected() {
    let disk = MemoryDisk::new();
    let mut store = bootstrap(&disk).unwrap();
    let (_, chunks) = peer_snapshot(1);
    let sealed = store.data_file_dir.receive(&mut chunks.into_iter()).unwrap();
    drop(sealed.install(&mut store.log).unwrap());
    drop(store);
    let without = disk.copy();
    storage::FileSystem::remove(&without, MANIFEST).unwrap();
    let error = open_keyspace(without.disk(), SMALL, SMALL_DATA).map(|_| ()).unwrap_err();
    assert!(matches!(error, OpenError::Gap { base: 150, snapshot: 0 }), "{error}");
}

fn copy_data_file(from: &MemoryDisk, to: &MemoryDisk) {
    from.files(DIR).iter().for_each(|path| to.put(path, &from.bytes(path)));
}

#[test]
fn late_flush_of_a_replaced_file_changes_nothing() {
    let disk = MemoryDisk::new();
    let mut store = bootstrap(&disk).unwrap();
    let mut old = Model::new(20);
    for _ in 0..100 {
        let _ = apply(&mut store.machine, old.step());
    }
    let late = store.machine.flush();

    let (new, chunks) = peer_snapshot(21);
    let sealed = store.data_file_dir.receive(&mut chunks.into_iter()).unwrap();
    drop(sealed.install(&mut store.log).unwrap());
    let installed = segments(&disk);
    store.machine.values().file().write(&late).unwrap();

    assert_eq!(segments(&disk), installed);
    new.check(&mut reopen(&disk.after_crash()).machine, 150);
}

#[test]
fn wal_missing_applied_entries_is_rejected() {
    let disk = MemoryDisk::new();
    let mut store = bootstrap(&disk).unwrap();
    let mut model = Model::new(8);
    log_entries(&mut store, 20);
    let older = disk.copy();
    log_entries(&mut store, 60);
    for _ in 0..50 {
        let _ = apply(&mut store.machine, model.step());
    }
    assert!(flush(&mut store.machine));
    drop(store);
    copy_data_file(&disk, &older);
    let error =
        open_keyspace(older.after_crash().disk(), SMALL, SMALL_DATA).map(|_| ()).unwrap_err();
    assert!(matches!(error, OpenError::EntriesLost { last: 20, data: 50 }), "{error}");
    // A received snapshot may be ahead of the WAL, but only until the next flush.
    let mut store = reopen(&disk);
    let before = disk.copy();
    let (_, chunks) = peer_snapshot(1);
    let sealed = store.data_file_dir.receive(&mut chunks.into_iter()).unwrap();
    let mut machine = sealed.install(&mut store.log).unwrap();
    copy_data_file(&disk, &before);
    assert_eq!(reopen(&before.after_crash()).recovered.base.index, 150);
    assert!(flush(&mut machine));
    copy_data_file(&disk, &before);
    let error =
        open_keyspace(before.after_crash().disk(), SMALL, SMALL_DATA).map(|_| ()).unwrap_err();
    assert!(matches!(error, OpenError::EntriesLost { last: 60, data: 150 }), "{error}");
}

#[test]
fn member_creation_is_crash_atomic() {
    let mut rng = Rng::new(3);
    for operations in 0.. {
        let disk = MemoryDisk::new();
        let Ok(OpenOutcome::Blank(blank)) = open_keyspace(disk.disk(), SMALL, SMALL_DATA) else {
            panic!("expected a blank directory")
        };
        disk.crash_after(operations);
        let created =
            blank.create_keyspace(IDENTITY, HardState::default(), Vec::new(), SMALL_DATA).is_ok();
        for _ in 0..5 {
            let after = disk.after_power_failure(&mut rng);
            if blank_or_member(&after).is_none() {
                assert!(!created, "created member was lost");
                bootstrap(&after).unwrap();
            }
        }
        if created {
            assert!(operations > 20);
            break;
        }
    }
}

#[test]
fn disk_operations_are_deterministic() {
    let run = || {
        let disk = MemoryDisk::new();
        let mut store = bootstrap(&disk).unwrap();
        let mut model = Model::new(17);
        log_entries(&mut store, 200);
        for _ in 0..200 {
            let _ = apply(&mut store.machine, model.step());
            if model.rng.one_in(1, 10) {
                assert!(flush(&mut store.machine));
                observable_state(&store.machine);
            }
        }
        drop(store);
        let mut reopened = reopen(&disk);
        observable_state(&reopened.machine);
        flush(&mut reopened.machine);
        let contents: Vec<_> = disk.files(DIR).iter().map(|path| disk.bytes(path)).collect();
        (disk.operations(), contents)
    };
    let first = run();
    let second = run();
    assert_eq!(first.0, second.0);
    assert!(first.1 == second.1, "the files differ");
}
