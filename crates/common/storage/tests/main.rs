//! Tests of the WAL and the lossy disk.

mod compaction;
mod corruption;
mod lossy;
mod repair;
mod scrub;
mod wal;
mod wal_repair;

// Test support.
mod memory;
mod workload;
