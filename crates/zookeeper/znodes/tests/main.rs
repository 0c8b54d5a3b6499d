//! ZooKeeper's state machine from outside.

mod model;
mod reads;
mod sessions;
mod sizes;
mod snapshots;
mod speed;
mod support;
mod watches;
mod writes;
