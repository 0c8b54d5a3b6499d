//! Clusters that share an object store. Time advances in ticks, and all times without a clock's
//! name are real times.
//!
//! `QUORATE_BACKUP_TRACE=1` prints the faults, the uploaders' events and the manifest's writes. `2`
//! adds the manifests.

mod checks;
mod cluster;
mod driver;
mod node;
mod operator;
mod store;
mod world;

pub use cluster::Role;
pub use node::{LOCATION, Link};
pub use store::{Object, Store};
pub use world::{Config, World};

pub const SECOND: u64 = 1000;
pub const MINUTE: u64 = 60 * SECOND;
pub const DAY: u64 = 24 * 60 * MINUTE;
pub const INTERVAL: u64 = 10 * SECOND;
pub const TICK: u64 = INTERVAL / 100;
/// The time at which a world begins.
pub const START: u64 = 1_000_000_000_000;
