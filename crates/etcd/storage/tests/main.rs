//! Tests of etcd's data directory and data file.

mod cleaner;
mod data;
mod data_repair;
mod dir_ids;
mod directory;
mod large;
mod migration;
mod reads;
mod real_disk;
mod scrub;
mod survey;
mod wal_directory;
mod wal_directory_real_disk;

// Test support.
mod keys;
#[path = "../../../common/storage/tests/memory/mod.rs"]
mod memory;
#[expect(dead_code, reason = "only the WAL tests use all of it")]
#[path = "../../../common/storage/tests/workload/mod.rs"]
mod workload;
