//! ZooKeeper snapshots with arbitrary content, streamed by a leader or read from a file. A
//! completely received snapshot must read back unchanged.

use crate::memory::MemoryDisk;
use consensus::{NodeId, Position};
use storage::FileSystem;
use zookeeper_storage::SnapshotReader;

const NAMES: [&str; 3] = ["snapshot.7", "snapshot.7.gz", "snapshot.7.snappy"];

fn read_all(mut reader: SnapshotReader) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    while let Some(chunk) = reader.next_chunk().ok()? {
        bytes.extend(chunk);
    }
    Some(bytes)
}

pub(crate) fn run(data: &[u8]) {
    let [mode, size, bytes @ ..] = data else { return };
    let disk = MemoryDisk::new();
    disk.create_dir("").expect("create dir");
    if let Some(name) = NAMES.get(usize::from(*mode) % 4) {
        disk.put(&format!("version-2/{name}"), bytes);
        let _ = crate::ledger::open(&disk.disk(), crate::ledger::SMALL);
        return;
    }
    let store = crate::ledger::open(&disk.disk(), crate::ledger::SMALL).expect("open store");
    let position = Position::new(1, 7);
    let mut receiver =
        store.snapshots.receive(NodeId(2), position).expect("begin receiving snapshot");
    let mut consumed = 0;
    for chunk in bytes.chunks(usize::from(*size).max(1)) {
        let Ok(progress) = receiver.write(chunk) else { return };
        consumed += progress.consumed;
        if progress.complete {
            let sealed = receiver.finish().expect("finish snapshot");
            let read =
                read_all(sealed.read().expect("open snapshot")).expect("read sealed snapshot");
            assert_eq!(read[..8], position.zxid().to_be_bytes());
            assert_eq!(read[8..], bytes[..consumed]);
            return;
        }
        assert_eq!(progress.consumed, chunk.len());
    }
}
