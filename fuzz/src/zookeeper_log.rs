//! A corrupt ZooKeeper transaction log, whether written by Java or Quorate, must either fail to
//! open or recover to a writable history that survives the next restart.

use crate::corruption::corrupt_files;
use crate::ledger::{TxnId, entry, log_txns, open, persist, stream, write_chunks};
use crate::memory::MemoryDisk;
use consensus::{Append, HardState, Position};
use std::sync::LazyLock;
use zookeeper_storage::{OpenedStoreParts, Options};

const OPTIONS: Options = Options {
    preallocate_bytes: 2 << 10,
    zero_fill_bytes: 512,
    batch_bytes: 512,
    ..crate::ledger::SMALL
};

/// A data directory with several log files, epoch changes and snapshots, and its transactions.
static SERVER: LazyLock<(MemoryDisk, Vec<TxnId>)> = LazyLock::new(|| {
    let disk = MemoryDisk::new();
    let mut lines = Vec::new();
    for start in 0..3 {
        let mut store = open(&disk.disk(), OPTIONS).expect("open store");
        for number in 1..20 {
            let last = store.log.last();
            let next = if number == 7 {
                Position::new(last.epoch + 1, 1)
            } else {
                Position::new(last.epoch.max(1), last.index + 1)
            };
            lines.push(write(&mut store, next, start * 100 + number));
        }
        let position = store.log.last();
        let writer = store.snapshots.take(position).expect("begin snapshot");
        let sealed = write_chunks(writer, &stream(position, &lines))
            .expect("write snapshot")
            .finish()
            .expect("finish snapshot");
        let durable = sealed.publish().expect("publish snapshot");
        if start == 1 {
            store.log.roll(&durable).expect("compact log");
        }
        store.log.close().expect("close log");
    }
    (disk, lines)
});

fn write(store: &mut OpenedStoreParts, position: Position, number: u64) -> TxnId {
    let hard_state =
        HardState { epoch: position.epoch, current: position.epoch, ..HardState::default() };
    let append = Append { after: store.log.last(), entries: vec![entry(position, number, 30)] };
    store.log.write(&[persist(number, Some(hard_state), Some(append))]).expect("write log");
    store.log.sync().expect("sync log");
    (position, number)
}

pub(crate) fn run(data: &[u8]) {
    let disk = SERVER.0.copy();
    let written = &SERVER.1;
    corrupt_files(&disk, "version-2", data);
    let Ok(mut store) = open(&disk.disk(), OPTIONS) else { return };
    let mut recovered = log_txns(&store, 1_000);
    let last = store.recovered.last;
    let epoch = last.epoch.max(store.recovered.hard_state.epoch) + 1;
    if epoch > u64::from(u32::MAX) {
        return;
    }
    recovered.push(write(&mut store, Position::new(epoch, 1), 9_999));
    store.log.close().expect("close log");
    drop((store.lock, store.journal));
    let reopened = log_txns(&open(&disk.disk(), OPTIONS).expect("reopen repaired store"), 1_000);
    // A skipped file becomes usable again if the next one proves that it lacks nothing.
    let history: Vec<TxnId> =
        written.iter().filter(|txn| txn.0 <= last).chain(recovered.last()).copied().collect();
    assert!(
        recovered.ends_with(&reopened)
            || (reopened.ends_with(&recovered) && history.ends_with(&reopened))
    );
    assert_eq!(reopened.last(), recovered.last());
}
