//! Reads a *source* without a server: a snapshot file, a data directory or an archive, of either
//! product and either implementation.
//!
//! ```text
//!                                  ┌──▶ get, top, zk get, zk copy …     the clients' own commands
//!   Source ── keys or a tree ──────┼──▶ backup recover
//!     │       at a point           └──▶ diff ◀── a running cluster
//!     └────── log and history ────────▶ changes
//! ```
//!
//! A source is neither modified nor locked, so its server may be running.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod changes;
mod cluster;
mod diff;
mod output;
mod point;
mod selection;
mod source;

pub use changes::{ChangesArgs, changes};
pub use cluster::{ClusterArgs, GivenOption, OtherProduct};
pub use diff::{DiffArgs, diff};
pub use output::printable_name;
pub use point::{parse_point, parse_target, parse_time};
pub use source::{
    Archive, EtcdLoader, EtcdMachine, Loaded, MANIFEST_LOST, REPEATS_MAX, Source, TreeLoader,
    TreeMachine, open_keys, open_tree, parse_location,
};
