//! A corrupt WAL must either fail to open or recover to a writable log that has the same entries
//! after the next restart.

use crate::corruption::corrupt_files;
use crate::memory::MemoryDisk;
use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, Persist, Position, Ticket};
use std::sync::LazyLock;
use storage::{FileSystem, Identity, Log, LogOptions};

const IDENTITY: Identity = Identity(*b"cluster1member01");
const OPTIONS: LogOptions =
    LogOptions { segment_bytes: 2 << 10, preallocate_bytes: 512, record_bytes: 300 };

/// A log with several segments and one truncation.
static LOG: LazyLock<MemoryDisk> = LazyLock::new(|| {
    let disk = MemoryDisk::new();
    disk.create_dir("").expect("create dir");
    let mut log =
        Log::create(&disk.disk(), OPTIONS, IDENTITY, Position::ZERO, HardState::default())
            .expect("create log");
    let mut after = Position::ZERO;
    for ticket in 1..60 {
        if ticket == 40 {
            after = Position::new(after.epoch, after.index - 1);
        }
        after = write(&mut log, ticket, after, 1 + ticket / 20);
    }
    log.close().expect("close log");
    disk
});

fn write(log: &mut Log, ticket: u64, after: Position, term: u64) -> Position {
    let position = Position::new(term, after.index + 1);
    let entry =
        Entry { position, kind: EntryKind::Command, data: Bytes::from(vec![ticket as u8; 40]) };
    let hard_state =
        HardState { epoch: term, committed: after.index.saturating_sub(2), ..HardState::default() };
    let append = Append { after, entries: vec![entry] };
    log.write(&[Persist {
        ticket: Ticket(ticket),
        hard_state: Some(hard_state),
        append: Some(append),
    }])
    .expect("write log");
    log.sync().expect("sync log");
    position
}

fn entries(log: &Log) -> Vec<Entry> {
    let reader = log.reader();
    let mut all = Vec::new();
    let mut next = log.base().index + 1;
    while next <= log.last().index {
        let read =
            reader.read(next, log.last().index, 1000).expect("recovered entries are readable");
        assert!(!read.is_empty(), "entry {next} of {} is missing", log.last());
        next += read.len() as u64;
        all.extend(read);
    }
    all
}

pub(crate) fn run(data: &[u8]) {
    let disk = LOG.copy();
    corrupt_files(&disk, "log", data);
    let Ok(mut log) = Log::open(&disk.disk(), OPTIONS, IDENTITY) else { return };
    let recovered = entries(&log);
    let last = log.last();
    let term = last.epoch.max(log.hard_state().epoch).saturating_add(1);
    let hard_state = log.hard_state();
    if last.index > u64::MAX / 2 || term > u64::MAX / 2 || hard_state.committed > last.index {
        return;
    }
    write(&mut log, 1000, last, term);
    log.close().expect("close log");
    let log = Log::open(&disk.disk(), OPTIONS, IDENTITY).expect("reopen repaired log");
    let reopened = entries(&log);
    assert_eq!(reopened[..reopened.len() - 1], recovered);
}
