//! Measures the cost of persisting entries. The in-memory disk isolates the WAL's own overhead; the
//! real disk shows how batching amortizes the fsync.

#[path = "../tests/memory/mod.rs"]
mod memory;

use bytes::Bytes;
use consensus::{Append, Entry, EntryKind, HardState, NodeId, Persist, Position, Ticket};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use memory::MemoryDisk;
use storage::{Disk, Identity, Log, LogOptions};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Entry size of a 256-byte put.
const ENTRY_BYTES: usize = 300;

/// Appends to a log. The benchmark replaces the writer before it exhausts memory.
struct Writer {
    log: Log,
    last: u64,
    data: Bytes,
}

impl Writer {
    fn new(disk: &Disk) -> Writer {
        disk.create_dir("").expect("create directory");
        let identity = Identity::of(1, NodeId(1));
        let log = Log::create(
            disk,
            LogOptions::default(),
            identity,
            Position::ZERO,
            HardState::default(),
        )
        .expect("create log");
        Writer { log, last: 0, data: Bytes::from(vec![7; ENTRY_BYTES]) }
    }

    /// Writes a batch and makes it durable.
    fn write(&mut self, count: u64) {
        let entry = |index| Entry {
            position: Position::new(1, index),
            kind: EntryKind::Command,
            data: self.data.clone(),
        };
        let after = Position::new(u64::from(self.last > 0), self.last);
        let entries = (self.last + 1..=self.last + count).map(entry).collect();
        let persist = Persist {
            ticket: Ticket(1),
            hard_state: None,
            append: Some(Append { after, entries }),
        };
        self.log.write(&[persist]).expect("write");
        self.log.sync().expect("sync");
        self.last += count;
    }
}

fn log(criterion: &mut Criterion) {
    for size in [1_u64, 10, 100, 1000] {
        let mut group = criterion.benchmark_group("log");
        group.throughput(Throughput::Elements(size));
        group.bench_function(BenchmarkId::new("batch in memory", size), |bencher| {
            let mut writer = Writer::new(&MemoryDisk::new().disk());
            bencher.iter(|| {
                if writer.last > 300_000 {
                    writer = Writer::new(&MemoryDisk::new().disk());
                }
                writer.write(size);
            });
        });
        group.bench_function(BenchmarkId::new("batch on disk", size), |bencher| {
            let dir = tempfile::tempdir().expect("create temp dir");
            let mut writer = Writer::new(&Disk::real(dir.path()));
            bencher.iter(|| writer.write(size));
        });
        group.finish();
    }
}

criterion_group!(benches, log);
criterion_main!(benches);
