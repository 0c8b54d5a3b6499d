//! Integration tests of the ZooKeeper state machine.

mod model;
mod reads;
mod sessions;
mod sizes;
mod snapshots;
mod speed;
mod support;
mod watches;
mod writes;
