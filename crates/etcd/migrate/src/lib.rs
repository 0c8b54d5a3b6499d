//! Offline operations on etcd data. The server calls them at startup; the command-line tools call
//! them on stopped members.
//!
//! | task | module |
//! |---|---|
//! | Migrate a Go etcd data directory | [`import`] |
//! | Roll back to Go etcd | [`to_etcd`] |
//! | Restore a cluster from a snapshot or from copies of data directories | [`restore`] |
//! | Recover from quorum loss | [`recover`] |
//! | Inspect a data directory or a snapshot | [`data_dir`], [`snapshot_status`] |
//! | Read the keys and the WAL of either | [`stored`] |
//! | Read and write etcd's database file | [`backend`], [`export`] and [`excerpt`], on top of [`bolt`] |
//! | Hash, defragment or change the storage version of a database file | [`database`] |

#![forbid(unsafe_code)]

pub mod backend;
pub mod bolt;
pub mod data_dir;
pub mod database;
pub mod excerpt;
pub mod export;
pub mod import;
pub mod initial_cluster;
pub mod offline;
pub mod recover;
mod replay;
pub mod restore;
mod salvage_hint;
pub mod snapshot_status;
mod staging;
pub mod stored;
pub mod to_etcd;
mod writes;

pub use replay::{ReplayError, apply_entry};
pub use writes::Writes;
