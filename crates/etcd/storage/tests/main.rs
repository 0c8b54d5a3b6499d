//! Tests of etcd's data directory and data file.

mod data;
mod data_repair;
mod dir_ids;
mod directory;
mod large;
mod packing;
mod real_disk;
mod release;
mod scrub;
mod wal_directory;
mod wal_directory_real_disk;

// Test support.
mod keys;
#[path = "../../../common/storage/tests/memory/mod.rs"]
mod memory;
#[expect(dead_code, reason = "only the WAL tests use all of it")]
#[path = "../../../common/storage/tests/workload/mod.rs"]
mod workload;
