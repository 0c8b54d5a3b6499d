//! Tests of ZooKeeper's transaction log and snapshots.

mod corruption;
mod crash;
mod install;
mod originals;
mod purge;
mod repair;
mod set_aside;
mod store;

// Test support.
mod java_server;
mod ledger;
#[path = "../../../common/storage/tests/memory/mod.rs"]
mod memory;
mod trees;
