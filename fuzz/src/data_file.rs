//! A corrupt data file must fail to open, return the original responses, or report an error before
//! any response is sent.

use crate::keys::{apply, command, observable_state};
use crate::memory::MemoryDisk;
use consensus::{HardState, Rng, StateMachine};
use etcd_storage::{DataFileCacheSizes, OpenOutcome, open_keyspace};
use keyspace::KeyspaceResult;
use std::sync::LazyLock;
use storage::{Identity, LogOptions};

const IDENTITY: Identity = Identity(*b"cluster1member01");
const LOG: LogOptions =
    LogOptions { segment_bytes: 8 << 10, preallocate_bytes: 1 << 10, record_bytes: 600 };
const DATA: DataFileCacheSizes = DataFileCacheSizes { cache_bytes: 64 << 10, memory_bytes: 2_000 };
const FILE: &str = "data/keyspace.data";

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
    let sealed =
        store.data_file_dir.receive("from-2", &mut chunks.into_iter()).expect("receive snapshot");
    drop(sealed.install(&mut store.log).expect("install snapshot"));
    drop(store);
    let Ok(OpenOutcome::Member(store)) = open_keyspace(disk.disk(), LOG, DATA) else {
        panic!("expected an initialized data directory")
    };
    let responses = observable_state(&store.machine);
    assert!(keyspace::ReadValues::is_intact(store.machine.values()));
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
    disk.corrupt(FILE, |content| corrupt(content, data));
    let Ok(OpenOutcome::Member(mut store)) = open_keyspace(disk.disk(), LOG, DATA) else { return };
    let actual = observable_state(&store.machine);
    if store.machine.values_mut().take_error().is_none() {
        assert_eq!(actual, *responses);
    }
    let Ok(mut stream) = store.machine.values().file().stream() else { return };
    while let Ok(Some(_)) = stream.next_chunk(1000) {}
}
