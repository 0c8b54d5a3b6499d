//! A corrupt data file must fail to open, or give each query its original response or an error.

use crate::keys::{apply, command, observable_state};
use crate::memory::MemoryDisk;
use consensus::{HardState, Rng, StateMachine};
use etcd_storage::{DataFileOptions, DataFileSurvey, OpenOutcome, open_keyspace};
use keyspace::KeyspaceResult;
use std::sync::LazyLock;
use storage::{Identity, LogOptions};

const IDENTITY: Identity = Identity(*b"cluster1member01");
const LOG: LogOptions =
    LogOptions { segment_bytes: 8 << 10, preallocate_bytes: 1 << 10, record_bytes: 600 };
const DATA: DataFileOptions = DataFileOptions { segment_bytes_min: 4 << 10, memory_bytes: 2_000 };
const DIR: &str = "data/keyspace.data";

/// A member's disk and its expected responses. All data was installed from a peer's snapshot, so
/// the log is empty.
static MEMBER: LazyLock<(MemoryDisk, Vec<KeyspaceResult>)> = LazyLock::new(|| {
    let disk = MemoryDisk::new();
    let Ok(OpenOutcome::Blank(blank)) = open_keyspace(disk.disk(), LOG, DATA) else {
        panic!("expected an empty data directory")
    };
    let mut store = blank
        .create_keyspace(IDENTITY, HardState::default(), Vec::new(), DATA)
        .expect("create keyspace");
    let mut rng = Rng::new(1);
    for number in 0..200 {
        let command = command(&mut rng, number, store.machine.revision());
        let _ = apply(&mut store.machine, command);
    }
    let mut cursor = store.machine.begin_snapshot();
    let mut chunks = Vec::new();
    while let Some(chunk) = store.machine.snapshot_chunk(&mut cursor, 500) {
        chunks.push(chunk);
    }
    store.machine.end_snapshot(cursor);
    let sealed = store.data_file_dir.receive(&mut chunks.into_iter()).expect("receive snapshot");
    drop(sealed.install(&mut store.log).expect("install snapshot"));
    drop(store);
    let Ok(OpenOutcome::Member(store)) = open_keyspace(disk.disk(), LOG, DATA) else {
        panic!("expected an initialized data directory")
    };
    let responses = observable_state(&store.machine);
    assert!(store.machine.values().error().is_none());
    drop(store);
    (disk, responses)
});

/// Applies the mutations in `data`. Each has a coarse offset scaled to the file size, a fine
/// offset, a length and the new bytes. Length 255 truncates the file instead.
fn corrupt(content: &mut Vec<u8>, mut data: &[u8]) {
    while let [high, low, fine, length, rest @ ..] = data {
        let (bytes, rest) = rest.split_at(rest.len().min(usize::from(length & 31)));
        let step = content.len().div_ceil(1 << 16);
        let at = (usize::from(*high) << 8 | usize::from(*low)) * step + usize::from(*fine);
        if *length == 255 {
            content.truncate(at);
        } else {
            for (slot, byte) in content.iter_mut().skip(at).zip(bytes) {
                *slot = *byte;
            }
        }
        data = rest;
    }
}

pub(crate) fn run(data: &[u8]) {
    let (disk, responses) = &*MEMBER;
    let disk = disk.copy();
    let Some((choice, data)) = data.split_first() else { return };
    let files = disk.files(DIR);
    // The manifest comes last, and gets half of the inputs.
    let file = &files[(usize::from(*choice) % (2 * files.len())).min(files.len() - 1)];
    disk.corrupt(file, |content| corrupt(content, data));

    let (_, survey) = DataFileSurvey::all(&disk.disk(), IDENTITY).expect("the disk is readable");
    let is_damaged =
        survey.expect("the manifest exists").verify().is_ok_and(|damage| damage.is_some());
    let Ok(OpenOutcome::Member(store)) = open_keyspace(disk.disk(), LOG, DATA) else {
        return assert!(is_damaged, "the survey misses damage that stops the member");
    };
    let actual = observable_state(&store.machine);
    for (actual, expected) in actual.iter().zip(responses) {
        assert!(actual == expected || *actual == Err(keyspace::KeyspaceError::Unreadable));
    }
    let Ok(mut stream) = store.machine.values().file().stream() else { return };
    while let Ok(Some(_)) = stream.next_chunk(1000) {}
}
